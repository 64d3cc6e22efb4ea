//! The health of a node: whether all is well, whether every key is served, whether anything is
//! behind, and what to do about each problem. Both `status` at a terminal and the web UI show it.

use netdb_resp::Value;
use serde::Serialize;

use super::answer::{bad_disk, wrong_clock};
use super::decisions::{MEMBERS_SHOWN_MAX, PARTITIONS_SHOWN_MAX};
use super::fields::Fields;
use super::layout::OutputPart;
use super::rebalancing::Rebalancing;
use super::{decisions, regions, text, time};
use crate::ReplOutcome;

/// Most problems that are shown, so that the page has at most ten lines. The lines about regions and
/// decisions each take the place of one.
const PROBLEMS_MAX: usize = 5;

/// Most members that are named as behind: as many as fit into one line.
const LAGGING_MAX: usize = 4;

/// Most members that the headline names; more are counted.
const NAMED_MAX: usize = 3;

/// What a client port without a password means, and what to do about it.
const OPEN: &str = "open to everybody who reaches it (give --password-file)";

/// Why new members add no room, and where to read on.
const FULL_COPIES: &str =
    "Every member keeps all data, because scripts or transactions need that (netdb replicas).";

/// The health of a node.
#[derive(Serialize)]
pub struct Health {
    /// Whether all is well, in a few words.
    pub verdict: String,
    /// The state of the cluster in one sentence, which names the members that are at fault.
    pub headline: String,
    /// One or two sentences for each problem, with what to do; the most urgent first.
    /// Scripts read these lines, so their words stay as they are.
    #[serde(skip)]
    pub problems: Vec<String>,
    /// The problems with the node's name in place of "It", for readers who do not see the verdict.
    #[serde(rename = "problems")]
    pub named_problems: Vec<String>,
    /// Whether every key is served.
    pub served: Finding,
    /// Whether anything is behind.
    pub behind: Finding,
    /// The primaries, the voters and the rule for a split. Nodes of release 0.1 do not report them.
    pub decisions: Option<String>,
    /// The home and the lags, if there are regions.
    pub regions: Option<String>,
    /// A warning if the client port is open to everybody.
    pub open: Option<&'static str>,
}

/// The answer to one question about a node.
#[derive(Serialize)]
pub struct Finding {
    /// The answer in one sentence.
    pub text: String,
    /// Whether all is as it should be.
    pub is_good: bool,
}

impl Finding {
    fn new(is_good: bool, text: impl Into<String>) -> Self {
        let text = text.into();
        Self { text, is_good }
    }
}

impl Health {
    /// Assesses the replies to `NETDB STATUS`, `MEMBERS` and `REBALANCE`; `None` if the first is
    /// not a status.
    pub fn of(status: &Value, members: &Value, change: &Value, now_ms: u64) -> Option<Self> {
        let (status, members) = (
            Fields::of(status)?,
            Fields::list(members).unwrap_or_default(),
        );
        let (name, problems) = (status.cell("name"), problems(&status, &members, now_ms));
        let is_waiting = status.cell("waits_for") != "-";
        Some(Self {
            verdict: match problems.len() {
                0 => format!("{name} is well."),
                count => format!("{name} has {}:", text::counted(count as u64, "problem")),
            },
            headline: headline(&status, &members, problems.len()),
            named_problems: problems.iter().map(|line| named(line, &name)).collect(),
            problems,
            served: served(&status),
            behind: behind(
                &status,
                &members,
                &Rebalancing::of(change).unwrap_or_default(),
            ),
            decisions: who_decides(&status, &members).filter(|_| !is_waiting),
            regions: regions::summary(&status),
            open: (status.cell("client_access") == "open").then_some(OPEN),
        })
    }
}

/// The output of `status`: the health, with some further fields of the node's `status`.
pub fn page(health: Health, status: &Fields) -> ReplOutcome {
    let shown = PROBLEMS_MAX - health.decisions.iter().chain(&health.regions).count();
    let more = health.problems.len().saturating_sub(shown);
    let more = (more > 0).then(|| format!("- and {more} more: members, status --all"));
    let problems = health
        .problems
        .iter()
        .take(shown)
        .map(|line| format!("- {line}"));
    let open = health.open.map(|open| format!(", {open}"));
    let about = format!(
        "Clients: {}{}. HTTP: {}. All fields: status --all",
        status.cell("client_addr"),
        open.unwrap_or_default(),
        status.cell("http_addr"),
    );
    let is_needed = status.is("full_copies") && !status.is("full_copies_by_default");
    let served = &health.served.text;
    let served = match status.text("room_advice") {
        Some(advice) => format!("{served} {}.", text::line(&advice)),
        None if is_needed => format!("{served} {FULL_COPIES}"),
        None => served.clone(),
    };
    let lines = std::iter::once(health.verdict)
        .chain(problems)
        .chain(more)
        .chain([served, health.behind.text])
        .chain(health.regions)
        .chain(health.decisions)
        .chain([about]);
    ReplOutcome::page(lines.map(OutputPart::Text).collect())
}

fn named(problem: &str, name: &str) -> String {
    match problem.split_once(' ') {
        Some(("It", rest)) => format!("{name} {rest}"),
        Some(("Its", rest)) => format!("{name}'s {rest}"),
        _ => problem.to_owned(),
    }
}

/// The most urgent fault, with the member that has it as the subject.
fn headline(status: &Fields, members: &[Fields], problems: usize) -> String {
    let name = status.cell("name");
    let others = || members.iter().filter(|member| !member.is("me"));
    let away = Vec::from_iter(others().filter(|member| is_away(member)));
    let names = match away.as_slice() {
        [] => "a majority of the members".to_owned(),
        [one] => one.cell("name"),
        [first @ .., last] if away.len() <= NAMED_MAX => {
            let first = Vec::from_iter(first.iter().map(|member| member.cell("name")));
            format!("{} and {}", first.join(", "), last.cell("name"))
        }
        all => format!("{} members", all.len()),
    };
    let bad_disk = others().find(|member| bad_disk(member).is_some());
    match (away.as_slice(), bad_disk) {
        _ if problems == 0 => "The cluster is healthy.".to_owned(),
        _ if status.cell("waits_for") != "-" => format!("{name} has not joined its cluster."),
        // A node that is cut off sees healthy members as failed.
        _ if status.number("isolated") > Some(0) => format!("{name} cannot reach {names}."),
        ([one], _) => format!("{names} has {}.", one.cell("state")),
        ([_, ..], _) => format!("{names} are down."),
        _ if disk(status).is_some() => disk_headline(&name, &status.cell("disk")),
        (_, Some(member)) => disk_headline(&member.cell("name"), &member.cell("bad_disk")),
        _ => format!(
            "The cluster has {}.",
            text::counted(problems as u64, "problem")
        ),
    }
}

/// Whether every key is served.
fn served(status: &Fields) -> Finding {
    let number = |name| status.number(name).unwrap_or_default();
    let (all, degraded) = (number("partitions"), number("partitions_degraded"));
    match number("partitions_unserved") {
        0 if degraded == 0 => Finding::new(true, "Every key is served, by all its replicas."),
        0 => Finding::new(
            false,
            format!("Every key is served, but {degraded} of {all} partitions lack a replica."),
        ),
        unserved => Finding::new(
            false,
            format!("Not served: the keys of {unserved} of {all} partitions."),
        ),
    }
}

/// Whether anything is behind.
fn behind(status: &Fields, members: &[Fields], change: &Rebalancing) -> Finding {
    let parts = [
        ("to restore here", status.number("quarantined_partitions")),
        ("with newer writes to fetch", status.number("sync_backlog")),
        ("to move between members (rebalance)", Some(change.to_move)),
    ];
    let mut parts = Vec::from_iter(
        parts
            .into_iter()
            .filter_map(|(what, count)| Some(format!("{} {what}", some(count, "partition")?))),
    );
    let lagging = Vec::from_iter(
        regions::lags(status)
            .into_iter()
            .chain(members.iter().filter_map(lag)),
    );
    // Under load some writes are always on their way, so the lag of live members is no problem.
    let is_usual = parts.is_empty() && lagging.iter().all(|(_, is_alive)| *is_alive);
    let more = lagging.len().saturating_sub(LAGGING_MAX);
    parts.extend(lagging.into_iter().take(LAGGING_MAX).map(|(text, _)| text));
    parts.extend((more > 0).then(|| format!("and {more} more")));
    match change.phase.as_str() {
        _ if !parts.is_empty() => Finding::new(is_usual, format!("Behind: {}.", parts.join(", "))),
        phase @ ("joining" | "leaving") => Finding::new(false, format!("This node is {phase}.")),
        _ if status.cell("waits_for") != "-" => Finding::new(false, "This node has not joined."),
        _ if members.iter().any(is_away) => {
            Finding::new(false, "Members that are away may be ahead or behind.")
        }
        _ => Finding::new(true, "Nothing is behind."),
    }
}

/// `2 writes`; `None` for none.
fn some(count: Option<u64>, noun: &str) -> Option<String> {
    Some(text::counted(count.filter(|count| *count > 0)?, noun))
}

/// How far a member is behind, if it is, and whether it is alive.
fn lag(member: &Fields) -> Option<(String, bool)> {
    let by = some(member.number("lag_writes"), "write")
        .or_else(|| some(member.number("behind_entries"), "decision"))?;
    Some((
        format!("{} by {by}", member.cell("name")),
        member.cell("state") == "alive",
    ))
}

/// The groups, if there are any, and the rule that holds.
fn who_decides(status: &Fields, members: &[Fields]) -> Option<String> {
    let rule = decisions::rule(&status.text("decisions_mode")?)?;
    Some(match decisions::group(members, MEMBERS_SHOWN_MAX) {
        Some(group) => format!("{group} {rule}"),
        None => rule.to_owned(),
    })
}

/// All problems, the most urgent first.
fn problems(status: &Fields, members: &[Fields], now_ms: u64) -> Vec<String> {
    let mut all = Vec::from_iter(disk(status));
    if status.number("storage_reads_failed") > Some(0) {
        all.push("It could not read some of its data. Stop it, and run: netdb verify DIR".into());
    }
    let awaited = status.cell("waits_for");
    if awaited != "-" {
        // The other problems of such a node follow from this one, and their remedies would mislead.
        all.push(format!("It waits for {awaited}"));
        return all;
    }
    if status.number("partitions_unserved") > Some(0) {
        all.push("It reaches no owner of some keys. Start the members that are down.".into());
    }
    if status.number("isolated") > Some(0) {
        all.push("It reaches no majority, so its answers may lack acknowledged writes.".into());
    }
    all.extend(decisions::trouble(
        &status.cell("decisions_mode"),
        status.text("decisions_without_primary"),
        status.text("decisions_primary"),
        PARTITIONS_SHOWN_MAX,
    ));
    let seeds = status.cell("seeds_missing");
    if seeds != "-" {
        all.push(format!(
            "It has joined nobody: {seeds}. Start these nodes, or correct --seed."
        ));
    }
    all.extend(regions::troubles(status));
    let others = || members.iter().filter(|member| !member.is("me"));
    all.extend(others().filter_map(|member| absent(member, now_ms)));
    all.extend(
        others()
            .filter_map(bad_disk)
            .map(|line| line + " Its own status says what to do."),
    );
    all.extend(
        members
            .iter()
            .filter_map(wrong_clock)
            .map(|line| line + " Set it, best by NTP."),
    );
    if status.cell("clock_agreement") == "split" {
        all.push("The clocks of the members differ. Set them, best by NTP.".into());
    }
    all
}

/// A node with a slow disk may still take all writes.
fn disk_headline(name: &str, condition: &str) -> String {
    if condition == "slow" {
        format!("{name} has a slow disk.")
    } else {
        format!("{name} cannot write to its disk.")
    }
}

fn disk(status: &Fields) -> Option<String> {
    let line = match status.cell("disk").as_str() {
        "full" => "Its disk is full and takes no writes. Delete keys or free space.",
        "slow" => &format!(
            "Its disk is slow: {}. Write less at once, or use a faster disk.",
            status.cell("disk_cause")
        ),
        "no-descriptors" => "It may open no more files. Raise the limit (ulimit -n).",
        "failed" => &format!(
            "Its disk has failed: {}. Mend it; writes then resume.",
            status.cell("disk_cause")
        ),
        _ => return None,
    };
    Some(line.to_owned())
}

fn is_away(member: &Fields) -> bool {
    matches!(member.cell("state").as_str(), "failed" | "stopped")
}

/// The problem of a member that has failed or stopped; `None` for any other member.
fn absent(member: &Fields, now_ms: u64) -> Option<String> {
    let (name, state) = (member.cell("name"), member.cell("state"));
    let since = time::ago(member.number("since_ms")?, now_ms);
    is_away(member).then(|| {
        format!("{name} {state} {since}. Start it again, or if it is gone for good: remove {name}")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_MS: u64 = 1_764_083_415_000;

    fn status(changed: &[(&'static str, Value)]) -> Value {
        let healthy = [
            ("name", Value::bulk("n1")),
            ("client_addr", Value::bulk("127.0.0.1:7379")),
            ("http_addr", Value::bulk("127.0.0.1:7579")),
            ("seeds_missing", Value::bulk("")),
            ("partitions", Value::Integer(256)),
            ("disk", Value::bulk("healthy")),
            ("clock_agreement", Value::bulk("agreed")),
        ];
        let kept = healthy.into_iter();
        let kept = kept.filter(|(name, _)| changed.iter().all(|(other, _)| other != name));
        Value::map(kept.chain(changed.iter().cloned()))
    }

    fn member(name: String, state: &'static str) -> Value {
        Value::map([
            ("name", Value::bulk(name)),
            ("state", Value::bulk(state)),
            ("since_ms", Value::number(NOW_MS - 5_000)),
        ])
    }

    fn lines(status: &Value, members: Vec<Value>) -> Vec<String> {
        let members = Value::Array(members);
        let health = Health::of(status, &members, &Value::Null, NOW_MS).unwrap();
        let page = page(health, &Fields::of(status).unwrap());
        page.text.lines().map(str::to_owned).collect()
    }

    #[test]
    fn a_healthy_node_says_so_in_four_lines() {
        let members = vec![
            member("n2".to_owned(), "alive"),
            member("n3".to_owned(), "left"),
        ];
        assert_eq!(
            lines(&status(&[]), members),
            [
                "n1 is well.",
                "Every key is served, by all its replicas.",
                "Nothing is behind.",
                "Clients: 127.0.0.1:7379. HTTP: 127.0.0.1:7579. All fields: status --all",
            ]
        );
    }

    #[test]
    fn the_headline_blames_the_member_at_fault() {
        let said = |changed: &[(&'static str, Value)], states: &[&'static str]| {
            let members = states.iter().zip(2..);
            let members = members.map(|(state, n)| member(format!("n{n}"), state));
            let members = Value::Array(members.collect());
            let health = Health::of(&status(changed), &members, &Value::Null, NOW_MS);
            health.unwrap().headline
        };
        assert_eq!(said(&[], &["alive", "left"]), "The cluster is healthy.");
        assert_eq!(said(&[], &["alive", "failed"]), "n3 has failed.");
        assert_eq!(said(&[], &["stopped", "failed"]), "n2 and n3 are down.");
        assert_eq!(said(&[], &["failed"; 4]), "4 members are down.");
        assert_eq!(
            said(&[("isolated", Value::Integer(1))], &["failed"; 3]),
            "n1 cannot reach n2, n3 and n4."
        );
        assert_eq!(
            said(&[("disk", Value::bulk("full"))], &["alive"]),
            "n1 cannot write to its disk."
        );
        assert_eq!(
            said(&[("disk", Value::bulk("slow"))], &["alive"]),
            "n1 has a slow disk."
        );
        assert_eq!(
            said(&[("clock_agreement", Value::bulk("split"))], &["alive"]),
            "The cluster has 1 problem."
        );
    }

    #[test]
    fn the_web_ui_gets_problems_with_the_name_of_the_node() {
        let status = status(&[
            ("disk", Value::bulk("full")),
            ("isolated", Value::Integer(1)),
        ]);
        let health = Health::of(&status, &Value::Null, &Value::Null, NOW_MS).unwrap();
        assert!(health.named_problems[0].starts_with("n1's disk is full"));
        assert!(health.named_problems[1].starts_with("n1 reaches no majority"));
    }

    #[test]
    fn nothing_is_behind_never_stands_above_a_lag() {
        let far = status(&[("regions_lag_ms", Value::bulk("r2=41,r3=29000"))]);
        assert_eq!(
            lines(&far, Vec::new())[2],
            "Behind: the writes of r3 by 29000 ms, the writes of r2 by 41 ms."
        );
        let said = lines(&status(&[]), vec![member("n2".to_owned(), "failed")]);
        assert_eq!(said[3], "Members that are away may be ahead or behind.");
    }

    #[test]
    fn the_group_is_named_and_one_without_a_primary_is_a_problem() {
        let group = vec![
            decisions::tests::member("n1", "primary", Some(0)),
            decisions::tests::member("n2", "voter", Some(3)),
            decisions::tests::member("n3", "voter", None),
            decisions::tests::member("n4", "learner", Some(0)),
        ];
        let mode = || ("decisions_mode", Value::bulk("majority"));
        let led = status(&[mode(), ("decisions_primary", Value::bulk("n1"))]);
        let said = lines(&led, group);
        assert_eq!(said[0], "n1 is well.");
        assert_eq!(
            said[3],
            "Primary: n1, term 4. Voters: n1, n2, n3. Behind its log: n2 (3 decisions), n3 \
             (unknown). Decisions need a majority of the voters."
        );
        let failed = (2..30).map(|n| member(format!("n{n}"), "failed"));
        let said = lines(&status(&[mode()]), failed.collect());
        assert_eq!(said.len(), 10);
        assert!(said[1].contains("Plain reads and writes work."), "{said:?}");
        assert!(said[1].ends_with("decisions --recover"), "{said:?}");
    }

    #[test]
    fn in_a_sharded_cluster_only_partitions_without_a_primary_are_a_problem() {
        let said = |vacant: &'static str| {
            let status = status(&[
                ("decisions_mode", Value::bulk("majority")),
                ("decisions_without_primary", Value::bulk(vacant)),
            ]);
            let me = decisions::tests::sharer("n1", 0, Some(vacant));
            lines(&status, vec![me, decisions::tests::sharer("n2", 3, None)])
        };
        let well = said("");
        assert_eq!(well[0], "n1 is well.");
        let shares = "Partitions as primary/voter: n1 3/8, n2 3/8. Behind their logs: n2 (3 \
                      decisions). Decisions need a majority";
        assert!(well[3].starts_with(shares), "{well:?}");
        let ill = said("0,1,2,3,4,5,6,7,8");
        let vacant = "9 partitions (0, 1, 2, 3, 4, 5, 6, 7, more)";
        assert!(
            ill[1].contains(vacant) && ill[4].contains(vacant),
            "{ill:?}"
        );
        assert!(ill[1].ends_with("decisions --recover"), "{ill:?}");
    }

    #[test]
    fn each_problem_says_what_to_do_in_ten_lines_at_most() {
        let status = status(&[
            ("disk", Value::bulk("full")),
            ("partitions_unserved", Value::Integer(9)),
            ("sync_backlog", Value::Integer(1)),
        ]);
        let failed = |count| (2..count + 2).map(|n| member(format!("n{n}"), "failed"));
        assert_eq!(
            lines(&status, failed(1).collect())[..6],
            [
                "n1 has 3 problems:",
                "- Its disk is full and takes no writes. Delete keys or free space.",
                "- It reaches no owner of some keys. Start the members that are down.",
                "- n2 failed 5 s ago. Start it again, or if it is gone for good: remove n2",
                "Not served: the keys of 9 of 256 partitions.",
                "Behind: 1 partition with newer writes to fetch.",
            ]
        );
        assert_eq!(lines(&status, failed(30).collect()).len(), 10);
    }
}
