//! What a metric is, and what its values are made of.

use std::fmt::Display;

use netdb_core::clock::NodeId;
use netdb_node::GroupStatus;
use netdb_runtime::{DecisionsView, MemberShare, RegionView, Report};

/// A row of the table.
pub struct Metric {
    pub name: &'static str,
    pub kind: MetricType,
    pub help: &'static str,
    pub read: Read,
}

#[derive(Clone, Copy)]
pub enum MetricType {
    Counter,
    Gauge,
    Histogram,
}

/// Where the value of a metric comes from.
pub enum Read {
    /// A number of `status` or `INFO` with this name.
    Number(&'static str),
    /// A number of `status` or `INFO`, divided by 1,000: milliseconds become seconds.
    Thousandths(&'static str),
    /// Whether clients should use the node.
    Ready,
    /// A count, if it is known.
    Count(fn(&Report) -> Option<u64>),
    /// A time.
    Seconds(fn(&Report) -> f64),
    /// A figure of the Raft group; no sample unless there is exactly one group.
    OfGroup(fn(&GroupStatus) -> u64),
    /// The sum of a number over all groups.
    OfAllGroups(fn(&GroupStatus) -> u64),
    /// The present state, and all possible ones: a sample for each.
    State(fn(&Report) -> &str, &'static [&'static str]),
    /// A sample for each other region.
    ByRegion(fn(&RegionView) -> Option<f64>),
    /// A sample for each reason, with the name of its number.
    ByReason([(&'static str, &'static str); 4]),
    /// A sample for each member of the groups that has this number.
    ByShare(fn(&DecisionsView, &MemberShare) -> Option<u64>),
    /// Any samples.
    Samples(fn(&Report) -> Vec<Sample>),
}

/// What follows the name of a metric in one line of the page: the labels and the value.
pub type Sample = String;

impl MetricType {
    pub fn word(self) -> &'static str {
        match self {
            Self::Counter => "counter",
            Self::Gauge => "gauge",
            Self::Histogram => "histogram",
        }
    }
}

impl Read {
    pub fn samples(&self, report: &Report, is_ready: bool) -> Vec<Sample> {
        let number = |name: &str| Some(*report.numbers().get(name)? as f64);
        let groups = report.decisions();
        let value = match *self {
            Self::Number(name) => number(name),
            Self::Thousandths(name) => number(name).map(|number| number / 1_000.0),
            Self::Ready => Some(u8::from(is_ready).into()),
            Self::Count(count) => count(report).map(|count| count as f64),
            Self::Seconds(time) => Some(time(report)),
            Self::OfGroup(count) => groups.group().map(|group| count(group) as f64),
            Self::OfAllGroups(count) => groups.total(count).map(|sum| sum as f64),
            Self::State(now, all) => {
                let sample = |&state| labelled(&[("state", state)], u8::from(state == now(report)));
                return all.iter().map(sample).collect();
            }
            Self::ByRegion(value) => {
                return report
                    .regions()
                    .regions
                    .iter()
                    .filter(|region| !region.is_own)
                    .filter_map(|it| Some(labelled(&[("region", &it.name)], value(it)?)))
                    .collect();
            }
            Self::ByReason(reasons) => {
                let sample = |(reason, name)| Some(labelled(&[("reason", reason)], number(name)?));
                return reasons.into_iter().filter_map(sample).collect();
            }
            Self::ByShare(count) => {
                return groups
                    .members()
                    .into_iter()
                    .filter_map(|it| {
                        Some(of_member(&groups.name(it.id), it.id, count(groups, &it)?))
                    })
                    .collect();
            }
            Self::Samples(samples) => return samples(report),
        };
        Vec::from_iter(value.map(|value| format!(" {value}")))
    }
}

pub(super) fn labelled(labels: &[(&str, &str)], value: impl Display) -> Sample {
    let labels = labels
        .iter()
        .map(|(label, text)| format!("{label}=\"{}\"", escaped(text)));
    format!("{{{}}} {value}", Vec::from_iter(labels).join(","))
}

/// A sample about one member. It is labelled with the id too, because two members may have the same
/// name.
pub(super) fn of_member(name: &str, id: NodeId, value: u64) -> Sample {
    labelled(&[("member", name), ("id", &id.to_string())], value)
}

/// A text as the value of a label.
pub(super) fn escaped(text: &str) -> String {
    text.replace('\\', "\\\\")
        .replace('"', "\\\"")
        .replace('\n', "\\n")
}
