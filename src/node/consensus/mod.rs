//! Decisions by consensus: one log for all partitions while all owners have all data, and one for each
//! partition otherwise (`scope`, `division`).
//!
//! The node that a client asks keeps the request under a ticket, and repeats it until it has the one
//! answer (`asks`). The primary, which is the leader of Raft, runs requests one after the other
//! (`deciding`) on drafts that are ahead of its store by the entries that are not committed (`ahead`).
//! An entry carries the writes of its decisions, with their dots (`recording`).
//! Every node stores it (`following`,
//! `journal`), and merges these writes into its copies once it is committed. The reply comes when
//! enough owners have done so (`releases`), or have stored it and let reads wait for it (`expecting`).
//! Rows that come by another way wait for their whole decisions (`overtaking`), or tear the copies
//! (`mending`).
//!
//! A new primary first fetches the plain writes of the others (`gathering`). It admits and removes
//! voters, and hands over when it is unfit (`voters`, `leading`). `canvass` says when a node stands,
//! `standings` what it tells the others, and `founding` when a group begins and ends.
//!
//! A node without other members is a group of one, which needs no entries (`alone`).
//!
//! With regions, `electorate` says who votes, and requests name the writes of their node (`own_writes`).
//!
//! Requests and messages only go to an `inbox`. One task works them off (`routing`, `steps`), so all
//! that has arrived together shares an entry, a write to the disk and a message.
//!
//! The rules, and what they prevent, are in docs/reference/primary.md.

mod agenda;
mod ahead;
mod alone;
mod asks;
mod canvass;
mod control;
mod deciding;
mod division;
mod electorate;
mod expecting;
mod following;
mod founding;
mod gathering;
pub(super) mod groups;
pub(super) mod inbox;
mod journal;
mod lead;
mod leading;
mod mending;
mod messages;
mod overtaking;
mod own_writes;
mod presence;
mod recording;
mod releases;
mod retention;
mod routing;
mod scene;
mod scope;
mod standings;
mod state;

mod steps;
mod told;
mod turns;
mod voters;
