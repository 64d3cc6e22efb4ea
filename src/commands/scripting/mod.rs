//! Scripts and functions in Lua.

mod caller;
mod eval;
mod function;
mod script;

use netdb_server::spec::Spec;

pub(super) const COMMANDS: &[&[Spec]] = &[eval::COMMANDS, function::COMMANDS, script::COMMANDS];
