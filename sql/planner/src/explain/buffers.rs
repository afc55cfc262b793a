//! The BUFFERS option of EXPLAIN: PostgreSQL's counters of blocks, then the tiers that the misses were read from.

use alluvium_base::page_reads::{PageReads, Tier};
use serde_json::{Map, Value, json};

/// The storage tiers that serve a page missing from memory. Each has a label for EXPLAIN's text format and one for the
/// other formats.
const TIERS: [(Tier, &str, &str); 3] = [
    (Tier::Disk, "local disk", "Local Disk Blocks"),
    (Tier::CacheNode, "cache nodes", "Cache Node Blocks"),
    (Tier::PageServer, "page servers", "Page Server Blocks"),
];

/// The labelled lines of the text format. Counters that are zero are left out.
pub(crate) fn lines(reads: &PageReads, timing: bool) -> Vec<(&'static str, String)> {
    let counters = |counters: &[(&str, u64)]| {
        let shown = counters.iter().filter(|(_, count)| *count > 0).map(|(name, count)| format!("{name}={count}"));
        shown.collect::<Vec<_>>().join(" ")
    };
    let shared = counters(&[("hit", reads.of(Tier::Memory)), ("read", reads.misses())]);
    let mut below = TIERS.map(|(tier, name, _)| (name, reads.of(tier))).to_vec();
    below.push(("round trips", reads.round_trips));
    let below = counters(&below);
    let mut lines = Vec::new();
    if !shared.is_empty() {
        lines.push(("Buffers", format!("shared {shared}")));
    }
    if !below.is_empty() {
        lines.push(("Storage", below));
    }
    if timing && reads.wait_us > 0 {
        lines.push(("I/O Timings", format!("shared read={:.3}", reads.wait_us as f64 / 1000.0)));
    }
    lines
}

/// Adds the fields of JSON, XML and YAML.
pub(crate) fn add_fields(reads: &PageReads, timing: bool, node: &mut Map<String, Value>) {
    node.insert("Shared Hit Blocks".into(), json!(reads.of(Tier::Memory)));
    node.insert("Shared Read Blocks".into(), json!(reads.misses()));
    // Tools expect these fields. An operator changes no shared page, because the commit does that,
    // and a compute never writes a page back.
    node.insert("Shared Dirtied Blocks".into(), json!(0));
    node.insert("Shared Written Blocks".into(), json!(0));
    node.extend(TIERS.map(|(tier, _, name)| (name.to_owned(), json!(reads.of(tier)))));
    node.insert("Round Trips".into(), json!(reads.round_trips));
    if timing {
        node.insert("Shared I/O Read Time".into(), json!(reads.wait_us as f64 / 1000.0));
    }
}
