//! Each runtime has one worker, so work that kept it would stop the test's other tasks.

use std::sync::Arc;
use std::sync::mpsc::sync_channel;
use std::time::Duration;

use alluvium_protocol::socket::{ClientStream, Socket};
use alluvium_session::SchedulingClass;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::{IDLE_LIMIT, POINT_WORK_LIMIT, Placement};

const PATIENCE: Duration = Duration::from_secs(60);

/// Runs `connection` as a task, under a placement without a socket.
async fn drive<F>(connection: impl FnOnce(Arc<Placement>) -> F)
where
    F: Future<Output = ()> + Send + 'static,
{
    let placement = Arc::new(Placement::new(None));
    let connection = connection(placement.clone());
    tokio::spawn(async move { placement.drive(connection).await }).await.expect("no assertion fails");
}

/// Blocks the thread until another task has run.
fn block_on_another_task() {
    let (sender, has_run) = sync_channel(1);
    tokio::spawn(async move { sender.send(()) });
    has_run.recv_timeout(PATIENCE).expect("another thread has taken over the worker");
}

async fn connected_pair() -> (TcpStream, ClientStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let client = TcpStream::connect(listener.local_addr().expect("it is bound")).await.expect("it connects");
    let (served, _) = listener.accept().await.expect("a client");
    (client, ClientStream::new(served).expect("a socket"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn work_that_gives_its_worker_away_continues_on_the_same_thread() {
    drive(async |placement| {
        let thread = std::thread::current().id();
        // An offer may time out on a busy machine. In a server, the watchdog repeats it.
        let (sender, has_run) = sync_channel(1);
        tokio::spawn(async move { sender.send(()) });
        let is_taken_over = (0..600).any(|_| {
            placement.give_worker_away();
            has_run.recv_timeout(PATIENCE / 600).is_ok()
        });
        assert!(is_taken_over);
        assert_eq!(std::thread::current().id(), thread);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_connection_becomes_a_task_again_after_point_work_or_a_pause() {
    drive(async |placement| {
        placement.move_for(SchedulingClass::Normal).await.expect("it needs no new thread");
        block_on_another_task();
        for _ in 0..POINT_WORK_LIMIT {
            assert!(!placement.is_on_worker());
            placement.move_for(SchedulingClass::Point).await.expect("any thread will do");
            tokio::task::yield_now().await;
        }
        assert!(placement.is_on_worker());

        placement.move_for(SchedulingClass::Normal).await.expect("it needs no new thread");
        let becomes_task = async {
            while !placement.is_on_worker() {
                tokio::time::sleep(3 * IDLE_LIMIT).await;
            }
        };
        tokio::time::timeout(PATIENCE, becomes_task).await.expect("an idle connection keeps no thread");
    })
    .await;
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn only_bulk_work_has_a_low_priority() {
    use alluvium_base::system::priority::has_low_priority;

    drive(async |placement| {
        for next in [SchedulingClass::Point, SchedulingClass::Normal] {
            placement.move_for(SchedulingClass::Bulk).await.expect("a thread starts");
            let thread = std::thread::current().id();
            assert!(has_low_priority());
            block_on_another_task();
            placement.move_for(SchedulingClass::Bulk).await.expect("it has its thread");
            assert_eq!(std::thread::current().id(), thread, "the next rows need no change of threads");
            placement.move_for(next).await.expect("it needs no new thread");
            assert!(!has_low_priority(), "{next:?}");
        }
    })
    .await;
}

/// The messages are larger than the socket's buffers, and the client's pauses are shorter and longer than [`IDLE_LIMIT`]. So reads
/// and writes wait in both places, and across the changes between them.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn no_byte_is_lost_when_a_socket_changes_hands() {
    const SIZES: [usize; 6] = [1, 100, 8 << 20, 1, 70_000, 8 << 20];
    let (mut client, mut served) = connected_pair().await;
    let placement = Placement::new(Some(served.socket().clone()));
    let server = tokio::spawn(async move {
        let echo = async {
            for size in SIZES.repeat(3) {
                let mut message = vec![0; size];
                served.read_exact(&mut message).await.expect("a message");
                placement.move_for(SchedulingClass::Normal).await.expect("it needs no new thread");
                served.write_all(&message).await.expect("the client reads");
            }
            assert_eq!(served.read(&mut [0]).await.expect("the end of the stream"), 0);
        };
        placement.drive(echo).await;
    });
    let exchange = async {
        for pause in [Duration::ZERO, IDLE_LIMIT, 3 * IDLE_LIMIT] {
            for size in SIZES {
                let message: Vec<u8> = [1, 2, 3, 4, 5, 6, 7].repeat(size / 7 + 1)[..size].to_vec();
                client.write_all(&message).await.expect("the server reads");
                tokio::time::sleep(pause).await;
                let mut answer = vec![0; size];
                client.read_exact(&mut answer).await.expect("an answer");
                assert!(answer == message);
                tokio::time::sleep(pause).await;
            }
        }
        drop(client);
        server.await.expect("no assertion fails");
    };
    tokio::time::timeout(PATIENCE, exchange).await.expect("no wake-up is lost");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_waker_ends_the_wait_for_a_socket() {
    let (_client, mut served) = connected_pair().await;
    let socket = served.socket().clone();
    let _detached = socket.detach();
    let mut parker = super::Parker::default();
    for _ in 0..3 {
        assert!(futures::FutureExt::now_or_never(served.read(&mut [0])).is_none());
        let waker = parker.waker();
        std::thread::spawn(move || {
            std::thread::sleep(Duration::from_millis(20));
            waker.wake();
        });
        assert!(parker.wait(Some(&socket), PATIENCE));
    }
    assert!(futures::FutureExt::now_or_never(served.read(&mut [0])).is_none());
    assert!(!parker.wait(Some(&socket), Duration::from_millis(1)), "each wake-up counts once");
}

/// A replication stream with a backlog looks for its consumer's messages between its writes, and never waits.
#[tokio::test]
async fn a_detached_socket_gives_its_input_to_a_connection_that_never_waits() {
    let (mut client, mut served) = connected_pair().await;
    let socket = served.socket().clone();
    let _detached = socket.detach();
    assert!(futures::FutureExt::now_or_never(served.read(&mut [0])).is_none());
    client.write_all(b"x").await.expect("it is sent");
    let is_read = async {
        while futures::FutureExt::now_or_never(served.read(&mut [0])).is_none() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::time::timeout(PATIENCE, is_read).await.expect("the byte arrives");
}

#[tokio::test]
async fn a_closed_socket_is_noticed_behind_unread_input() {
    let (_open_client, open) = connected_pair().await;
    let (mut client, closed) = connected_pair().await;
    let are_closed = || Socket::are_closed([&**open.socket(), &**closed.socket()].into_iter());
    client.write_all(b"unread").await.expect("it is sent");
    assert_eq!(are_closed(), [false, false]);
    drop(client);
    let is_noticed = async {
        while are_closed() != [false, true] {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::time::timeout(PATIENCE, is_noticed).await.expect("the end of the stream arrives");
}

/// The pool of this runtime has one thread, which the test keeps busy. So no thread can take over the worker.
#[test]
fn a_statement_continues_when_no_thread_takes_over_its_worker() {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .max_blocking_threads(1)
        .build()
        .expect("a runtime");
    let (release, is_released) = sync_channel(1);
    let occupant = runtime.spawn_blocking(move || is_released.recv_timeout(PATIENCE));
    runtime.block_on(drive(async move |placement| {
        placement.give_worker_away();
        release.send(()).expect("the pool's thread is still occupied");
    }));
    runtime.block_on(occupant).expect("it does not panic").expect("the offer has ended before the test's patience");
}
