//! Who decides, as text: the primary, the voters, and the rule for a split.

use netdb_resp::Value;

use super::fields::{Fields, table};
use super::layout::OutputPart;
use super::text;
use crate::ReplOutcome;

/// Most members that a sentence names as behind. The table of `decisions` has all.
const BEHIND_SHOWN_MAX: usize = 5;

/// The reply to `NETDB DECISIONS`.
pub fn page(reply: &Value) -> Option<ReplOutcome> {
    let fields = Fields::of(reply)?;
    let (mode, members) = (fields.text("mode")?, fields.maps("members")?);
    let mut parts = Vec::new();
    if !members.is_empty() {
        let rows = table(&members, &["name", "role", "behind_entries"]);
        parts.push(OutputPart::Table(rows));
        parts.push(OutputPart::Text(format!(
            "Term {} of group {}. Entries committed: {}, applied here: {}. Requests that wait here: {}.",
            fields.cell("term"),
            fields.cell("epoch"),
            fields.cell("committed"),
            fields.cell("applied"),
            fields.cell("waiting"),
        )));
    }
    let trouble = trouble(&mode, fields.text("primary").is_some());
    let lines = trouble.into_iter().chain(rule(&mode).map(str::to_owned));
    parts.extend(lines.map(OutputPart::Text));
    Some(ReplOutcome::page(parts))
}

/// Which rule holds in this mode, and how to change it; `None` for a mode of a later release.
pub fn rule(mode: &str) -> Option<&'static str> {
    Some(match mode {
        "majority" => {
            "Decisions need a majority of the voters; to let each side of a split decide: \
             decisions --rule each-side"
        }
        "each-side" => {
            "Each side of a split decides, so a job may then run twice; to ask for a majority: \
             decisions --rule majority"
        }
        "few-voters" => {
            "Each side of a split decides, and a majority from the third voter on; to keep it as it \
             is: decisions --rule each-side"
        }
        "single" => "One member owns all data and decides alone.",
        "sharded" => {
            "The cluster is sharded, so each partition has its own primary, and each side of a \
             split decides. A majority needs all data on every member (netdb replicas)."
        }
        "mixed" => {
            "Each side of a split decides until every member is known to run a release after \
             e69b8ac0."
        }
        "forming" => {
            "Each side of a split decides until this node is in a group, which begins when all \
             members reach each other."
        }
        _ => return None,
    })
}

/// If a group has no primary: what fails, what still works, and what to do.
pub fn trouble(mode: &str, has_primary: bool) -> Option<String> {
    let remedy = match mode {
        _ if has_primary => return None,
        "majority" => {
            "Start or reconnect a majority of the voters, or if they are gone for good: \
             decisions --recover"
        }
        "each-side" | "few-voters" => {
            "This side chooses one within seconds, unless none of its members can take writes."
        }
        _ => return None,
    };
    Some(format!(
        "It knows no primary: pops, counters, conditional writes, streams, scripts and \
         transactions wait, and are then refused. Plain reads and writes work. {remedy}"
    ))
}

/// The primary, its term, the voters, and who is behind, from the reply to `NETDB MEMBERS`; `None`
/// without a group.
pub fn group(members: &[Fields<'_>]) -> Option<String> {
    let members = || members.iter().filter(|it| it.text("role").is_some());
    members().next()?;
    let primary = match members().find(|member| member.cell("role") == "primary") {
        Some(it) => format!("Primary: {}, term {}.", it.cell("name"), it.cell("term")),
        None => "No primary.".to_owned(),
    };
    let voters = members().filter(|member| member.cell("role") != "learner");
    let voters: Vec<_> = voters.map(|member| member.cell("name")).collect();
    let mut behind: Vec<_> = members().filter_map(behind).collect();
    if behind.len() > BEHIND_SHOWN_MAX {
        behind.truncate(BEHIND_SHOWN_MAX);
        behind.push("more".to_owned());
    }
    let behind = match behind.is_empty() {
        true => "nobody".to_owned(),
        false => behind.join(", "),
    };
    let voters = voters.join(", ");
    Some(format!(
        "{primary} Voters: {voters}. Behind its log: {behind}."
    ))
}

/// A member that is behind, or may be.
fn behind(member: &Fields<'_>) -> Option<String> {
    let by = match member.number("behind_entries") {
        Some(0) => return None,
        Some(entries) => text::counted(entries, "decision"),
        None => "unknown".to_owned(),
    };
    Some(format!("{} ({by})", member.cell("name")))
}

#[cfg(test)]
pub mod tests {
    use super::*;

    /// A member of a group in term 4.
    pub fn member(name: &'static str, role: &'static str, behind: Option<i64>) -> Value {
        Value::map([
            ("name", Value::bulk(name)),
            ("role", Value::bulk(role)),
            ("term", Value::Integer(4)),
            ("behind_entries", behind.map_or(Value::Null, Value::Integer)),
        ])
    }

    #[test]
    fn the_page_has_every_member_and_the_rule() {
        let members = vec![member("a", "primary", Some(0)), member("b", "voter", None)];
        let reply = |mode: &'static str, members| {
            Value::map([
                ("mode", Value::bulk(mode)),
                ("primary", Value::bulk("a")),
                ("term", Value::Integer(4)),
                ("members", Value::Array(members)),
            ])
        };
        let text = page(&reply("few-voters", members)).unwrap().text;
        let table = "NAME  ROLE     BEHIND ENTRIES\na     primary  0\nb     voter    -\nTerm 4 ";
        assert!(text.starts_with(table), "{text}");
        assert!(text.contains("from the third voter on"), "{text}");
        let alone = page(&reply("single", Vec::new())).unwrap().text;
        assert_eq!(alone, "One member owns all data and decides alone.");
        assert_eq!(page(&Value::Integer(1)), None);
    }
}
