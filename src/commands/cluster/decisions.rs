//! Who decides: reports about the group, its rule, and its recovery.

use netdb_core::clock::NodeId;
use netdb_core::placement::SplitRule;
use netdb_node::GroupStatus;
use netdb_resp::Value;
use netdb_runtime::DecisionsView;
use netdb_server::failure::Failure;
use netdb_server::spec::{Arg, Args, Context, Outcome, Spec};
use netdb_server::survey::with_lags;

use super::placement::{BASE, or_null};
use crate::rows::{ADMIN, flags};

const RULES: &[Arg] = &[
    Arg::word("majority", "MAJORITY"),
    Arg::word("each-side", "EACH-SIDE"),
];

const CHANGES: &[Arg] = &[
    Arg::one_of("rule", RULES).token("RULE"),
    Arg::word("recover", "RECOVER"),
];

pub(super) const DECISIONS: Spec = BASE
    .command("decisions", ADMIN)
    .like(&["shutdown"])
    .and(flags!(REPAIRS))
    .args(&[Arg::one_of("change", CHANGES).optional()])
    .summary(
        "Returns the primary and the voters. RULE sets who decides while the cluster is split; \
         RECOVER goes on without a majority of the voters that is gone for good.",
    )
    .run(decisions);

/// `NETDB DECISIONS [RULE MAJORITY|EACH-SIDE | RECOVER]`.
fn decisions(context: &mut Context<'_>, args: &mut Args) -> Result<Outcome, Failure> {
    let node = context.node;
    match args.len() {
        2 => return Ok(with_lags(node, |_, seen| decisions_fields(seen))),
        3 if args.is(2, "recover") => node.recover_decisions().map_err(Failure::err)?,
        4 if args.is(2, "rule") => {
            let mut rules = [SplitRule::Majority, SplitRule::EachSide].into_iter();
            let rule = rules.find(|rule| args.is(3, rule.word()));
            let rule = rule.ok_or(Failure::new("ERR the rule is MAJORITY or EACH-SIDE"))?;
            node.set_split_rule(rule).map_err(Failure::err)?;
        }
        _ => return Err(Failure::SYNTAX),
    }
    Ok(Outcome::OK)
}

/// A number of the group; null without one.
fn figure(seen: &DecisionsView, of: fn(&GroupStatus) -> u64) -> Value {
    or_null(seen.group.as_ref().map(of))
}

fn primary(seen: &DecisionsView) -> Value {
    Value::text_or_null(seen.primary().map(|id| seen.name(id)))
}

fn decisions_fields(seen: &DecisionsView) -> Value {
    let members = seen.members().iter().map(|member| {
        let who = [
            ("name", Value::text(seen.name(member.id))),
            ("id", Value::text(member.id)),
            ("me", Value::Boolean(member.id == seen.me)),
        ];
        Value::map(who.into_iter().chain(member_fields(seen, member.id)))
    });
    let changes = figure(seen, |group| group.primary_changes);
    Value::map([
        ("mode", Value::bulk(seen.mode.word())),
        ("rule", Value::bulk(seen.rule.word())),
        ("primary", primary(seen)),
        ("term", figure(seen, |group| group.term)),
        ("epoch", figure(seen, |group| group.epoch)),
        ("committed", figure(seen, |group| group.committed)),
        ("applied", figure(seen, |group| group.applied)),
        ("log_bytes", figure(seen, |group| group.log_bytes)),
        ("waiting", figure(seen, |group| group.waiting as u64)),
        ("primary_changes", changes),
        ("members", Value::Array(members.collect())),
    ])
}

/// The place of a member in the group. Only the primary has a term.
pub(super) fn member_fields(seen: &DecisionsView, id: NodeId) -> [(&'static str, Value); 3] {
    let member = seen.members().iter().find(|member| member.id == id);
    let led = (seen.group.as_ref()).filter(|group| group.primary == Some(id));
    let behind = member.and_then(|member| member.behind);
    [
        ("role", Value::text_or_null(member.map(|it| seen.role(it)))),
        ("term", or_null(led.map(|group| group.term))),
        ("behind_entries", or_null(behind)),
    ]
}

/// What `NETDB STATUS` says of the group. Lists are texts, because every field there is one value.
pub(super) fn status_fields(seen: &DecisionsView) -> [(&'static str, Value); 7] {
    let list =
        |items: Vec<String>| Value::text_or_null(seen.group.is_some().then(|| items.join(",")));
    let voters = seen.members().iter().filter(|member| member.is_voter);
    let voters = voters.map(|member| seen.name(member.id).to_owned());
    let lags = seen.lags();
    let lags = lags.map(|(id, entries)| format!("{}={entries}", seen.name(id)));
    let waiting = figure(seen, |group| group.waiting as u64);
    [
        ("decisions_mode", Value::bulk(seen.mode.word())),
        ("decisions_rule", Value::bulk(seen.rule.word())),
        ("decisions_primary", primary(seen)),
        ("decisions_term", figure(seen, |group| group.term)),
        ("decisions_voters", list(voters.collect())),
        ("decisions_behind", list(lags.collect())),
        ("decisions_waiting", waiting),
    ]
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use netdb_node::GroupMember;
    use netdb_runtime::DecisionMode;

    use super::*;

    /// What `b` knows by itself: `a` is the primary, and `c` does not vote.
    fn seen_by_a_follower() -> DecisionsView {
        let member = |id, is_voter, behind| GroupMember {
            id: NodeId(id),
            is_voter,
            behind,
        };
        let members = vec![
            member(1, true, None),
            member(2, true, Some(1)),
            member(3, false, None),
        ];
        let names = (1..).map(NodeId).zip(["a", "b", "c"].map(str::to_owned));
        DecisionsView {
            mode: DecisionMode::Majority,
            rule: SplitRule::Majority,
            group: Some(GroupStatus {
                epoch: 1,
                primary: Some(NodeId(1)),
                term: 4,
                committed: 9,
                applied: 8,
                log_bytes: 100,
                needs_majority: true,
                members,
                waiting: 0,
                primary_changes: 2,
            }),
            names: names.collect(),
            me: NodeId(2),
        }
    }

    #[test]
    fn the_primary_tells_what_a_follower_does_not_know() {
        let mut seen = seen_by_a_follower();
        let of = |seen: &DecisionsView, id| member_fields(seen, NodeId(id)).map(|(_, it)| it);
        let (null, number) = (|| Value::Null, Value::Integer);
        assert_eq!(of(&seen, 3), [Value::bulk("learner"), null(), null()]);
        seen.adopt_lags(&BTreeMap::from([(NodeId(1), 0), (NodeId(3), 7)]));
        assert_eq!(of(&seen, 1), [Value::bulk("primary"), number(4), number(0)]);
        assert_eq!(of(&seen, 2), [Value::bulk("voter"), null(), number(1)]);
        assert_eq!(of(&seen, 3), [Value::bulk("learner"), null(), number(7)]);
        assert_eq!(of(&seen, 4), [null(), null(), null()]);
        let status = BTreeMap::from(status_fields(&seen));
        assert_eq!(status["decisions_primary"], Value::bulk("a"));
        assert_eq!(status["decisions_voters"], Value::bulk("a,b"));
        assert_eq!(status["decisions_behind"], Value::bulk("a=0,b=1,c=7"));
    }
}
