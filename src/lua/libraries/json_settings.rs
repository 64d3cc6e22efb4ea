//! The settings of `cjson`. Each is a function that takes the new value, if any, and returns the
//! value in force.

use std::sync::Arc;

use mlua::{IntoLua, Lua, MultiValue, Result, Table, Value};
use parking_lot::Mutex;

use crate::native::{NativeCall, define};

/// Most tables within each other, whatever is set: the default of Redis, and each is a call on the
/// stack.
pub(super) const DEPTH_MAX: i64 = 1_000;

/// Most significant digits of a number, as in Redis.
const DIGITS_MAX: i64 = 14;

/// The field of a metatable that says: this table is an array, even if it is empty.
pub(super) const ARRAY_MARK: &str = "__is_cjson_array";

/// The settings of one `cjson`, for all its functions.
pub(super) type SharedSettings = Arc<Mutex<JsonSettings>>;

/// What becomes of NaN and the infinities, which JSON does not have.
#[derive(Clone, Copy)]
pub(super) enum InvalidNumbers {
    Refused,
    Written,
    AsNull,
}

/// What a script has set. It ends with the script.
#[derive(Clone, Copy)]
pub(super) struct JsonSettings {
    pub(super) encode_depth: i64,
    pub(super) decode_depth: i64,
    pub(super) digits: i64,
    pub(super) encodes_invalid: InvalidNumbers,
    /// Whether `nan`, `inf`, `+1`, `01` and hexadecimal numbers are read.
    pub(super) decodes_invalid: bool,
    /// Whether arrays that are read stay arrays when they are empty.
    pub(super) marks_arrays: bool,
    /// Only reported: no buffer outlasts a call.
    pub(super) keeps_buffer: bool,
    /// Whether a sparse array becomes an object, or an error.
    pub(super) converts_sparse: bool,
    /// An array is sparse if it is longer than `sparse_safe`, and than its items times this.
    pub(super) sparse_ratio: i64,
    pub(super) sparse_safe: i64,
}

impl JsonSettings {
    pub(super) const DEFAULT: Self = Self {
        encode_depth: DEPTH_MAX,
        decode_depth: DEPTH_MAX,
        digits: DIGITS_MAX,
        encodes_invalid: InvalidNumbers::Refused,
        decodes_invalid: true,
        marks_arrays: false,
        keeps_buffer: true,
        converts_sparse: false,
        sparse_ratio: 2,
        sparse_safe: 10,
    };
}

/// Changes the settings as a call says, and returns what the call returns.
type Setter = fn(&NativeCall<'_>, &mut JsonSettings) -> Result<Vec<Value>>;

const ANY_DEPTH: i64 = i32::MAX as i64;

const SETTERS: [(&str, Setter); 8] = [
    ("encode_max_depth", |call, all| {
        count(call, &mut all.encode_depth, ANY_DEPTH)
    }),
    ("decode_max_depth", |call, all| {
        count(call, &mut all.decode_depth, ANY_DEPTH)
    }),
    ("encode_number_precision", |call, all| {
        count(call, &mut all.digits, DIGITS_MAX)
    }),
    ("encode_keep_buffer", |call, all| {
        switch(call, &mut all.keeps_buffer)
    }),
    ("decode_invalid_numbers", |call, all| {
        switch(call, &mut all.decodes_invalid)
    }),
    ("decode_array_with_array_mt", |call, all| {
        switch(call, &mut all.marks_arrays)
    }),
    ("encode_invalid_numbers", encode_invalid_numbers),
    ("encode_sparse_array", encode_sparse_array),
];

pub(super) fn install(lua: &Lua, cjson: &Table, shared: &SharedSettings) -> Result<()> {
    SETTERS.into_iter().try_for_each(|(name, set)| {
        let shared = shared.clone();
        define(lua, cjson, name, move |call| {
            let mut settings = *shared.lock();
            let in_force = set(call, &mut settings)?;
            *shared.lock() = settings;
            Ok(MultiValue::from_vec(in_force))
        })
    })
}

fn count(call: &NativeCall<'_>, setting: &mut i64, most: i64) -> Result<Vec<Value>> {
    *setting = call.integer_or(0, *setting)?;
    match (1..=most).contains(setting) {
        true => Ok(vec![setting.into_lua(call.lua)?]),
        false => Err(call.bad(0, format!("expected integer between 1 and {most}"))),
    }
}

fn switch(call: &NativeCall<'_>, setting: &mut bool) -> Result<Vec<Value>> {
    *setting = match call.value(0) {
        Value::Nil => *setting,
        Value::Boolean(is_on) => is_on,
        _ => match &*call.bytes(0)? {
            b"on" => true,
            b"off" => false,
            other => {
                let other = String::from_utf8_lossy(other);
                return Err(call.bad(0, format!("invalid option '{other}'")));
            }
        },
    };
    Ok(vec![Value::Boolean(*setting)])
}

fn encode_invalid_numbers(call: &NativeCall<'_>, all: &mut JsonSettings) -> Result<Vec<Value>> {
    all.encodes_invalid = match call.value(0) {
        Value::Nil => all.encodes_invalid,
        Value::String(word) if word == "null" => InvalidNumbers::AsNull,
        _ => {
            let mut is_on = false;
            switch(call, &mut is_on)?;
            match is_on {
                true => InvalidNumbers::Written,
                false => InvalidNumbers::Refused,
            }
        }
    };
    Ok(vec![match all.encodes_invalid {
        InvalidNumbers::Refused => Value::Boolean(false),
        InvalidNumbers::Written => Value::Boolean(true),
        InvalidNumbers::AsNull => call.string(b"null")?,
    }])
}

fn encode_sparse_array(call: &NativeCall<'_>, all: &mut JsonSettings) -> Result<Vec<Value>> {
    all.converts_sparse = match call.value(0) {
        Value::Nil => all.converts_sparse,
        Value::String(word) => word == "on",
        _ => call.is_true(0),
    };
    all.sparse_ratio = call.integer_or(1, all.sparse_ratio)?;
    all.sparse_safe = call.integer_or(2, all.sparse_safe)?;
    Ok(vec![
        Value::Boolean(all.converts_sparse),
        all.sparse_ratio.into_lua(call.lua)?,
        all.sparse_safe.into_lua(call.lua)?,
    ])
}
