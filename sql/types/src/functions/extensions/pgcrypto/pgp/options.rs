//! The options of the PGP functions: `name=value`, separated by commas.

use alluvium_base::error::{Result, SqlError, SqlState};

use super::{failure, password};

/// The parameters of an OpenPGP message. Algorithms have their numbers of RFC 4880, section 9.
pub(super) struct Options {
    pub cipher: u8,
    pub compression: u8,
    pub compression_level: u32,
    pub converts_crlf: bool,
    pub disables_mdc: bool,
    pub has_session_key: bool,
    pub is_unicode: bool,
    pub s2k_mode: u8,
    /// The number of bytes that the string-to-key function hashes. `None` selects a random count.
    pub s2k_count: Option<usize>,
    pub s2k_digest: u8,
    /// The cipher that encrypts a separate session key. `None` selects the cipher of the data.
    pub s2k_cipher: Option<u8>,
    /// The values of the options `expect-…`, in the order of [`EXPECTED`].
    expected: [Option<i64>; EXPECTED.len()],
}

/// An option that decryption can compare with the message: its name, its name in a notice, and its value.
type Expected = (&'static str, &'static str, fn(&Options) -> Option<i64>);

const EXPECTED: [Expected; 9] = [
    ("cipher-algo", "cipher_algo", |found| Some(found.cipher.into())),
    ("s2k-mode", "s2k_mode", |found| Some(found.s2k_mode.into())),
    ("s2k-count", "s2k_count", |found| found.s2k_count.map(|count| count as i64)),
    ("s2k-digest-algo", "s2k_digest_algo", |found| Some(found.s2k_digest.into())),
    ("sess-key", "use_sess_key", |found| Some(found.has_session_key.into())),
    ("s2k-cipher-algo", "s2k_cipher_algo", |found| found.s2k_cipher.map(i64::from)),
    ("disable-mdc", "disable_mdc", |found| Some(found.disables_mdc.into())),
    ("compress-algo", "compress_algo", |found| Some(found.compression.into())),
    ("unicode-mode", "unicode_mode", |found| Some(found.is_unicode.into())),
];

impl Default for Options {
    /// AES-128 with an integrity check, under a key from iterated and salted SHA-1.
    fn default() -> Self {
        Self {
            cipher: 7,
            compression: 0,
            compression_level: 6,
            converts_crlf: false,
            disables_mdc: false,
            has_session_key: false,
            is_unicode: false,
            s2k_mode: password::ITERATED,
            s2k_count: None,
            s2k_digest: 2,
            s2k_cipher: None,
            expected: [None; EXPECTED.len()],
        }
    }
}

fn illegal() -> SqlError {
    failure("Illegal argument to function")
}

impl Options {
    pub fn parse(text: &str) -> Result<Self> {
        let mut options = Self::default();
        for option in text.to_ascii_lowercase().split_terminator(',') {
            let (name, value) = option.split_once('=').ok_or_else(illegal)?;
            options.set(name.trim(), value.trim())?;
        }
        Ok(options)
    }

    fn set(&mut self, name: &str, value: &str) -> Result<()> {
        let number = number(name, value)?;
        match (name, number) {
            ("cipher-algo", _) => self.cipher = number as u8,
            ("compress-algo", 0..=3) => self.compression = number as u8,
            ("compress-level", 0..=9) => self.compression_level = number as u32,
            ("convert-crlf", _) => self.converts_crlf = number != 0,
            ("disable-mdc", _) => self.disables_mdc = number != 0,
            ("sess-key", _) => self.has_session_key = number != 0,
            ("unicode-mode", _) => self.is_unicode = number != 0,
            ("s2k-mode", 0 | 1 | 3) => self.s2k_mode = number as u8,
            ("s2k-count", 1024..=65_011_712) if self.s2k_mode == password::ITERATED => {
                self.s2k_count = Some(number as usize);
            }
            ("s2k-digest-algo", _) => self.s2k_digest = number as u8,
            ("s2k-cipher-algo", _) => self.s2k_cipher = Some(number as u8),
            ("debug", 0) => {}
            ("debug", _) => return Err(SqlError::unsupported("the option debug of pgcrypto")),
            _ => {
                let at = EXPECTED.iter().position(|(known, ..)| name.strip_prefix("expect-") == Some(known));
                self.expected[at.ok_or_else(illegal)?] = Some(number);
            }
        }
        Ok(())
    }

    /// A notice for each option `expect-…` that a message does not meet.
    pub fn compare<'a>(&'a self, found: &'a Self) -> impl Iterator<Item = SqlError> + 'a {
        EXPECTED.iter().zip(self.expected).filter_map(|((_, name, value), expected)| {
            let (expected, got) = expected.zip(value(found)).filter(|(expected, got)| expected != got)?;
            let message = format!("pgp_decrypt: unexpected {name}: expected {expected} got {got}");
            Some(SqlError::new(SqlState::new("00000"), message))
        })
    }
}

/// The value of an option as a number.
fn number(name: &str, value: &str) -> Result<i64> {
    const CIPHERS: &[(&str, i64)] = &[
        ("3des", 2),
        ("cast5", 3),
        ("bf", 4),
        ("blowfish", 4),
        ("aes", 7),
        ("aes128", 7),
        ("aes192", 8),
        ("aes256", 9),
    ];
    const DIGESTS: &[(&str, i64)] =
        &[("md5", 1), ("sha1", 2), ("sha-1", 2), ("ripemd160", 3), ("sha256", 8), ("sha384", 9), ("sha512", 10)];
    let (names, kind) = match name {
        _ if name.ends_with("cipher-algo") => (CIPHERS, "cipher"),
        _ if name.ends_with("digest-algo") => (DIGESTS, "digest"),
        _ => return value.parse().map_err(|_| illegal()),
    };
    let found = names.iter().find(|(known, _)| *known == value);
    found.map(|(_, id)| *id).ok_or_else(|| failure(format!("Unsupported {kind} algorithm")))
}
