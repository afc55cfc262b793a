//! Shares of the processor, on a model of an operating system that divides the cores equally among threads.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use alluvium_base::budget::{Limits, Need};
use alluvium_base::store::AwaitedLock;
use alluvium_base::supervision::supervise;

use super::{Session, branch, weight};
use crate::branch::Branch;
use crate::scheduler::Pace;

const STEP_US: u64 = 1000;
const WARM_UP_STEPS: u64 = 500;
const STEPS: u64 = 1500;

/// The sessions of one role, and the work that they want to do.
struct Clients {
    sessions: Vec<Session>,
    need: Need,
    /// The part of a core that each session wants.
    demand: f64,
}

#[derive(Clone, Copy, Debug, Default)]
struct Outcome {
    cores: f64,
    fewest_running: usize,
    most_running: usize,
}

fn busy(branch: &Arc<Branch>, role: u32, count: u32, limits: Option<Limits>) -> Clients {
    let sessions = (0..count).map(|number| Session::new(branch, role * 100 + number, role, limits)).collect();
    Clients { sessions, need: Need::Statement, demand: 1.0 }
}

fn run<const N: usize>(cores: usize, branches: &[&Arc<Branch>], all: [&Clients; N]) -> [Outcome; N] {
    let branches: Vec<_> = branches.iter().copied().cloned().collect();
    let mut pace = Pace::new(cores);
    let mut due_us = 0;
    let mut outcomes = [Outcome { fewest_running: usize::MAX, ..Outcome::default() }; N];
    for step in 0..WARM_UP_STEPS + STEPS {
        let now_us = step * STEP_US;
        if now_us >= due_us {
            due_us = now_us + pace.step(&branches, now_us);
        }
        // A session that is given a turn by a later one runs in the same step.
        let ask =
            |clients: &Clients, session: &Session| !session.seat.is_queued.load(Relaxed) && session.asks(clients.need);
        let may_run =
            all.map(|clients| clients.sessions.iter().map(|session| ask(clients, session)).collect::<Vec<_>>());
        let running: [Vec<&Session>; N] = std::array::from_fn(|at| {
            let sessions = all[at].sessions.iter().zip(&may_run[at]);
            sessions
                .filter(|(session, may_run)| **may_run || ask(all[at], session))
                .map(|(session, _)| session)
                .collect()
        });
        let wanted: f64 = (0..N).map(|at| running[at].len() as f64 * all[at].demand).sum();
        for ((clients, running), outcome) in all.iter().zip(running).zip(&mut outcomes) {
            let part = clients.demand * (cores as f64 / wanted).min(1.0);
            for session in &running {
                session.seat.cpu_us.fetch_add((part * STEP_US as f64) as u64, Relaxed);
                if clients.need == Need::Point {
                    session.branch.groups.lock().withdraw(session.id);
                }
            }
            if step >= WARM_UP_STEPS {
                outcome.cores += part * running.len() as f64 / STEPS as f64;
                outcome.fewest_running = outcome.fewest_running.min(running.len());
                outcome.most_running = outcome.most_running.max(running.len());
            }
        }
    }
    outcomes
}

#[test]
fn weights_divide_a_core_whatever_the_number_of_sessions() {
    for need in [Need::Statement, Need::Point] {
        for (of_few, of_many, least) in [
            (weight(100), 100, 0.45),
            (None, 100, 0.45),
            (weight(100), 10, 0.85),
            (None, 10, 0.85),
            (weight(10), 100, 0.07),
        ] {
            let main = branch(false);
            let many = Clients { need, ..busy(&main, 2, 16, weight(of_many)) };
            let [few, many] = run(1, &[&main], [&busy(&main, 1, 2, of_few), &many]);
            let is_fair = few.cores >= least && many.cores >= 0.07 && few.cores + many.cores >= 0.95;
            assert!(is_fair, "{need:?}, {of_few:?}, {of_many}: {few:?}, {many:?}");
        }
    }
}

#[test]
fn weights_hold_when_other_processes_take_most_of_the_core() {
    let main = branch(false);
    let few = Clients { demand: 0.1, ..busy(&main, 1, 1, None) };
    let many = Clients { demand: 0.1, ..busy(&main, 2, 16, weight(10)) };
    // The statement is runnable all the time, but gets only a tenth of the core.
    let [few, many] = supervise(&few.sessions[0].interrupt, || run(1, &[&main], [&few, &many]));
    assert!(few.cores > 5.0 * many.cores, "{few:?}, {many:?}");
}

#[test]
fn a_group_alone_is_not_slowed() {
    let main = branch(false);
    let trial = branch(true);
    let idle = Clients { demand: 0.0, ..busy(&main, 1, 2, None) };
    let [_, alone] = run(4, &[&main, &trial], [&idle, &busy(&trial, 2, 16, weight(1))]);
    assert_eq!(alone.fewest_running, 16);
}

#[test]
fn a_branch_gains_nothing_from_the_weights_of_its_roles() {
    let main = branch(false);
    let trial = branch(true);
    let all = [&busy(&main, 1, 2, None), &busy(&trial, 2, 8, weight(1000)), &busy(&trial, 3, 8, None)];
    let [own, role, rest] = run(1, &[&main, &trial], all);
    assert!(own.cores >= 0.78 && role.cores > 5.0 * rest.cores && rest.cores > 0.0, "{own:?}, {role:?}, {rest:?}");
}

#[test]
fn a_group_below_its_share_never_waits_and_meets_one_thread_at_most() {
    let main = branch(false);
    let light = Clients { demand: 0.05, ..busy(&main, 1, 8, weight(100)) };
    let [light, runaways] = run(2, &[&main], [&light, &busy(&main, 2, 32, weight(10))]);
    assert_eq!((light.fewest_running, runaways.most_running), (8, 1));
    assert!(runaways.cores < 0.2, "{runaways:?}");
}

#[test]
fn cores_that_are_not_claimed_go_to_a_low_weight() {
    let main = branch(false);
    let [_, runaways] = run(16, &[&main], [&busy(&main, 1, 2, None), &busy(&main, 2, 32, weight(1))]);
    assert!(runaways.cores > 11.0, "{runaways:?}");
}

#[test]
fn a_group_is_not_starved_by_sessions_that_are_never_slowed() {
    let main = branch(false);
    let [_, limited] = run(1, &[&main], [&busy(&main, 1, 16, None), &busy(&main, 2, 16, weight(100))]);
    assert!(limited.cores > 0.3, "{limited:?}");
}

#[test]
fn only_the_wait_of_another_group_lifts_the_delay_of_a_lock_holder() {
    let main = branch(false);
    let slowed = busy(&main, 2, 3, weight(1));
    run(1, &[&main], [&busy(&main, 1, 1, None), &slowed]);
    let slowed_after = |waits: &[[u32; 2]]| {
        let lock = |wait: &[u32; 2]| AwaitedLock { waiters: vec![wait[0]], holders: vec![wait[1]] };
        main.groups.lock().inherit(&waits.iter().map(lock).collect::<Vec<_>>());
        slowed.sessions.iter().map(|session| !session.seat.is_free_to(Need::Statement)).collect::<Vec<_>>()
    };
    assert_eq!(slowed_after(&[[201, 200]]), [true, true, true]);
    assert_eq!(slowed_after(&[[201, 200], [200, 201], [100, 201]]), [false, false, true]);
    assert_eq!(slowed_after(&[]), [true, true, true]);
}
