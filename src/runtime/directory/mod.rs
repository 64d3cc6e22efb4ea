//! The data directory of a node, and the identity that is stored in it.
//!
//! Its file `identity` has the node's id and name, the settings of its cluster, and the last
//! addresses of the members. So a node that starts on its directory is the same member under any
//! name and at any address, and finds the others without its seeds. A start that was meant for
//! another cluster is noticed before it does any harm.
//!
//! [`Home::find`] looks for the directory and reads the identity, and changes nothing on the disk.
//! [`Home::move_in`] follows once the process has locked the directory. While the node runs,
//! a task updates the members in the file.

mod default_place;
pub(super) mod generation;
mod home;
mod identity_file;
pub(super) mod key_placement;
pub(super) mod names;
pub(super) mod node_identity;
mod private;
mod undeclared;

pub(super) use home::{Home, discard, engine_directory};
pub(super) use identity_file::IdentityFile;
pub(super) use private::make;
pub use private::{is_open_to_others, keep_files_private};
