//! Compares the public declarations of the library with `listing.txt`.
//!
//! Stable Rust cannot list an API, so the listing is read from the sources. That is enough because
//! `src/embed` declares the documented types itself. `release_0_2.rs` checks what the sources do
//! not show: what the macros make, the types of re-exported items, and `Send` and `Sync`.

use std::fs;
use std::iter::Peekable;
use std::path::Path;
use std::str::Chars;

/// The attributes that change what a program can do with an item.
const ATTRIBUTES: &[&str] = &[
    "cfg",
    "default",
    "deprecated",
    "derive",
    "doc",
    "from",
    "non_exhaustive",
    "serde",
];

/// Macros whose arguments are declarations, all of them public.
const DECLARING: &[&str] = &["enums", "methods", "structs"];

/// Macros that make nothing public. Calls of all others are listed.
const PRIVATE: &[&str] = &["macro_rules", "newtypes", "shared"];

/// The hidden items for programs of the first release. `tests/examples` is all that they promise.
const UNLISTED: &str = "first_release.rs";

/// A word, a sign, or a pair of brackets with the tokens between them.
#[derive(Default)]
struct Token {
    text: String,
    inside: Vec<Token>,
    is_after_space: bool,
}

/// Reads up to the next closing bracket that has no opening one, without comments.
fn tokens(chars: &mut Peekable<Chars<'_>>) -> Vec<Token> {
    let is_word = |char: &char| char.is_alphanumeric() || *char == '_';
    let (mut all, mut next) = (Vec::new(), Token::default());
    while let Some(first) = chars.next() {
        next.text = first.to_string();
        match first {
            ')' | ']' | '}' => break,
            '(' | '[' | '{' => next.inside = tokens(chars),
            '/' if chars.next_if_eq(&'/').is_some() => {
                chars.find(|char| *char == '\n');
                continue;
            }
            '"' => {
                while let Some(char) = chars.next().filter(|char| *char != '"') {
                    next.text.push(char);
                    next.text.extend(chars.next_if(|_| char == '\\'));
                }
                next.text.push('"');
            }
            _ if first.is_whitespace() => {
                next.is_after_space = true;
                continue;
            }
            _ if is_word(&first) => next
                .text
                .extend(std::iter::from_fn(|| chars.next_if(is_word))),
            _ => {}
        }
        all.push(std::mem::take(&mut next));
    }
    all
}

/// The tokens on one line, wherever the formatter has broken theirs.
fn line(mut tokens: &[Token]) -> String {
    if let [most @ .., last] = tokens
        && last.text == ","
    {
        tokens = most;
    }
    let text = |token: &Token| {
        let space = if token.is_after_space { " " } else { "" };
        match (token.text.as_str(), line(&token.inside)) {
            ("(", inside) => format!("{space}({inside})"),
            ("[", inside) => format!("{space}[{inside}]"),
            ("{", inside) => format!("{space}{{{inside}}}"),
            (text, _) => format!("{space}{text}"),
        }
    };
    String::from_iter(tokens.iter().map(text)).trim().to_owned()
}

fn find(tokens: &[Token], texts: &[&str]) -> Option<usize> {
    tokens
        .iter()
        .position(|it| texts.contains(&it.text.as_str()))
}

fn before<'a>(tokens: &'a [Token], texts: &[&str]) -> &'a [Token] {
    &tokens[..find(tokens, texts).unwrap_or(tokens.len())]
}

/// Takes the attributes from the beginning, and returns those that count.
fn attributes(tokens: &mut &[Token]) -> String {
    let mut kept = String::new();
    while tokens.first().is_some_and(|sign| sign.text == "#") {
        let at = find(tokens, &["["]).unwrap();
        let attribute = &tokens[at];
        if ATTRIBUTES.contains(&attribute.inside[0].text.as_str()) {
            kept += &format!("#[{}] ", line(&attribute.inside));
        }
        *tokens = &tokens[at + 1..];
    }
    kept
}

fn is_public(tokens: &[Token]) -> bool {
    matches!(tokens, [first, second, ..] if first.text == "pub" && (second.text != "(" || second.is_after_space))
}

/// The variants or fields, each on a line and in their order, on which `Ord` and serde depend.
fn members(mut tokens: &[Token], are_public: bool) -> String {
    let mut lines = Vec::new();
    while !tokens.is_empty() {
        let attributes = attributes(&mut tokens);
        let mut depth = 0;
        let end = tokens.iter().position(|token| {
            depth += i32::from(token.text == "<") - i32::from(token.text == ">");
            depth == 0 && token.text == ","
        });
        let member = &tokens[..end.unwrap_or(tokens.len())];
        tokens = tokens.get(member.len() + 1..).unwrap_or_default();
        if !are_public && !is_public(member) {
            // Only whether there are any counts: they forbid literals.
            lines.push("\n    (private fields)".to_owned());
        } else if member[0].text != "." {
            lines.push(format!(
                "\n    {attributes}{}",
                line(before(member, &["="]))
            ));
        }
    }
    lines.dedup_by(|one, other| one == other && one.contains("(private"));
    lines.concat()
}

/// Adds an entry for each public item. `scope` is the `impl` or module around them.
fn items(mut tokens: &[Token], scope: &str, are_public: bool, entries: &mut Vec<String>) {
    while !tokens.is_empty() {
        let attributes = attributes(&mut tokens);
        let head = before(tokens, &[";", "{", "="]);
        let has = |words: &[&str]| find(head, words).is_some();
        let is_value = has(&["use", "static", "const"]) && !has(&["fn"]);
        let ends: &[&str] = if is_value { &[";"] } else { &[";", "{"] };
        let item = before(tokens, ends);
        let body = &tokens[item.len()].inside;
        tokens = &tokens[item.len() + 1..];

        let (first, is_public) = (head[0].text.as_str(), is_public(head));
        let entry = |tokens| format!("{scope}{attributes}{}", line(tokens));
        if attributes.contains("cfg(test)") || PRIVATE.contains(&first) || has(&["Convert"]) {
            continue;
        } else if DECLARING.contains(&first) {
            items(body, scope, true, entries);
        } else if (first == "impl" && !has(&["for"])) || (is_public && has(&["mod"])) {
            entries.extend(is_public.then(|| entry(head)));
            items(body, &format!("{}: ", entry(head)), are_public, entries);
        } else if (is_public || are_public) && has(&["struct", "enum"]) {
            let (head, body) = match head {
                [most @ .., last] if last.text == "(" => (most, &last.inside),
                _ => (head, body),
            };
            entries.push(entry(head) + &members(body, are_public || has(&["enum"])));
        } else if is_public && has(&["static", "const"]) {
            entries.push(entry(head));
        } else if is_public || first == "impl" || has(&["!"]) || (are_public && has(&["fn"])) {
            entries.push(entry(item));
        }
    }
}

/// The entries are sorted, so an item can move to another file.
fn listing(sources: &[String]) -> String {
    let mut entries = Vec::new();
    for source in sources {
        items(
            &tokens(&mut source.chars().peekable()),
            "",
            false,
            &mut entries,
        );
    }
    entries.sort();
    entries.join("\n") + "\n"
}

fn read_all(path: &Path, sources: &mut Vec<String>) {
    if path.is_dir() {
        for entry in fs::read_dir(path).unwrap() {
            read_all(&entry.unwrap().path(), sources);
        }
    } else if !path.ends_with(UNLISTED) {
        sources.push(fs::read_to_string(path).unwrap());
    }
}

#[test]
fn the_api_is_as_listed() {
    let (root, mut sources) = (Path::new(env!("CARGO_MANIFEST_DIR")), Vec::new());
    read_all(&root.join("src/lib.rs"), &mut sources);
    read_all(&root.join("src/embed"), &mut sources);
    let listed = fs::read_to_string(root.join("tests/api/listing.txt")).unwrap();
    let found = listing(&sources);
    if found != listed {
        let copy = Path::new(env!("CARGO_TARGET_TMPDIR")).join("listing.txt");
        fs::write(&copy, &found).unwrap();
        let only_in = |one: &str, other: &str| {
            let lines = one
                .lines()
                .filter(|line| !other.lines().any(|it| it == *line));
            Vec::from_iter(lines).join("\n")
        };
        panic!(
            "the API has changed\nnew:\n{}\ngone:\n{}\nNothing may go, and no released type may \
             gain a variant or a field. If only new items have come, copy {} to \
             tests/api/listing.txt",
            only_in(&found, &listed),
            only_in(&listed, &found),
            copy.display()
        );
    }
}

const PLANTED: &str = r#"
    structs! { inward: true; #[derive(Clone)] struct Plain { a: u8, ..Default::default() } }
    enums! { inward: false; #[derive(Error)] enum Cause { #[error("one")] One(u8), Two { b: u8, }, } }
    methods! { impl Plain { #[must_use] fn word(self) -> u8; } }
    pub struct Own { pub c: u8 }
    impl Own { pub fn len(&self) -> u8 { 1 } fn helper() {} }
    impl Drop for Own { fn drop(&mut self) {} }
    pub use inner::{ONE, two};
"#;

fn is_noticed(old: &str, new: &str) -> bool {
    assert!(PLANTED.contains(old), "{old}");
    listing(&[PLANTED.replace(old, new)]) != listing(&[PLANTED.to_owned()])
}

#[test]
fn the_listing_shows_each_kind_of_change() {
    for (old, new) in [
        ("a: u8,", "a: u8, more: u8,"),
        ("a: u8", "a: u16"),
        ("b: u8,", "b: u8, more: u8,"),
        ("One(u8),", "One(u8), More,"),
        ("pub c: u8", "pub c: u8, private: u8"),
        ("#[derive(Clone)]", "#[derive(Debug)]"),
        ("enum Cause", "#[non_exhaustive] enum Cause"),
        ("word(self)", "word(&self)"),
        ("pub fn len", "pub(crate) fn len"),
        ("fn helper", "pub fn helper"),
        ("impl Drop", "impl Deref"),
        ("{ONE, two}", "*"),
    ] {
        assert!(is_noticed(old, new), "{old} became {new}");
    }
}

#[test]
fn the_listing_leaves_out_what_programs_cannot_see() {
    for (old, new) in [
        ("{ 1 }", "{ 2 }"),
        ("helper", "other"),
        ("\"one\"", "\"other }\""),
        ("a: u8,", "/// Words.\n a: u8 = 0,"),
        ("One(u8),", "One(u8) = retired,"),
        ("{ONE, two}", "{\n    ONE,\n    two,\n}"),
    ] {
        assert!(!is_noticed(old, new), "{old} became {new}");
    }
}
