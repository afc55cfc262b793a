//! The planner of merges on a model of a shard, which has layer descriptors and no data.

use alluvium_layers::layer::LayerKind;
use alluvium_storage::testing::Random;
use alluvium_storage::{BranchId, Generation, LayerName, Lsn, PageNo, ShardId};

use super::*;
use crate::layer_map::replace_layers;

const MIB: u64 = 1 << 20;
/// The pages of a shard of 256 GiB.
const PAGES: u64 = 1 << 25;

/// A shard whose records are spread evenly within each layer.
#[derive(Default)]
struct Model {
    settings: CompactionSettings,
    runs: Vec<Arc<Run>>,
    names: u64,
    flushes: u64,
    flushed_bytes: u64,
    merged_bytes: u64,
    largest_job_bytes: u64,
}

impl Model {
    fn layer(&mut self, pages: std::ops::Range<u64>, lsns: LsnRange, level: u8, size_bytes: u64) -> LayerDescriptor {
        self.names += 1;
        LayerDescriptor {
            branch: BranchId(1),
            shard: ShardId(0),
            name: LayerName { generation: Generation(1), sequence: self.names },
            kind: LayerKind::Delta,
            level,
            first_page: PageNo(pages.start),
            last_page: PageNo(pages.end - 1),
            start_lsn: lsns.start_lsn,
            end_lsn: lsns.end_lsn,
            visible_lsn: lsns.end_lsn,
            size_bytes,
            entries: 1,
        }
    }

    fn flush(&mut self, pages: std::ops::Range<u64>, bytes: u64) {
        self.flushes += 1;
        self.flushed_bytes += bytes;
        let lsns = LsnRange { start_lsn: Lsn(self.flushes - 1), end_lsn: Lsn(self.flushes) };
        let layer = self.layer(pages, lsns, 0, bytes);
        replace_layers(&mut self.runs, &[], &[&layer]);
    }

    /// Replaces the inputs of a piece with layers that are cut as a job cuts them.
    fn run(&mut self, piece: &Piece) {
        let inputs: Vec<_> = piece.runs.iter().flatten().collect();
        let bytes: u64 = inputs.iter().map(|layer| layer.size_bytes).sum();
        self.merged_bytes += bytes;
        self.largest_job_bytes = self.largest_job_bytes.max(bytes);
        // The pages at which the number of bytes for each page changes.
        let mut steps = Vec::new();
        for layer in &inputs {
            let density = layer.size_bytes as f64 / (layer.last_page.0 + 1 - layer.first_page.0) as f64;
            steps.extend([(layer.first_page.0, density), (layer.last_page.0 + 1, -density)]);
        }
        steps.sort_by_key(|step| step.0);
        let layer_bytes = self.settings.merged_layer_bytes;
        let end = steps[steps.len() - 1].0;
        let mut cuts = vec![steps[0].0];
        let mut density = 0.0;
        let mut passed_bytes = 0.0;
        for pair in steps.windows(2) {
            density += pair[0].1;
            let next_bytes = passed_bytes + density * (pair[1].0 - pair[0].0) as f64;
            while ((cuts.len() as u64 * layer_bytes) as f64) < next_bytes.min(bytes as f64) {
                let pages = ((cuts.len() as u64 * layer_bytes) as f64 - passed_bytes) / density;
                cuts.push((pair[0].0 + pages as u64).min(end - 1));
            }
            passed_bytes = next_bytes;
        }
        cuts.push(end);
        cuts.dedup();
        let mut left_bytes = bytes;
        let mut outputs = Vec::new();
        for pair in cuts.windows(2) {
            let size_bytes = if pair[1] == end { left_bytes } else { layer_bytes };
            left_bytes -= size_bytes;
            outputs.push(self.layer(pair[0]..pair[1], piece.lsns, piece.level, size_bytes));
        }
        replace_layers(&mut self.runs, &inputs, &outputs.iter().collect::<Vec<_>>());
    }

    /// Runs the next piece, and returns whether there was one.
    fn step(&mut self) -> bool {
        next_piece(&self.runs, &self.settings, &HashSet::new()).map(|piece| self.run(&piece)).is_some()
    }

    fn merges_of_a_record(&self) -> f64 {
        self.merged_bytes as f64 / self.flushed_bytes as f64
    }
}

/// One of four shards that flush 64 MiB together. No image is made, which is the worst case.
#[test]
fn a_terabyte_of_updates_is_merged_in_small_jobs_and_few_times() {
    let mut model = Model::default();
    let mut random = Random(1);
    let mut most_runs = 0;
    for flush in 1..=16_384 {
        model.flush(random.below(100)..PAGES - random.below(100), 14 * MIB + random.below(4 * MIB));
        // Flushes go on between the pieces of a long merge.
        model.step();
        most_runs = most_runs.max(model.runs.len());
        assert!(waiting_runs(&model.runs, &model.settings).len() <= 2, "after {flush} flushes");
        if flush == 200 {
            assert!(model.merges_of_a_record() <= 2.2, "{}", model.merges_of_a_record());
        }
    }
    while model.step() {}
    let merges = model.merges_of_a_record();
    println!("{merges:.2} merges, at most {} MiB in a job and {most_runs} runs", model.largest_job_bytes / MIB);
    assert_eq!(model.runs.iter().map(|run| run.level).collect::<Vec<_>>(), [4; 4]);
    assert_eq!(model.runs.iter().map(|run| run.bytes).sum::<u64>(), model.flushed_bytes);
    assert!(merges <= 6.0 && model.largest_job_bytes <= 512 * MIB && most_runs <= 36);
}

/// Flushes of any width and of up to the largest size, with two pieces running at a time.
#[test]
fn uneven_flushes_and_concurrent_pieces_keep_the_bounds() {
    let mut model = Model::default();
    let mut random = Random(2);
    let mut running: Option<Piece> = None;
    for _ in 0..1_100 {
        let width = PAGES >> random.below(12);
        let first = random.below(PAGES - width + 1);
        model.flush(first..first + width, (64 * MIB) >> random.below(3).pow(3));
        let busy: HashSet<_> =
            running.iter().flat_map(|piece| piece.runs.iter().flatten()).map(LayerDescriptor::id).collect();
        let next = next_piece(&model.runs, &model.settings, &busy);
        assert!(next.iter().flat_map(|piece| piece.runs.iter().flatten()).all(|layer| !busy.contains(&layer.id())));
        std::mem::replace(&mut running, next).inspect(|piece| model.run(piece));
    }
    running.inspect(|piece| model.run(piece));
    while model.step() {}
    let merges = model.merges_of_a_record();
    println!("{merges:.2} merges, at most {} MiB in a job", model.largest_job_bytes / MIB);
    assert_eq!(model.runs.iter().map(|run| run.bytes).sum::<u64>(), model.flushed_bytes);
    assert!(tiers(model.runs.iter().map(|run| &**run)).values().all(|tier| tier.len() < model.settings.fan_in));
    assert!(merges <= 4.5 && model.largest_job_bytes <= 1024 * MIB);
}

#[test]
fn the_lag_follows_the_number_of_waiting_runs_in_the_worst_shard() {
    let status = |flushes: u64, bytes: u64| {
        let mut model = Model::default();
        (0..flushes).for_each(|_| model.flush(0..PAGES, bytes));
        alluvium_pageserver_api::client::PageServerStatus {
            merge_lag: merge_lag(&model.runs, &model.settings),
            ..Default::default()
        }
    };
    assert_eq!(status(8, MIB).merge_lag, MergeLag::default());
    assert_eq!(status(16, MIB).merge_lag, MergeLag { bytes: 8 * MIB, limit_bytes: 32 * MIB });
    let deep = status(48, 100);
    assert_eq!(deep.merge_lag, MergeLag { bytes: 4000, limit_bytes: 3200 });
    for other in [status(0, 0), status(16, MIB)] {
        assert_eq!([deep.beside(other), other.beside(deep)], [deep; 2]);
    }
}
