//! The probe of a primary's port. A standby takes over early on its word, so it must not mistake the resolver's trouble for the primary's.

use std::ffi::CStr;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::net::TcpStream;
use tokio::time::timeout;

/// Returns the resolver's message for a name that does not exist. The standard library exposes only this text, and not
/// the error code.
fn unknown_name() -> String {
    // SAFETY: the call returns a constant string.
    unsafe { CStr::from_ptr(libc::gai_strerror(libc::EAI_NONAME)) }.to_string_lossy().into_owned()
}

/// Returns whether another node's port is closed: its name does not exist, or it accepts no connection within
/// `patience`. The time for `lookup` is not counted, and a failure of the resolver does not count as closed.
pub(super) async fn is_closed(
    lookup: impl Future<Output = io::Result<impl Iterator<Item = SocketAddr>>>,
    patience: Duration,
) -> bool {
    let attempts: FuturesUnordered<_> = match lookup.await {
        // All at once: one that does not answer must not use up the time of the others.
        Ok(addresses) => addresses.map(TcpStream::connect).collect(),
        // The name of a container ends with it.
        Err(error) => return error.to_string().ends_with(&unknown_name()),
    };
    timeout(patience, attempts.any(|attempt| std::future::ready(attempt.is_ok()))).await != Ok(true)
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use tokio::net::{TcpListener, TcpSocket};

    use super::*;

    #[tokio::test]
    async fn a_slow_or_failing_resolver_closes_no_port() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let unused = TcpSocket::new_v4().unwrap();
        unused.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let open = listener.local_addr().unwrap();
        let closed = unused.local_addr().unwrap();
        let patience = Duration::from_secs(2);
        let slow = async {
            tokio::time::sleep(patience * 5 / 4).await;
            Ok([closed, open].into_iter())
        };
        assert!(!is_closed(slow, patience).await);
        assert!(is_closed(ready(Ok([closed].into_iter())), patience).await);
        let failed =
            |reason: String| ready(Err::<std::iter::Empty<_>, _>(io::Error::other(format!("lookup: {reason}"))));
        assert!(!is_closed(failed("Temporary failure in name resolution".to_owned()), patience).await);
        assert!(is_closed(failed(unknown_name()), patience).await);
    }
}
