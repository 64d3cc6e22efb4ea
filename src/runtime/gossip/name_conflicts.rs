//! Warns when two live members have the same name.
//!
//! Such a cluster works, since members are identified by their ids. But a command with that name is
//! ambiguous, and is refused.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use netdb_config::log::warn;
use netdb_core::clock::NodeId;
use tokio::time::sleep;

use super::members::Members;
use crate::views::MemberView;

/// How often names are compared: seldom enough to cost nothing, and soon enough for a user who has
/// just started a node and reads its log.
const LOOK_INTERVAL: Duration = Duration::from_secs(2);

/// Compares the names of members again and again.
pub(crate) async fn run(members: Arc<Members>) {
    let mut told = BTreeMap::new();
    loop {
        sleep(LOOK_INTERVAL).await;
        for (one, other) in news(&mut told, &members.sources().members()) {
            warn!(
                name = one.name,
                addr = %one.cluster_addr,
                id = %one.id,
                other_addr = %other.cluster_addr,
                other_id = %other.id,
                "two live members have the same name: start one of them again with its own --name; \
                 until then commands such as `netdb remove` take the id of the one that is meant"
            );
        }
    }
}

/// Pairs of live members with the same name that were not reported yet. `members` must be sorted by
/// name. `told` has the members that were reported, and their name; it is bounded by their number.
fn news<'a>(
    told: &mut BTreeMap<NodeId, String>,
    members: &'a [MemberView],
) -> Vec<(&'a MemberView, &'a MemberView)> {
    let named: BTreeMap<NodeId, &str> = members.iter().map(|m| (m.id, &*m.name)).collect();
    // Members that are away stay in the list, so that their return causes no second warning.
    told.retain(|id, name| named.get(id) == Some(&&**name));
    let live: Vec<&MemberView> = members.iter().filter(|m| m.state == "alive").collect();
    let mut news = Vec::new();
    for namesakes in live.chunk_by(|one, other| one.name == other.name) {
        let [first, others @ ..] = namesakes else {
            continue;
        };
        for other in others {
            let is_known = [first, other].map(|m| told.insert(m.id, m.name.clone()).is_some());
            if is_known != [true, true] {
                news.push((*first, *other));
            }
        }
    }
    news
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(id: u64, name: &str, state: &'static str) -> MemberView {
        MemberView {
            name: name.to_owned(),
            id: NodeId(id),
            cluster_addr: ([127, 0, 0, 1], id as u16).into(),
            client_addr: None,
            tls_addr: None,
            host_name: String::new(),
            state,
            incarnation: 0,
            generation: 1,
            since_ms: 0,
            me: id == 1,
            clock_ahead_ms: None,
            bad_disk: String::new(),
        }
    }

    #[test]
    fn equal_names_of_live_members_are_told_once() {
        let mut told = BTreeMap::new();
        let mut pairs = |members: &[(u64, &str, &'static str)]| -> Vec<(u64, u64)> {
            let members = members
                .iter()
                .map(|(id, name, state)| member(*id, name, state));
            let members: Vec<MemberView> = members.collect();
            let news = news(&mut told, &members).into_iter();
            news.map(|(one, other)| (one.id.0, other.id.0)).collect()
        };
        let (a, b, c) = ((1, "n", "alive"), (2, "n", "alive"), (3, "n", "alive"));
        assert_eq!(pairs(&[a, (2, "n", "failed"), (3, "o", "alive")]), []);
        assert_eq!(pairs(&[a, b]), [(1, 2)]);
        assert_eq!(pairs(&[a, b]), []);
        assert_eq!(pairs(&[a, (2, "n", "failed")]), []);
        assert_eq!(pairs(&[a, b]), [], "it was away");
        assert_eq!(pairs(&[a, b, c]), [(1, 3)]);
        assert_eq!(pairs(&[a, (2, "other", "alive")]), []);
        assert_eq!(
            pairs(&[a, b]),
            [(1, 2)],
            "it was called otherwise meanwhile"
        );
    }
}
