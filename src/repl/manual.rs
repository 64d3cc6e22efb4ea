//! The node's descriptions of its commands, from `COMMAND DOCS`, for hints and help pages.

use std::collections::BTreeMap;

use netdb_resp::Value;

use super::output::fields::{Fields, items, scalar};
use super::output::layout::OutputPart;
use super::output::text;

/// Maximum number of commands, including subcommands: three times those of Redis.
const COMMANDS_MAX: usize = 1_500;

/// Maximum characters of a summary or of one argument.
const TEXT_MAX: usize = 300;

/// Maximum number of arguments of a command.
const ARGUMENTS_MAX: usize = 40;

/// Commands by name, in lower case. A subcommand's name begins with the command and a bar:
/// `client|list`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Manual(BTreeMap<String, CommandDoc>);

/// The description of a command.
#[derive(Clone, Debug, PartialEq, Eq)]
struct CommandDoc {
    summary: String,
    since: String,
    arguments: Vec<Argument>,
}

/// An argument, or a group of arguments.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Argument {
    text: String,
    /// Whether it is exactly one word and required.
    is_plain: bool,
}

impl Manual {
    /// Reads the reply to `COMMAND DOCS`. Unknown parts are ignored.
    pub fn of(reply: &Value) -> Self {
        let mut manual = Self::default();
        manual.read(reply);
        manual
    }

    fn read(&mut self, reply: &Value) {
        for (name, value) in Fields::of(reply).map_or_else(Vec::new, |docs| docs.0) {
            let Some(fields) = Fields::of(&value) else {
                continue;
            };
            if self.0.len() >= COMMANDS_MAX || name.len() > TEXT_MAX {
                return;
            }
            let text = |field| {
                let text = text::line(&fields.text(field).unwrap_or_default());
                text::cut(&text, TEXT_MAX)
            };
            let about = CommandDoc {
                summary: text("summary"),
                since: text("since"),
                arguments: arguments(&fields),
            };
            self.0.insert(text::line(&name.to_ascii_lowercase()), about);
            if let Some(subcommands) = fields.get("subcommands") {
                self.read(subcommands);
            }
        }
    }

    /// Whether there are no descriptions.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The names of all commands, without subcommands.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.0
            .keys()
            .map(String::as_str)
            .filter(|name| !name.contains('|'))
    }

    /// The subcommands of a command.
    pub fn subcommands(&self, name: &str) -> impl Iterator<Item = &str> {
        let start = format!("{}|", name.to_ascii_lowercase());
        self.0
            .keys()
            .map(String::as_str)
            .filter_map(move |name| name.strip_prefix(&start))
    }

    /// The arguments that can follow `words`; `None` if the command is unknown.
    pub fn rest(&self, words: &[&str]) -> Option<Vec<String>> {
        let (name, given) = words.split_first()?;
        let name = name.to_ascii_lowercase();
        let whole = given
            .first()
            .map(|second| format!("{name}|{}", second.to_ascii_lowercase()));
        let (about, given) = match whole.and_then(|whole| self.0.get(&whole)) {
            Some(about) => (about, given.get(1..).unwrap_or_default()),
            None => (self.0.get(&name)?, given),
        };
        if words.len() == 1 && self.subcommands(&name).next().is_some() {
            return Some(vec!["subcommand …".to_owned()]);
        }
        let done = about
            .arguments
            .iter()
            .take(given.len())
            .take_while(|argument| argument.is_plain)
            .count();
        let rest = about.arguments.iter().skip(done);
        Some(rest.map(|argument| argument.text.clone()).collect())
    }

    /// The help page of a command; `None` if the command is unknown.
    pub fn page(&self, name: &str) -> Option<Vec<OutputPart>> {
        let name = name.to_ascii_lowercase();
        let about = self.0.get(&name)?;
        let arguments = about
            .arguments
            .iter()
            .map(|argument| argument.text.as_str());
        let usage = name
            .split('|')
            .chain(arguments)
            .collect::<Vec<_>>()
            .join(" ");
        let (summary, since) = (about.summary.trim_end_matches('.'), &about.since);
        let mut parts = vec![OutputPart::Text(format!(
            "{usage}: {summary}. Since {since}."
        ))];
        let rows: Vec<_> = self
            .subcommands(&name)
            .filter_map(|second| {
                let about = self.0.get(&format!("{name}|{second}"))?;
                Some(vec![format!("  {name} {second}"), about.summary.clone()])
            })
            .collect();
        if !rows.is_empty() {
            parts.push(OutputPart::Table(rows));
        }
        Some(parts)
    }
}

fn arguments(fields: &Fields) -> Vec<Argument> {
    fields
        .maps("arguments")
        .unwrap_or_default()
        .iter()
        .take(ARGUMENTS_MAX)
        .map(argument)
        .collect()
}

/// An argument in the notation of manuals: `[EX seconds | KEEPTTL]`, `key [key ...]`.
fn argument(fields: &Fields) -> Argument {
    let flags = fields.get("flags").and_then(items).unwrap_or_default();
    let is = |flag: &str| flags.iter().filter_map(scalar).any(|known| known == flag);
    let parts: Vec<String> = arguments(fields)
        .into_iter()
        .map(|part| part.text)
        .collect();
    let value = match fields.text("type").unwrap_or_default().as_str() {
        "pure-token" => String::new(),
        "oneof" if is("optional") => parts.join(" | "),
        "oneof" => format!("<{}>", parts.join(" | ")),
        "block" => parts.join(" "),
        _ => fields
            .text("display_text")
            .or_else(|| fields.text("name"))
            .unwrap_or_default(),
    };
    let token = fields.text("token");
    let mut text = match &token {
        Some(token) => format!("{token} {value}").trim().to_owned(),
        None => value,
    };
    if is("multiple") {
        text = if text.contains(' ') {
            format!("{text} ...")
        } else {
            format!("{text} [{text} ...]")
        };
    }
    if is("optional") {
        text = format!("[{text}]");
    }
    Argument {
        text: text::cut(&text::line(&text), TEXT_MAX),
        is_plain: !is("multiple") && !is("optional") && parts.is_empty() && token.is_none(),
    }
}

#[cfg(test)]
pub mod tests {
    use super::*;
    use crate::output::layout::lay;

    fn map(fields: Vec<(&'static str, Value)>) -> Value {
        let fields = fields.into_iter();
        Value::Map(
            fields
                .map(|(name, value)| (Value::bulk(name), value))
                .collect(),
        )
    }

    fn arg(name: &'static str, kind: &'static str, more: Vec<(&'static str, Value)>) -> Value {
        let fields = vec![("name", Value::bulk(name)), ("type", Value::bulk(kind))];
        map([fields, more].concat())
    }

    fn flags(flag: &str) -> (&'static str, Value) {
        ("flags", Value::Set(vec![Value::simple(flag)]))
    }

    /// The descriptions of `set`, `mget` and `client list`.
    pub fn sample() -> Value {
        let ex = arg("seconds", "integer", vec![("token", Value::bulk("EX"))]);
        let keep = arg(
            "keepttl",
            "pure-token",
            vec![("token", Value::bulk("KEEPTTL"))],
        );
        let end = vec![
            flags("optional"),
            ("arguments", Value::Array(vec![ex, keep])),
        ];
        let about = |summary: &'static str, arguments: Vec<Value>| {
            vec![
                ("summary", Value::bulk(summary)),
                ("since", Value::bulk("1.0.0")),
                ("arguments", Value::Array(arguments)),
            ]
        };
        let set = vec![
            arg("key", "key", vec![]),
            arg("value", "string", vec![]),
            arg("end", "oneof", end),
        ];
        let list = map(vec![("client|list", map(about("Lists clients", vec![])))]);
        let client = [about("A container", vec![]), vec![("subcommands", list)]].concat();
        map(vec![
            ("set", map(about("Sets a value", set))),
            (
                "mget",
                map(about(
                    "Gets values.",
                    vec![arg("key", "key", vec![flags("multiple")])],
                )),
            ),
            ("client", map(client)),
        ])
    }

    #[test]
    fn what_can_follow_is_known() {
        let manual = Manual::of(&sample());
        let rest = |line: &str| {
            let words: Vec<&str> = line.split(' ').collect();
            manual.rest(&words).map(|rest| rest.join(" "))
        };
        assert_eq!(rest("SET").unwrap(), "key value [EX seconds | KEEPTTL]");
        assert_eq!(rest("set k v").unwrap(), "[EX seconds | KEEPTTL]");
        assert_eq!(rest("set k v EX").unwrap(), "[EX seconds | KEEPTTL]");
        assert_eq!(rest("mget a b c").unwrap(), "key [key ...]");
        assert_eq!(rest("client").unwrap(), "subcommand …");
        assert_eq!(rest("client list").unwrap(), "");
        assert_eq!(rest("lpush"), None);
        assert_eq!(
            manual.names().collect::<Vec<_>>(),
            ["client", "mget", "set"]
        );
        assert_eq!(manual.subcommands("CLIENT").collect::<Vec<_>>(), ["list"]);
    }

    #[test]
    fn a_page_has_usage_summary_and_subcommands() {
        let manual = Manual::of(&sample());
        let page = |name| lay(&manual.page(name).unwrap(), usize::MAX);
        assert_eq!(
            page("MGET"),
            "mget key [key ...]: Gets values. Since 1.0.0."
        );
        assert!(page("client").ends_with("\n  client list  Lists clients"));
        assert_eq!(manual.page("lpush"), None);
    }

    #[test]
    fn nonsense_is_nothing_and_huge_answers_are_cut() {
        for nonsense in [
            Value::Null,
            Value::error("ERR"),
            Value::Array(vec![Value::Null; 4]),
        ] {
            assert!(Manual::of(&nonsense).is_empty());
        }
        let entry = |n: i64| {
            (
                Value::Integer(n),
                map(vec![("summary", Value::bulk("s\u{1b}"))]),
            )
        };
        let manual = Manual::of(&Value::Map((0..5_000).map(entry).collect()));
        assert_eq!(manual.0.len(), COMMANDS_MAX);
        assert!(manual.0.values().all(|about| about.summary == "s?"));
    }
}
