//! Finds keys and shows one of them.

use bytes::Bytes;
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, percent_encode};
use serde_json::{Value as Json, json};
use tokio::sync::Semaphore;

use super::super::answer::Response;
use super::caller::{Caller, PageError, command};
use super::json::{json_of, text_of};
use crate::repl::{SHOWN_BYTES_MAX, data};
use crate::resp::{Value, double_text};
use crate::runtime::Handle;

/// Keys that the node looks at for one step of a search.
const STEP: &[u8] = b"1000";

/// Most steps for one request: about 20 ms of work. The page goes on with the next request.
const STEPS_MAX: usize = 20;

/// A search pauses when it has found this many keys: more fit on no screen.
const FOUND_ENOUGH: usize = 100;

/// Most bytes of a key's name in a list.
const NAME_BYTES_MAX: usize = 200;

/// Longest name of a key that can be opened here. Written as a part of an address it may take three
/// times as many bytes, and must fit into the head of a request.
const OPENED_BYTES_MAX: usize = 2_000;

/// Most elements of a key that are shown, and the index of the last of them.
const ELEMENTS_MAX: &[u8] = b"100";
const LAST_SHOWN: &[u8] = b"99";

/// Most bytes of one element.
const ELEMENT_BYTES_MAX: usize = 1_000;

/// Requests that are worked on at once; others wait. Each may hold [`ELEMENTS_MAX`] elements in memory
/// before they are cut, and elements can be long.
static REQUESTS: Semaphore = Semaphore::const_new(2);

/// A field of the query as bytes.
pub(super) fn field(query: &str, name: &str) -> Option<Vec<u8>> {
    let mut fields = query.split('&').filter_map(|field| field.split_once('='));
    let (_, value) = fields.find(|(known, _)| *known == name)?;
    Some(percent_decode_str(value).collect())
}

/// `?match=PATTERN&cursor=N`: the next keys that match, and where to go on.
///
/// # Errors
/// As of [`Caller::ask`], or no pattern.
pub async fn find(node: &Handle, caller: &Caller, query: &str) -> Result<Response, PageError> {
    let pattern =
        field(query, "match").ok_or(PageError::Query("a search needs match=PATTERN\n"))?;
    let _permit = REQUESTS.acquire().await;
    let mut cursor = field(query, "cursor").unwrap_or_else(|| b"0".to_vec());
    let mut found = Vec::new();
    for _ in 0..STEPS_MAX {
        let scan = command([b"SCAN", &cursor, b"MATCH", &pattern, b"COUNT", STEP]);
        let [reply] = caller.ask(node, [scan]).await?;
        let Value::Array(parts) = &reply else {
            return Ok(Response::json(&json_of(&reply)));
        };
        let [next, Value::Array(keys)] = parts.as_slice() else {
            return Ok(Response::json(&Json::Null));
        };
        found.extend(keys.iter().filter_map(Value::as_bytes).map(key));
        cursor = next.as_bytes().unwrap_or(b"0").to_vec();
        if cursor == b"0" || found.len() >= FOUND_ENOUGH {
            break;
        }
    }
    let cursor = String::from_utf8_lossy(&cursor);
    Ok(Response::json(&json!({ "cursor": cursor, "keys": found })))
}

/// The name of a key for people, and for the next request unless it is too long for that.
fn key(name: &[u8]) -> Json {
    let id = (name.len() <= OPENED_BYTES_MAX)
        .then(|| percent_encode(name, NON_ALPHANUMERIC).to_string());
    json!({ "name": data(name, NAME_BYTES_MAX), "id": id })
}

/// `?name=KEY`: the type, the expiry, the beginning of the value, and what each owner has of it.
///
/// # Errors
/// As of [`Caller::ask`], or no name.
pub async fn show(node: &Handle, caller: &Caller, query: &str) -> Result<Response, PageError> {
    let name = field(query, "name").ok_or(PageError::Query("a key needs name=KEY\n"))?;
    let _permit = REQUESTS.acquire().await;
    let asked = [
        command([b"TYPE", &name]),
        command([b"PTTL", &name]),
        command([b"NETDB.EXPLAIN", &name]),
    ];
    let [kind, expires, explained] = caller.ask(node, asked).await?;
    let content = content(node, caller, &name, &text_of(&kind)).await?;
    Ok(Response::json(&json!({
        "name": data(&name, SHOWN_BYTES_MAX),
        "type": json_of(&kind),
        "expires_in_ms": json_of(&expires),
        "content": content,
        "may_write": caller.may_write,
        "explained": json_of(&explained),
    })))
}

/// The size and the beginning of what a key of that type holds; null for any other type.
async fn content(
    node: &Handle,
    caller: &Caller,
    name: &[u8],
    kind: &str,
) -> Result<Json, PageError> {
    let end = SHOWN_BYTES_MAX.saturating_sub(1).to_string();
    let (size, read, range): (&[u8], &[u8], &[&[u8]]) = match kind {
        "string" => (b"STRLEN", b"GETRANGE", &[b"0", end.as_bytes()]),
        "set" => (b"SCARD", b"SSCAN", &[b"0", b"COUNT", ELEMENTS_MAX]),
        "hash" => (b"HLEN", b"HSCAN", &[b"0", b"COUNT", ELEMENTS_MAX]),
        "list" => (b"LLEN", b"LRANGE", &[b"0", LAST_SHOWN]),
        "zset" => (b"ZCARD", b"ZRANGE", &[b"0", LAST_SHOWN, b"WITHSCORES"]),
        "stream" => (b"XLEN", b"XREVRANGE", &[b"+", b"-", b"COUNT", ELEMENTS_MAX]),
        _ => return Ok(Json::Null),
    };
    let mut read = command([read, name]);
    read.extend(range.iter().copied().map(Bytes::copy_from_slice));
    let [size, read] = caller.ask(node, [command([size, name]), read]).await?;
    let (field, shown) = match kind {
        "string" => ("value", value_of(&read, &size)),
        "set" => ("elements", elements(&read, 1)),
        "hash" => ("elements", elements(&read, 2)),
        _ => ("elements", ordered(&read)),
    };
    Ok(json!({ "size": json_of(&size), field: shown }))
}

/// The beginning of a value of `size` bytes. Lines of text are shown as lines, all else as at the
/// prompt.
fn value_of(reply: &Value, size: &Value) -> Json {
    let Some(mut bytes) = reply.as_bytes() else {
        return json_of(reply);
    };
    let is_cut = *size != Value::number(bytes.len());
    if let Err(error) = str::from_utf8(bytes)
        && is_cut
        && error.error_len().is_none()
    {
        // The cut went through a character.
        bytes = bytes.get(..error.valid_up_to()).unwrap_or(bytes);
    }
    let is_plain = |line: &[u8]| {
        let text = line.trim_ascii();
        text.is_empty() || data(text, usize::MAX).as_bytes() == text
    };
    let text = match bytes.split(|byte| *byte == b'\n').all(is_plain) && !bytes.is_empty() {
        true => String::from_utf8_lossy(bytes).into_owned(),
        false => data(bytes, usize::MAX),
    };
    // Saving an escaped or cut text would destroy the value, and browsers rewrite carriage returns.
    let is_exact = bytes.is_empty() || text.as_bytes() == bytes && !text.contains('\r');
    json!({ "text": text, "bytes": bytes.len(), "is_editable": is_exact && !is_cut })
}

/// The elements in the reply to `SSCAN` or `HSCAN`, each a row of `columns` texts.
fn elements(reply: &Value, columns: usize) -> Json {
    let Value::Array(parts) = reply else {
        return json_of(reply);
    };
    let [_, Value::Array(texts)] = parts.as_slice() else {
        return json_of(reply);
    };
    let rows = texts.chunks(columns).map(|row| {
        let texts = row.iter().filter_map(Value::as_bytes);
        texts.map(|text| data(text, ELEMENT_BYTES_MAX)).collect()
    });
    rows.collect::<Vec<Vec<String>>>().into()
}

/// The elements in the reply to `LRANGE`, `ZRANGE` or `XREVRANGE`. Scores are texts, because JSON has
/// no infinity.
fn ordered(reply: &Value) -> Json {
    let Value::Array(elements) = reply else {
        return json_of(reply);
    };
    let text = |value: &Value| match value {
        Value::Double(score) => double_text(*score),
        Value::Array(fields) => {
            let words: Vec<_> = fields.iter().filter_map(Value::as_bytes).collect();
            data(&words.join(&b' '), ELEMENT_BYTES_MAX)
        }
        other => data(other.as_bytes().unwrap_or_default(), ELEMENT_BYTES_MAX),
    };
    let rows = elements.iter().map(|element| match element {
        Value::Array(pair) => pair.iter().map(text).collect(),
        item => vec![text(item)],
    });
    rows.collect::<Vec<Vec<String>>>().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn items_and_members_with_scores_are_rows() {
        assert_eq!(ordered(&Value::bulks(["a", "b"])), json!([["a"], ["b"]]));
        let pair = Value::Array(vec![Value::bulk("a"), Value::Double(f64::INFINITY)]);
        assert_eq!(ordered(&Value::Array(vec![pair])), json!([["a", "inf"]]));
        let entry = Value::Array(vec![Value::bulk("1-0"), Value::bulks(["f", "v"])]);
        assert_eq!(ordered(&Value::Array(vec![entry])), json!([["1-0", "f v"]]));
    }

    #[test]
    fn a_query_has_bytes() {
        assert_eq!(
            field("cursor=1&match=a%20b%ff+", "match"),
            Some(b"a b\xff+".to_vec())
        );
        assert_eq!(field("name", "name"), None);
    }

    #[test]
    fn lines_stay_lines_and_bytes_are_escaped() {
        let shown = |bytes: &'static [u8], size: i64| {
            let shown = value_of(&Value::bulk(bytes), &Value::Integer(size));
            shown["text"].as_str().expect("a text").to_owned()
        };
        assert_eq!(shown(b"{\n  \"a\": 1\n}", 12), "{\n  \"a\": 1\n}");
        assert_eq!(shown(b"a\n\x1b[31m", 7), r#""a\n\x1b[31m""#);
        assert_eq!(shown(b"\xff", 1), r#""\xff""#);
        assert_eq!(shown(b"", 0), r#""""#);
        // The first bytes of a longer text end in the middle of a character.
        assert_eq!(shown("aü".as_bytes().get(..2).unwrap(), 9), "a");
    }
}
