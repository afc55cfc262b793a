//! Tests of the arithmetic.

use fearless_simd::{Level, dispatch};

use super::*;
use crate::format::posting;
use crate::testing::normal;

fn rotated(mut point: Vec<f32>) -> Vec<f32> {
    Rotation::new(point.len()).apply(&mut point);
    point
}

#[test]
fn sums_have_the_same_bits_with_any_instructions() {
    let mut random = Random::new(1);
    for width in [64, 384, 16_000] {
        let a = normal(&mut random, width);
        let b = normal(&mut random, width);
        let plain = dispatch!(Level::baseline(), simd => [kernels::dot_with(simd, &a, &b), kernels::distance_with(simd, &a, &b)]);
        assert_eq!(plain.map(f32::to_bits), [kernels::dot(&a, &b), kernels::distance(&a, &b)].map(f32::to_bits));
        let exact: f64 = a.iter().zip(&b).map(|(a, b)| f64::from(a - b).powi(2)).sum();
        assert!((f64::from(plain[1]) / exact - 1.0).abs() < 1e-5);
    }
}

#[test]
fn the_rotation_keeps_products_and_spreads_a_single_number() {
    let mut random = Random::new(2);
    for width in [64, 384, 16_000] {
        let a = normal(&mut random, width);
        let b = normal(&mut random, width);
        let error = kernels::dot(&a, &b) - kernels::dot(&rotated(a), &rotated(b));
        assert!(error.abs() < 1e-5 * width as f32, "{error}");
        let single = rotated((0..width).map(|at| f32::from(at == 5)).collect());
        assert!(single.iter().all(|number| number.abs() < 7.0 / (width as f32).sqrt()));
    }
}

#[test]
fn estimates_have_no_bias_and_the_stated_deviation() {
    let mut random = Random::new(3);
    for (width, is_product) in [(64, false), (384, false), (384, true)] {
        let centre: Vec<f32> = normal(&mut random, width).iter().map(|number| 30.0 * number).collect();
        let mut near = || kernels::minus(&centre, 1.0, &normal(&mut random, width));
        let errors: Vec<f32> = (0..2000)
            .map(|_| {
                let query = near();
                let point = near();
                let mut estimates = Vec::new();
                let target = Target { point: &query, is_product };
                Estimator::new(target, &centre)
                    .estimate(&posting::encode(b"k", &point, &centre), |estimate| {
                        estimates.push(estimate);
                        Some(())
                    })
                    .unwrap();
                let rounding = if is_product { 1e-5 * target.score(&centre).abs() } else { 0.0 };
                (estimates[0].score - target.score(&point)) / (estimates[0].error - rounding)
            })
            .collect();
        let mean = errors.iter().sum::<f32>() / 2000.0;
        let square = errors.iter().map(|e| e * e).sum::<f32>() / 2000.0;
        assert!(mean.abs() < 0.1 && (0.85..1.2).contains(&square), "{width} {is_product}: {mean} {square}");
    }
}

#[test]
fn a_centre_takes_floats_only_where_bytes_are_too_coarse() {
    let point = normal(&mut Random::new(4), 128);
    assert_eq!(Centre::new(&point, 10.0).stored().len(), 136);
    assert!(kernels::distance(&Centre::new(&point, 10.0).to_vec(), &point) < 0.01);
    assert_eq!(Centre::new(&point, 0.01).to_vec(), point);
    assert_eq!(Centre::rounded(&[2.5; 64]).to_vec(), [2.5; 64]);
}

#[test]
fn k_means_finds_separate_clusters_and_no_more_centres_than_values() {
    let mut random = Random::new(5);
    let means: Vec<Vec<f32>> = (0..5).map(|_| normal(&mut random, 64)).collect();
    let mut spread = Points::with_capacity(64, 0);
    let mut equal = Points::with_capacity(64, 0);
    for mean in means.iter().cycle().take(500) {
        spread.push(&kernels::minus(mean, 0.01, &normal(&mut random, 64)));
        equal.push(mean);
    }
    let centres = Points::of_centres(64, &cluster(&spread, 5, &mut random).unwrap());
    assert!(means.iter().all(|mean| centres.nearest(mean).1 < 0.001));
    assert_eq!(cluster(&equal, 100, &mut random).unwrap().len(), 5);
    assert!((90..=110).contains(&cluster(&spread, 100, &mut random).unwrap().len()));
}
