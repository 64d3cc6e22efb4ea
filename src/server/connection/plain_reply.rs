//! The replies of the node as clients get them, where a command does not convert them.

use bytes::BytesMut;

use crate::node::request::Reply;
use crate::resp::{
    Protocol, Value, encode, encode_bulk, encode_error, encode_integer, encode_null, encode_simple,
};
use crate::server::failure::Failure;

pub(super) fn encode_reply(reply: &Reply, protocol: Protocol, out: &mut BytesMut) {
    match reply {
        Reply::Value(Some(value)) => encode_bulk(value, out),
        Reply::Version(Some(version)) => encode_bulk(&version.value, out),
        Reply::Value(None) | Reply::Version(None) => encode_null(protocol, out),
        Reply::Changed(changed) => encode_integer(i64::from(changed.done), out),
        Reply::Exists(yes) => encode_integer(i64::from(*yes), out),
        Reply::Deleted(dot) => encode_integer(i64::from(dot.is_some()), out),
        Reply::Object(object) => {
            let values = object.versions.iter();
            let values = values.map(|(_, version)| Value::Bulk(version.value.clone()));
            encode(&Value::Array(values.collect()), protocol, out);
        }
        Reply::Keys { keys, .. } => {
            let keys = keys.iter().cloned().map(Value::Bulk).collect();
            encode(&Value::Array(keys), protocol, out);
        }
        Reply::Count(count) | Reply::Number(count) => {
            encode_integer(i64::try_from(*count).unwrap_or(i64::MAX), out);
        }
        Reply::Altered(altered) => {
            encode_integer(i64::try_from(altered.count).unwrap_or(i64::MAX), out);
        }
        Reply::Held(held) => encode_integer(held.is_some().into(), out),
        Reply::Cleared(has_more) => encode_integer((*has_more).into(), out),
        Reply::Values(values) => {
            let bulk = |value: &Option<_>| value.clone().map_or(Value::Null, Value::Bulk);
            encode(
                &Value::Array(values.iter().map(bulk).collect()),
                protocol,
                out,
            );
        }
        Reply::Elements { elements, .. } => {
            let names = elements
                .iter()
                .map(|(element, _)| Value::Bulk(element.clone()));
            encode(&Value::Array(names.collect()), protocol, out);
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
        | Reply::Taken { .. } => encode_null(protocol, out),
        Reply::Stored(_) => encode_simple("OK", out),
        Reply::Failed(error) => encode_error(&Failure::from(error).0, out),
    }
}
