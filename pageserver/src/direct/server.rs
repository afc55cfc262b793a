//! The page server's side of direct reads: one task for each connection, which makes the page itself.

use std::io::{Error, Result};
use std::sync::Arc;

use alluvium_pageserver_api::client::{PageClient, PageError};
use alluvium_proto::pageserver::{DirectHello, DirectWelcome, GetPagesRequest, GetPagesResponse};
use alluvium_storage::BranchId;
use alluvium_transport::admission::Admission;
use alluvium_transport::frames::{FrameKind, HELLO_TIMEOUT, decode, prepare, put_message};
use alluvium_transport::listener::{Incoming, sorted};
use alluvium_transport::secret::Secret;
use alluvium_transport::tls::TierStream;
use alluvium_transport::versions::Versions;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use super::{FrameReader, Kind, PREFACE};
use crate::grpc;

/// Accepts the connections of a page server until the returned stream is dropped. It serves those for direct reads, and returns those
/// of gRPC. Must be called within a tokio runtime.
pub fn incoming(listener: TcpListener, pages: Arc<dyn PageClient>, secret: &Secret) -> Incoming {
    let secret = secret.clone();
    sorted(listener, secret.clone(), move |stream, admission| {
        let pages = pages.clone();
        let secret = secret.clone();
        tokio::spawn(async move {
            if let Err(error) = serve(stream, &admission, pages.as_ref(), &secret).await {
                tracing::debug!(%error, "a connection for direct reads was closed");
            }
        });
    })
}

async fn serve(stream: TierStream, admission: &Admission, pages: &dyn PageClient, secret: &Secret) -> Result<()> {
    prepare(stream.socket())?;
    let mut frames = FrameReader::new(stream, Kind::MAX_PAYLOAD_BYTES);
    tokio::time::timeout(HELLO_TIMEOUT, welcome(&mut frames, secret)).await??;
    admission.grant();
    let mut out = Vec::new();
    while let Some((kind, payload)) = frames.next().await? {
        let GetPagesRequest { request_id, branch, pages: asked } = decode(payload)?;
        let (Kind::Request, [asked]) = (kind, &asked[..]) else {
            return Err(Error::other("a direct read must ask for one page"));
        };
        let requests = [grpc::request(asked)];
        let outcomes = tokio::select! {
            biased;
            outcomes = pages.get_pages(BranchId(branch), &requests) => outcomes,
            // A caller that has left must not keep its place in the admission. One that stays sends nothing before the answer.
            ended = frames.fill() => return ended.map(drop),
        };
        let answer = |outcomes: Vec<_>| GetPagesResponse {
            request_id,
            answers: outcomes.into_iter().map(grpc::answer).collect(),
        };
        out.clear();
        if !put_message(&mut out, Kind::Answer, &answer(outcomes)) {
            let reason = "the page server's error message is too long for a direct read".to_owned();
            put_message(&mut out, Kind::Answer, &answer(vec![Err(PageError::Unavailable { reason })]));
        }
        send(frames.stream(), &out).await?;
    }
    Ok(())
}

/// Answers the hello. Fails if the caller is refused.
async fn welcome(frames: &mut FrameReader<TierStream>, secret: &Secret) -> Result<()> {
    let mut preface = [0; PREFACE.len()];
    frames.stream().read_exact(&mut preface).await?;
    if preface != PREFACE {
        return Err(Error::other("the caller does not speak the protocol of direct reads"));
    }
    let Some((Kind::Hello, payload)) = frames.next().await? else { return Err(Error::other("no handshake received")) };
    let DirectHello { token, version, lowest_version } = decode(payload)?;
    let checked = secret.check_hello(&token, Versions::told(version, lowest_version));
    let mut out = Vec::new();
    put_message(&mut out, Kind::Welcome, &DirectWelcome { refusal: checked.clone().err().unwrap_or_default() });
    send(frames.stream(), &out).await?;
    checked.map_err(Error::other)
}

async fn send(stream: &mut TierStream, frame: &[u8]) -> Result<()> {
    stream.write_all(frame).await?;
    stream.flush().await
}
