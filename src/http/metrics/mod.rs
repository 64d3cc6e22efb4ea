//! `/metrics`: the state of the node in the text format of Prometheus.
//!
//! One table (`table`) has every metric with its name, type, help and source. The page, and the list
//! in `docs/reference/metrics.md`, are made of it.

mod latency;
mod metric;
mod process;
mod table;

use std::fmt::Write;

use netdb_runtime::{Handle, Report};

use metric::Metric;
use table::METRICS;

/// The text of `/metrics`.
pub fn text(node: &Handle, is_ready: bool) -> String {
    let (report, mut page) = (Report::of(node), String::new());
    for metric in METRICS {
        let samples = metric.read.samples(&report, is_ready);
        if samples.is_empty() {
            continue;
        }
        let Metric { name, help, .. } = metric;
        let kind = metric.kind.word();
        // Writing to a string cannot fail.
        let _ = writeln!(page, "# HELP {name} {help}\n# TYPE {name} {kind}");
        for sample in samples {
            let _ = writeln!(page, "{name}{sample}");
        }
    }
    page
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::metric::{MetricType, escaped};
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
    fn the_dashboard_and_the_alerts_ask_for_metrics_that_exist() {
        let series = METRICS.iter().flat_map(|metric| {
            let suffixes: &[_] = match metric.kind {
                MetricType::Histogram => &["_bucket", "_sum", "_count"],
                _ => &[""],
            };
            suffixes
                .iter()
                .map(|suffix| format!("{}{suffix}", metric.name))
        });
        let series = BTreeSet::from_iter(series);
        for file in [
            include_str!("../../../packaging/monitoring/dashboard.json"),
            include_str!("../../../packaging/monitoring/alerts.yaml"),
        ] {
            let queries = Vec::from_iter(file.lines().filter(|line| line.contains("expr")));
            assert!(queries.len() > 10);
            for query in queries {
                let words = query.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
                let names = Vec::from_iter(
                    words.filter(|word| word.starts_with("netdb_") || word.starts_with("process_")),
                );
                assert!(
                    !names.is_empty() && names.iter().all(|name| series.contains(*name)),
                    "{query}"
                );
            }
        }
    }

    #[test]
    fn labels_are_escaped() {
        assert_eq!(escaped("a\\b\"c\nd"), "a\\\\b\\\"c\\nd");
        assert_eq!(escaped("Größe 3"), "Größe 3");
    }

    /// If this fails, replace the table in `docs/reference/metrics.md` by the one in the message.
    #[test]
    fn the_manual_lists_every_metric() {
        let rows = METRICS
            .iter()
            .map(|Metric { name, help, .. }| format!("- `{name}`: {help}\n"));
        let table: String = rows.collect();
        let manual = include_str!("../../../docs/reference/metrics.md");
        assert!(
            manual.contains(&table),
            "docs/reference/metrics.md needs these rows:\n{table}"
        );
    }
}
