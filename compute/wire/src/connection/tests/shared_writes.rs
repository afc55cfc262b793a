//! A count of the cache lines that all connections change atomically for a read, from its first message to ReadyForQuery.
//!
//! The processor's trap flag stops the thread before each instruction. An atomic change is an `xchg` or has the prefix `lock`, so the
//! operands of those instructions include all mutexes and reference counts of all crates. A mutex is locked by `lock cmpxchg` on one byte
//! (`parking_lot`) or on four (`std`, glibc). The allocator is left out.

use std::alloc::{GlobalAlloc, Layout, System};
use std::arch::asm;
use std::cell::Cell;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering, compiler_fence};

use futures::FutureExt;
use libc::{REG_R8, REG_RAX, REG_RBP, REG_RBX, REG_RCX, REG_RDI, REG_RDX, REG_RIP, REG_RSI, REG_RSP};
use tokio::runtime::Handle;

use super::client::{Client, start};

const CACHE_LINE_BYTES: usize = 64;

/// Whether only the operations that lock a mutex are traced.
static TRACES_ONLY_MUTEXES: AtomicBool = AtomicBool::new(false);
/// The operands that the traced thread has locked, and their number. The signal handler must not allocate.
static LOCKED: [AtomicUsize; 4096] = [const { AtomicUsize::new(0) }; 4096];
static LOCKS: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    /// Whether the thread is in the allocator. The flag has no destructor, so the signal handler may read it.
    static IS_ALLOCATING: Cell<bool> = const { Cell::new(false) };
}

/// The C library's allocator, hidden from the trace. The program does not use it. It locks the arena from which a freed block came,
/// so the layout of the heap would decide whether all threads lock one arena.
struct Untraced;

#[global_allocator]
static ALLOCATOR: Untraced = Untraced;

fn untraced<T>(call: impl FnOnce() -> T) -> T {
    // Without the fences, the compiler could omit a store that only the signal handler reads.
    IS_ALLOCATING.set(true);
    compiler_fence(Ordering::SeqCst);
    let result = call();
    compiler_fence(Ordering::SeqCst);
    IS_ALLOCATING.set(false);
    result
}

// SAFETY: every call is passed on unchanged.
unsafe impl GlobalAlloc for Untraced {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the same contract.
        untraced(|| unsafe { System.alloc(layout) })
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the same contract.
        untraced(|| unsafe { System.alloc_zeroed(layout) })
    }

    unsafe fn dealloc(&self, address: *mut u8, layout: Layout) {
        // SAFETY: the same contract.
        untraced(|| unsafe { System.dealloc(address, layout) })
    }
}

/// The address that an instruction changes atomically, if it is traced. `code` reads the instruction's bytes.
fn locked_address(code: impl Fn(usize) -> u8, registers: &[i64]) -> Option<i64> {
    const LOCK: u8 = 0xF0;
    const TWO_BYTE_OPERAND: u8 = 0x66;
    let prefixes = (0..2).take_while(|at| matches!(code(*at), LOCK | TWO_BYTE_OPERAND)).count();
    let (rex, at) = if code(prefixes) >> 4 == 4 { (code(prefixes), prefixes + 1) } else { (0, prefixes) };
    let is_exchange = code(at) & 0xFE == 0x86 && code(at + 1) >> 6 != 3;
    if !is_exchange && (0..prefixes).all(|at| code(at) != LOCK) {
        return None;
    }
    let locks_mutex = code(at) == 0x0F && code(at + 1) & 0xFE == 0xB0 && rex & 8 == 0;
    if !locks_mutex && TRACES_ONLY_MUTEXES.load(Ordering::Relaxed) {
        return None;
    }
    let at = at + if code(at) == 0x0F { 2 } else { 1 };
    let register = |bits: u8, extension: u8| {
        let low = [REG_RAX, REG_RCX, REG_RDX, REG_RBX, REG_RSP, REG_RBP, REG_RSI, REG_RDI];
        let number = if rex & extension == 0 { low[usize::from(bits)] } else { REG_R8 + i32::from(bits) };
        registers[number as usize]
    };
    let long = |at: usize| i64::from(i32::from_le_bytes(std::array::from_fn(|byte| code(at + byte))));
    let mode = code(at) >> 6;
    let operand = code(at) & 7;
    let at = at + 1;
    let (base, scaled, at) = match operand {
        5 if mode == 0 => return Some(registers[REG_RIP as usize] + at as i64 + 4 + long(at)),
        4 => {
            let index = (code(at) >> 3) & 7;
            let scaled = if index == 4 && rex & 2 == 0 { 0 } else { register(index, 2) << (code(at) >> 6) };
            (code(at) & 7, scaled, at + 1)
        }
        _ => (operand, 0, at),
    };
    Some(scaled.wrapping_add(match mode {
        0 if base == 5 => long(at),
        0 => register(base, 1),
        1 => register(base, 1) + i64::from(code(at).cast_signed()),
        _ => register(base, 1) + long(at),
    }))
}

extern "C" fn on_step(_: i32, _: *mut libc::siginfo_t, context: *mut libc::ucontext_t) {
    // SAFETY: the kernel passes the context of the interrupted thread.
    let registers = unsafe { (*context).uc_mcontext.gregs };
    let code = |at: usize| {
        // SAFETY: only bytes of the next instruction are read.
        unsafe { *(registers[REG_RIP as usize] as *const u8).add(at) }
    };
    if let Some(address) = locked_address(code, &registers)
        && !IS_ALLOCATING.get()
        && let Some(place) = LOCKED.get(LOCKS.fetch_add(1, Ordering::Relaxed))
    {
        place.store(address as usize, Ordering::Relaxed);
    }
}

/// The cache lines that this thread locks during some work.
fn locked_by(work: impl FnOnce()) -> BTreeSet<usize> {
    // SAFETY: the handler only reads memory and writes atomics. The trap flag does nothing but call it.
    unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        action.sa_sigaction = on_step as *const () as usize;
        action.sa_flags = libc::SA_SIGINFO;
        assert_eq!(libc::sigaction(libc::SIGTRAP, &action, std::ptr::null_mut()), 0);
        asm!("pushfq", "bts qword ptr [rsp], 8", "popfq");
    }
    work();
    // SAFETY: clears the flag again.
    unsafe { asm!("pushfq", "btr qword ptr [rsp], 8", "popfq") };
    LOCKED[..LOCKS.swap(0, Ordering::Relaxed)]
        .iter()
        .map(|address| address.load(Ordering::Relaxed) / CACHE_LINE_BYTES)
        .collect()
}

/// The cache lines that all clients lock. Each has a thread that outlives the later ones, so that they do not reuse its memory.
fn locked_by_all(clients: &mut [Client], runtime: &Handle, work: fn(&mut Client) -> String) -> BTreeSet<usize> {
    let (client, others) = clients.split_first_mut().expect("there is a client");
    let trace = || {
        let _runtime = runtime.enter();
        // The first executions fill caches, and register the thread.
        (0..4).for_each(|_| drop(work(client)));
        let mut answer = String::new();
        let locked = locked_by(|| answer = work(client));
        assert_eq!(answer, "0 SELECT 1");
        if others.is_empty() { locked } else { &locked & &locked_by_all(others, runtime, work) }
    };
    std::thread::scope(|scope| scope.spawn(trace).join().expect("no panic"))
}

/// Polls without the runtime's scheduler, whose mutexes are not the statement's.
fn finish(answer: impl Future<Output = String>) -> String {
    let mut answer = Box::pin(answer);
    loop {
        if let Some(answer) = answer.as_mut().now_or_never() {
            return answer;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_prepared_read_changes_no_cache_line_that_all_connections_share() {
    let (server, mut owner, _temporary) = start().await;
    owner.check("CREATE TABLE u (id int PRIMARY KEY, t int, name text UNIQUE, note text)", "CREATE TABLE").await;
    owner.check("INSERT INTO u VALUES (1, 1, '1', 'a'), (2, 1, '2', 'b')", "INSERT 0 2").await;
    owner.check("CREATE ROLE reader; GRANT SELECT ON t, u TO reader", "GRANT").await;
    let mut clients = Vec::new();
    for _ in 0..4 {
        let mut client = Client::connect_unspawned(&server).await;
        client.check("SET ROLE reader; SET statement_timeout = '1h'; SET transaction_timeout = '2h'", "SET").await;
        clients.push(client);
    }
    let shared = |clients: &mut [Client], work: fn(&mut Client) -> String| {
        // The plan cache shares a statement from its second use on.
        locked_by_all(&mut clients[1..], &Handle::current(), work).len()
    };
    // The controls show that the trace finds both kinds of mutex, counters and exchanges.
    #[repr(align(64))]
    struct Line<T>(T);
    static CONTROLS: (Line<parking_lot::Mutex<()>>, Line<std::sync::Mutex<()>>, Line<AtomicUsize>, Line<AtomicBool>) = (
        Line(parking_lot::Mutex::new(())),
        Line(std::sync::Mutex::new(())),
        Line(AtomicUsize::new(0)),
        Line(AtomicBool::new(false)),
    );
    let with_controls = |client: &mut Client| {
        let _held = (CONTROLS.0.0.lock(), CONTROLS.1.0.lock());
        std::hint::black_box((
            CONTROLS.2.0.fetch_add(1, Ordering::Relaxed),
            CONTROLS.3.0.swap(true, Ordering::Relaxed),
        ));
        finish(client.execute("1"))
    };
    for select in [
        "SELECT n FROM t WHERE id = $1",
        "SELECT t.n FROM u JOIN t ON t.id = u.t WHERE u.name = $1 AND lower(u.note) LIKE 'a%'",
    ] {
        for client in &mut clients {
            client.check("DEALLOCATE ALL", "DEALLOCATE ALL").await;
            client.prepare(select).await;
        }
        assert_eq!(shared(&mut clients, with_controls), 4, "only the controls are shared in {select}");
    }

    // Scans pin their leaves, and some operators count their uses of a plan. Sessions with other tables share neither.
    for number in 0..clients.len() {
        let create = format!(
            "CREATE TABLE s{number} (id int PRIMARY KEY, n int); INSERT INTO s{number} VALUES (1, 0), (2, 0);
            GRANT SELECT ON s{number} TO reader"
        );
        owner.check(&create, "GRANT").await;
    }
    for select in [
        "SELECT sum(n) FROM {} WHERE id BETWEEN $1 AND $1 + 5",
        "SELECT DISTINCT n FROM {} WHERE id >= $1 ORDER BY n LIMIT 1",
        "SELECT min(a.n) FROM {} a JOIN {} b ON a.n = b.n WHERE a.id >= $1 GROUP BY b.n",
    ] {
        for (number, client) in clients.iter_mut().enumerate() {
            client.check("DEALLOCATE ALL", "DEALLOCATE ALL").await;
            client.prepare(&select.replace("{}", &format!("s{number}"))).await;
        }
        assert_eq!(shared(&mut clients, with_controls), 4, "only the controls are shared in {select}");
    }

    // A lookup in the plan cache changes the reference counts of its entry.
    TRACES_ONLY_MUTEXES.store(true, Ordering::Relaxed);
    let simple = |client: &mut Client| {
        let _held = (CONTROLS.0.0.lock(), CONTROLS.1.0.lock());
        finish(client.run("SELECT n FROM t WHERE id = 1"))
    };
    assert_eq!(shared(&mut clients, simple), 2, "a simple query locks only the two controls");
}
