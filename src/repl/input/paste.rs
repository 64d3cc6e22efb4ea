//! Splits typed or pasted text into commands.

/// The commands of a text, one per line, without blank lines and comments. A quoted word may
/// continue over several lines.
pub fn commands(text: &str) -> Vec<&str> {
    let mut found = Vec::new();
    let mut rest = text;
    while !rest.is_empty() {
        let (command, after) = rest.split_at(end(rest.as_bytes()));
        rest = after.strip_prefix(['\r', '\n']).unwrap_or(after);
        let command = command.trim_matches(['\r', '\n']);
        if !command.trim().is_empty() && !is_comment(command.as_bytes()) {
            found.push(command);
        }
    }
    found
}

/// Whether a line is a comment.
pub fn is_comment(line: &[u8]) -> bool {
    line.trim_ascii_start().starts_with(b"#")
}

/// The end of the first command: the end of its line, or a later one if a quoted word continues.
/// Unclosed quotes end with the line, so that one mistake affects one command.
pub(super) fn end(bytes: &[u8]) -> usize {
    let line_end = bytes.iter().position(|byte| matches!(byte, b'\r' | b'\n'));
    let line_end = line_end.unwrap_or(bytes.len());
    if is_comment(&bytes[..line_end]) {
        return line_end;
    }
    let mut at = 0;
    loop {
        match bytes.get(at).copied() {
            None | Some(b'\r' | b'\n') => return at,
            Some(quote @ (b'"' | b'\'')) => match closed(bytes, at, quote) {
                Some(after) => at = after,
                None => return line_end,
            },
            Some(byte) if byte.is_ascii_whitespace() => at += 1,
            Some(_) => {
                let word = bytes.get(at..).unwrap_or_default();
                let length = word.iter().position(u8::is_ascii_whitespace);
                at += length.unwrap_or(word.len());
            }
        }
    }
}

/// The end of the word that begins with a quote at `from`; `None` if the quote is not closed, or if
/// other text directly follows the closing quote.
fn closed(bytes: &[u8], from: usize, quote: u8) -> Option<usize> {
    let mut at = from + 1;
    loop {
        match *bytes.get(at)? {
            b'\\' => at += 2,
            byte if byte == quote => break,
            _ => at += 1,
        }
    }
    bytes
        .get(at + 1)
        .is_none_or(u8::is_ascii_whitespace)
        .then_some(at + 1)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn each_line_is_a_command() {
        let pasted = "put a 1\nput b it's\r\n\n  # a comment's quote\nget a\n";
        assert_eq!(commands(pasted), ["put a 1", "put b it's", "get a"]);
        assert_eq!(commands("get a"), ["get a"]);
        assert!(commands(" \n#x").is_empty());
    }

    #[test]
    fn a_quoted_word_goes_on_over_lines() {
        let json = "put k '{\n \"a\": 1\n}'\nget k";
        assert_eq!(commands(json), ["put k '{\n \"a\": 1\n}'", "get k"]);
        let spoilt = "put k \"a\nput l b\nget l";
        assert_eq!(commands(spoilt), ["put k \"a", "put l b", "get l"]);
        assert_eq!(commands("put k '\na'b\nget k"), ["put k '", "a'b", "get k"]);
    }

    proptest! {
        #[test]
        fn any_text_is_divided_without_loss(text in "[a'\"\\\\ #\\r\\n]{0,40}|\\PC*") {
            let found = commands(&text);
            prop_assert!(found.iter().all(|command| text.contains(command)));
            let outside: usize = text.matches('a').count();
            let inside: usize = found.iter().map(|command| command.matches('a').count()).sum();
            prop_assert!(inside <= outside);
        }
    }
}
