//! The report of a run, for display and for programs.

use std::fmt::Write;

use serde::{Deserialize, Serialize};

use crate::driver::Outcome;
use crate::latency::Percentiles;

/// The page into which a report is put.
const PAGE: &str = include_str!("report.html");

/// A run's report.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Report {
    /// The workload's name and scale.
    pub workload: String,
    /// The server's version string.
    pub server: String,
    /// Clients at once.
    pub clients: usize,
    /// How long they had.
    pub seconds: f64,
    /// The figure that counts.
    pub result: f64,
    /// The unit of the result, such as `new orders a minute`.
    pub unit: String,
    /// Latencies by kind, in milliseconds.
    pub latencies: Vec<(String, Percentiles)>,
    /// Work that was repeated after an error.
    pub repeated: u64,
    /// The count in each second.
    pub by_second: Vec<u64>,
}

impl Report {
    /// Of clients that ran for a time; the result is their rate in so many seconds.
    pub fn of_rate(
        workload: String,
        server: String,
        clients: usize,
        outcome: Outcome,
        unit: &str,
        per_seconds: f64,
    ) -> Report {
        let Outcome { seconds, latencies, repeated, by_second } = outcome;
        let count: u64 = by_second.iter().sum();
        let result = count as f64 / seconds * per_seconds;
        Report { workload, server, clients, seconds, result, unit: unit.to_owned(), latencies, repeated, by_second }
    }

    /// As a table.
    pub fn text(&self) -> String {
        let mut text =
            format!("{:<14} {:>9} {:>9} {:>9} {:>9} {:>9}\n", "", "count", "p50 ms", "p95 ms", "p99 ms", "highest");
        for (name, found) in self.latencies.iter().filter(|(_, found)| found.count > 0) {
            let [p50, p95, p99, highest] =
                [found.p50, found.p95, found.p99, found.highest].map(|ms| format!("{ms:.2}"));
            writeln!(text, "{name:<14} {:>9} {p50:>9} {p95:>9} {p99:>9} {highest:>9}", found.count)
                .expect("writing to a String cannot fail");
        }
        write!(text, "{} {}; {} retried after an error", shown(self.result), self.unit, self.repeated)
            .expect("as above");
        text
    }

    /// This run beside another of the same workload: the ratio of the results, and of the medians.
    pub fn beside(&self, other: &Report) -> String {
        let mut text = format!("{:<14} {:>12} {:>12} {:>8}\n", "p50 ms", "this", "compared", "ratio");
        for (name, found) in &self.latencies {
            let known = other.latencies.iter().find(|(known, _)| known == name).map(|(_, found)| found.p50);
            if let Some(known) = known.filter(|known| *known > 0.0 && found.count > 0) {
                writeln!(text, "{name:<14} {:>12.2} {known:>12.2} {:>8.2}", found.p50, found.p50 / known)
                    .expect("writing to a String cannot fail");
            }
        }
        let result = shown(self.result);
        let known = shown(other.result);
        write!(text, "{:<14} {result:>12} {known:>12} {:>8.2}", self.unit, self.result / other.result)
            .expect("as above");
        text
    }

    /// As a page with charts, which needs nothing else. With `other`, both are drawn.
    pub fn html(&self, other: Option<&Report>) -> String {
        let reports: Vec<&Report> = std::iter::once(self).chain(other).collect();
        // Within a script, only the end of one could do harm.
        let data = serde_json::to_string(&reports).expect("numbers and texts are JSON").replace('<', "\\u003c");
        PAGE.replace("/*reports*/[]", &data)
    }
}

fn shown(value: f64) -> String {
    if value >= 100.0 { format!("{value:.0}") } else { format!("{value:.2}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(result: f64) -> Report {
        let found = Percentiles { count: 2, p50: result / 10.0, ..Percentiles::default() };
        Report {
            workload: "TPC-X </script>".to_owned(),
            server: "a server".to_owned(),
            clients: 2,
            seconds: 1.0,
            result,
            unit: "things a second".to_owned(),
            latencies: vec![("thing".to_owned(), found)],
            repeated: 0,
            by_second: vec![1, 2],
        }
    }

    #[test]
    fn reports_are_read_again_and_compared() {
        let one = report(30.0);
        let other = report(10.0);
        let again: Report = serde_json::from_str(&serde_json::to_string(&one).expect("JSON")).expect("a report");
        assert_eq!(again.text(), one.text());
        let beside = one.beside(&other);
        assert!(beside.lines().last().is_some_and(|line| line.ends_with("3.00")), "{beside}");
        let page = one.html(Some(&other));
        assert_eq!((page.matches("TPC-X").count(), page.matches("</script>").count()), (2, 1), "{page}");
    }
}
