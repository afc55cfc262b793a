//! The exchanges in which a client proves its password: SCRAM-SHA-256, MD5, and the password itself.

use std::sync::OnceLock;

use alluvium_base::scram::{ITERATIONS, SALT_BYTES, hmac, is_md5_hash, keys, salted_password};
use alluvium_protocol::frame::{Fields, Malformed};
use alluvium_protocol::random::random;
use alluvium_protocol::scram::{Exchange, Verifier, same};
use alluvium_protocol::startup::{OpeningError, fill, violation};
use alluvium_protocol::stream::Stream;
use alluvium_protocol::{limits, login, scram};
use base64::Engine;
use bytes::{Buf, BytesMut};
use md5::{Digest, Md5};
use tokio::io::AsyncWriteExt;

/// The maximum iteration count of a SCRAM verifier that the method `password` computes. A role can store any count, and
/// hashing cannot be interrupted.
pub(super) const MAX_ITERATIONS: u32 = 1_000_000;

/// A role's password, to be proved.
pub(super) struct Challenge<'a> {
    pub(super) user: &'a str,
    /// `pg_authid.rolpassword`.
    pub(super) stored: Option<&'a str>,
    /// The secret from which unknown roles get their salts, from [`crate::WireConfig::secret`].
    pub(super) secret: &'a str,
}

impl Challenge<'_> {
    /// Runs the MD5 exchange if the role's password is stored as an MD5 hash, and else [`Challenge::scram`]. The result is the same.
    pub(super) async fn md5(
        &self,
        stream: &mut Stream,
        input: &mut BytesMut,
        nonce: [u8; 18],
    ) -> Result<Option<Vec<u8>>, OpeningError> {
        let Some(hash) = self.stored_md5() else { return self.scram(stream, input, nonce).await };
        let salt = [nonce[0], nonce[1], nonce[2], nonce[3]];
        let mut out = Vec::new();
        login::authentication_md5(&mut out, salt);
        let expected = md5_hash(&hash.as_bytes()["md5".len()..], &salt);
        Ok(same(&ask(stream, input, &out).await?, expected.as_bytes()).then(Vec::new))
    }

    fn stored_md5(&self) -> Option<&str> {
        // The empty password is no password.
        self.stored.filter(|stored| is_md5_hash(stored) && *stored != md5_hash(b"", self.user.as_bytes()))
    }

    pub(super) fn fits_md5(&self, password: &[u8]) -> bool {
        self.stored_md5().is_some_and(|hash| same(md5_hash(password, self.user.as_bytes()).as_bytes(), hash.as_bytes()))
    }

    pub(super) fn fits_verifier(&self, password: &[u8]) -> bool {
        let (Ok(password), verifier) = (std::str::from_utf8(password), self.verifier()) else { return false };
        !password.is_empty()
            && verifier.iterations <= MAX_ITERATIONS
            && same(&keys(&salted_password(password, &verifier.salt, verifier.iterations)).0, &verifier.stored_key)
    }

    /// Runs the exchange up to its verdict: the messages that confirm the password, or `None` if it is wrong.
    pub(super) async fn scram(
        &self,
        stream: &mut Stream,
        input: &mut BytesMut,
        nonce: [u8; 18],
    ) -> Result<Option<Vec<u8>>, OpeningError> {
        let binding = stream.binding().map(<[u8]>::to_vec);
        let mut out = Vec::new();
        login::authentication_sasl(&mut out, binding.is_some());
        send(stream, &out).await?;

        let first = read_password_message(stream, input).await?;
        let mut fields = Fields { rest: &first };
        let malformed = |error: Malformed| violation(format!("malformed SCRAM message: {error}"));
        let mechanism = fields.text().map_err(malformed)?;
        let binds = mechanism == "SCRAM-SHA-256-PLUS" && binding.is_some();
        if !binds && mechanism != "SCRAM-SHA-256" {
            return Err(violation("client selected an invalid SASL authentication mechanism").into());
        }
        let length = fields.u32().map_err(malformed)? as usize;
        if length != fields.rest.len() {
            return Err(violation("malformed SCRAM message").into());
        }
        let malformed = |scram::Malformed(reason)| violation(format!("malformed SCRAM message: {reason}"));
        let nonce = base64::engine::general_purpose::STANDARD.encode(nonce);
        let exchange =
            Exchange::begin(fields.rest, self.verifier(), &nonce, binding.as_deref(), binds).map_err(malformed)?;
        out.clear();
        login::authentication_sasl_continue(&mut out, &exchange.server_first);
        send(stream, &out).await?;

        let last = read_password_message(stream, input).await?;
        Ok(exchange.finish(&last).map_err(malformed)?.map(|server_final| {
            out.clear();
            login::authentication_sasl_final(&mut out, &server_final);
            out
        }))
    }

    /// The role's verifier, or a mock that no password fits. Like a real salt, the mock's is the same at each attempt and on each
    /// compute, so the exchange does not show which roles exist.
    pub(super) fn verifier(&self) -> Verifier {
        static OF_PROCESS: OnceLock<[u8; 32]> = OnceLock::new();
        let key: &[u8] = if self.secret.is_empty() { OF_PROCESS.get_or_init(random) } else { self.secret.as_bytes() };
        let mock = Verifier {
            salt: hmac(key, &[b"mock salt:", self.user.as_bytes()])[..SALT_BYTES].to_vec(),
            iterations: ITERATIONS,
            stored_key: random::<32>().to_vec(),
            server_key: random::<32>().to_vec(),
        };
        self.stored.and_then(Verifier::parse).unwrap_or(mock)
    }
}

fn md5_hash(secret: &[u8], salt: &[u8]) -> String {
    let digest = Md5::new().chain_update(secret).chain_update(salt).finalize();
    digest.iter().fold("md5".to_owned(), |text, byte| text + &format!("{byte:02x}"))
}

pub(super) async fn send(stream: &mut Stream, messages: &[u8]) -> std::io::Result<()> {
    stream.write_all(messages).await?;
    stream.flush().await
}

/// Asks for the password in clear text, and returns it.
pub(super) async fn ask_clear(stream: &mut Stream, input: &mut BytesMut) -> Result<Vec<u8>, OpeningError> {
    let mut request = Vec::new();
    login::authentication_cleartext(&mut request);
    ask(stream, input, &request).await
}

/// Sends a request, and returns the string of the PasswordMessage that answers it.
async fn ask(stream: &mut Stream, input: &mut BytesMut, request: &[u8]) -> Result<Vec<u8>, OpeningError> {
    send(stream, request).await?;
    let answer = read_password_message(stream, input).await?;
    let text = answer.strip_suffix(b"\0").filter(|text| !text.contains(&0));
    Ok(text.ok_or_else(|| violation("invalid password packet size"))?.to_vec())
}

async fn read_password_message(stream: &mut Stream, input: &mut BytesMut) -> Result<BytesMut, OpeningError> {
    let closed = || std::io::Error::from(std::io::ErrorKind::UnexpectedEof);
    if !fill(stream, input, 5).await? {
        return Err(closed().into());
    }
    let length = u32::from_be_bytes([input[1], input[2], input[3], input[4]]) as usize;
    if input[0] != b'p' {
        return Err(violation(format!("expected password response, got message type {}", input[0])).into());
    }
    if !(4..=limits::AUTHENTICATION_MESSAGE_BYTES).contains(&length) {
        return Err(violation("invalid message length").into());
    }
    if !fill(stream, input, length + 1).await? {
        return Err(closed().into());
    }
    let mut frame = input.split_to(length + 1);
    frame.advance(5);
    Ok(frame)
}
