//! Faults of page servers and the object store.

use std::sync::Arc;

use super::Plane;
use super::compactors::Compactor;
use super::process::Process;

/// One fault.
#[derive(Clone, Copy, Debug)]
enum Fault {
    /// The process ends.
    Crash,
    /// The process ends just before or after one of its next durable steps.
    CrashPoint,
    /// The process does nothing for a while, long enough for others to think it dead, and then goes on.
    Pause,
    /// The server stops in good order, and starts again.
    Restart,
    /// A server more.
    Join,
    /// A compute ends.
    ComputeCrash,
    /// A compute ends just before or after it takes an epoch or appends.
    ComputeCrashPoint,
    /// A compute does nothing for a while, so that another takes over, and goes on.
    ComputePause,
    /// A compactor ends.
    CompactorCrash,
    /// A compactor ends just before or after it writes or deletes a layer.
    CompactorCrashPoint,
    /// A compactor does nothing for a while, mostly so long that its job is another's, and goes on.
    CompactorPause,
    /// A compactor stops in good order, and starts again.
    CompactorStop,
    /// A wall clock jumps by up to an hour, forth or back.
    ClockJump,
    /// The object store is unavailable for a while.
    Outage,
}

const MAX_SERVERS: usize = 4;
const HOUR_US: u64 = 3_600_000_000;

/// Injects faults until the end.
pub async fn inject(plane: Arc<Plane>) {
    let sim = plane.sim.clone();
    let (every_ms, faults) = sim.with(|world| {
        let pages = world.options.pages.as_ref().expect("there are page servers");
        let all = [
            (pages.crashes, Fault::Crash),
            (pages.crash_points, Fault::CrashPoint),
            (pages.crash_points, Fault::CrashPoint),
            (pages.pauses, Fault::Pause),
            (pages.restarts, Fault::Restart),
            (pages.restarts, Fault::Join),
            (world.options.store.as_ref().is_some_and(|store| store.outages), Fault::Outage),
            (pages.clock_jumps(), Fault::ClockJump),
            (pages.computes > 0 && pages.crashes, Fault::ComputeCrash),
            (pages.computes > 0 && pages.crash_points, Fault::ComputeCrashPoint),
            (pages.computes > 0 && pages.pauses, Fault::ComputePause),
            (world.options.compactors > 0, Fault::CompactorCrash),
            (world.options.compactors > 0, Fault::CompactorCrashPoint),
            (world.options.compactors > 0, Fault::CompactorPause),
            (world.options.compactors > 0, Fault::CompactorStop),
        ];
        let faults: Vec<_> = all.into_iter().filter(|(enabled, _)| *enabled).map(|(_, fault)| fault).collect();
        (world.options.fault_every_ms, faults)
    });
    while !plane.is_healed() {
        let pause = sim.with(|world| (every_ms / 2 + world.random.below(2 * every_ms)) * world.calm());
        sim.sleep(pause).await;
        let Some(fault) = sim.random(|random| random.one_of(&faults)) else { return };
        if plane.is_healed() {
            return;
        }
        let spared = sim.with(|world| world.spared);
        let others = |id: &&u64| spared != Some(**id);
        let running: Vec<u64> = plane.servers.lock().keys().filter(others).copied().collect();
        let computes: Vec<u64> = plane.computes.lock().keys().filter(others).copied().collect();
        let of_compute = matches!(fault, Fault::ComputeCrash | Fault::ComputeCrashPoint | Fault::ComputePause);
        let compactors: Vec<u64> = plane.compactors.lock().keys().copied().collect();
        let all = [&running[..], &computes[..]].concat();
        let candidates = match fault {
            Fault::ClockJump => &all,
            Fault::CompactorCrash | Fault::CompactorCrashPoint | Fault::CompactorPause | Fault::CompactorStop => {
                &compactors
            }
            _ if of_compute => &computes,
            _ => &running,
        };
        let Some(id) = sim.random(|random| random.one_of(candidates)) else { continue };
        sim.note("server fault", &[fault as u64, id]);
        sim.count(&format!("Server{fault:?}"));
        let (points, pause_ms, away_ms) =
            sim.random(|random| (random.between(1, 40), random.between(100, 6_000), random.between(500, 8_000)));
        let on_process = |act: &dyn Fn(&super::servers::Server)| plane.servers.lock().get(&id).map(act);
        let on_compute = |act: &dyn Fn(&Process)| plane.computes.lock().get(&id).cloned().map(|process| act(&process));
        let on_compactor = |act: &dyn Fn(&Compactor)| plane.compactors.lock().get(&id).map(act);
        match fault {
            Fault::CompactorCrash => drop(on_compactor(&|compactor| compactor.process.end())),
            Fault::CompactorCrashPoint => drop(on_compactor(&|compactor| compactor.process.crash_in(points))),
            Fault::CompactorPause => {
                // Twice what others pause: a lease is of 5 s.
                on_compactor(&|compactor| compactor.process.pause_until(sim.now() + 2 * pause_ms));
            }
            Fault::CompactorStop => {
                on_compactor(&|compactor| {
                    compactor.stop.send_replace(true);
                });
            }
            Fault::ComputeCrash => drop(on_compute(&|process| process.end())),
            Fault::ComputeCrashPoint => drop(on_compute(&|process| process.crash_in(points))),
            Fault::ComputePause => drop(on_compute(&|process| process.pause_until(sim.now() + pause_ms))),
            Fault::Crash => drop(on_process(&|server| server.process.end())),
            Fault::CrashPoint => drop(on_process(&|server| server.process.crash_in(points))),
            Fault::Pause => drop(on_process(&|server| server.process.pause_until(sim.now() + pause_ms))),
            Fault::Restart => {
                on_process(&|server| {
                    server.stop.send_replace(true);
                });
            }
            Fault::Join if running.len() < MAX_SERVERS => plane.add_server(),
            Fault::Join => {}
            Fault::ClockJump => {
                let ahead_us = sim.random(|random| if random.percent(30) { 0 } else { random.below(HOUR_US) });
                plane.clocks.lock().insert(id, ahead_us);
            }
            Fault::Outage => plane.store.away_until(sim.now() + away_ms),
        }
    }
}
