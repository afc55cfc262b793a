//! Recall on generated clusters, and the work that it takes.

use super::*;
use crate::KeySet;

const ROWS: usize = 8000;
const QUERIES: usize = 20;

/// Rows and queries in 40 clusters of a deviation, around a common offset. The rows are in the order of their clusters.
fn clusters(metric: Metric, dimensions: usize, deviation: f32, offset: f32) -> (Vec<(Vec<u8>, Value)>, Vec<Vec<f32>>) {
    let mut random = Random::new(dimensions as u64);
    let means: Vec<Vec<f32>> = (0..40).map(|_| normal(&mut random, dimensions)).collect();
    let mut near = |mean: &[f32]| {
        let numbers = mean.iter().zip(normal(&mut random, dimensions));
        for_metric(metric, numbers.map(|(mean, noise)| offset + mean + deviation * noise).collect())
    };
    let rows = numbered((0..ROWS).map(|row| plain(near(&means[row * means.len() / ROWS]))));
    (rows, means[..QUERIES].iter().map(|mean| near(mean)).collect())
}

fn mean_recall(
    fixture: &Fixture,
    queries: &[Vec<f32>],
    make: impl Fn(&[f32]) -> Query,
    filter: &dyn Fn(&[u8]) -> bool,
) -> f64 {
    queries.iter().map(|vector| fixture.recall(&fixture.read(), make(vector), filter)).sum::<f64>()
        / queries.len() as f64
}

/// A built and a grown index find the nearest rows by reading a small part of the table.
fn check(metric: Metric, dimensions: usize, deviation: f32, offset: f32) {
    let (rows, queries) = clusters(metric, dimensions, deviation, offset);
    for is_built in [true, false] {
        let mut fixture = Fixture::new(metric, dimensions);
        if is_built {
            fixture.build(&rows, 0)
        } else {
            fixture.grow(&rows, 500)
        }
        let recall =
            mean_recall(&fixture, &queries, |vector| Query { least_cells: 12, ..query(vector, 10) }, &|_| true);
        let (_, figures) = fixture.table.search(&fixture.read(), query(&queries[0], 10), &|_| true).unwrap();
        assert!(
            recall >= 0.95 && figures.rows < 300 && figures.cells <= 60,
            "built: {is_built}, {recall}, {figures:?}"
        );
    }
}

#[test]
fn by_distance() {
    check(Metric::L2, 100, 0.5, 0.0);
}

#[test]
fn by_product() {
    check(Metric::InnerProduct, 100, 0.5, 0.0);
}

#[test]
fn by_cosine() {
    check(Metric::Cosine, 100, 0.5, 0.0);
}

#[test]
fn by_bits() {
    check(Metric::Hamming, 256, 0.5, 0.0);
}

#[test]
fn in_tight_clusters_far_from_the_origin() {
    check(Metric::L2, 32, 0.05, 300.0);
}

#[test]
fn in_a_plane() {
    check(Metric::L2, 2, 0.1, 50.0);
}

#[test]
fn under_filters_and_with_pending_rows() {
    let (rows, queries) = clusters(Metric::L2, 24, 1.0, 0.0);
    let mut fixture = Fixture::new(Metric::L2, 24);
    fixture.build(&rows[..7000], 1 << 30);
    fixture.insert(&rows[7000..]);
    for modulus in [1, 10, 100, 1000] {
        let passes = |key: &[u8]| usize::from_be_bytes(key.try_into().unwrap()) % modulus == 0;
        let with_keys = |vector: &[f32]| {
            let mut keys = KeySet::default();
            (0..ROWS).step_by(modulus).for_each(|row| assert!(keys.insert(&key(row))));
            Query { keys: Some(keys), ..query(vector, 10) }
        };
        let recalls = [
            mean_recall(&fixture, &queries, |vector| query(vector, 10), &passes),
            mean_recall(&fixture, &queries, with_keys, &|_| true),
        ];
        assert!(recalls.iter().all(|recall| *recall >= 0.95), "one in {modulus}: {recalls:?}");
    }
    let share = Query { least_share: 1.0, ..query(&queries[0], 10) };
    let (_, figures) = fixture.table.search(&fixture.read(), share, &|_| true).unwrap();
    assert_eq!((figures.postings, figures.pending), (14_000, 1000));
}
