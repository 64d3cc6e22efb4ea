//! Hints for the next arguments, in grey after the cursor.

use crate::command::ReplEntry;
use crate::manual::Manual;
use crate::output::text::cut;

/// The next arguments, as far as they fit into `columns`; `None` if the line has no known command
/// yet.
pub fn hint(line: &str, manual: &Manual, columns: usize) -> Option<String> {
    if line.contains(char::is_control) {
        return None;
    }
    let words: Vec<&str> = line.split_whitespace().collect();
    let (name, given) = words.split_first()?;
    let is_between = line.ends_with(char::is_whitespace);
    // The word being typed counts as a given argument.
    let entry = ReplEntry::named(name.as_bytes());
    let rest = match entry.filter(|_| !name.eq_ignore_ascii_case("set") || manual.is_empty()) {
        Some(entry) => own(entry.arguments, given.len()),
        None => manual.rest(&words)?.join(" "),
    };
    let gap = if is_between { "" } else { " " };
    let room = columns.checked_sub(line.chars().count() + gap.len())?;
    shortened(&rest, room).map(|rest| format!("{gap}{rest}"))
}

/// The arguments of a command of the REPL that remain after `given` words. Optional and repeated
/// arguments remain.
fn own(arguments: &str, given: usize) -> String {
    let is_plain = |word: &str| word.chars().all(|c| c.is_ascii_uppercase());
    let words: Vec<&str> = arguments.split(' ').collect();
    let done = words
        .iter()
        .take(given)
        .take_while(|word| is_plain(word))
        .count();
    // The only argument is already given.
    if words.len() == 1 && given > 0 && !arguments.ends_with("...") {
        return String::new();
    }
    words.get(done..).unwrap_or_default().join(" ")
}

/// At most `room` characters; `None` if nothing useful fits.
fn shortened(text: &str, room: usize) -> Option<String> {
    /// Fewest characters that are useful.
    const LEAST: usize = 4;
    match text.chars().count() {
        0 => None,
        length if length <= room => Some(text.to_owned()),
        _ if room < LEAST => None,
        _ => Some(cut(text, room - 1)),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::manual::tests::sample;

    fn hinted(line: &str) -> String {
        hint(line, &Manual::of(&sample()), 80).unwrap_or_default()
    }

    #[test]
    fn arguments_are_shown_as_they_come() {
        for (line, expected) in [
            ("put", " KEY VALUE..."),
            ("put ", "KEY VALUE..."),
            ("put k ", "VALUE..."),
            ("put k v", " VALUE..."),
            ("get k", ""),
            ("keys ", "[PREFIX]"),
            ("keys a", ""),
            ("leave ", "[force] [--yes] | cancel"),
            ("set k", " value [EX seconds | KEEPTTL]"),
            ("mget a ", "key [key ...]"),
            ("nonsense ", ""),
            ("", ""),
        ] {
            assert_eq!(hinted(line), expected, "{line}");
        }
        assert_eq!(
            hint("set ", &Manual::default(), 80).unwrap(),
            "KEY VALUE..."
        );
    }

    #[test]
    fn a_hint_fits_behind_the_line() {
        let manual = Manual::of(&sample());
        assert_eq!(hint("set k ", &manual, 14).unwrap(), "value […");
        assert_eq!(hint("set k ", &manual, 8), None);
        assert_eq!(hint("set k ", &manual, 3), None);
    }

    proptest! {
        #[test]
        fn any_line_has_a_hint_or_none(line: String, columns in 0usize..100) {
            if let Some(hint) = hint(&line, &Manual::of(&sample()), columns) {
                prop_assert!(line.chars().count() + hint.chars().count() <= columns);
            }
        }
    }
}
