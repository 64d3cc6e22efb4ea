//! Data as text for a terminal: it cannot control the terminal, and its length is limited.

use super::words::{is_unsafe, quote};

/// Maximum bytes of a value on a terminal: about one screen.
pub const SHOWN_BYTES_MAX: usize = 4_096;

/// Plain text is returned unchanged. Other `bytes` are quoted and escaped so that they can be typed
/// in again. Only the first `limit` bytes, with a note if there are more.
pub fn data(bytes: &[u8], limit: usize) -> String {
    let shown = head(bytes, limit);
    let mut text = match std::str::from_utf8(shown) {
        Ok(text) if is_plain(text) => text.to_owned(),
        _ => quote(shown),
    };
    if shown.len() < bytes.len() {
        text += &format!("… (the first {} of {} bytes)", shown.len(), bytes.len());
    }
    text
}

/// Whether the text can be shown without quotes: it is not empty, has no white space at its ends,
/// and has no character that controls the terminal.
fn is_plain(text: &str) -> bool {
    !text.is_empty() && text.trim() == text && !text.contains(is_unsafe)
}

/// At most `limit` bytes from the start, without splitting a character.
fn head(bytes: &[u8], limit: usize) -> &[u8] {
    if bytes.len() <= limit {
        return bytes;
    }
    let is_continuation = |at: &usize| bytes.get(*at).is_some_and(|byte| byte & 0xc0 == 0x80);
    // A character has at most three continuation bytes; with more, the bytes are not text.
    let cut = (limit.saturating_sub(3)..=limit)
        .rev()
        .find(|at| !is_continuation(at));
    bytes.get(..cut.unwrap_or(limit)).unwrap_or(bytes)
}

/// A text from the node, on one line and safe to print.
pub fn line(text: &str) -> String {
    text.replace(is_unsafe, "?")
}

/// The first `max` characters, and a mark if there are more.
pub fn cut(text: &str, max: usize) -> String {
    match text.char_indices().nth(max) {
        Some((end, _)) => format!("{}…", text.get(..end).unwrap_or_default()),
        None => text.to_owned(),
    }
}

/// A number of bytes in a suitable unit.
pub fn bytes(count: u64) -> String {
    if count < 1_000 {
        return format!("{count} bytes");
    }
    let mut scaled = count as f64 / 1e3;
    for unit in ["kB", "MB", "GB"] {
        if scaled < 999.95 {
            return format!("{scaled:.1} {unit}");
        }
        scaled /= 1e3;
    }
    format!("{scaled:.1} TB")
}

/// A bar with the share of `done` in `all`, and the percentage.
pub fn bar(done: u64, all: u64) -> String {
    /// Width of the bar in characters.
    const WIDTH: usize = 24;
    let share = match all {
        0 => 1.0,
        all => done.min(all) as f64 / all as f64,
    };
    let filled = (share * WIDTH as f64) as usize;
    let (full, empty) = ("#".repeat(filled), "-".repeat(WIDTH - filled));
    format!("[{full}{empty}] {:3} %", (share * 100.0) as u64)
}

/// `1 value`, `2 values`.
pub fn counted(count: u64, noun: &str) -> String {
    match count {
        1 => format!("1 {noun}"),
        _ => format!("{count} {noun}s"),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn text_is_shown_as_it_is_and_bytes_are_escaped() {
        for (bytes, text) in [
            (&b"myvalue"[..], "myvalue"),
            (b"hello world", "hello world"),
            ("Grüße".as_bytes(), "Grüße"),
            (br"C:\temp", r"C:\temp"),
            (b"", "\"\""),
            (b" padded ", "\" padded \""),
            (b"two\nlines", r#""two\nlines""#),
            (b"\x1b[31mred", r#""\x1b[31mred""#),
            (b"\xff\x00", r#""\xff\0""#),
            ("a\u{202e}b".as_bytes(), r#""a\xe2\x80\xaeb""#),
        ] {
            assert_eq!(data(bytes, 100), text);
        }
    }

    #[test]
    fn a_huge_value_is_cut_between_characters() {
        assert_eq!(data(b"abcdef", 4), "abcd… (the first 4 of 6 bytes)");
        assert_eq!(data("aaaü".as_bytes(), 4), "aaa… (the first 3 of 5 bytes)");
        assert_eq!(data("aaaü".as_bytes(), 5), "aaaü");
        assert_eq!(data(&[0x80; 9], 4).matches("\\x80").count(), 4);
    }

    proptest! {
        #[test]
        fn nothing_shown_can_steer_the_terminal(bytes: Vec<u8>, text: String, limit in 0usize..20) {
            prop_assert!(!data(&bytes, limit).contains(is_unsafe));
            prop_assert!(!data(text.as_bytes(), limit).contains(is_unsafe));
            prop_assert!(!line(&text).contains(is_unsafe));
        }
    }
}
