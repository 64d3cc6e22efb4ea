//! Any reply as text, for commands without their own text.

use netdb_resp::Value;

use super::answer::unexpected;
use super::fields::scalar;
use super::text;
use crate::ReplOutcome;

/// Maximum bytes of one value in a list on a terminal, so that several values are visible.
const LISTED_BYTES_MAX: usize = 1_000;

/// Maximum columns for names before their values.
const NAME_COLUMNS_MAX: usize = 30;

/// Limits of the output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OutputLimits {
    /// Maximum bytes of a value.
    pub value_bytes: usize,
    /// Maximum lines of a list.
    pub lines: usize,
}

/// The result of a command that was passed on unchanged.
pub fn outcome(reply: &Value, room: OutputLimits) -> ReplOutcome {
    match reply {
        Value::Error(_) => unexpected(reply),
        Value::Null => ReplOutcome::missing(NIL),
        Value::Bulk(bytes) => ReplOutcome::done(text::data(bytes, room.value_bytes)),
        _ => {
            let mut list = Listing {
                lines: Vec::new(),
                room,
                is_cut: false,
            };
            list.add(reply, String::new());
            if list.is_cut {
                list.lines
                    .push(format!("Cut after {} lines: there are more.", room.lines));
            }
            ReplOutcome::done(list.lines.join("\n"))
        }
    }
}

/// A missing value.
pub const NIL: &str = "(nil)";

struct Listing {
    lines: Vec<String>,
    room: OutputLimits,
    is_cut: bool,
}

impl Listing {
    /// Adds a value. Its first line begins with `before`; the other lines are indented to match.
    fn add(&mut self, value: &Value, mut before: String) {
        if self.lines.len() >= self.room.lines {
            self.is_cut = true;
            return;
        }
        match value {
            Value::Array(items) | Value::Set(items) | Value::Push(items) => {
                let digits = items.len().to_string().len();
                let numbers = (1..=items.len()).map(|number| format!("{number:digits$}) "));
                self.add_all(numbers.zip(items), before);
            }
            Value::Map(pairs) => {
                let names: Vec<String> = pairs.iter().map(|(name, _)| self.one(name)).collect();
                let width = names
                    .iter()
                    .map(|name| name.chars().count())
                    .max()
                    .unwrap_or_default()
                    .min(NAME_COLUMNS_MAX);
                let names = names.iter().map(|name| format!("{name:width$}  "));
                self.add_all(names.zip(pairs.iter().map(|(_, value)| value)), before);
            }
            Value::Verbatim { text, .. } => {
                for line in String::from_utf8_lossy(text).trim_end().lines() {
                    self.add(&Value::Simple(line.to_owned()), take_start(&mut before));
                }
            }
            single => self.lines.push(before + &self.one(single)),
        }
    }

    fn add_all<'a>(
        &mut self,
        items: impl Iterator<Item = (String, &'a Value)>,
        mut before: String,
    ) {
        let mut is_empty = true;
        for (label, item) in items {
            self.add(item, take_start(&mut before) + &label);
            if self.is_cut {
                return;
            }
            is_empty = false;
        }
        if is_empty {
            self.lines.push(before + "(empty)");
        }
    }

    /// The text of a value without items, or a placeholder for a nested one.
    fn one(&self, value: &Value) -> String {
        match value {
            Value::Bulk(bytes) => match self.room.lines {
                usize::MAX => text::data(bytes, self.room.value_bytes),
                _ => text::data(bytes, self.room.value_bytes.min(LISTED_BYTES_MAX)),
            },
            Value::Null => NIL.to_owned(),
            Value::Error(error) => format!("Error: {}", text::line(error)),
            Value::BigNumber(digits) => text::line(digits),
            other => scalar(other).map_or_else(|| "(…)".to_owned(), |shown| text::line(&shown)),
        }
    }
}

/// The start of a line. The next line gets as many spaces.
fn take_start(before: &mut String) -> String {
    let indent = " ".repeat(before.chars().count());
    std::mem::replace(before, indent)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::words::is_unsafe;
    use super::*;
    use crate::OutcomeKind;

    const ROOM: OutputLimits = OutputLimits {
        value_bytes: 100,
        lines: 6,
    };

    fn shown(reply: &Value) -> String {
        outcome(reply, ROOM).text
    }

    #[test]
    fn single_values_are_plain() {
        assert_eq!(shown(&Value::Integer(-2)), "-2");
        assert_eq!(shown(&Value::ok()), "OK");
        assert_eq!(shown(&Value::bulk("a b")), "a b");
        assert_eq!(shown(&Value::Array(vec![])), "(empty)");
        assert_eq!(outcome(&Value::Null, ROOM), ReplOutcome::missing("(nil)"));
        let error = outcome(&Value::error("ERR no\u{1b}"), ROOM);
        assert_eq!(
            (error.kind, error.text.as_str()),
            (OutcomeKind::Failed, "Error: ERR no?")
        );
    }

    #[test]
    fn lists_are_numbered_and_maps_have_names() {
        let pairs = Value::Map(vec![
            (Value::bulk("a"), Value::Integer(1)),
            (
                Value::bulk("long"),
                Value::Array(vec![Value::Null, Value::error("ERR x")]),
            ),
        ]);
        let nested = Value::Array(vec![Value::bulk("x"), pairs]);
        assert_eq!(
            shown(&nested),
            "1) x\n2) a     1\n   long  1) (nil)\n         2) Error: ERR x"
        );
    }

    #[test]
    fn a_text_of_several_lines_stays_one() {
        let text = Value::Verbatim {
            format: *b"txt",
            text: "# Server\r\nname:a\u{1b}b\r\n".into(),
        };
        assert_eq!(shown(&text), "# Server\nname:a?b");
    }

    #[test]
    fn a_long_list_is_cut_on_a_terminal_and_whole_elsewhere() {
        let long = Value::Array(vec![Value::Integer(7); 20]);
        let cut = shown(&long);
        assert_eq!(cut.lines().count(), 7);
        assert!(cut.ends_with("\nCut after 6 lines: there are more."));
        let whole = OutputLimits {
            value_bytes: usize::MAX,
            lines: usize::MAX,
        };
        assert_eq!(outcome(&long, whole).text.lines().count(), 20);
    }

    fn values() -> impl Strategy<Value = Value> {
        let leaf = prop_oneof![
            any_bytes().prop_map(Value::bulk),
            ".*".prop_map(Value::Simple),
            ".*".prop_map(Value::Error),
            Just(Value::Null),
            (any_bytes()).prop_map(|text| Value::Verbatim {
                format: *b"txt",
                text: text.into()
            }),
        ];
        leaf.prop_recursive(4, 30, 5, |inner| {
            let pair = (inner.clone(), inner.clone());
            prop_oneof![
                proptest::collection::vec(inner, 0..5).prop_map(Value::Array),
                proptest::collection::vec(pair, 0..5).prop_map(Value::Map),
            ]
        })
    }

    fn any_bytes() -> impl Strategy<Value = Vec<u8>> {
        proptest::collection::vec(0u8..=255, 0..20)
    }

    proptest! {
        #[test]
        fn no_reply_can_steer_the_terminal(reply in values()) {
            let text = shown(&reply);
            prop_assert!(!text.replace('\n', "").contains(is_unsafe));
            prop_assert!(text.lines().count() <= 7);
        }
    }
}
