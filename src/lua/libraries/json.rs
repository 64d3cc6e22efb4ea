//! The library `cjson`, and values of Lua as JSON.

use mlua::{Error, Lua, Result, Table, Value};

use super::json_reader;
use super::json_settings::{
    self, ARRAY_MARK, DEPTH_MAX, InvalidNumbers, JsonSettings, SharedSettings,
};
use crate::host::{append, go_on};
use crate::native::{NativeCall, define, number_of, significant, type_of};

/// Bytes that are escaped between two questions whether the script must end.
const BYTES_AT_ONCE: usize = 64 * 1024;

/// Forgets the settings of the last script.
pub(crate) fn reset(lua: &Lua) {
    if let Some(settings) = lua.app_data_ref::<SharedSettings>() {
        *settings.lock() = JsonSettings::DEFAULT;
    }
}

pub(super) fn install(lua: &Lua, cjson: &Table) -> Result<()> {
    let settings = fill(lua, cjson)?;
    lua.set_app_data(settings);
    Ok(())
}

/// Makes the table a `cjson` with settings of its own.
fn fill(lua: &Lua, cjson: &Table) -> Result<SharedSettings> {
    let shared = SharedSettings::new(JsonSettings::DEFAULT.into());
    json_settings::install(lua, cjson, &shared)?;
    cjson.raw_set("null", Value::NULL)?;
    cjson.raw_set("_NAME", "cjson")?;
    cjson.raw_set("_VERSION", "2.1.0")?;
    let settings = shared.clone();
    define(lua, cjson, "encode", move |call| {
        expect_one(call)?;
        let mut writer = JsonWriter {
            call,
            settings: current(&settings),
            out: Vec::new(),
        };
        writer.value(&call.value(0), 0)?;
        call.string(&writer.out)
    })?;
    let settings = shared.clone();
    define(lua, cjson, "decode", move |call| {
        expect_one(call)?;
        json_reader::read(call, &call.bytes(0)?, current(&settings))
    })?;
    define(lua, cjson, "new", |call| {
        go_on(call.lua)?;
        let own = call.lua.create_table()?;
        fill(call.lua, &own).map(|_| own)
    })?;
    Ok(shared)
}

fn expect_one(call: &NativeCall<'_>) -> Result<()> {
    match call.args.len() {
        1 => Ok(()),
        _ => Err(call.bad(0, "expected 1 argument")),
    }
}

struct JsonWriter<'a> {
    call: &'a NativeCall<'a>,
    settings: JsonSettings,
    out: Vec<u8>,
}

impl JsonWriter<'_> {
    fn put(&mut self, text: &str) -> Result<()> {
        append(&mut self.out, text.as_bytes())
    }

    fn refused(&self, kind: &str, why: &str) -> Error {
        self.call.error(format!("Cannot serialise {kind}: {why}"))
    }

    fn value(&mut self, value: &Value, depth: i64) -> Result<()> {
        go_on(self.call.lua)?;
        match (value, number_of(value)) {
            (_, Some(number)) if number.is_finite() => {
                self.put(&significant(number, self.settings.digits as u8))
            }
            (_, Some(number)) => match self.settings.encodes_invalid {
                InvalidNumbers::Refused => Err(self.refused("number", "must not be NaN or Inf")),
                InvalidNumbers::Written => self.put(&number.to_string().to_lowercase()),
                InvalidNumbers::AsNull => self.put("null"),
            },
            (Value::Nil | Value::LightUserData(_), _) => self.put("null"),
            (Value::Boolean(is_true), _) => self.put(if *is_true { "true" } else { "false" }),
            (Value::String(text), _) => self.string(&text.as_bytes()),
            (Value::Table(table), _) => self.table(table, depth + 1),
            _ => Err(self.refused(type_of(value), "type not supported")),
        }
    }

    fn string(&mut self, text: &[u8]) -> Result<()> {
        self.put("\"")?;
        for (at, byte) in (1..).zip(text) {
            if at % BYTES_AT_ONCE == 0 {
                go_on(self.call.lua)?;
            }
            match byte {
                b'"' | b'\\' | b'/' => append(&mut self.out, &[b'\\', *byte]),
                0x08 => self.put("\\b"),
                b'\t' => self.put("\\t"),
                b'\n' => self.put("\\n"),
                0x0c => self.put("\\f"),
                b'\r' => self.put("\\r"),
                _ if byte.is_ascii_control() => self.put(&format!("\\u{byte:04x}")),
                _ => append(&mut self.out, &[*byte]),
            }?;
        }
        self.put("\"")
    }

    fn table(&mut self, table: &Table, depth: i64) -> Result<()> {
        if depth > self.settings.encode_depth.min(DEPTH_MAX) {
            return Err(self
                .call
                .error(format!("Cannot serialise, excessive nesting ({depth})")));
        }
        if let Some(length) = self.array_length(table)? {
            self.put("[")?;
            for at in 1..=length {
                self.put(if at == 1 { "" } else { "," })?;
                self.value(&table.raw_get(at)?, depth)?;
            }
            return self.put("]");
        }
        self.put("{")?;
        for (n, pair) in table.pairs::<Value, Value>().enumerate() {
            let (key, value) = pair?;
            let quote = match key {
                Value::String(_) => "",
                Value::Integer(_) | Value::Number(_) => "\"",
                _ => {
                    return Err(self.refused(type_of(&key), "table key must be a number or string"));
                }
            };
            self.put(if n == 0 { "" } else { "," })?;
            self.put(quote)?;
            self.value(&key, depth)?;
            self.put(quote)?;
            self.put(":")?;
            self.value(&value, depth)?;
        }
        self.put("}")
    }

    /// None if the table is written as an object, as an empty one without the mark is.
    fn array_length(&self, table: &Table) -> Result<Option<i64>> {
        if let Some(metatable) = table.metatable()
            && metatable.raw_get(ARRAY_MARK)?
        {
            return Ok(Some(table.raw_len() as i64));
        }
        let (mut length, mut items) = (0, 0_i64);
        for pair in table.pairs::<Value, Value>() {
            let (Value::Integer(at @ 1..), _) = pair? else {
                return Ok(None);
            };
            (length, items) = (length.max(at), items + 1);
        }
        let JsonSettings {
            sparse_ratio,
            sparse_safe,
            ..
        } = self.settings;
        let is_sparse =
            sparse_ratio > 0 && length > items.saturating_mul(sparse_ratio).max(sparse_safe);
        if is_sparse && !self.settings.converts_sparse {
            return Err(self.refused("table", "excessively sparse array"));
        }
        Ok((length > 0 && !is_sparse).then_some(length))
    }
}

/// A copy: the lock must not be held while Lua runs.
fn current(settings: &SharedSettings) -> JsonSettings {
    *settings.lock()
}
