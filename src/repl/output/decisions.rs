//! Who decides, as text: the primaries, the voters, and the rule for a split.

use netdb_resp::Value;

use super::fields::{Fields, table};
use super::layout::OutputPart;
use super::text;
use crate::ReplOutcome;

/// Most members that a sentence of `status` names. The table of `decisions` has all.
pub const MEMBERS_SHOWN_MAX: usize = 5;

/// Most partitions that a sentence names, except on the page of `decisions`.
pub const PARTITIONS_SHOWN_MAX: usize = 8;

/// The reply to `NETDB DECISIONS`.
pub fn page(reply: &Value) -> Option<ReplOutcome> {
    let fields = Fields::of(reply)?;
    let (mode, members) = (fields.text("mode")?, fields.maps("members")?);
    let vacant = fields.text("without_primary");
    let mut parts = Vec::new();
    if !members.is_empty() {
        let columns: &[&str] = match vacant {
            Some(_) => &["name", "primary_of", "voter_of", "behind_entries"],
            None => &["name", "role", "behind_entries"],
        };
        parts.push(OutputPart::Table(table(&members, columns)));
    }
    let trouble = trouble(&mode, vacant, fields.text("primary"), usize::MAX);
    let lines = figures(&fields)
        .into_iter()
        .chain(trouble)
        .chain(rule(&mode).map(str::to_owned));
    parts.extend(lines.map(OutputPart::Text));
    Some(ReplOutcome::page(parts))
}

/// The line below the table; `None` without a group.
fn figures(fields: &Fields) -> Option<String> {
    let waiting = format!("Requests that wait here: {}.", fields.cell("waiting"));
    if let Some(groups) = fields.number("groups") {
        return Some(format!(
            "Each of the {groups} partitions has its own primary: decisions --key KEY. Partitions \
             whose primary is not their first owner: {}. {waiting}",
            fields.cell("displaced"),
        ));
    }
    let partition = fields
        .number("partition")
        .map(|id| format!(" of partition {id}"));
    Some(format!(
        "Term {} of group {}{}. Entries committed: {}, applied here: {}. {waiting}",
        fields.text("term")?,
        fields.cell("epoch"),
        partition.unwrap_or_default(),
        fields.cell("committed"),
        fields.cell("applied"),
    ))
}

/// The rule that applies in this mode, and its consequences; `None` for a mode of a later release.
pub fn rule(mode: &str) -> Option<&'static str> {
    Some(match mode {
        "majority" => "Decisions need a majority of the voters.",
        "each-side" => {
            "Each side of a split decides, so a job may then run twice, and a lock may have two \
             holders; to ask for a majority: decisions --rule majority"
        }
        "few-voters" => {
            "Until there is a third voter each side of a split decides, so a job may then run \
             twice, and a lock may have two holders."
        }
        "single" => "One member owns all data and decides alone.",
        "forming" => {
            "Decisions wait for the first election, which begins when all members reach each \
             other. If some are gone for good: decisions --recover"
        }
        _ => return None,
    })
}

/// What a missing primary means.
const UNDECIDED: &str = "pops, counters, conditional writes, streams, scripts and transactions \
    wait, and are then refused";

/// The remedy for a missing primary under the rule `majority`.
const BRING_BACK: &str = "Start or reconnect a majority of the voters, or if they are gone for good: decisions --recover";

/// If a group has no primary: what fails, what still works, and what to do. A sharded cluster tells
/// which partitions are `vacant` (`3,7`), any other its `primary`.
pub fn trouble(
    mode: &str,
    vacant: Option<String>,
    primary: Option<String>,
    shown_max: usize,
) -> Option<String> {
    let remedy = match mode {
        "majority" => BRING_BACK,
        _ if vacant.is_some() => {
            "An owner takes over within seconds; if none can be reached, start one."
        }
        "each-side" | "few-voters" => {
            "This side chooses one within seconds, unless none of its members can take writes."
        }
        _ => return None,
    };
    match vacant {
        Some(vacant) => Some(format!(
            "It knows no primary of {}: there {UNDECIDED}. Plain reads and writes work \
             while an owner can be reached. {remedy}",
            partitions(&vacant, shown_max)?
        )),
        None => primary.is_none().then(|| {
            format!("It knows no primary: {UNDECIDED}. Plain reads and writes work. {remedy}")
        }),
    }
}

/// `2 partitions (3, 7)` for `3,7`; `None` for none.
fn partitions(ids: &str, shown_max: usize) -> Option<String> {
    let ids: Vec<_> = ids.split_terminator(',').map(text::line).collect();
    let count = text::counted(ids.len() as u64, "partition");
    (!ids.is_empty()).then(|| format!("{count} ({})", listed(ids, shown_max)))
}

fn listed(mut items: Vec<String>, shown_max: usize) -> String {
    if items.len() > shown_max {
        items.truncate(shown_max);
        items.push("more".to_owned());
    }
    if items.is_empty() {
        "nobody".to_owned()
    } else {
        items.join(", ")
    }
}

/// The primaries, the voters, and who is behind, from the reply to `NETDB MEMBERS`; `None` without a
/// group.
pub fn group(members: &[Fields], shown_max: usize) -> Option<String> {
    one_group(members, shown_max).or_else(|| groups_of_partitions(members, shown_max))
}

fn one_group(members: &[Fields], shown_max: usize) -> Option<String> {
    let members = || members.iter().filter(|it| it.text("role").is_some());
    members().next()?;
    let primary = match members().find(|member| member.cell("role") == "primary") {
        Some(it) => format!("Primary: {}, term {}.", it.cell("name"), it.cell("term")),
        None => "No primary.".to_owned(),
    };
    let voters: Vec<_> = members()
        .filter(|member| member.cell("role") != "learner")
        .map(|member| member.cell("name"))
        .collect();
    let behind = listed(members().filter_map(behind).collect(), shown_max);
    let voters = voters.join(", ");
    Some(format!(
        "{primary} Voters: {voters}. Behind its log: {behind}."
    ))
}

fn groups_of_partitions(members: &[Fields], shown_max: usize) -> Option<String> {
    let vacant = members.iter().find_map(|it| it.text("without_primary"))?;
    let vacant =
        partitions(&vacant, PARTITIONS_SHOWN_MAX).map(|vacant| format!(" No primary: {vacant}."));
    let members = || members.iter().filter(|it| it.text("voter_of").is_some());
    let shares = members().map(|member| {
        let [name, led, voted] = ["name", "primary_of", "voter_of"].map(|it| member.cell(it));
        format!("{name} {led}/{voted}")
    });
    Some(format!(
        "Partitions as primary/voter: {}.{} Behind their logs: {}.",
        listed(shares.collect(), shown_max),
        vacant.unwrap_or_default(),
        listed(members().filter_map(behind).collect(), shown_max),
    ))
}

/// A member that is behind, or may be.
fn behind(member: &Fields) -> Option<String> {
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

    /// A member of a sharded cluster that knows no primary of the partitions `vacant`.
    pub fn sharer(name: &'static str, behind: i64, vacant: Option<&str>) -> Value {
        Value::map([
            ("name", Value::bulk(name)),
            ("primary_of", Value::Integer(3)),
            ("voter_of", Value::Integer(8)),
            ("behind_entries", Value::Integer(behind)),
            ("without_primary", Value::text_or_null(vacant)),
        ])
    }

    #[test]
    fn the_page_of_a_sharded_cluster_counts_partitions_and_names_all_without_a_primary() {
        let reply = Value::map([
            ("mode", Value::bulk("majority")),
            ("groups", Value::Integer(16)),
            ("without_primary", Value::bulk("0,1,2,3,4,5,6,7,8,9")),
            ("members", Value::Array(vec![sharer("a", 0, None)])),
        ]);
        let text = page(&reply).unwrap().text;
        for words in [
            "NAME  PRIMARY OF  VOTER OF  BEHIND ENTRIES\na     3           8         0\n",
            "Each of the 16 partitions",
            "no primary of 10 partitions (0, 1, 2, 3, 4, 5, 6, 7, 8, 9)",
            "decisions --recover",
        ] {
            assert!(text.contains(words), "{text}");
        }
    }

    #[test]
    fn the_page_has_every_member_and_the_rule() {
        let members = vec![member("a", "primary", Some(0)), member("b", "voter", None)];
        let reply = |mode: &'static str, members: Vec<Value>| {
            let term = members.first().map_or(Value::Null, |_| Value::Integer(4));
            Value::map([
                ("mode", Value::bulk(mode)),
                ("primary", Value::bulk("a")),
                ("term", term),
                ("members", Value::Array(members)),
            ])
        };
        let text = page(&reply("few-voters", members)).unwrap().text;
        let table = "NAME  ROLE     BEHIND ENTRIES\na     primary  0\nb     voter    -\nTerm 4 ";
        assert!(text.starts_with(table), "{text}");
        assert!(text.contains("Until there is a third voter"), "{text}");
        let alone = page(&reply("single", Vec::new())).unwrap().text;
        assert_eq!(alone, "One member owns all data and decides alone.");
        assert_eq!(page(&Value::Integer(1)), None);
    }
}
