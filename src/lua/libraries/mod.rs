//! The libraries that Redis gives to scripts, and the parts of Lua's own that are replaced.

mod json;
mod msgpack;
mod numbers;
mod pattern;
mod redis;
mod strings;
mod structs;

use mlua::{Lua, Result, Table};

pub(super) use json::reset;
pub(super) use redis::CALLBACKS;

/// Adds the libraries to the real globals, and to `native` what only the sandbox calls.
pub(super) fn install(lua: &Lua, native: &Table) -> Result<()> {
    let globals = lua.globals();
    let new = |name: &str| {
        let library = lua.create_table()?;
        globals.raw_set(name, &library).map(|()| library)
    };
    json::install(lua, &new("cjson")?)?;
    msgpack::install(lua, &new("cmsgpack")?)?;
    numbers::install_bit(lua, &new("bit")?)?;
    numbers::install_random(lua, &globals.raw_get("math")?)?;
    redis::install(lua, &new("redis")?, native)?;
    strings::install(lua, &globals.raw_get("string")?, native)?;
    structs::install(lua, &new("struct")?)
}
