//! Types own their state: a type has few methods, they stand together, and only plain data shows
//! its fields. `docs/tasks/contributing.md` states the rules.

use std::collections::{BTreeMap, BTreeSet};

use super::source::{Source, Token, is_word, item_end};

/// Maximum number of functions in the inherent `impl` blocks of a type.
pub const METHODS_MAX: usize = 80;

/// Maximum number of files with such blocks.
pub const FILES_MAX: usize = 10;

/// The rules do not apply to the types of this folder: the frozen API of earlier releases.
const EXEMPT: &str = "embed::";

/// Types through which a shared reference can change a field, apart from the atomics.
const LOCKS: &[&str] = &[
    "Mutex", "RwLock", "Cell", "RefCell", "OnceCell", "OnceLock", "ArcSwap",
];

const NUMBERS: &[&str] = &[
    "u8", "u16", "u32", "u64", "u128", "usize", "i8", "i16", "i32", "i64", "i128", "isize", "f32",
    "f64", "bool", "Duration",
];

#[derive(Default)]
struct Type<'a> {
    /// The file that declares the type, unless a macro does.
    declared_in: Option<&'a Source>,
    fields: Vec<Field<'a>>,
    is_serialized: bool,
    methods: usize,
    /// The files with inherent methods.
    files: BTreeMap<&'a str, &'a Source>,
    /// A method that takes `&mut self`, inherent or of a trait.
    changed_by: Option<&'a str>,
}

struct Field<'a> {
    /// As it is written, such as `pub(crate)`; empty for a private field.
    visibility: String,
    /// The tokens of the field's type.
    kind: &'a [Token],
}

/// One sentence for each violation.
pub fn violations(sources: &[Source]) -> Vec<String> {
    let mut wrong = Vec::new();
    for (name, it) in read_types(sources) {
        let faults = [it.excess(), it.scattering(), it.exposure()];
        wrong.extend(faults.iter().flatten().map(|why| format!("{name} {why}")));
    }
    wrong.retain(|line| !line.starts_with(EXEMPT));
    wrong
}

impl Type<'_> {
    fn excess(&self) -> Option<String> {
        let (methods, files) = (self.methods, self.files.len());
        (methods > METHODS_MAX || files > FILES_MAX).then(|| {
            format!("has {methods} methods in {files} files, at most {METHODS_MAX} in {FILES_MAX}")
        })
    }

    fn scattering(&self) -> Option<String> {
        let files = self.files.values().copied().chain(self.declared_in);
        let folders: BTreeSet<&str> = files.map(Source::directory).collect();
        (folders.len() > 1).then(|| format!("and its methods are in several folders: {folders:?}"))
    }

    fn exposure(&self) -> Option<String> {
        let path = &self.declared_in?.path;
        let open = self.fields.iter().find(|it| !it.visibility.is_empty())?;
        let is_alike = |field: &Field| field.visibility == open.visibility;
        let why = if !self.fields.iter().all(is_alike) {
            "its fields differ in visibility".to_owned()
        } else if self.is_serialized || self.fields.iter().all(Field::is_number) {
            return None;
        } else if let Some(lock) = self.fields.iter().find_map(Field::lock) {
            format!("it holds a `{lock}`")
        } else {
            format!("`{}` takes `&mut self`", self.changed_by?)
        };
        Some(format!(
            "(src/{path}) needs private fields, for it is no plain data: {why}"
        ))
    }
}

impl Field<'_> {
    fn words(&self) -> impl Iterator<Item = &str> {
        let texts = self.kind.iter().map(|token| token.text.as_str());
        texts.filter(|text| is_word(text))
    }

    /// Whether the field is a number, an atomic number, or an array of them.
    fn is_number(&self) -> bool {
        let is_length = |word: &str| word == word.to_uppercase() && word.len() > 1;
        self.words()
            .all(|word| NUMBERS.contains(&word) || word.starts_with("Atomic") || is_length(word))
    }

    /// The lock or atomic that the field holds; a borrowed one belongs to another type.
    fn lock(&self) -> Option<&str> {
        let is_lock = |word: &&str| {
            word.starts_with("Atomic") || LOCKS.iter().any(|lock| word.ends_with(lock))
        };
        self.words()
            .find(is_lock)
            .filter(|_| text(self.kind, 0) != "&")
    }
}

/// All types by `folder::Type`. Another rule sees to it that this name means one type.
fn read_types(sources: &[Source]) -> BTreeMap<String, Type<'_>> {
    let mut types = BTreeMap::<String, Type>::new();
    for source in sources {
        let tokens = source.tokens.as_slice();
        let key = |name: &str| format!("{}::{name}", source.folder());
        for at in 0..tokens.len() {
            let keyword = text(tokens, at);
            let item = || &tokens[at..item_end(tokens, at)];
            if matches!(keyword, "struct" | "enum") && is_word(text(tokens, at + 1)) {
                let it = types.entry(key(text(tokens, at + 1))).or_default();
                it.declared_in = Some(source);
                it.is_serialized = derives_serialize(&tokens[..at]);
                if keyword == "struct" {
                    it.fields = fields(item());
                }
            } else if keyword == "impl"
                // Elsewhere `impl` is the type of a parameter or of a result.
                && (at == 0 || matches!(text(tokens, at - 1), "}" | "{" | ";" | "]"))
                && let Some((name, is_inherent)) = implemented(item())
            {
                let it = types.entry(key(name)).or_default();
                let methods = methods(item());
                let changing = methods.iter().find(|method| takes_mut_self(method));
                it.changed_by = it.changed_by.or(changing.map(|method| text(method, 1)));
                if is_inherent {
                    it.methods += methods.len();
                    it.files.insert(&source.path, source);
                }
            }
        }
    }
    types
}

fn text(tokens: &[Token], at: usize) -> &str {
    tokens.get(at).map_or("", |token| token.text.as_str())
}

/// The indexes of the tokens that stand in no brackets, `<>` among them. The outermost brackets
/// themselves are included.
fn outermost(tokens: &[Token]) -> impl Iterator<Item = usize> {
    let mut depth = 0usize;
    (0..tokens.len()).filter(move |&at| {
        let before = depth;
        match text(tokens, at) {
            ">" if at > 0 && text(tokens, at - 1) == "-" => {}
            "(" | "[" | "{" | "<" => depth += 1,
            ")" | "]" | "}" | ">" => depth = depth.saturating_sub(1),
            _ => {}
        }
        before == 0 || depth == 0
    })
}

/// Whether the attributes at the end of `before` derive `Serialize`.
fn derives_serialize(before: &[Token]) -> bool {
    let texts = before.iter().rev().map(|token| token.text.as_str());
    texts
        .take_while(|text| !matches!(*text, "}" | "{" | ";"))
        .any(|text| text == "Serialize")
}

/// The fields of a struct, named or not.
fn fields(item: &[Token]) -> Vec<Field<'_>> {
    let mut brackets =
        outermost(item).filter(|&at| matches!(text(item, at), "{" | "}" | "(" | ")"));
    let (Some(open), Some(close)) = (brackets.next(), brackets.next()) else {
        return Vec::new();
    };
    let body = &item[open + 1..close];
    let commas = outermost(body).filter(|&at| text(body, at) == ",");
    let mut found = Vec::new();
    let mut start = 0;
    for end in commas.chain([body.len()]) {
        found.extend((start < end).then(|| field(&body[start..end])));
        start = end + 1;
    }
    found
}

fn field(mut tokens: &[Token]) -> Field<'_> {
    let after = |tokens: &[Token], closing: &str| {
        let end = outermost(tokens).find(|&at| text(tokens, at) == closing);
        end.map_or(tokens.len(), |at| at + 1)
    };
    while text(tokens, 0) == "#" {
        tokens = &tokens[after(tokens, "]")..];
    }
    let length = match [0, 1, 2].map(|at| text(tokens, at)) {
        ["pub", "(", "crate" | "super" | "in"] => after(tokens, ")"),
        ["pub", ..] => 1,
        _ => 0,
    };
    let (visibility, rest) = tokens.split_at(length);
    Field {
        visibility: visibility.iter().map(|token| token.text.as_str()).collect(),
        kind: &rest[if text(rest, 1) == ":" { 2 } else { 0 }..],
    }
}

/// The type of an `impl` block, and whether the block is inherent.
fn implemented(item: &[Token]) -> Option<(&str, bool)> {
    let texts = outermost(item).skip(1).map(|at| text(item, at));
    let head = texts.take_while(|text| !matches!(*text, "{" | "where"));
    let words: Vec<&str> = head.filter(|text| is_word(text) || *text == "$").collect();
    // Macros name their types by a variable.
    let name = words.last().filter(|_| !words.contains(&"$"))?;
    Some((name, !words.contains(&"for")))
}

/// The functions of an `impl` block, each from its `fn`, without those nested in them.
fn methods(item: &[Token]) -> Vec<&[Token]> {
    let mut found = Vec::new();
    let mut at = 0;
    while at < item.len() {
        if text(item, at) == "fn" && is_word(text(item, at + 1)) {
            let end = item_end(item, at);
            found.push(&item[at..end]);
            at = end;
        } else {
            at += 1;
        }
    }
    found
}

fn takes_mut_self(method: &[Token]) -> bool {
    let open = outermost(method).find(|&at| text(method, at) == "(");
    open.is_some_and(|open| [1, 2, 3].map(|i| text(method, open + i)) == ["&", "mut", "self"])
}
