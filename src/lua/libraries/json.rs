//! The library `cjson`: its settings, and values of Lua as JSON.

use mlua::{Error, Lua, Result, Table, Value};

use super::json_reader;
use crate::host::{append, go_on};
use crate::native::{NativeCall, define, number_of, significant, type_of};

/// Most tables within each other: the default of Redis, and each is a call on the stack.
const DEPTH_MAX: i64 = 1_000;

/// Most significant digits of a number, as in Redis.
const DIGITS_MAX: i64 = 14;

/// Bytes that are escaped between two questions whether the script must end.
const BYTES_AT_ONCE: usize = 64 * 1024;

/// What a script has set. It ends with the script.
#[derive(Clone, Copy)]
struct JsonSettings {
    encode_depth: i64,
    decode_depth: i64,
    digits: i64,
    /// Whether a sparse array becomes an object, or an error.
    converts_sparse: bool,
    /// An array is sparse if it is longer than `sparse_safe`, and than its items times this.
    sparse_ratio: i64,
    sparse_safe: i64,
}

impl JsonSettings {
    const DEFAULT: Self = Self {
        encode_depth: DEPTH_MAX,
        decode_depth: DEPTH_MAX,
        digits: DIGITS_MAX,
        converts_sparse: false,
        sparse_ratio: 2,
        sparse_safe: 10,
    };

    fn of(lua: &Lua) -> Self {
        lua.app_data_ref::<Self>().map_or(Self::DEFAULT, |set| *set)
    }
}

/// Forgets the settings of the last script.
pub(crate) fn reset(lua: &Lua) {
    lua.remove_app_data::<JsonSettings>();
}

pub(super) fn install(lua: &Lua, cjson: &Table) -> Result<()> {
    cjson.raw_set("null", Value::NULL)?;
    define(lua, cjson, "encode", |call| {
        expect_one(call)?;
        let mut writer = JsonWriter {
            call,
            settings: JsonSettings::of(call.lua),
            out: Vec::new(),
        };
        writer.value(&call.value(0), 0)?;
        call.string(&writer.out)
    })?;
    define(lua, cjson, "decode", |call| {
        expect_one(call)?;
        json_reader::read(
            call,
            &call.bytes(0)?,
            JsonSettings::of(call.lua).decode_depth,
        )
    })?;
    let setting = |name, most: i64, field: fn(&mut JsonSettings) -> &mut i64| {
        define(lua, cjson, name, move |call| {
            let mut settings = JsonSettings::of(call.lua);
            let number = call.integer_or(0, *field(&mut settings))?;
            if !(1..=most).contains(&number) {
                return Err(call.bad(0, format!("expected integer between 1 and {most}")));
            }
            *field(&mut settings) = number;
            call.lua.set_app_data(settings);
            Ok(number)
        })
    };
    setting("encode_max_depth", DEPTH_MAX, |all| &mut all.encode_depth)?;
    setting("decode_max_depth", DEPTH_MAX, |all| &mut all.decode_depth)?;
    setting("encode_number_precision", DIGITS_MAX, |all| &mut all.digits)?;
    define(lua, cjson, "encode_sparse_array", |call| {
        let mut settings = JsonSettings::of(call.lua);
        settings.converts_sparse = match call.value(0) {
            Value::Nil => settings.converts_sparse,
            Value::String(word) => word == "on",
            _ => call.is_true(0),
        };
        settings.sparse_ratio = call.integer_or(1, settings.sparse_ratio)?;
        settings.sparse_safe = call.integer_or(2, settings.sparse_safe)?;
        call.lua.set_app_data(settings);
        Ok((
            settings.converts_sparse,
            settings.sparse_ratio,
            settings.sparse_safe,
        ))
    })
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
            (_, Some(_)) => Err(self.refused("number", "must not be NaN or Inf")),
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
        if depth > self.settings.encode_depth {
            return Err(self
                .call
                .error(format!("Cannot serialise, excessive nesting ({depth})")));
        }
        if let Some(length) = self.array_length(table)? {
            for at in 1..=length {
                self.put(if at == 1 { "[" } else { "," })?;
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

    /// None if the table is written as an object, as an empty one is.
    fn array_length(&self, table: &Table) -> Result<Option<i64>> {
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
