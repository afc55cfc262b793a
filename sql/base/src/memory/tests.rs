//! Accounts of sessions, and the order in which statements are refused memory.

use std::hint::black_box;

use super::*;
use crate::interrupt::Interrupt;
use crate::supervision::supervise;

#[global_allocator]
static ALLOCATOR: Metered<std::alloc::System> = Metered(std::alloc::System);

const MIB: usize = 1 << 20;

#[test]
fn memory_counts_for_its_session_until_any_thread_frees_it() {
    let interrupt = Interrupt::default();
    let other = Interrupt::default();
    let held_mib = || (interrupt.account.held_bytes() + MIB / 2) / MIB;
    let mut large = supervise(&interrupt, || black_box(vec![1u8; 8 * MIB]));
    assert_eq!(held_mib(), 8);
    supervise(&interrupt, || large.reserve_exact(8 * MIB));
    assert_eq!(held_mib(), 16);
    supervise(&other, || drop(large));
    assert_eq!((held_mib(), other.account.held_bytes()), (0, 0));

    let mut small = Vec::with_capacity(32 << 10);
    supervise(&interrupt, || small.extend((0..32 << 10).map(|_| black_box(vec![1u8; 1000]))));
    assert!((28..=34).contains(&held_mib()), "{} MiB for 31", held_mib());
    std::thread::spawn(move || drop(small)).join().unwrap();
    assert_eq!(held_mib(), 0);
}

#[test]
fn memory_that_outlives_its_session_is_not_credited_to_the_next() {
    let first = Interrupt::default();
    let left = supervise(&first, || black_box(vec![1u8; 4 * MIB]));
    drop(first);
    let second = Interrupt::default();
    let _own = supervise(&second, || black_box(vec![1u8; 8 * MIB]));
    drop(left);
    assert!(second.account.held_bytes() >= 8 * MIB);
}

#[test]
fn the_largest_statements_fail_first() {
    for (process, session, statement, is_refused) in [
        (1000, 900, 900, false),
        (1030, 900, 900, true),
        (1030, 200, 200, false),
        (1030, 900, 1, false),
        (1150, 900, 1, true),
        (1150, 40, 40, true),
        (1150, 20, 20, false),
        (1250, 20, 20, true),
        (1250, 20, 1, false),
    ] {
        assert_eq!(refuses([process, session, statement, 0]), is_refused, "{process} {session} {statement}");
    }
}

#[test]
fn a_large_statement_leaves_room_for_its_next_step() {
    assert!(refuses([800, 500, 500, 500]));
    assert!(!refuses([800, 500, 500, 400]) && !refuses([800, 500, 200, 500]));
}

fn refuses(mib: [usize; 4]) -> bool {
    let [process_bytes, session_bytes, statement_bytes, step_bytes] = mib.map(|mib| mib * MIB);
    Limit(1024 * MIB).refuses(Usage {
        process_bytes,
        session_bytes,
        statement_bytes,
        peak_bytes: process_bytes + step_bytes,
    })
}
