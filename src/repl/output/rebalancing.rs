//! Progress of a change of members: reads `NETDB REBALANCE` and turns it into text.

use netdb_resp::Value;

use super::fields::{Fields, table};
use super::layout::{self, OutputPart, Rows};
use super::{text, time};

/// The progress of a change of members.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Rebalancing {
    /// The phase of the node that replied.
    pub phase: String,
    /// Partitions that the node has fetched, plus copies that it has given up.
    pub node_moved: u64,
    /// Partitions that the node must still fetch, plus copies that it must still give up.
    pub node_to_move: u64,
    /// The sum of `node_moved` over all members, as far as reported.
    pub moved: u64,
    /// The sum of `node_to_move` over all members, as far as reported.
    pub to_move: u64,
    /// Bytes that all members have fetched.
    pub bytes: u64,
    /// Whether the change is complete on all members.
    pub is_settled: bool,
    /// The name of the node that has reported.
    pub node: String,
    /// The table of members. Its last column has remarks.
    pub members: Rows,
    /// The members that need a copy before the node can drop its own, and have not confirmed it.
    pub waits_for: Vec<Fields>,
}

/// Whether a member in this state can make progress without an operator.
fn is_there(state: &str) -> bool {
    matches!(state, "alive" | "suspect" | "unknown")
}

impl Rebalancing {
    /// Reads a reply; `None` if it has another form.
    pub fn of(reply: &Value) -> Option<Self> {
        let fields = Fields::of(reply)?;
        let number = |name| fields.number(name);
        Some(Self {
            phase: fields.text("phase")?,
            node_moved: number("fetched")?.saturating_add(number("given_up")?),
            node_to_move: number("to_fetch")?.saturating_add(number("to_give_up")?),
            moved: number("moved")?,
            // Before a joining node has begun, only the plan has the number of copies.
            to_move: u64::max(number("to_move")?, number("copies")?),
            bytes: number("bytes_moved")?,
            is_settled: fields.is("is_settled"),
            node: node(&fields)?,
            members: members(&fields.maps("members")?),
            // Nodes of earlier versions do not report `waits_for`.
            waits_for: fields.maps("waits_for").unwrap_or_default(),
        })
    }

    /// The unreachable members that the node waits for, each with a line that says since when, and
    /// what to do.
    pub fn blockers(&self, now_ms: u64) -> Vec<(String, String)> {
        let blockers = self.waits_for.iter().filter_map(|wait| {
            let (name, state) = (wait.cell("name"), wait.cell("state"));
            let line = format!(
                "Waits for {name} to take {}: {state} {}. Start it again, or if it is gone for \
                 good: netdb remove {name}",
                text::counted(wait.number("partitions")?, "partition"),
                time::ago(wait.number("since_ms")?, now_ms),
            );
            (!is_there(&state)).then_some((name, line))
        });
        blockers.collect()
    }

    /// One line with a bar; `bytes_per_s` is the speed, if known.
    pub fn bar(&self, bytes_per_s: Option<u64>) -> String {
        if self.to_move == 0 && !self.is_settled {
            return "Some members have not said yet that they have heard of the last change."
                .to_owned();
        }
        let all = self.moved.saturating_add(self.to_move);
        let speed = bytes_per_s.map(|speed| format!(", {}/s", text::bytes(speed)));
        format!(
            "{}  {} of {all} partitions, {}{}",
            text::bar(self.moved, all),
            self.moved,
            text::bytes(self.bytes),
            speed.unwrap_or_default(),
        )
    }

    /// The full report: members, total, the node that replied, and members that delay it.
    pub fn report(&self, now_ms: u64) -> String {
        layout::lay(&self.page(now_ms), usize::MAX)
    }

    /// The report in parts, which can be laid out for any width.
    pub fn page(&self, now_ms: u64) -> Vec<OutputPart> {
        let total = if self.is_settled {
            "Nothing is left to be moved.".to_owned()
        } else {
            self.bar(None)
        };
        let blockers = self.blockers(now_ms).into_iter().map(|(_, line)| line);
        let lines = [total, self.node.clone()].into_iter().chain(blockers);
        let members = OutputPart::Either(self.members.clone(), self.narrow());
        std::iter::once(members)
            .chain(lines.map(OutputPart::Text))
            .collect()
    }

    /// The table of members, with the remarks below it instead of beside it.
    fn narrow(&self) -> Vec<OutputPart> {
        let (mut members, mut remarks) = (self.members.clone(), Vec::new());
        for row in &mut members {
            if let Some(remark) = row.pop().filter(|remark| !remark.is_empty()) {
                remarks.push(OutputPart::Text(format!("{}: {remark}", row[0])));
            }
        }
        [vec![OutputPart::Table(members)], remarks].concat()
    }
}

/// The progress of the node that replied.
fn node(fields: &Fields) -> Option<String> {
    let number = |name| fields.number(name);
    let (to_fetch, fetched) = (number("to_fetch")?, number("fetched")?);
    let (to_give_up, given_up) = (number("to_give_up")?, number("given_up")?);
    let mut line = format!(
        "This node ({}) owns {} partitions and holds {} whole; to fetch: {to_fetch} (done: \
         {fetched}), to give up: {to_give_up} (done: {given_up})",
        fields.cell("phase"),
        number("owned")?,
        number("held")?,
    );
    if number("bytes")? > 0 {
        line.push_str(&format!(
            "; {} in {}, {}/s",
            text::bytes(number("bytes")?),
            time::duration(number("elapsed_ms")?),
            text::bytes(number("bytes_per_s")?),
        ));
    }
    if to_fetch + to_give_up > 0 {
        line.push_str(&match number("left_ms") {
            Some(left) => format!(", about {} left", time::duration(left)),
            None => ", the end not known yet".to_owned(),
        });
    }
    line.push('.');
    Some(line)
}

/// The table of members.
fn members(members: &[Fields]) -> Rows {
    let columns = [
        "name", "phase", "state", "owns", "will_own", "to_move", "moved", "bytes", "",
    ];
    let mut rows = table(members, &columns);
    for (row, member) in rows.iter_mut().skip(1).zip(members) {
        if let Some(bytes) = member.number("bytes") {
            row[7] = text::bytes(bytes);
        }
        row[8] = if member.is("is_current") || !is_there(&member.cell("state")) {
            String::new()
        } else {
            "(has not heard of the last change yet)".to_owned()
        };
    }
    rows
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map(fields: Vec<(&'static str, Value)>) -> Value {
        let named = fields.into_iter();
        Value::Map(
            named
                .map(|(name, value)| (Value::bulk(name), value))
                .collect(),
        )
    }

    fn member(name: &'static str, to_move: i64, moved: i64, is_current: bool) -> Value {
        map(vec![
            ("name", Value::bulk(name)),
            ("phase", Value::bulk("active")),
            ("state", Value::bulk("alive")),
            ("owns", Value::Integer(5)),
            ("will_own", Value::Integer(6)),
            ("to_move", Value::Integer(to_move)),
            ("moved", Value::Integer(moved)),
            ("bytes", Value::Integer(1_500)),
            ("is_current", Value::Boolean(is_current)),
            ("me", Value::Boolean(name == "a")),
        ])
    }

    fn reply(to_fetch: i64, left_ms: Value, members: Vec<Value>) -> Value {
        let waits = vec![wait("b", "alive", 9), wait("c", "failed", 12)];
        map(vec![
            ("phase", Value::bulk("active")),
            ("owned", Value::Integer(5)),
            ("held", Value::Integer(4)),
            ("to_fetch", Value::Integer(to_fetch)),
            ("to_give_up", Value::Integer(0)),
            ("fetched", Value::Integer(3)),
            ("given_up", Value::Integer(0)),
            ("bytes", Value::Integer(3_000_000)),
            ("elapsed_ms", Value::Integer(2_000)),
            ("bytes_per_s", Value::Integer(1_500_000)),
            ("left_ms", left_ms),
            ("copies", Value::Integer(0)),
            ("to_move", Value::Integer(to_fetch)),
            ("moved", Value::Integer(3)),
            ("bytes_moved", Value::Integer(3_000)),
            ("is_settled", Value::Boolean(to_fetch == 0)),
            ("members", Value::Array(members)),
            ("waits_for", Value::Array(waits)),
        ])
    }

    fn wait(name: &'static str, state: &'static str, partitions: i64) -> Value {
        map(vec![
            ("name", Value::bulk(name)),
            ("state", Value::bulk(state)),
            ("since_ms", Value::Integer(5_000)),
            ("partitions", Value::Integer(partitions)),
        ])
    }

    #[test]
    fn the_report_has_a_bar_and_says_when_it_ends() {
        let members = vec![member("a", 1, 3, true), member("b", 3, 1, false)];
        let read = Rebalancing::of(&reply(1, Value::Integer(61_000), members)).unwrap();
        assert_eq!((read.moved, read.to_move, read.bytes), (3, 1, 3_000));
        assert_eq!((read.node_moved, read.node_to_move), (3, 1));
        assert_eq!(
            read.report(30_000),
            "NAME    PHASE   STATE  OWNS  WILL OWN  TO MOVE  MOVED  BYTES\n\
             a (me)  active  alive  5     6         1        3      1.5 kB\n\
             b       active  alive  5     6         3        1      1.5 kB  (has not heard of the last change yet)\n\
             [##################------]  75 %  3 of 4 partitions, 3.0 kB\n\
             This node (active) owns 5 partitions and holds 4 whole; to fetch: 1 (done: 3), \
             to give up: 0 (done: 0); 3.0 MB in 2 s, 1.5 MB/s, about 1 min 1 s left.\n\
             Waits for c to take 12 partitions: failed 25 s ago. Start it again, or if it is \
             gone for good: netdb remove c"
        );
        assert!(read.bar(Some(2_000)).ends_with("3.0 kB, 2.0 kB/s"));
    }

    #[test]
    fn what_is_done_is_said_and_nonsense_is_none() {
        let read = Rebalancing::of(&reply(0, Value::Null, vec![])).unwrap();
        assert!(read.is_settled);
        assert!(read.report(30_000).contains("Nothing is left to be moved."));
        assert!(
            read.bar(None)
                .starts_with("[########################] 100 %")
        );
        let unheard = Rebalancing {
            is_settled: false,
            ..read
        };
        assert!(unheard.bar(None).starts_with("Some members have not"));
        assert_eq!(Rebalancing::of(&Value::Null), None);
        assert_eq!(Rebalancing::of(&map(vec![("phase", Value::Null)])), None);
    }
}
