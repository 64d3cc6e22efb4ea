//! JSON as values of Lua. As in Redis, strings are any bytes, and `nan`, `inf` and hexadecimal
//! numbers are read too, unless the script has turned that off.

use mlua::{Error, Result, Value};

use super::json_settings::{ARRAY_MARK, DEPTH_MAX, JsonSettings};
use crate::host::go_on;
use crate::native::NativeCall;

/// The value of a whole text.
pub(super) fn read(call: &NativeCall<'_>, text: &[u8], settings: JsonSettings) -> Result<Value> {
    let mut reader = JsonReader {
        call,
        text,
        at: 0,
        blamed: 0,
        settings,
    };
    let first = reader.token()?;
    let value = reader.value(first, 0)?;
    match reader.token()? {
        JsonToken::End => Ok(value),
        other => Err(reader.expected("the end", &other)),
    }
}

enum JsonToken {
    /// A bracket, a colon or a comma.
    Mark(u8),
    Scalar(Value),
    End,
    Invalid(&'static str),
}

struct JsonReader<'a> {
    call: &'a NativeCall<'a>,
    text: &'a [u8],
    at: usize,
    /// Where the last token begins, or its fault.
    blamed: usize,
    settings: JsonSettings,
}

impl<'a> JsonReader<'a> {
    fn expected(&self, what: &str, found: &JsonToken) -> Error {
        let found = match found {
            JsonToken::Mark(b'{') => "T_OBJ_BEGIN",
            JsonToken::Mark(b'}') => "T_OBJ_END",
            JsonToken::Mark(b'[') => "T_ARR_BEGIN",
            JsonToken::Mark(b']') => "T_ARR_END",
            JsonToken::Mark(b':') => "T_COLON",
            JsonToken::Mark(_) => "T_COMMA",
            JsonToken::Scalar(Value::String(_)) => "T_STRING",
            JsonToken::Scalar(Value::Number(_)) => "T_NUMBER",
            JsonToken::Scalar(Value::Boolean(_)) => "T_BOOLEAN",
            JsonToken::Scalar(_) => "T_NULL",
            JsonToken::End => "T_END",
            JsonToken::Invalid(why) => why,
        };
        let at = self.blamed + 1;
        self.call.error(format!(
            "Expected {what} but found {found} at character {at}"
        ))
    }

    fn value(&mut self, first: JsonToken, depth: i64) -> Result<Value> {
        go_on(self.call.lua)?;
        match first {
            JsonToken::Scalar(value) => Ok(value),
            JsonToken::Mark(b'[' | b'{') if depth >= self.settings.decode_depth.min(DEPTH_MAX) => {
                Err(self.call.error(format!(
                    "Found too many nested data structures ({}) at character {}",
                    depth + 1,
                    self.at
                )))
            }
            JsonToken::Mark(b'[') => self.table(b']', depth + 1),
            JsonToken::Mark(b'{') => self.table(b'}', depth + 1),
            other => Err(self.expected("value", &other)),
        }
    }

    /// The rest of an array or an object, up to the bracket `end`.
    fn table(&mut self, end: u8, depth: i64) -> Result<Value> {
        let table = self.call.lua.create_table()?;
        if end == b']' && self.settings.marks_arrays {
            let mark = self.call.lua.create_table_from([(ARRAY_MARK, true)])?;
            table.set_metatable(Some(mark))?;
        }
        for at in 1.. {
            match self.token()? {
                JsonToken::Mark(mark) if mark == end && at == 1 => break,
                first if end == b']' => table.raw_seti(at, self.value(first, depth)?)?,
                JsonToken::Scalar(key @ Value::String(_)) => {
                    let first = match self.token()? {
                        JsonToken::Mark(b':') => self.token()?,
                        other => return Err(self.expected("colon", &other)),
                    };
                    table.raw_set(key, self.value(first, depth)?)?;
                }
                other => return Err(self.expected("object key string", &other)),
            }
            match self.token()? {
                JsonToken::Mark(b',') => {}
                JsonToken::Mark(mark) if mark == end => break,
                other if end == b']' => return Err(self.expected("comma or array end", &other)),
                other => return Err(self.expected("comma or object end", &other)),
            }
        }
        Ok(Value::Table(table))
    }

    fn take_while(&mut self, is_part: impl Fn(u8) -> bool) -> &'a [u8] {
        let rest = self.text.get(self.at..).unwrap_or_default();
        let length = rest.iter().take_while(|byte| is_part(**byte)).count();
        self.at += length;
        &rest[..length]
    }

    fn byte(&mut self) -> Option<u8> {
        let byte = self.text.get(self.at).copied();
        self.at += 1;
        byte
    }

    fn token(&mut self) -> Result<JsonToken> {
        self.take_while(|byte| b" \t\r\n".contains(&byte));
        self.blamed = self.at;
        let word = self.take_while(|byte| byte.is_ascii_alphanumeric() || b"+-.".contains(&byte));
        Ok(match word {
            b"" => match self.byte() {
                None | Some(0) => JsonToken::End,
                Some(b'"') => self.string()?,
                Some(mark) if b"{}[]:,".contains(&mark) => JsonToken::Mark(mark),
                Some(_) => JsonToken::Invalid("invalid token"),
            },
            b"true" | b"false" => JsonToken::Scalar(Value::Boolean(word == b"true")),
            b"null" => JsonToken::Scalar(Value::NULL),
            [b'-' | b'0'..=b'9', ..] if !self.settings.decodes_invalid && !is_plain(word) => {
                JsonToken::Invalid("invalid number")
            }
            _ if !self.settings.decodes_invalid && !is_plain(word) => {
                JsonToken::Invalid("invalid token")
            }
            [first, ..] => match (first, number(word)) {
                (b'-' | b'+' | b'0'..=b'9', None) => JsonToken::Invalid("invalid number"),
                (b'.', _) | (_, None) => JsonToken::Invalid("invalid token"),
                (_, Some(number)) => JsonToken::Scalar(Value::Number(number)),
            },
        })
    }

    fn string(&mut self) -> Result<JsonToken> {
        let mut out = Vec::new();
        loop {
            out.extend_from_slice(self.take_while(|byte| !matches!(byte, b'"' | b'\\' | 0)));
            let at = self.at;
            let escaped = match self.byte() {
                Some(b'"') => return self.call.string(&out).map(JsonToken::Scalar),
                Some(b'\\') => self.escaped(),
                _ => Err("unexpected end of string"),
            };
            match escaped {
                Ok(letter) => out.extend_from_slice(letter.encode_utf8(&mut [0; 4]).as_bytes()),
                Err(why) => {
                    self.blamed = at;
                    return Ok(JsonToken::Invalid(why));
                }
            }
        }
    }

    fn escaped(&mut self) -> std::result::Result<char, &'static str> {
        match self.byte() {
            Some(byte @ (b'"' | b'\\' | b'/')) => Ok(char::from(byte)),
            Some(b'b') => Ok('\x08'),
            Some(b't') => Ok('\t'),
            Some(b'n') => Ok('\n'),
            Some(b'f') => Ok('\x0c'),
            Some(b'r') => Ok('\r'),
            Some(b'u') => self.unicode().ok_or("invalid unicode escape code"),
            _ => Err("invalid escape code"),
        }
    }

    /// What follows `\u`: one unit of UTF-16, or a pair.
    fn unicode(&mut self) -> Option<char> {
        let first = self.unit()?;
        char::from_u32(first.into()).or_else(|| {
            let is_pair = [self.byte()?, self.byte()?] == *b"\\u";
            char::decode_utf16([first, self.unit().filter(|_| is_pair)?])
                .next()?
                .ok()
        })
    }

    fn unit(&mut self) -> Option<u16> {
        (0..4).try_fold(0, |unit, _| {
            Some(unit << 4 | char::from(self.byte()?).to_digit(16)? as u16)
        })
    }
}

/// Whether the word begins as the numbers of JSON do.
fn is_plain(word: &[u8]) -> bool {
    match word.strip_prefix(b"-").unwrap_or(word) {
        [b'0', b'x' | b'X' | b'0'..=b'9', ..] => false,
        unsigned => unsigned.first().is_some_and(u8::is_ascii_digit),
    }
}

fn number(word: &[u8]) -> Option<f64> {
    let word = str::from_utf8(word).ok()?;
    let hexadecimal = match word.split_once(['x', 'X']) {
        Some(("0" | "+0", digits)) => Some((1.0, digits)),
        Some(("-0", digits)) => Some((-1.0, digits)),
        _ => None,
    };
    match hexadecimal {
        Some((sign, digits)) => Some(sign * u64::from_str_radix(digits, 16).ok()? as f64),
        None => word.parse().ok(),
    }
}
