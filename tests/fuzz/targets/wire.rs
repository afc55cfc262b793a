//! Fuzz target for the wire protocol: one client's messages, sent to the real front end over an empty database in memory.
//!
//! The header of an input says where the client begins: `ready` after start-up, `startup` before it, `scram` at a server that asks
//! for a password, `proxy` at one that expects the PROXY protocol. The target fills in the length of each message, so that most
//! mutations reach its decoder. A message begins with its type; `^` stands for a start-up packet and `!` for bytes without a frame.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use alluvium_wire::{Authentication, WireConfig, serve};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::{Builder, Runtime};

use super::{SEPARATOR, header_and_body, server};

const THREAD_NAME: &str = "fuzzed-server";
/// A connection that has not ended so long after the client's last byte counts as hung.
const PATIENCE: Duration = Duration::from_secs(120);

/// Set by a panic on a thread of the server, which the runtime would otherwise swallow.
static PANICKED: AtomicBool = AtomicBool::new(false);

static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| {
    let earlier = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        PANICKED.fetch_or(std::thread::current().name() == Some(THREAD_NAME), Ordering::SeqCst);
        earlier(panic);
    }));
    let mut builder = Builder::new_multi_thread();
    builder.worker_threads(1).thread_name(THREAD_NAME).thread_stack_size(alluvium_base::stack::STACK_BYTES);
    builder.enable_all().build().expect("a runtime")
});

/// One port for all inputs: a port for each would exhaust them in a long run.
static LISTENER: LazyLock<std::net::TcpListener> = LazyLock::new(|| {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
    listener.set_nonblocking(true).expect("a socket can be made non-blocking");
    listener
});

/// Sends the messages, closes the sending side and reads all answers. Calls must not overlap.
pub fn wire(input: &[u8]) -> bool {
    let Some((start, messages)) = header_and_body(input) else { return false };
    let authentication = if start == "scram" { Authentication::ScramSha256 } else { Authentication::TrustOwner };
    let config = WireConfig { authentication, proxy_protocol: start == "proxy", ..WireConfig::default() };
    let startup = (start == "ready").then_some(&b"^\0\x03\0\0user\0postgres\0database\0postgres\0\0"[..]);
    let sent: Vec<u8> = startup.into_iter().chain(messages.split(|byte| *byte == SEPARATOR)).flat_map(framed).collect();
    let answer = RUNTIME.block_on(exchange(config, &sent));
    let contains = |field: &[u8]| answer.windows(field.len()).any(|window| window == field);
    assert!(!PANICKED.swap(false, Ordering::SeqCst), "the server panicked");
    assert!(!contains(b"\0CXX000\0M"), "internal error: {}", answer.escape_ascii());
    !answer.is_empty() && !contains(b"SERROR\0") && !contains(b"SFATAL\0")
}

/// Returns the bytes of a message in the notation of this module.
pub(super) fn framed(message: &[u8]) -> Vec<u8> {
    let length = (message.len() as u32 + 3).to_be_bytes();
    match message {
        [] => Vec::new(),
        [b'!', bytes @ ..] => bytes.to_vec(),
        [b'^', body @ ..] => [&length[..], body].concat(),
        [_, body @ ..] => [&message[..1], &length[..], body].concat(),
    }
}

async fn exchange(config: WireConfig, sent: &[u8]) -> Vec<u8> {
    let temporary = tempfile::tempdir().expect("a temporary directory");
    let listener = LISTENER.try_clone().and_then(TcpListener::from_std).expect("the listener can be shared");
    let mut client = TcpStream::connect(listener.local_addr().expect("bound")).await.expect("the port is open");
    let (stop, stopped) = tokio::sync::watch::channel(None);
    let serving = tokio::spawn(serve(listener, server(temporary.path()), config, stopped));
    let (mut reader, mut writer) = client.split();
    let mut answer = Vec::new();
    let writing = async {
        writer.write_all(sent).await?;
        writer.shutdown().await
    };
    // Errors of the socket are expected: the server may hang up at any byte.
    let talking = async { tokio::join!(writing, reader.read_to_end(&mut answer)) };
    let has_ended = tokio::time::timeout(PATIENCE, talking).await.is_ok();
    drop(stop);
    serving.await.expect("the listener does not panic");
    assert!(has_ended, "the connection has not ended after {PATIENCE:?}");
    answer
}
