//! The connection of the SQL editor to a compute: a PROXY header that names the caller, then TLS if the compute has a certificate.
//!
//! That certificate is for the address of clients, not for the compute's name within the cluster. It is therefore verified by its
//! fingerprint, which the compute publishes in the log's metadata map.

use std::io;

use alluvium_control::console::{SqlStream, SqlTarget};
use rustls::pki_types::ServerName;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const SSL_REQUEST: [u8; 8] = [0, 0, 0, 8, 0x04, 0xd2, 0x16, 0x2f];

/// A connection on which the start-up packet comes next.
pub async fn connect(target: &SqlTarget, max_read_bytes: u64) -> io::Result<Box<dyn SqlStream>> {
    let mut socket = TcpStream::connect(&target.address).await?;
    socket.set_nodelay(true)?;
    let header = alluvium_protocol::proxy::proxy_header(target.client, &target.port_branch, target.is_local);
    socket.write_all(&[&header[..], &SSL_REQUEST].concat()).await?;
    let answer = socket.read_u8().await?;
    let name = ServerName::from(socket.peer_addr()?.ip());
    let (reading, writing) = socket.into_split();
    let limited = tokio::io::join(reading.take(max_read_bytes), writing);
    match (answer, &target.certificate) {
        (b'N', None) => Ok(Box::new(limited)),
        (b'S', Some(pinned)) => {
            Ok(Box::new(alluvium_protocol::tls::pinned_connector(pinned).connect(name, limited).await?))
        }
        (b'N', Some(_)) => Err(io::Error::other("it declines TLS, although the compute has a certificate")),
        (b'S', None) => Err(io::Error::other("its certificate cannot be verified: the compute has published none")),
        _ => Err(io::Error::other("the compute node rejects this process: add it to the compute's --trusted-proxies")),
    }
}

#[cfg(test)]
mod tests {
    use alluvium_protocol::tls::Tls;
    use alluvium_transport::tls::trial;
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn only_the_published_certificate_is_accepted() {
        let [own, foreign] = [(); 2].map(|()| {
            let made = trial::make(vec!["localhost".to_owned()]).unwrap();
            Tls::new(made.certificate.as_bytes(), made.key.as_bytes(), None).unwrap()
        });
        let own = Some(&own);
        let foreign = Some(&foreign);
        for (published, shown, is_accepted) in
            [(own, own, true), (None, None, true), (own, foreign, false), (own, None, false), (None, own, false)]
        {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let client = listener.local_addr().unwrap();
            let branch = "main".to_owned();
            let serve = async {
                let mut socket = listener.accept().await.unwrap().0;
                let mut opening =
                    vec![0; alluvium_protocol::proxy::proxy_header(client, "main", false).len() + SSL_REQUEST.len()];
                socket.read_exact(&mut opening).await.unwrap();
                socket.write_u8(if shown.is_some() { b'S' } else { b'N' }).await.unwrap();
                Some(shown?.acceptor().accept(socket).await)
            };
            let address = client.to_string();
            let certificate = published.map(|tls| tls.fingerprint().to_owned());
            let target =
                SqlTarget { address, certificate, port_branch: branch.clone(), branch, client, is_local: false };
            assert_eq!(tokio::join!(connect(&target, 1 << 20), serve).0.is_ok(), is_accepted);
        }
    }
}
