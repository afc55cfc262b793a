//! Tests of the window of loads against a model of the archiver, on a simulated clock.

use std::collections::VecDeque;
use std::time::Duration;

use alluvium_logstore_api::archive::CUT_BYTES;

use super::archive_window::{ArchiveWindow, MAX_SAMPLES};

const MIB: f64 = (1 << 20) as f64;
const WITHIN: Duration = Duration::from_secs(10);
const TICK_SECONDS: f64 = 0.1;
const TICKS: u32 = 1_200;
const CONNECTIONS: usize = 12;

/// Runs loads against an archiver with rounds, as the log's leader has them. Each load alone would write `load_mib` a second, and
/// each connection uploads `connection_mib`. Returns the worst lag of the recovery point in seconds, and the MiB written a second.
fn simulate(loads: u32, load_mib: f64, connection_mib: f64) -> (f64, f64) {
    let mut window = ArchiveWindow::default();
    let mut head = 0;
    let mut archived = 0;
    let mut requested = 0;
    let mut target = 0;
    // The end of each piece in flight, and the time at which it is stored.
    let mut uploads = VecDeque::<(u64, f64)>::new();
    let mut round_began = 0.0;
    let mut is_point = false;
    let mut covered = 0.0;
    let mut worst_lag: f64 = 0.0;
    for tick in 0..TICKS {
        let now = f64::from(tick) * TICK_SECONDS;
        while let Some((end, _)) = uploads.pop_front_if(|(_, stored_at)| *stored_at <= now) {
            archived = end;
        }
        worst_lag = worst_lag.max(now - covered);
        if archived == target && is_point {
            covered = round_began;
        }
        if archived == target && now >= round_began + 1.0 {
            round_began = now;
            is_point = now - covered >= WITHIN.as_secs_f64() / 3.0 || head - archived >= 4 * CUT_BYTES;
            target = if is_point { head } else { archived.max(head / CUT_BYTES * CUT_BYTES) };
        }
        while requested < target && uploads.len() < CONNECTIONS {
            let end = target.min((requested / CUT_BYTES + 1) * CUT_BYTES);
            uploads.push_back((end, now + (end - requested) as f64 / MIB / connection_mib));
            requested = end;
        }
        let delay_ps = window.observe(Duration::from_secs_f64(now), archived, head, WITHIN).delay_ps_per_byte;
        head += (f64::from(loads) * TICK_SECONDS / (1.0 / (load_mib * MIB) + delay_ps as f64 / 1e12)) as u64;
    }
    (worst_lag, head as f64 / MIB / (f64::from(TICKS) * TICK_SECONDS))
}

#[test]
fn loads_leave_the_recovery_point_in_time_and_use_the_archiver() {
    for (loads, load_mib, connection_mib) in
        [(1, 100.0, 3.0), (8, 25.0, 3.0), (1, 200.0, 10.0), (4, 100.0, 20.0), (1, 50.0, 2.0)]
    {
        let (lag, mib) = simulate(loads, load_mib, connection_mib);
        let what =
            format!("{loads} loads of {load_mib} MiB/s, connections of {connection_mib}: {lag:.1} s, {mib:.1} MiB/s");
        assert!(lag <= WITHIN.as_secs_f64(), "{what}");
        assert!(mib >= 0.5 * connection_mib * CONNECTIONS as f64, "{what}");
    }
}

#[test]
fn a_load_that_the_archiver_follows_keeps_its_rate() {
    for (load_mib, connection_mib) in [(10.0, 3.0), (20.0, 5.0), (200.0, 80.0)] {
        let (_, mib) = simulate(1, load_mib, connection_mib);
        assert!(mib >= 0.95 * load_mib, "{mib:.1} of {load_mib} MiB/s with connections of {connection_mib}");
    }
}

#[test]
fn an_outage_frees_loads_until_the_archive_moves_again() {
    let mut window = ArchiveWindow::default();
    let mut delay =
        |seconds, archived| window.observe(Duration::from_secs(seconds), archived, 1 << 30, WITHIN).delay_ps_per_byte;
    assert!((1..=11).all(|seconds| delay(seconds, 1) > 0));
    assert!((12..100).all(|seconds| delay(seconds, 1) == 0));
    assert!(delay(100, 2) > 0);
    assert_eq!(delay(101, 1 << 30), 0);
}

#[test]
fn an_archive_that_creeps_leaves_a_bounded_number_of_samples() {
    let mut window = ArchiveWindow::default();
    for step in 0..2 * MAX_SAMPLES as u64 {
        window.observe(Duration::from_secs(step), step, 1 << 30, WITHIN);
    }
    assert_eq!(window.sample_count(), MAX_SAMPLES);
}
