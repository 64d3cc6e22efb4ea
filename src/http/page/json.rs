//! Replies as JSON.

use netdb_repl::data;
use netdb_resp::Value;
use serde_json::{Value as Json, json};

/// Most bytes of one text. The longest that belongs here is a list of seeds with reasons.
const TEXT_BYTES_MAX: usize = 4_096;

/// A reply as JSON. Bytes are shown as at the prompt, and an error is an object with one field, which
/// no other reply has.
pub fn json_of(value: &Value) -> Json {
    match value {
        Value::Error(text) => json!({ "error": text }),
        Value::Integer(number) => Json::from(*number),
        Value::Null => Json::Null,
        Value::Boolean(yes) => Json::Bool(*yes),
        Value::Double(number) => Json::from(*number),
        Value::Array(items) | Value::Set(items) | Value::Push(items) => {
            items.iter().map(json_of).collect()
        }
        Value::Map(pairs) => pairs
            .iter()
            .map(|(name, value)| (text_of(name), json_of(value)))
            .collect(),
        single => Json::String(text_of(single)),
    }
}

/// The items of an array; none of any other reply.
pub fn items(value: &Value) -> &[Value] {
    match value {
        Value::Array(items) => items,
        _ => &[],
    }
}

/// A text as at the prompt; nothing for an empty one.
pub fn text_of(value: &Value) -> String {
    match value {
        Value::BigNumber(digits) => digits.clone(),
        Value::Integer(number) => number.to_string(),
        other => match other.as_bytes().unwrap_or_default() {
            [] => String::new(),
            bytes => data(bytes, TEXT_BYTES_MAX),
        },
    }
}

/// The lines `name:value` of `INFO` as fields.
pub fn fields_of_info(info: &Value) -> Json {
    if let Value::Error(_) = info {
        return json_of(info);
    }
    String::from_utf8_lossy(info.as_bytes().unwrap_or_default())
        .lines()
        .filter_map(|line| line.split_once(':'))
        .collect()
}
