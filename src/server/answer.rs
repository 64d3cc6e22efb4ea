//! The answer to a command that has succeeded: as bytes for a socket, or as a value for a caller
//! without one.

use bytes::{Bytes, BytesMut};
use netdb_node::request::Reply;
use netdb_resp::{
    Protocol, ReplyDecoder, Value, double_text, encode, encode_bulk, encode_error, encode_simple,
};
use netdb_runtime::aside;

use super::failure::Failure;

/// Most parts of a reply that is encoded in much less than a millisecond.
const QUICK_PARTS_MAX: usize = 2_000;

/// The answer to a command.
#[derive(Debug, PartialEq)]
pub enum Answer {
    /// Any value.
    Value(Value),
    /// As the primary has encoded it for the client. It is neither an error nor null.
    Encoded(Bytes),
}

impl Answer {
    /// Reads a reply of the primary only far enough to recognise errors and nulls. Members send
    /// each other errors as lines of RESP; here such a line becomes a `Failure` again.
    pub(crate) fn received(reply: Bytes) -> Result<Self, Failure> {
        match &reply[..] {
            [b'-', line @ .., b'\r', b'\n'] => {
                Err(Failure::new(String::from_utf8_lossy(line).into_owned()))
            }
            b"*-1\r\n" => Ok(Value::NULL_ARRAY.into()),
            b"$-1\r\n" | b"_\r\n" => Ok(Value::Null.into()),
            _ => Ok(Self::Encoded(reply)),
        }
    }

    /// Whether this is one of the two nulls.
    pub(crate) fn is_null(&self) -> bool {
        matches!(self, Self::Value(value) if value.is_null())
    }

    /// About how many bytes its strings have.
    pub(crate) fn bytes(&self) -> usize {
        fn of(value: &Value) -> usize {
            match value {
                Value::Array(items) => items.iter().map(of).sum(),
                Value::Map(pairs) => pairs.iter().map(|(_, value)| of(value)).sum(),
                value => value.as_bytes().map_or(0, <[u8]>::len),
            }
        }
        match self {
            Self::Value(value) => of(value),
            Self::Encoded(reply) => reply.len(),
        }
    }

    /// The value that a client of this protocol would decode.
    pub(crate) fn into_value(self, protocol: Protocol) -> Result<Value, Failure> {
        match self {
            Self::Value(value) => Ok(as_decoded(value, protocol)),
            Self::Encoded(reply) => {
                let decoded = ReplyDecoder::default().decode(&mut reply.into());
                Ok(decoded.map_err(Failure::err)?.unwrap_or(Value::Null))
            }
        }
    }
}

impl From<Value> for Answer {
    fn from(value: Value) -> Self {
        Self::Value(value)
    }
}

/// A value without what its encoding in this protocol loses.
fn as_decoded(value: Value, protocol: Protocol) -> Value {
    let each = |value| as_decoded(value, protocol);
    let all = |values: Vec<Value>| values.into_iter().map(each).collect();
    let line = |text: String| {
        if text.contains(['\r', '\n']) {
            text.replace(['\r', '\n'], " ")
        } else {
            text
        }
    };
    match (value, protocol) {
        (value, _) if value.is_null() => Value::Null,
        (Value::Simple(text), _) => Value::Simple(line(text)),
        (Value::Error(text), _) => Value::Error(line(text)),
        (Value::Boolean(is_true), Protocol::Resp2) => Value::Integer(is_true.into()),
        (Value::Double(number), Protocol::Resp2) => Value::bulk(double_text(number)),
        (Value::BigNumber(digits), Protocol::Resp2) => Value::bulk(digits),
        (Value::Verbatim { text, .. }, Protocol::Resp2) => Value::Bulk(text),
        (Value::Array(items), _) | (Value::Set(items) | Value::Push(items), Protocol::Resp2) => {
            Value::Array(all(items))
        }
        (Value::Set(items), _) => Value::Set(all(items)),
        (Value::Push(items), _) => Value::Push(all(items)),
        (Value::Map(pairs), _) => {
            let pairs = pairs
                .into_iter()
                .map(|(key, value)| (each(key), each(value)));
            match protocol {
                Protocol::Resp2 => Value::Array(pairs.flat_map(<[Value; 2]>::from).collect()),
                Protocol::Resp3 => Value::Map(pairs.collect()),
            }
        }
        (value, _) => value,
    }
}

/// A reply of the node as clients get it, where a command does not convert it.
pub(crate) fn value_of(reply: Reply) -> Result<Value, Failure> {
    let bulk = |value: Option<Bytes>| value.map_or(Value::Null, Value::Bulk);
    Ok(match reply {
        Reply::Value(value) => bulk(value),
        Reply::Version(version) => bulk(version.map(|version| version.value)),
        Reply::Changed(changed) => Value::Integer(changed.done.into()),
        Reply::Exists(yes) | Reply::Cleared(yes) => Value::Integer(yes.into()),
        Reply::Deleted(dot) => Value::Integer(dot.is_some().into()),
        Reply::Object(object) => {
            let versions = object.versions.iter();
            Value::bulks(versions.map(|(_, version)| version.value.clone()))
        }
        Reply::Keys { keys, .. } => Value::bulks(keys),
        Reply::Count(count) | Reply::Number(count) => Value::number(count),
        Reply::Altered(altered) => Value::number(altered.count),
        Reply::Held(held) => Value::Integer(held.is_some().into()),
        Reply::Values(values) | Reply::Each(values) => {
            Value::Array(values.into_iter().map(bulk).collect())
        }
        Reply::Elements { elements, .. } => {
            Value::bulks(elements.into_iter().map(|(element, _)| element))
        }
        // Internal replies; no command returns them as they are.
        Reply::Ran { .. }
        | Reply::Progress(_)
        | Reply::Emptied { .. }
        | Reply::Ranked(_)
        | Reply::Ordered(_)
        | Reply::Stream(_)
        | Reply::Fields(_)
        | Reply::Lives(_)
        | Reply::GivenBack(_)
        | Reply::Taken { .. } => Value::Null,
        Reply::Stored(_) => Value::ok(),
        Reply::Failed(error) => return Err(error.into()),
    })
}

/// Appends [the value of a reply](value_of). The replies to `GET` and `SET` take a shortcut.
pub(crate) fn encode_reply(reply: Reply, protocol: Protocol, out: &mut BytesMut) {
    match &reply {
        Reply::Value(Some(value)) => encode_bulk(value, out),
        Reply::Stored(_) => encode_simple("OK", out),
        _ => encode_result(value_of(reply).map(Answer::Value), protocol, out),
    }
}

/// Appends an answer or an error, and drops it. Both take long for an answer of many parts.
pub(crate) fn encode_result(
    result: Result<Answer, Failure>,
    protocol: Protocol,
    out: &mut BytesMut,
) {
    let value = match result {
        Ok(Answer::Value(value)) => value,
        Ok(Answer::Encoded(reply)) => return out.extend_from_slice(&reply),
        Err(failure) => return encode_error(failure.line(), out),
    };
    let parts = match &value {
        Value::Array(parts) | Value::Set(parts) => parts.len(),
        Value::Map(pairs) => pairs.len(),
        _ => 1,
    };
    aside(parts > QUICK_PARTS_MAX, || {
        encode(&value, protocol, out);
        drop(value);
    });
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::failure::Code;

    fn encoded(result: Result<Answer, Failure>, protocol: Protocol) -> Bytes {
        let mut out = BytesMut::new();
        encode_result(result, protocol, &mut out);
        out.freeze()
    }

    fn of_every_kind() -> Vec<Value> {
        let mut values = vec![
            Value::simple("two\r\nlines"),
            Value::error("ERR two\nlines"),
            Value::Integer(-7),
            Value::bulk("a\r\nb"),
            Value::Null,
            Value::NULL_ARRAY,
            Value::Boolean(true),
            Value::Double(3.0),
            Value::Double(1.5e300),
            Value::Double(f64::NEG_INFINITY),
            Value::BigNumber("123456789012345678901234567890".to_owned()),
            Value::Verbatim {
                format: *b"txt",
                text: "text".into(),
            },
            Value::Array(Vec::new()),
        ];
        for _ in 0..2 {
            let pairs = values.iter().cloned().zip(values.iter().rev().cloned());
            let map = Value::Map(pairs.collect());
            let lists = [Value::Array, Value::Set, Value::Push].map(|of| of(values.clone()));
            values.extend(lists.into_iter().chain([map]));
        }
        values
    }

    #[test]
    fn a_caller_without_a_socket_sees_what_a_client_decodes() {
        for protocol in [Protocol::Resp2, Protocol::Resp3] {
            for value in of_every_kind() {
                let sent = Answer::Encoded(encoded(Ok(value.clone().into()), protocol));
                let direct = Answer::Value(value).into_value(protocol);
                assert_eq!(direct, sent.into_value(protocol));
            }
        }
    }

    #[test]
    fn a_reply_of_the_primary_reaches_the_client_unchanged() {
        for protocol in [Protocol::Resp2, Protocol::Resp3] {
            for value in of_every_kind() {
                let sent = encoded(Ok(value.clone().into()), protocol);
                let received = Answer::received(sent.clone());
                assert_eq!(received.is_err(), matches!(value, Value::Error(_)));
                let is_null = received.as_ref().is_ok_and(Answer::is_null);
                assert_eq!(is_null, value.is_null());
                assert_eq!(encoded(received, protocol), sent);
            }
        }
        let refused = Answer::received("-NOQUORUM too few\r\n".into());
        assert_eq!(refused.unwrap_err().code(), Code::NoQuorum);
    }
}
