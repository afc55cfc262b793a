//! Trunks over a pipe: windows, the ends of channels and of the trunk, batching, and peers that break the rules.

use std::time::Duration;

use bytes::BytesMut;
use futures::FutureExt;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::*;
use crate::gateway::link::read_frame;

const PATIENCE: Duration = Duration::from_secs(60);

struct Compute {
    trunk: Trunk,
    accepted: mpsc::Receiver<Channel>,
    pump: JoinHandle<io::Result<()>>,
}

/// Starts a compute's end, and returns it with the other end of its pipe.
async fn compute(pipe_bytes: usize) -> (Compute, DuplexStream, BytesMut) {
    let (mut near, far) = duplex(pipe_bytes);
    let trunk = Trunk::of_compute();
    let (sender, accepted) = mpsc::channel(2 * MAX_CHANNELS);
    let own = trunk.clone();
    let pump = tokio::spawn(async move { own.run(far, BytesMut::new(), |new| sender.try_send(new).unwrap()).await });
    let mut input = BytesMut::new();
    assert_eq!(read_frame(&mut near, &mut input).await.unwrap().0, BEGIN);
    (Compute { trunk, accepted, pump }, near, input)
}

struct Pair {
    compute: Compute,
    gateway: Trunk,
    gateway_pump: JoinHandle<io::Result<()>>,
}

impl Pair {
    /// Starts both ends, and returns them with the two ends of the first channel.
    async fn start(pipe_bytes: usize) -> (Pair, Channel, Channel) {
        let (mut compute, near, input) = compute(pipe_bytes).await;
        let (gateway, first) = Trunk::of_gateway();
        let own = gateway.clone();
        let gateway_pump = tokio::spawn(async move { own.run(near, input, drop).await });
        let served = compute.accepted.recv().await.unwrap();
        (Pair { compute, gateway, gateway_pump }, first, served)
    }

    async fn open(&mut self) -> (Channel, Channel) {
        (self.gateway.open().unwrap(), self.compute.accepted.recv().await.unwrap())
    }
}

async fn read_all(channel: &mut Channel) -> Vec<u8> {
    let mut bytes = Vec::new();
    timeout(PATIENCE, channel.read_to_end(&mut bytes)).await.unwrap().unwrap();
    bytes
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_channel_gets_its_own_bytes_in_both_directions() {
    for pipe_bytes in [97, 1 << 20] {
        let (mut pair, _first, _served) = Pair::start(pipe_bytes).await;
        let mut tasks = tokio::task::JoinSet::new();
        for length in [0, 1, MAX_DATA_BYTES, MAX_DATA_BYTES + 1, CHANNEL_WINDOW_BYTES, 3 * CHANNEL_WINDOW_BYTES + 7] {
            let (opened, served) = pair.open().await;
            tasks.spawn(async move {
                let (mut read, mut write) = tokio::io::split(served);
                tokio::io::copy(&mut read, &mut write).await.unwrap();
            });
            tasks.spawn(async move {
                let sent: Vec<u8> = (0..length).map(|at| ((at + length) % 251) as u8).collect();
                let (mut read, mut write) = tokio::io::split(opened);
                let mut echoed = Vec::new();
                let sending = async { write.write_all(&sent).await.and(write.shutdown().await) };
                tokio::try_join!(sending, read.read_to_end(&mut echoed)).unwrap();
                assert!(echoed == sent, "{length} bytes");
            });
        }
        timeout(PATIENCE, tasks.join_all()).await.unwrap();
    }
}

#[tokio::test]
async fn a_channel_that_is_not_read_stops_at_its_window_and_delays_no_other() {
    let (mut pair, mut slow, mut flooding) = Pair::start(4096).await;
    flooding.write_all(&vec![7; CHANNEL_WINDOW_BYTES]).await.unwrap();
    let (mut opened, mut served) = pair.open().await;
    for number in 0..10 {
        served.write_u8(number).await.unwrap();
        assert_eq!(timeout(PATIENCE, opened.read_u8()).await.unwrap().unwrap(), number);
    }
    assert!(flooding.write_u8(7).now_or_never().is_none());
    slow.read_exact(&mut vec![0; CHANNEL_WINDOW_BYTES]).await.unwrap();
    timeout(PATIENCE, flooding.write_u8(7)).await.unwrap().unwrap();
}

#[tokio::test]
async fn a_dropped_channel_delivers_its_last_bytes_and_the_last_one_ends_the_trunk() {
    let (pair, mut opened, mut served) = Pair::start(4096).await;
    let watch = served.watch();
    opened.write_all(b"last").await.unwrap();
    assert!(!watch.has_peer_left());
    drop(opened);
    pair.gateway_pump.await.unwrap().unwrap();
    assert!(watch.has_peer_left() && pair.gateway.open().is_none());
    assert_eq!(served.write_u8(0).await.unwrap_err().kind(), io::ErrorKind::BrokenPipe);
    assert_eq!(read_all(&mut served).await, b"last");
    pair.compute.pump.await.unwrap().unwrap();
}

#[tokio::test]
async fn a_lost_trunk_ends_its_channels_and_a_stopping_one_takes_no_more() {
    let (pair, mut opened, mut served) = Pair::start(4096).await;
    pair.compute.trunk.stop_accepting();
    assert_eq!(read_all(&mut pair.gateway.open().unwrap()).await, b"");
    served.write_all(b"farewell").await.unwrap();
    drop(served);
    assert_eq!(read_all(&mut opened).await, b"farewell");
    pair.compute.pump.await.unwrap().unwrap();

    let (pair, mut opened, mut served) = Pair::start(4096).await;
    pair.compute.pump.abort();
    assert_eq!((read_all(&mut opened).await, read_all(&mut served).await), (Vec::new(), Vec::new()));
    assert!(pair.gateway.has_ended());
}

#[tokio::test]
async fn a_trunk_refuses_channels_beyond_its_limit_and_behind_a_backlog() {
    let (trunk, mut first) = Trunk::of_gateway();
    let mut others: Vec<_> = std::iter::from_fn(|| trunk.open()).collect();
    assert_eq!(others.len(), MAX_CHANNELS - 1);
    others.clear();
    assert!(trunk.open().is_some());
    first.write_all(&vec![0; CHANNEL_WINDOW_BYTES]).await.unwrap();
    assert!(trunk.open().is_none());
}

fn frames(frame_type: u8, numbers: impl IntoIterator<Item = u64>, rest: &[u8]) -> Vec<u8> {
    let mut state = State::default();
    numbers.into_iter().for_each(|number| drop(state.send(frame_type, number, |out| out.extend(rest))));
    state.output
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_answers_to_requests_that_arrive_together_leave_together() {
    let (mut compute, mut near, _) = compute(1 << 20).await;
    near.write_all(&frames(OPEN, 1..=20, &[])).await.unwrap();
    let (ready, mut are_ready) = mpsc::channel(20);
    for _ in 0..20 {
        let mut channel = compute.accepted.recv().await.unwrap();
        let ready = ready.clone();
        tokio::spawn(async move {
            ready.try_send(()).unwrap();
            while let Ok(request) = channel.read_u8().await {
                channel.write_u8(request).await.unwrap();
            }
        });
        are_ready.recv().await.unwrap();
    }
    // On the only worker, this reader runs after each write of the pump.
    let first_read = tokio::spawn(async move {
        near.write_all(&frames(DATA, 1..=20, &[9])).await.unwrap();
        near.read(&mut [0; 1000]).await.unwrap()
    });
    assert_eq!(first_read.await.unwrap(), frames(DATA, 1..=20, &[9]).len());
}

#[tokio::test]
async fn a_peer_that_breaks_the_rules_loses_the_trunk() {
    let window = frames(DATA, [1; CHANNEL_WINDOW_BYTES / MAX_DATA_BYTES], &[0; MAX_DATA_BYTES]);
    let cases = [
        frames(OPEN, [1], &[]),
        frames(OPEN, 2..=MAX_CHANNELS as u64 + 1, &[]),
        [window, frames(DATA, [1], &[0])].concat(),
        frames(CREDIT, [1], &[1]),
        frames(DATA, [1], &[0; MAX_DATA_BYTES + 10]),
        frames(b'Q', [1], &[]),
        vec![DATA, 0, 0, 0, 4],
        vec![DATA, 0, 0, 0, 0],
    ];
    for (number, case) in cases.into_iter().enumerate() {
        let (compute, mut near, _) = compute(1 << 20).await;
        near.write_all(&[frames(OPEN, [1], &[]), case].concat()).await.unwrap();
        let error = timeout(PATIENCE, compute.pump).await.unwrap().unwrap().unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::InvalidData, "case {number}");
    }
}
