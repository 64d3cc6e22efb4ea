//! Settings of the cluster: keyspace events, and the limits of data.
//!
//! The node that makes a change publishes its event, and what one node evicts is gone on all. So all
//! nodes have the same values: that of the last `CONFIG SET` on any node, together with the flags with
//! which members were started after it. A start without a flag changes nothing on other nodes.
//!
//! The system partition has a record for that `CONFIG SET`, and one for each member with a flag. A
//! node that cannot write there acts on its own choices at once, and writes them when it can.

mod following;
mod values;

pub use following::SharedSetting;
pub use following::SharedValue;
pub use values::EventBits;
