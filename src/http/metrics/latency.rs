//! The samples of each command.

use netdb_runtime::Report;

use super::metric::{Sample, labelled};

/// The upper bounds of the histogram's buckets in seconds, from a read in memory to a timeout. Each
/// bucket is one series for every command in use.
const BOUNDS: [f64; 14] = [
    0.000_025, 0.000_1, 0.000_25, 0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25,
    1.0, 5.0,
];

pub fn durations(report: &Report) -> Vec<Sample> {
    let mut samples = Vec::new();
    for one in report.latencies() {
        let command = ("command", one.name.as_str());
        let within = |bound| -> u64 {
            let calls = one
                .calls
                .iter()
                .filter(|(took, _)| took.as_secs_f64() <= bound);
            calls.map(|(_, calls)| calls).sum()
        };
        let bucket =
            |le: &str, calls| format!("_bucket{}", labelled(&[command, ("le", le)], calls));
        let all = within(f64::INFINITY);
        samples.extend(BOUNDS.map(|bound| bucket(&bound.to_string(), within(bound))));
        samples.extend([
            bucket("+Inf", all),
            format!("_sum{}", labelled(&[command], one.sum.as_secs_f64())),
            format!("_count{}", labelled(&[command], all)),
        ]);
    }
    samples
}

pub fn errors(report: &Report) -> Vec<Sample> {
    report
        .latencies()
        .iter()
        .map(|one| labelled(&[("command", &one.name)], one.failed))
        .collect()
}
