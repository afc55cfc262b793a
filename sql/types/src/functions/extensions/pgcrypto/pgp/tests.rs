//! Damaged and hostile messages and keys. The scripts of sessions have messages that PostgreSQL has written.

use flate2::Compression;

use super::*;

fn bytes(bytes: &[u8]) -> Datum {
    Datum::Bytea(bytes.to_vec().into())
}

fn seal(content: &[u8], key: Datum, options: &str) -> Result<Vec<u8>> {
    Ok(bytea(&encrypt(&ValueContext::detached(), &[bytes(content), key, Datum::text(options)])?)?.to_vec())
}

fn open(message: &[u8], key: Datum) -> Result<Vec<u8>> {
    Ok(bytea(&decrypt::<false>(&ValueContext::detached(), &[bytes(message), key])?)?.to_vec())
}

/// A block with one public RSA subkey.
fn public_key(modulus: &[u8], exponent: &[u8]) -> Datum {
    let mut body = vec![4, 0, 0, 0, 0, 1];
    let mut block = Vec::new();
    packet::write_integer(modulus, &mut body);
    packet::write_integer(exponent, &mut body);
    packet::write(tag::PUBLIC_SUBKEY, &body, &mut block).unwrap();
    bytes(&block)
}

#[test]
fn packets_of_every_form_of_length_are_read_back() {
    for length in [0, 191, 192, 8383, 8384, 65_535, 65_536, 65_537, 3 * 65_536 + 200] {
        let body = (0..length).map(|at| (at % 251) as u8).collect::<Vec<_>>();
        let mut framed = Vec::new();
        packet::write(tag::LITERAL, &body, &mut framed).unwrap();
        assert_eq!(Reader(&framed).packet().unwrap().unwrap().body, body);
        assert!(Reader(&framed[..framed.len() - 1]).packet().is_err());
    }
}

#[test]
fn a_damaged_message_gives_no_other_content() {
    let content = b"attack at dawn";
    let key = || Datum::text("key");
    for options in ["s2k-mode=1", "s2k-mode=1, sess-key=1, compress-algo=2, cipher-algo=3des"] {
        let message = seal(content, key(), options).unwrap();
        assert_eq!(open(&message, key()).unwrap(), content);
        for at in 0..message.len() {
            assert_eq!(open(&message[..at], key()).unwrap_err().code(), "39000");
            let mut damaged = message.clone();
            damaged[at] ^= 0x20;
            assert_eq!(open(&damaged, key()).unwrap_err().code(), "39000", "{options} at {at}");
        }
    }
}

#[test]
fn decompression_is_bounded_and_does_not_nest() {
    let compressed = |data: &[u8]| data::compress(data, 2, Compression::fast()).unwrap();
    let body = compressed(&[0; 100_000]);
    assert_eq!(data::decompress(&body[1..], 2, 100_000).unwrap().len(), 100_000);
    assert_eq!(data::decompress(&body[1..], 2, 99_999).unwrap_err().code(), "54000");

    let options = Options::parse("s2k-mode=0, compress-algo=1").unwrap();
    let literal = data::literal(b"x", false, 0, &options).unwrap();
    let mut inner = Vec::new();
    let mut message = Vec::new();
    packet::write(tag::COMPRESSED, &compressed(&literal), &mut inner).unwrap();
    let key = password::write_session_key(b"", &options, &mut message).unwrap();
    data::write(inner, &key, &options, &mut message).unwrap();
    assert_eq!(open(&message, Datum::text("")).unwrap_err().code(), "39000");
}

#[test]
fn unusable_keys_are_refused() {
    let longest = vec![0xff; key::MAX_KEY_BITS / 8];
    assert!(seal(b"x", public_key(&longest, &[3]), "").is_ok());
    assert_eq!(seal(b"x", public_key(&[&[1][..], &longest].concat(), &[3]), "").unwrap_err().code(), "0A000");
    let cases: [(&[u8], &[u8]); 5] =
        [(&[], &[3]), (&[1], &[3]), (&[0xff; 20], &[3]), (&[0xfe; 128], &[3]), (&[0xff; 128], &[])];
    for (modulus, exponent) in cases {
        assert_eq!(seal(b"x", public_key(modulus, exponent), "").unwrap_err().message(), "Corrupt key packet");
    }
}
