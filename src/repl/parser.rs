//! Turns typed words into a command, or into a message that says what would be right.

use netdb_config::nearest;

use super::command::{COMMANDS, ReplEntry};
use super::input::paste::is_comment;
use super::output::answer::AnswerStyle;
use super::output::layout::OutputPart;
use super::output::{text, words};
use super::parsed::Command;
use super::redis::{self, Word};

const WRONG_SET_OPTIONS: &str = "Not understood, and nothing is stored: the options of set are NX, XX, \
    GET, KEEPTTL, EX, PX, EXAT or PXAT with a whole number, and IFEQ, IFNE, IFDEQ or IFDNE with a \
    value. To store these words as text, use put.";

/// The most similar command to a mistyped name. The REPL's own commands win a tie.
pub fn nearest_command(name: &[u8]) -> Option<&'static str> {
    let own = COMMANDS
        .iter()
        .flat_map(|entry| entry.names.iter().copied());
    nearest(&String::from_utf8_lossy(name), own.chain(redis::names()))
}

/// Whether the REPL or Redis has a command with that name.
pub fn is_command(name: &[u8]) -> bool {
    ReplEntry::named(name).is_some() || redis::is_known(name)
}

/// Parses a line; `None` if it is blank or a comment.
///
/// # Errors
/// The message for the user: the error, and the usage.
pub fn parse_line(line: &[u8]) -> Result<Option<Command>, String> {
    if is_comment(line) {
        return Ok(None);
    }
    let words = words::split(line)
        .or_else(|error| put_as_typed(line).ok_or(error))
        .map_err(|error| format!("Not understood: {error}."))?;
    if words.is_empty() {
        Ok(None)
    } else {
        parse(&words).map(Some)
    }
}

/// The words of a `put` whose value is the rest of the line, with all its quotes. Not for `set`, whose
/// options would become a part of the value.
fn put_as_typed(line: &[u8]) -> Option<Vec<Word>> {
    let mut rest = line.trim_ascii();
    let name = words::take_word(&mut rest).ok()?;
    let key = words::take_word(&mut rest).ok()?;
    name.eq_ignore_ascii_case(b"put")
        .then(|| vec![name, key, rest.to_vec()])
}

/// Parses words; the first is the name of the command.
///
/// # Errors
/// The message for the user: the error, and the usage.
pub fn parse(words: &[Word]) -> Result<Command, String> {
    let Some((name, arguments)) = words.split_first() else {
        return Err(format!("No command. {}", known()));
    };
    let Some(entry) = ReplEntry::named(name) else {
        let answer = if name.eq_ignore_ascii_case(b"getset") {
            AnswerStyle::Replaced
        } else {
            AnswerStyle::Any
        };
        return redis::is_known(name)
            .then(|| Command::Send(words.to_vec(), answer))
            .ok_or_else(|| unknown(name));
    };
    if let [_, _, options @ ..] = arguments
        && name.eq_ignore_ascii_case(b"set")
        && options
            .first()
            .is_some_and(|word| redis::is_set_option(word))
    {
        if !redis::are_set_options(options) {
            return Err(WRONG_SET_OPTIONS.to_owned());
        }
        let asks_for_value = options.iter().any(|word| word.eq_ignore_ascii_case(b"get"));
        let answer = if asks_for_value {
            AnswerStyle::Replaced
        } else {
            AnswerStyle::Set
        };
        return Ok(Command::Send(words.to_vec(), answer));
    }
    (entry.parse)(arguments).ok_or_else(|| match (entry.name(), arguments) {
        ("help", [topic]) => unknown(topic),
        _ => format!("Usage: {}", entry.usage()),
    })
}

fn unknown(name: &[u8]) -> String {
    /// Maximum bytes of an unknown command that the message repeats.
    const NAME_SHOWN_BYTES_MAX: usize = 40;
    let shown = text::data(name, NAME_SHOWN_BYTES_MAX);
    let Some(near) = nearest_command(name) else {
        return format!("Unknown command: {shown}. {}", known());
    };
    let usage = ReplEntry::named(near.as_bytes())
        .map(|entry| format!(" Usage: {}", entry.usage()))
        .unwrap_or_default();
    format!("Unknown command: {shown}. Did you mean {near}?{usage}")
}

fn known() -> String {
    let names: Vec<_> = COMMANDS.iter().map(ReplEntry::name).collect();
    format!(
        "Commands: {}. Type help COMMAND for one of them.",
        names.join(", ")
    )
}

/// The output of `help`.
pub fn help(topic: Option<&str>) -> Vec<OutputPart> {
    /// Longest usage that fits beside its summary on a narrow terminal.
    const USAGE_MAX: usize = 24;
    if let Some(entry) = topic.and_then(|name| ReplEntry::named(name.as_bytes())) {
        return vec![OutputPart::Text(entry.explained())];
    }
    let rows = |usage: fn(&ReplEntry) -> String| {
        COMMANDS
            .iter()
            .map(|entry| vec![usage(entry), entry.summary.to_owned()])
            .collect()
    };
    let narrow = rows(|entry| match entry.usage() {
        usage if usage.len() > USAGE_MAX => format!("{} ...", entry.name()),
        usage => usage,
    });
    let rest = "All other commands of Redis work too: incr, hset, expire, ... help COMMAND explains \
                one.";
    vec![
        OutputPart::Either(rows(ReplEntry::usage), vec![OutputPart::Table(narrow)]),
        OutputPart::Text(rest.to_owned()),
    ]
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn parsed(line: &str) -> Result<Option<Command>, String> {
        parse_line(line.as_bytes())
    }

    fn help(topic: Option<&str>) -> String {
        crate::output::layout::lay(&super::help(topic), usize::MAX)
    }

    fn put(key: &str, value: &str) -> Result<Option<Command>, String> {
        let words = vec![b"SET".to_vec(), key.into(), value.into()];
        Ok(Some(Command::Send(
            words,
            AnswerStyle::Text("Value stored."),
        )))
    }

    #[test]
    fn values_may_hold_spaces_with_or_without_quotes() {
        assert_eq!(parsed("put k hello world"), put("k", "hello world"));
        assert_eq!(parsed("put k \"a  b\""), put("k", "a  b"));
        assert_eq!(
            parsed("SET 'my key' it's \"a  b\""),
            put("my key", "it's a  b")
        );
        assert_eq!(parsed("put k \"\""), put("k", ""));
        assert_eq!(parsed("put k \"\\x00\\n\""), put("k", "\0\n"));
    }

    #[test]
    fn set_has_options_only_where_all_that_follows_one_word_is_one() {
        let words = |line: &str| -> Vec<Vec<u8>> { line.split(' ').map(|w| w.into()).collect() };
        let set = |line: &str| Ok(Some(Command::Send(words(line), AnswerStyle::Set)));
        assert_eq!(parsed("set k v EX 10"), set("set k v EX 10"));
        assert_eq!(parsed("set k v nx px 5"), set("set k v nx px 5"));
        assert_eq!(
            parsed("set k v GET"),
            Ok(Some(Command::Send(
                words("set k v GET"),
                AnswerStyle::Replaced
            )))
        );
        assert_eq!(parsed("put k v EX 10"), put("k", "v EX 10"));
        assert_eq!(parsed("set k hello world"), put("k", "hello world"));
        assert_eq!(
            parsed("set k hello world EX 10"),
            put("k", "hello world EX 10")
        );
        for options in ["EX soon", "NX EX 10s", "ex", "NX TTL 10", "IFEQ"] {
            assert_eq!(
                parsed(&format!("set k v {options}")),
                Err(WRONG_SET_OPTIONS.to_owned())
            );
        }
        assert_eq!(parsed("set k EX 10"), put("k", "EX 10"));
    }

    #[test]
    fn a_value_whose_quotes_do_not_parse_is_put_as_typed() {
        for value in [
            r#"{"name":  "Ada"}"#,
            r#"["a", "b"]"#,
            "'tis",
            r#""C:\dir""#,
        ] {
            assert_eq!(
                parsed(&format!(" put 'a key'  {value}\r")),
                put("a key", value)
            );
        }
        assert_eq!(parsed(r#"put k {"a": "b" }"#), put("k", r#"{"a": b }"#));
        assert!(parsed("put \"k v").is_err());
    }

    #[test]
    fn what_only_the_node_knows_is_passed_on() {
        let sent = |line: &str| match parsed(line) {
            Ok(Some(Command::Send(words, AnswerStyle::Any))) => words.join(&b' '),
            other => panic!("{line}: {other:?}"),
        };
        assert_eq!(sent("INCR c"), b"INCR c");
        assert_eq!(sent("hset h f \"a  b\""), b"hset h f a  b");
        assert_eq!(sent("netdb.new x"), b"netdb.new x");
        let explain = |name: &str| Ok(Some(Command::Explain(name.to_owned())));
        assert_eq!(parsed("help INCR"), explain("incr"));
        assert_eq!(parsed("help client LIST"), explain("client|list"));
        assert_eq!(parsed("  # put k v"), Ok(None));
        assert_eq!(
            parsed("incrr c").unwrap_err(),
            "Unknown command: incrr. Did you mean incr?"
        );
    }

    #[test]
    fn keys_takes_a_prefix_or_a_pattern() {
        let prefix = |prefix: &str| {
            let words = ["NETDB", "KEYS", prefix, "COUNT", "1001"].map(|word| word.into());
            Ok(Some(Command::Send(words.to_vec(), AnswerStyle::Keys)))
        };
        for (line, expected) in [
            ("keys *", ""),
            ("keys user:*", "user:"),
            ("keys user:", "user:"),
            ("keys a[b", "a[b"),
            ("keys a\\", "a\\"),
        ] {
            assert_eq!(parsed(line), prefix(expected), "{line}");
        }
        for pattern in ["a*b", "?", "a[bc]", "a?*", "a\\*", "*a", "**"] {
            let expected = Command::KeysLike(pattern.into());
            assert_eq!(parsed(&format!("keys {pattern}")), Ok(Some(expected)));
        }
    }

    #[test]
    fn commands_have_other_names_and_case_does_not_matter() {
        assert_eq!(parsed("del k"), parsed("DELETE k"));
        assert_eq!(parsed("exit"), Ok(Some(Command::Quit)));
        assert_eq!(parsed(" Keys "), parsed("keys"));
        assert_eq!(parsed("   "), Ok(None));
    }

    #[test]
    fn wrong_arity_prints_the_usage() {
        for (line, usage) in [
            ("put", "Usage: put KEY VALUE..."),
            ("put k", "Usage: put KEY VALUE..."),
            ("get", "Usage: get KEY"),
            ("get a b", "Usage: get KEY"),
            ("del", "Usage: delete KEY"),
            ("keys a b", "Usage: keys [PREFIX]"),
            ("status now", "Usage: status [--all | --json | --check]"),
            ("quit now", "Usage: quit"),
            ("help a b", "Usage: help [COMMAND]"),
        ] {
            assert_eq!(parsed(line), Err(usage.to_owned()), "{line}");
        }
    }

    #[test]
    fn an_unknown_command_is_helped() {
        assert_eq!(
            parsed("gte k").unwrap_err(),
            "Unknown command: gte. Did you mean get? Usage: get KEY"
        );
        assert!(
            parsed("frobnicate")
                .unwrap_err()
                .contains("Commands: put, get, delete, keys")
        );
        assert!(
            parsed("help frobnicate")
                .unwrap_err()
                .starts_with("Unknown command: frobnicate.")
        );
        assert!(!parsed("\u{1b}[2J").unwrap_err().contains('\u{1b}'));
        assert!(
            parsed("set k \"v")
                .unwrap_err()
                .starts_with("Not understood: a quote is not closed")
        );
    }

    #[test]
    fn changes_of_members_are_checked_and_passed_on() {
        let sent = |line: &str| match parsed(line) {
            Ok(Some(Command::Send(words, _))) => words.join(&b' '),
            other => panic!("{line}: {other:?}"),
        };
        let plan = "plan join a ZONE z weight 50 join b leave c leave d";
        assert_eq!(
            sent(plan),
            b"NETDB PLAN join a ZONE z weight 50 join b leave c leave d"
        );
        assert_eq!(sent("leave Cancel"), b"NETDB LEAVE CANCEL");
        assert_eq!(sent("decisions"), b"NETDB DECISIONS");
        assert_eq!(sent("decisions --key Ab"), b"NETDB DECISIONS KEY Ab");
        assert_eq!(
            sent("decisions --rule Each-side"),
            b"NETDB DECISIONS RULE EACH-SIDE"
        );
        assert_eq!(sent("remove n1"), b"NETDB REMOVE n1");
        assert_eq!(
            sent("remove n1 --Accept-loss"),
            b"NETDB REMOVE n1 ACCEPTLOSS"
        );
        let leave = |force, is_confirmed| {
            Ok(Some(Command::Leave {
                force,
                is_confirmed,
            }))
        };
        assert_eq!(parsed("leave"), leave(false, false));
        assert_eq!(parsed("leave --yes FORCE"), leave(true, true));
        for wrong in [
            "plan",
            "plan join",
            "plan zone z",
            "plan leave a zone z",
            "plan join a weight x",
            "plan move a",
            "leave now",
            "leave force force",
            "leave cancel force",
            "leave force cancel",
            "decisions --key",
            "decisions --rule",
            "decisions --rule all",
            "decisions --recover --rule majority",
            "remove",
            "remove n1 n2",
            "remove n1 --accept-loss n2",
        ] {
            let usage = parsed(wrong).unwrap_err();
            assert!(usage.starts_with("Usage: "), "{wrong}: {usage}");
        }
    }

    #[test]
    fn only_leaving_and_recovery_are_asked_about_and_once() {
        let question = |line: &str| parsed(line).unwrap().unwrap().question();
        assert!(question("leave").unwrap().contains("for good"));
        assert!(question("leave force").unwrap().contains("lost"));
        assert!(question("decisions --recover").unwrap().contains("twice"));
        for line in [
            "decisions --recover --yes",
            "leave --yes",
            "leave cancel",
            "remove n1",
            "delete k",
            "quit",
        ] {
            assert_eq!(question(line), None, "{line}");
        }
    }

    #[test]
    fn help_explains_all_and_each() {
        let all = help(None);
        for entry in COMMANDS {
            assert!(all.contains(&entry.usage()));
            let Ok(Some(Command::Help(topic))) = parsed(&format!("help {}", entry.name())) else {
                panic!("help {}", entry.name());
            };
            assert!(help(topic).starts_with(&entry.usage()));
        }
    }

    proptest! {
        #[test]
        fn any_line_is_understood_or_explained_safely(line: Vec<u8>, text: String) {
            for line in [line.as_slice(), text.as_bytes()] {
                if let Err(words) = parse_line(line) {
                    prop_assert!(!words.contains(crate::output::words::is_unsafe));
                    prop_assert!(words.len() < 500);
                }
            }
        }
    }
}
