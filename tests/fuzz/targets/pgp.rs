//! Fuzz target for the PGP functions of `pgcrypto`. The header of an input tells what the rest is:
//!
//! | header | rest |
//! |---|---|
//! | `armor` | a text in ASCII armor |
//! | `message` | a message for the password `key` |
//! | `packets` | the content of such a message. The target encrypts it, so that a mutation gets past the integrity check |
//! | `public` | a public key |
//! | `secret` | a message, the mark `KEY:`, and a secret key that has no password or the password `key` |

use super::session::{assert_true, attempt, connect, text_constant};
use super::{client_text, header_and_body, server, split_at_mark};

/// The packet of a session key, which is AES-128 from the plain SHA-1 of the password, and the start of the packet of the data.
const MESSAGE_START: &[u8] = b"\xc3\x04\x04\x07\x00\x02\xd2\xff";
/// The bytes before the packets in the encrypted data, and those between the packets and their SHA-1.
const PREFIX: &[u8] = &[0; 18];
const INTEGRITY_HEADER: &[u8] = b"\xd3\x14";

/// Reads an armor, a message or a key. The bytes that come out must survive a round trip.
pub fn pgp(input: &[u8]) -> bool {
    let Some((kind, body)) = header_and_body(input) else { return false };
    let temporary = tempfile::tempdir().expect("a temporary directory");
    let mut session = connect(&server(temporary.path()));
    attempt(&mut session, "CREATE EXTENSION pgcrypto").expect("the extension is built in");
    let bytes = bytes_constant(body);
    attempt(&mut session, &format!("SELECT pgp_key_id({bytes})"));
    let call = match kind {
        "armor" => {
            let Some(text) = client_text(body).map(text_constant) else { return false };
            attempt(&mut session, &format!("SELECT * FROM pgp_armor_headers({text})"));
            format!("dearmor({text})")
        }
        "message" => format!("pgp_sym_decrypt_bytea({bytes}, 'key')"),
        "packets" => {
            let message = encrypted(body);
            attempt(&mut session, &format!("SELECT pgp_sym_decrypt({message}, 'key', 'convert-crlf=1')"));
            format!("pgp_sym_decrypt_bytea({message}, 'key')")
        }
        "public" => format!("pgp_pub_encrypt('text', {bytes})"),
        "secret" => {
            let Some((message, key)) = split_at_mark(body, b"KEY:") else { return false };
            format!("pgp_pub_decrypt_bytea({}, {}, 'key')", bytes_constant(message), bytes_constant(key))
        }
        _ => return false,
    };
    let result = attempt(&mut session, &format!("SELECT {call}"));
    let Some([Some(result)]) = result.as_deref() else { return false };
    let message = format!("armor(pgp_sym_encrypt_bytea('{result}', 'key', 's2k-mode=1, compress-algo=2'))");
    assert_true(&mut session, &format!("pgp_sym_decrypt_bytea(dearmor({message}), 'key') = '{result}'"));
    true
}

/// An expression for a valid message with these packets (RFC 4880, section 5.13).
fn encrypted(packets: &[u8]) -> String {
    const VERSION: &[u8] = &[1];
    const SHA1_BYTES: usize = 20;
    let plain = [PREFIX, packets, INTEGRITY_HEADER].concat();
    let length = (VERSION.len() + plain.len() + SHA1_BYTES) as u32;
    let start = bytes_constant(&[MESSAGE_START, &length.to_be_bytes(), VERSION].concat());
    let plain = bytes_constant(&plain);
    format!(
        "{start} || encrypt({plain} || digest({plain}, 'sha1'), substr(digest('key', 'sha1'), 1, 16), 'aes-cfb/pad:none')"
    )
}

fn bytes_constant(bytes: &[u8]) -> String {
    format!("'\\x{}'::bytea", bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>())
}
