//! The server's side of SCRAM-SHA-256 (RFC 5802 and RFC 7677). Over TLS the client may bind its proof to the server's
//! certificate (`SCRAM-SHA-256-PLUS`), which defeats a man in the middle.

use alluvium_base::scram::hmac;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use sha2::{Digest, Sha256};

/// The stored form of a password.
pub struct Verifier {
    /// The salt of the password.
    pub salt: Vec<u8>,
    /// The number of rounds of the key derivation.
    pub iterations: u32,
    /// The key that verifies the client's proof.
    pub stored_key: Vec<u8>,
    /// The key that makes the server's signature.
    pub server_key: Vec<u8>,
}

impl Verifier {
    /// Reads `SCRAM-SHA-256$<iterations>:<salt>$<stored key>:<server key>`, as in `pg_authid.rolpassword`.
    pub fn parse(text: &str) -> Option<Verifier> {
        let (iterations_salt, keys) = text.strip_prefix("SCRAM-SHA-256$")?.split_once('$')?;
        let (iterations, salt) = iterations_salt.split_once(':')?;
        let (stored_key, server_key) = keys.split_once(':')?;
        Some(Verifier {
            salt: STANDARD.decode(salt).ok()?,
            iterations: iterations.parse().ok()?,
            stored_key: STANDARD.decode(stored_key).ok()?,
            server_key: STANDARD.decode(server_key).ok()?,
        })
    }
}

/// The error for a message that does not follow the SCRAM protocol, with a description of the fault.
#[derive(Debug, PartialEq, Eq)]
pub struct Malformed(pub &'static str);

/// An exchange that waits for the client's last message.
pub struct Exchange {
    verifier: Verifier,
    /// The GS2 header and channel binding data, which the client's final message repeats.
    header: Vec<u8>,
    /// The client's first message without the GS2 header.
    first: String,
    /// Both sides' nonces.
    nonce: String,
    /// The server's first message.
    pub server_first: String,
}

impl Exchange {
    /// Responds to the client's first message. `server_nonce` must be random, printable and without a comma. `binding`
    /// identifies the server's certificate if channel binding was offered. `binds` says whether the client has chosen
    /// channel binding.
    pub fn begin(
        message: &[u8],
        verifier: Verifier,
        server_nonce: &str,
        binding: Option<&[u8]>,
        binds: bool,
    ) -> Result<Exchange, Malformed> {
        const BOUND: &[u8] = b"p=tls-server-end-point,,";
        let message = std::str::from_utf8(message).map_err(|_| Malformed("it is not UTF-8"))?;
        let header_end = match message.as_bytes() {
            bytes if binds && bytes.starts_with(BOUND) => BOUND.len(),
            _ if binds => return Err(Malformed("unsupported channel binding type")),
            // A man in the middle has removed the offer.
            [b'y', ..] if binding.is_some() => {
                return Err(Malformed("the client assumes that the server lacks channel binding, but it was offered"));
            }
            [b'n' | b'y', b',', b',', ..] => 3,
            [b'n' | b'y', b',', b'a', ..] => return Err(Malformed("authorization identities are not supported")),
            _ => return Err(Malformed("channel binding is not offered")),
        };
        let (header, first) = message.split_at(header_end);
        let mut attributes = first.split(',');
        // PostgreSQL's clients leave the name empty: the start-up packet has it.
        if !attributes.next().is_some_and(|name| name.starts_with("n=")) {
            return Err(Malformed("the user name is missing"));
        }
        let client_nonce = attributes.next().and_then(|nonce| nonce.strip_prefix("r=")).unwrap_or_default();
        if client_nonce.is_empty() || !client_nonce.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(Malformed("the nonce is missing or not printable"));
        }
        let nonce = format!("{client_nonce}{server_nonce}");
        let server_first = format!("r={nonce},s={},i={}", STANDARD.encode(&verifier.salt), verifier.iterations);
        let bound = if binds { binding.unwrap_or_default() } else { &[] };
        let header = [header.as_bytes(), bound].concat();
        Ok(Exchange { verifier, header, first: first.to_owned(), nonce, server_first })
    }

    /// Checks the client's final message. Returns the server's final message, or `None` if the password is wrong.
    pub fn finish(&self, message: &[u8]) -> Result<Option<String>, Malformed> {
        let message = std::str::from_utf8(message).map_err(|_| Malformed("it is not UTF-8"))?;
        let (unproved, proof) = message.rsplit_once(",p=").ok_or(Malformed("the proof is missing"))?;
        let mut attributes = unproved.split(',');
        if attributes.next() != Some(&format!("c={}", STANDARD.encode(&self.header))) {
            return Err(Malformed("the channel binding does not match"));
        }
        if attributes.next() != Some(&format!("r={}", self.nonce)) {
            return Err(Malformed("the nonce does not match"));
        }
        let proof = STANDARD.decode(proof).map_err(|_| Malformed("the proof is not base64"))?;
        let exchanged = format!("{},{},{unproved}", self.first, self.server_first);
        let signature = hmac(&self.verifier.stored_key, &[exchanged.as_bytes()]);
        if proof.len() != signature.len() {
            return Err(Malformed("the proof has the wrong length"));
        }
        let client_key: Vec<u8> = proof.iter().zip(signature).map(|(proof, byte)| proof ^ byte).collect();
        if !same(&Sha256::digest(client_key), &self.verifier.stored_key) {
            return Ok(None);
        }
        Ok(Some(format!("v={}", STANDARD.encode(hmac(&self.verifier.server_key, &[exchanged.as_bytes()])))))
    }
}

/// Compares two byte strings in a time that does not reveal the position of the first difference.
pub fn same(one: &[u8], other: &[u8]) -> bool {
    one.len() == other.len() && one.iter().zip(other).fold(0, |sum, (a, b)| sum | (a ^ b)) == 0
}

#[cfg(test)]
mod tests {
    use base64::Engine;
    use base64::engine::general_purpose::STANDARD;

    use super::{Exchange, Malformed, Verifier};

    /// The exchange of RFC 7677, section 3.
    const SERVER_NONCE: &str = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
    const FIRST: &[u8] = b"n,,n=user,r=rOprNGfwEbeRWgbNEkqO";
    const LAST: &str = "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,\
        p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";

    fn verifier(password: &str) -> Verifier {
        let salt = STANDARD.decode("W22ZaJ0SNY7soEsUEjb6gQ==").expect("base64");
        Verifier::parse(&alluvium_base::scram::verifier(password, &salt, 4096).unwrap()).expect("well formed")
    }

    fn exchange(password: &str) -> Exchange {
        Exchange::begin(FIRST, verifier(password), SERVER_NONCE, None, false).expect("well formed")
    }

    #[test]
    fn the_exchange_of_the_standard_succeeds() {
        let exchange = exchange("pencil");
        assert_eq!(
            exchange.server_first,
            "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096"
        );
        let answer = exchange.finish(LAST.as_bytes()).expect("well formed");
        assert_eq!(answer.as_deref(), Some("v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="));
    }

    #[test]
    fn a_wrong_password_is_refused() {
        assert_eq!(exchange("pencils").finish(LAST.as_bytes()), Ok(None));
    }

    #[test]
    fn messages_that_do_not_belong_to_the_exchange_are_refused() {
        let exchange = exchange("pencil");
        for wrong in [
            LAST.replace("biws", "eSws"),
            LAST.replace("k0,", "k1,"),
            LAST.replace("p=dHzb", "p=!"),
            LAST.replace("QVDQ", "").replace("ndVQ=", ""),
            "c=biws".to_owned(),
        ] {
            assert!(exchange.finish(wrong.as_bytes()).is_err(), "{wrong}");
        }
        for wrong in ["", "p=tls-unique,,n=,r=a", "n,a=other,n=,r=a", "n,,r=a", "n,,n=,r="] {
            let refused = Exchange::begin(wrong.as_bytes(), verifier("pencil"), SERVER_NONCE, None, false).map(|_| ());
            assert!(matches!(refused, Err(Malformed(_))), "{wrong:?}");
        }
        let begin = |first: &str, binds| {
            let begun = Exchange::begin(first.as_bytes(), verifier("pencil"), SERVER_NONCE, Some(b"hash"), binds);
            begun.map(|exchange| exchange.header)
        };
        let bound = begin("p=tls-server-end-point,,n=,r=a", true);
        assert_eq!(bound.as_deref(), Ok(&b"p=tls-server-end-point,,hash"[..]));
        assert_eq!(begin("n,,n=,r=a", false).as_deref(), Ok(&b"n,,"[..]));
        assert!(begin("y,,n=,r=a", false).is_err(), "the offer was hidden from the client");
        assert!(begin("n,,n=,r=a", true).is_err());
    }
}
