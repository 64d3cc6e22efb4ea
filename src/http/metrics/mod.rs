//! `/metrics`: the state of the node in the text format of Prometheus.
//!
//! One table (`table`) has every metric with its name, type, help and source. The page, and the list
//! in `docs/metrics.md`, are made of it.

mod metric;
mod process;
mod table;

use std::fmt::Write;

use crate::runtime::Handle;
use metric::{Metric, MetricSources, Sample};
use table::METRICS;

/// The page.
pub fn text(node: &Handle, is_ready: bool) -> String {
    let status = node.status();
    let clients = node.client_counters();
    let numbers = status.counters.iter().copied().chain(clients).collect();
    let facts = MetricSources {
        members: node.members(),
        lags: node.lags(),
        change: node.rebalance(),
        decisions: node.decisions(),
        is_ready,
        numbers,
        status,
    };
    page(&facts)
}

fn page(facts: &MetricSources) -> String {
    let mut page = String::new();
    for metric in METRICS {
        let samples = metric.read.samples(facts);
        if samples.is_empty() {
            continue;
        }
        let Metric { name, help, .. } = metric;
        let kind = metric.kind.word();
        // Writing to a string cannot fail.
        let _ = writeln!(page, "# HELP {name} {help}\n# TYPE {name} {kind}");
        for Sample { labels, value } in samples {
            let labels = labels.iter();
            let labels = labels.map(|(label, text)| format!("{label}=\"{}\"", escaped(text)));
            let labels = labels.collect::<Vec<_>>().join(",");
            let _ = match labels.is_empty() {
                true => writeln!(page, "{name} {value}"),
                false => writeln!(page, "{name}{{{labels}}} {value}"),
            };
        }
    }
    page
}

/// A text as the value of a label.
fn escaped(text: &str) -> String {
    let text = text.replace('\\', "\\\\").replace('"', "\\\"");
    text.replace('\n', "\\n")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::metric::MetricType;
    use super::*;

    #[test]
    fn names_follow_the_rules_of_prometheus() {
        let mut names = BTreeSet::new();
        for Metric {
            name, kind, help, ..
        } in METRICS
        {
            assert!(names.insert(name), "{name} is there twice");
            assert!(
                name.starts_with("netdb_") || name.starts_with("process_"),
                "{name}"
            );
            let is_counter = matches!(kind, MetricType::Counter);
            assert_eq!(name.ends_with("_total"), is_counter, "{name}");
            assert!(
                help.ends_with('.') && !help.contains(['\n', '\\', '|']),
                "{name}: {help}"
            );
        }
    }

    #[test]
    fn labels_are_escaped() {
        assert_eq!(escaped("a\\b\"c\nd"), "a\\\\b\\\"c\\nd");
        assert_eq!(escaped("Größe 3"), "Größe 3");
    }

    /// If this fails, replace the table in `docs/metrics.md` by the one in the message.
    #[test]
    fn the_manual_lists_every_metric() {
        let rows = METRICS.iter().map(
            |Metric {
                 name, kind, help, ..
             }| { format!("| `{name}` | {} | {help} |\n", kind.word()) },
        );
        let table: String = rows.collect();
        let manual = include_str!("../../../docs/metrics.md");
        assert!(
            manual.contains(&table),
            "docs/metrics.md needs these rows:\n{table}"
        );
    }
}
