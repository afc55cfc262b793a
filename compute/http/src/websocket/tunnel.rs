//! The copying between a WebSocket and its session.
//!
//! The two directions wait independently. Otherwise a client that sends a long pipeline would deadlock with a session that is writing
//! its answers.

use std::io;
use std::time::Duration;

use alluvium_protocol::web::{Interest, WebConnection};
use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream};
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval_at, timeout};
use tungstenite::protocol::frame::coding::{CloseCode, Control, Data, OpCode};

use super::frames::{FrameDecoder, Received, encode};
use crate::limits::READ_BYTES;
use crate::{Answering, Endpoint, HttpConfig};

/// Serves a WebSocket until either side ends it.
pub(crate) async fn run(
    endpoint: &Endpoint,
    client: impl AsyncRead + AsyncWrite,
    session: WebConnection,
    answering: Answering,
) -> io::Result<()> {
    let WebConnection { stream, interest, ended } = session;
    // After its session, the connection counts as unauthenticated again. So a client that delays its close stays within a limit.
    let overdue = async {
        let _ = ended.await;
        let _ = timeout(endpoint.config.timeout, endpoint.openings.take().displaced()).await;
    };
    tokio::select! {
        copied = copy_and_close(&endpoint.config, client, stream, interest, answering) => copied,
        () = overdue => Err(io::ErrorKind::TimedOut.into()),
    }
}

async fn copy_and_close(
    config: &HttpConfig,
    client: impl AsyncRead + AsyncWrite,
    session: DuplexStream,
    interest: Interest,
    answering: Answering,
) -> io::Result<()> {
    let (mut from_client, mut to_client) = tokio::io::split(client);
    let (from_session, to_session) = tokio::io::split(session);
    // Only the latest ping needs a pong (RFC 6455, section 5.5.3).
    let (last_ping, pings) = watch::channel(Bytes::new());
    // The buffer outlives the copying, because a frame that is partly written must be completed before the Close frame.
    let mut output = BytesMut::new();
    let code = tokio::select! {
        code = copy_input(&mut from_client, to_session, &last_ping, config.silence_limit()) => code?,
        code = copy_output(from_session, &mut to_client, &mut output, pings, config.timeout) => code?,
    };
    drop(interest);
    encode(OpCode::Control(Control::Close), &u16::from(code).to_be_bytes(), &mut output);
    to_client.write_all_buf(&mut output).await?;
    to_client.shutdown().await?;
    drop(answering);
    // A socket that is closed with unread input is reset, and the client could then lose the session's last error.
    tokio::io::copy(&mut from_client, &mut tokio::io::sink()).await.map(drop)
}

async fn copy_input(
    mut client: impl AsyncRead + Unpin,
    mut session: impl AsyncWrite + Unpin,
    last_ping: &watch::Sender<Bytes>,
    silence_limit: Duration,
) -> io::Result<CloseCode> {
    let mut decoder = FrameDecoder::default();
    let mut input = BytesMut::new();
    loop {
        match decoder.decode(&mut input) {
            // The write fails if the session has ended. The other direction notices that after the session's last output.
            Some(Received::Data(bytes)) => drop(session.write_all(&bytes).await),
            Some(Received::Ping(payload)) => drop(last_ping.send_replace(Bytes::copy_from_slice(&payload))),
            Some(Received::End(code)) => return Ok(code),
            None => {
                input.reserve(READ_BYTES);
                if timeout(silence_limit, client.read_buf(&mut input)).await?? == 0 {
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
            }
        }
    }
}

async fn copy_output(
    mut session: impl AsyncRead + Unpin,
    mut client: impl AsyncWrite + Unpin,
    output: &mut BytesMut,
    mut pings: watch::Receiver<Bytes>,
    ping_interval: Duration,
) -> io::Result<CloseCode> {
    let mut ticks = interval_at(Instant::now() + ping_interval, ping_interval);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut payload = vec![0; READ_BYTES];
    loop {
        tokio::select! {
            read = session.read(&mut payload) => match read? {
                0 => return Ok(CloseCode::Normal),
                bytes => encode(OpCode::Data(Data::Binary), &payload[..bytes], output),
            },
            Ok(()) = pings.changed() => encode(OpCode::Control(Control::Pong), &pings.borrow_and_update(), output),
            _ = ticks.tick() => encode(OpCode::Control(Control::Ping), &[], output),
        }
        client.write_all_buf(output).await?;
        client.flush().await?;
    }
}
