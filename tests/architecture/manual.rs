//! Checks that the manual and the code agree: links have a target, and the protocol page has every
//! section and rule that the code cites.

use std::collections::BTreeSet;

/// The text of a page without its code blocks.
fn prose(page: &str) -> String {
    let parts = page.split("```").step_by(2);
    parts.collect()
}

/// The anchors of a page's headings.
pub fn anchors(page: &str) -> BTreeSet<String> {
    let prose = prose(page);
    let headings = prose.lines().filter(|line| line.starts_with('#'));
    headings
        .map(|line| anchor(line.trim_matches('#')))
        .collect()
}

fn anchor(heading: &str) -> String {
    let kept = heading.trim().chars().filter_map(|c| match c {
        ' ' => Some('-'),
        '-' | '_' => Some(c),
        c => c.is_alphanumeric().then(|| c.to_ascii_lowercase()),
    });
    kept.collect()
}

/// The targets of a page's links, except links to other sites: a path and an anchor.
pub fn links(page: &str) -> Vec<(String, String)> {
    let prose = prose(page);
    let ends = prose.split("](").skip(1);
    let links = ends
        .filter_map(|rest| rest.split_once(')'))
        .map(|(link, _)| link);
    let own = links.filter(|link| !link.starts_with("http"));
    let parts = own.map(|link| link.split_once('#').unwrap_or((link, "")));
    parts
        .map(|(path, anchor)| (path.to_owned(), anchor.to_owned()))
        .collect()
}

/// The protocol sections (`3.9`) and rules (`R13`) that a source file cites.
pub fn citations(source: &str) -> BTreeSet<String> {
    let after = source.split("PROTOCOL ").skip(1);
    let cited = after.filter_map(|rest| {
        let rest = rest.strip_prefix("sections ").unwrap_or(rest);
        let rest = rest.strip_prefix("section ").unwrap_or(rest);
        let end = rest.find(|c: char| !c.is_ascii_alphanumeric() && c != '.');
        let word = rest[..end.unwrap_or(rest.len())].trim_end_matches('.');
        let is_one = word
            .trim_start_matches('R')
            .starts_with(|c: char| c.is_ascii_digit());
        is_one.then(|| word.to_owned())
    });
    cited.collect()
}

/// The counterexamples (`"N05"`) that a source file names in string literals.
pub fn counterexamples(source: &str) -> BTreeSet<String> {
    let after = source.split("\"N").skip(1);
    let literals = after.filter_map(|rest| rest.split('"').next());
    literals
        .filter(|id| id.starts_with(|c: char| c.is_ascii_digit()))
        .map(|id| format!("N{id}"))
        .collect()
}

/// The numbered sections, rules and counterexamples on the protocol page.
pub fn answers(page: &str) -> BTreeSet<String> {
    let mut answers = BTreeSet::new();
    for line in page.lines() {
        if let Some(heading) = line.strip_prefix('#') {
            let heading = heading.trim_start_matches('#').trim();
            answers.extend(heading.split(' ').next().map(str::to_owned));
        } else if let Some(row) = line.strip_prefix("| ") {
            let ids = row.split(" |").next().unwrap_or_default();
            answers.extend(ids.split(", ").map(str::to_owned));
        }
    }
    answers
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAGE: &str = "# A page\n## 3.9 Dead `actors`: who\n| R13, N05 | x |\n\
                        ```\n# no heading\n[no](link)\n```\n[a](b.md#c-d) [e](#3-f) [g](http://h)\n";

    #[test]
    fn a_page_is_understood() {
        let expected = ["a-page", "39-dead-actors-who"].map(str::to_owned);
        assert_eq!(anchors(PAGE), expected.into());
        let expected = [("b.md", "c-d"), ("", "3-f")];
        let expected = expected.map(|(path, anchor)| (path.to_owned(), anchor.to_owned()));
        assert_eq!(links(PAGE), expected);
        let answers = answers(PAGE);
        assert!(["3.9", "R13", "N05"].iter().all(|id| answers.contains(*id)));
    }

    #[test]
    fn citations_are_found() {
        let source = "(PROTOCOL 3.9, x) PROTOCOL section 13. PROTOCOL R7 PROTOCOL's PROTOCOL 5.1.";
        let expected = ["3.9", "13", "R7", "5.1"].map(str::to_owned);
        assert_eq!(citations(source), expected.into());
    }
}
