//! What a metric is, and what its values are made of.

use std::collections::BTreeMap;

use netdb_core::clock::NodeId;
use netdb_runtime::{CommandLatency, DecisionsView, MemberView, RebalanceView, RegionView, Status};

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
    /// The same in thousandths: milliseconds become seconds.
    Thousandths(&'static str),
    /// One value that is always known.
    Figure(fn(&MetricSources) -> f64),
    /// One value that may be unknown.
    IfKnown(fn(&MetricSources) -> Option<f64>),
    /// Any samples.
    Samples(fn(&MetricSources) -> Vec<Sample>),
}

/// One value with its labels.
pub struct Sample {
    /// Follows the name of a histogram.
    pub suffix: &'static str,
    pub labels: Vec<(&'static str, String)>,
    pub value: f64,
}

/// All that the samples are made of.
pub struct MetricSources {
    pub status: Status,
    pub members: Vec<MemberView>,
    pub lags: BTreeMap<NodeId, u64>,
    pub change: RebalanceView,
    pub decisions: DecisionsView,
    pub regions: Vec<RegionView>,
    pub is_ready: bool,
    pub latencies: Vec<CommandLatency>,
    /// What node and server count, by name.
    pub numbers: BTreeMap<&'static str, u64>,
}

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
    pub fn samples(&self, facts: &MetricSources) -> Vec<Sample> {
        let number = |name: &str| Some(*facts.numbers.get(name)? as f64);
        let value = match self {
            Self::Number(name) => number(name),
            Self::Thousandths(name) => number(name).map(|number| number / 1_000.0),
            Self::Figure(figure) => Some(figure(facts)),
            Self::IfKnown(figure) => figure(facts),
            Self::Samples(samples) => return samples(facts),
        };
        let labels = Vec::new();
        Vec::from_iter(value.map(|value| Sample {
            suffix: "",
            labels,
            value,
        }))
    }
}

pub(super) fn labelled<const N: usize>(labels: [(&'static str, &str); N], value: f64) -> Sample {
    let labels = labels.map(|(label, text)| (label, text.to_owned()));
    Sample {
        suffix: "",
        labels: labels.to_vec(),
        value,
    }
}
