//! Process setup for every subcommand: runtime, clock, randomness, sockets and signals.

use std::future::Future;
use std::net::SocketAddr;
use std::time::Duration;

use alluvium_backup::Renewal;
use alluvium_logstore_api::time::WallTime;
use alluvium_objects::RetryPolicy;
use tokio::net::{TcpListener, TcpSocket};
use tokio::runtime::{Builder, Handle};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch;
use tonic::transport::Endpoint;
use uuid::Uuid;

use crate::{CommandError, Context, command_error, system};

/// Log that `alluvium dev` retains after the page server has stored it: the default of `--log-retention`.
pub const LOG_RETENTION_BYTES: u64 = 256 << 20;

/// 2000-01-01 in microseconds since 1970-01-01.
pub const POSTGRES_EPOCH_US: i64 = 946_684_800_000_000;

/// The default cluster name.
pub const CLUSTER: &str = "main";

/// The time that the end of a runtime waits for its threads.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout for establishing a connection between tiers.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// HTTP/2 flow control: a batch of pages, 8 MiB, must arrive without waiting for a window update.
const RECEIVE_WINDOW_BYTES: u32 = 16 << 20;
/// The longest HTTP/2 frame received. With the default of 16 KiB, every two pages cost a system call.
const FRAME_BYTES: u32 = 1 << 20;
/// An idle connection between tiers is probed this often: the death of a machine shows in no other way.
const KEEP_ALIVE: Duration = Duration::from_secs(5);

/// Runs a subcommand to its end. `blocking_threads` beyond the workers may block at a time.
pub fn run<F: Future<Output = Result<(), CommandError>>>(blocking_threads: usize, work: F) -> Result<(), CommandError> {
    run_with(std::thread::available_parallelism().map_or(1, usize::from), blocking_threads, work)
}

/// Runs a subcommand to its end on a runtime with `workers` workers. A tier that does its work on its own threads needs
/// few workers, and each sleeping worker costs a wake-up.
pub fn run_with<F: Future<Output = Result<(), CommandError>>>(
    workers: usize,
    blocking_threads: usize,
    work: F,
) -> Result<(), CommandError> {
    raise_file_limit();
    let runtime = builder(workers, blocking_threads).build().context("cannot start the runtime")?;
    let result = runtime.block_on(work);
    runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
    result
}

fn builder(workers: usize, blocking_threads: usize) -> Builder {
    let mut builder = Builder::new_multi_thread();
    builder.worker_threads(workers).enable_all().max_blocking_threads(blocking_threads);
    builder.thread_stack_size(alluvium_base::stack::STACK_BYTES);
    builder
}

/// Calls `run` with a second runtime, for tasks that compute so long between two waits that they would delay those of the first.
pub fn with_side_runtime(
    name: &str,
    workers: usize,
    blocking_threads: usize,
    run: impl FnOnce(&Handle) -> Result<(), CommandError>,
) -> Result<(), CommandError> {
    let runtime = builder(workers, blocking_threads).thread_name(name).build().context("cannot start the runtime")?;
    let result = run(runtime.handle());
    runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
    result
}

/// Raises the limit of open files as far as the system allows. All sessions share it, and the usual 1,024 are meant for `select(2)`.
fn raise_file_limit() {
    let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: the call gets a valid structure that outlives it.
    let is_read = unsafe { libc::getrlimit(libc::RLIMIT_NOFILE, &mut limit) } == 0;
    let raised = libc::rlimit { rlim_cur: system::highest_file_limit(limit.rlim_max).max(limit.rlim_cur), ..limit };
    // SAFETY: as above.
    let is_raised = is_read && unsafe { libc::setrlimit(libc::RLIMIT_NOFILE, &raised) } == 0;
    if !is_raised {
        tracing::warn!(files = limit.rlim_cur, "cannot raise the limit of open files");
    }
}

/// Refuses a `--memory` below `least_bytes`.
pub fn check_memory(memory_bytes: u64, least_bytes: u64) -> Result<(), CommandError> {
    if memory_bytes < least_bytes {
        return Err(command_error!("--memory must be at least {} MiB", least_bytes >> 20));
    }
    Ok(())
}

/// Returns the retry policy for the object store: six attempts, about six seconds in all. Half of each pause is random,
/// so that clients do not retry in step.
pub fn retry_policy() -> RetryPolicy {
    RetryPolicy::new(6, |retry| {
        let longest_ms = 100u64 << retry.min(6);
        #[expect(clippy::disallowed_methods, reason = "the shell is where randomness comes from")]
        let pause_ms = longest_ms / 2 + rand::random_range(0..=longest_ms / 2);
        Box::pin(tokio::time::sleep(Duration::from_millis(pause_ms)))
    })
}

/// Microseconds since 2000-01-01 UTC, as Postgres counts.
pub fn clock() -> i64 {
    clock_since_1970() as i64 - POSTGRES_EPOCH_US
}

/// Microseconds since 1970 UTC.
pub fn clock_since_1970() -> u64 {
    // A statement reads this clock several times, and `SystemTime` takes three times the instructions.
    let mut now = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: `now` is valid for writes. The call cannot fail for this clock.
    unsafe { libc::clock_gettime(libc::CLOCK_REALTIME, &raw mut now) };
    u64::try_from(now.tv_sec).unwrap_or(0) * 1_000_000 + u64::try_from(now.tv_nsec).unwrap_or(0) / 1000
}

/// Returns the CPU time that the calling thread has used, in microseconds.
pub fn thread_cpu_us() -> i64 {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: `time` is valid for writes. The call cannot fail for this clock.
    unsafe { libc::clock_gettime(libc::CLOCK_THREAD_CPUTIME_ID, &raw mut time) };
    time.tv_sec * 1_000_000 + time.tv_nsec / 1000
}

/// Listens at an address. An error names the option to change. The returned address has the assigned port in place
/// of 0.
pub async fn bind(address: SocketAddr, option: &str) -> Result<(TcpListener, SocketAddr), CommandError> {
    let listener = listen(address, false).map_err(|error| match error.kind() {
        std::io::ErrorKind::AddrInUse => {
            command_error!("{address} is in use by another server; stop it or choose another address with {option}")
        }
        _ => CommandError::caused(format!("cannot listen on {address}"), error),
    })?;
    let address = listener.local_addr().context("cannot determine the listening address")?;
    Ok((listener, address))
}

/// The default name of a process: its listen address, with the host name in place of a local address.
pub fn own_name(address: SocketAddr) -> String {
    let is_own = address.ip().is_unspecified() || address.ip().is_loopback();
    match host_name().filter(|name| is_own && !name.is_empty()) {
        Some(host) => format!("{host}:{}", address.port()),
        None => address.to_string(),
    }
}

fn host_name() -> Option<String> {
    let mut name = [0u8; 256];
    // SAFETY: writes at most `name.len()` bytes to `name`.
    if unsafe { libc::gethostname(name.as_mut_ptr().cast(), name.len()) } != 0 {
        return None;
    }
    Some(std::ffi::CStr::from_bytes_until_nul(&name).ok()?.to_string_lossy().into_owned())
}

/// Returns the address at which other processes reach a process that listens at `address`.
pub fn reachable(address: SocketAddr) -> String {
    if address.ip().is_unspecified() { own_name(address) } else { address.to_string() }
}

/// Binds an address without listening, so that connections are refused until `listen_at` is called. Other sockets of
/// this process may share the address, if all of them ask for that.
pub fn reserve(address: SocketAddr) -> Result<(TcpSocket, SocketAddr), CommandError> {
    let cannot = |error| command_error!("cannot use {address}: {error}");
    if address.port() == 0 {
        return reserve_free_port(address).map_err(cannot);
    }
    // Another process could share it, too, and would get some of the connections.
    let address = socket_at(address, false).and_then(|alone| alone.local_addr()).map_err(cannot)?;
    let socket = socket_at(address, true).map_err(cannot)?;
    Ok((socket, address))
}

/// Reserves a port that the system chooses. The socket does without SO_REUSEADDR, which only a fixed port needs. That option would let
/// another user listen at the address, and ask the clients for their passwords.
fn reserve_free_port(address: SocketAddr) -> std::io::Result<(TcpSocket, SocketAddr)> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    socket.set_reuseport(true)?;
    socket.bind(address)?;
    let address = socket.local_addr()?;
    Ok((socket, address))
}

/// Listens at an address that this process has bound before. If the address is shared, each connection goes to one of
/// its listeners.
pub fn listen_at(address: SocketAddr, is_shared: bool) -> Result<TcpListener, CommandError> {
    listen(address, is_shared).with_context(|| format!("cannot listen on {address}"))
}

/// Listens with a queue that holds the connections of a pool which starts at once.
fn listen(address: SocketAddr, is_shared: bool) -> std::io::Result<TcpListener> {
    socket_at(address, is_shared)?.listen(1024)
}

fn socket_at(address: SocketAddr, is_shared: bool) -> std::io::Result<TcpSocket> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    socket.set_reuseaddr(true)?;
    socket.set_reuseport(is_shared)?;
    socket.bind(address)?;
    Ok(socket)
}

/// Another tier's address (`host:port`), to be connected to when first used and again after each failure.
pub fn endpoint(address: &str, option: &str) -> Result<Endpoint, CommandError> {
    let endpoint = Endpoint::from_shared(format!("http://{address}"))
        .with_context(|| format!("{option}: {address:?} is not an address such as localhost:6400"))?;
    Ok(endpoint
        .connect_timeout(CONNECT_TIMEOUT)
        .initial_stream_window_size(RECEIVE_WINDOW_BYTES)
        .initial_connection_window_size(RECEIVE_WINDOW_BYTES)
        .max_frame_size(FRAME_BYTES)
        .http2_keep_alive_interval(KEEP_ALIVE)
        .keep_alive_timeout(KEEP_ALIVE)
        .keep_alive_while_idle(true))
}

/// A listener for Ctrl-C and SIGTERM. No signal is lost between the creation of this value and the call that waits for
/// the signal.
pub struct Signals {
    interrupt: Signal,
    terminate: Signal,
}

impl Signals {
    /// Installs the signal handlers. From then on, these signals no longer end the process by themselves.
    pub fn listen() -> Result<Signals, CommandError> {
        let listen = |kind| signal(kind).context("cannot listen for signals");
        Ok(Signals { interrupt: listen(SignalKind::interrupt())?, terminate: listen(SignalKind::terminate())? })
    }

    /// Waits for a signal, and returns its name.
    pub async fn next(&mut self) -> &'static str {
        tokio::select! {
            _ = self.interrupt.recv() => "interrupt",
            _ = self.terminate.recv() => "SIGTERM",
        }
    }

    /// Listens for signals, and publishes the first one.
    pub fn noted() -> Result<watch::Receiver<Option<&'static str>>, CommandError> {
        let mut signals = Signals::listen()?;
        let noted = watch::Sender::new(None);
        let receiver = noted.subscribe();
        tokio::spawn(async move {
            let signal = signals.next().await;
            tracing::info!("received {signal}: shutting down");
            noted.send_replace(Some(signal));
            noted.closed().await;
        });
        Ok(receiver)
    }
}

/// Returns the current time and fresh random values for one restore attempt.
#[expect(clippy::disallowed_methods, reason = "the shell is where randomness comes from")]
pub fn renewal() -> Renewal {
    Renewal { identity: Uuid::new_v4(), archive: rand::random(), now: now() }
}

/// The wall clock of this process.
pub fn now() -> WallTime {
    WallTime::from_unix_us(clock_since_1970())
}
