//! Master keys, sealed messages and the stored form of a ring.

use bytes::Bytes;

use super::ring::SealedRing;
use super::*;
use crate::testing::{insecure_random, master_key_text, master_keys};

fn unhex(text: &str) -> Vec<u8> {
    let text: Vec<char> = text.chars().filter(char::is_ascii_hexdigit).collect();
    text.chunks(2).map(|pair| u8::from_str_radix(&String::from_iter(pair), 16).unwrap()).collect()
}

#[test]
fn the_text_of_master_keys_is_checked_and_never_quoted() {
    let load = |text: String| MasterKeys::load(move || Ok(text.clone()), insecure_random);
    let commented = load(format!("# new\n  {}\r\n\n{}", "AB".repeat(32), master_key_text(&[2]))).unwrap();
    assert_eq!(commented.fingerprints(), master_keys(&[0xab, 2]).fingerprints());
    assert!(!format!("{commented:?}").contains("171, 171"));
    for wrong in ["", "# none", "abab", &"ab".repeat(33), &"+b".repeat(32), &"é".repeat(32), &"ab".repeat(32)[1..]] {
        assert!(!load(wrong.to_owned()).unwrap_err().to_string().contains("abab"), "{wrong}");
    }
    assert!(load(master_key_text(&[1; MAX_MASTER_KEYS])).is_ok());
    assert!(load(master_key_text(&[1; MAX_MASTER_KEYS + 1])).is_err());
}

#[test]
fn a_message_opens_only_as_it_was_sealed() {
    let keys = DataKeys::ephemeral(insecure_random);
    let sealed = keys.seal(Purpose::LogRecord, b"name", &[b"two ", b"parts"]);
    assert_eq!(sealed.len(), 9 + SEAL_BYTES);
    assert_ne!(sealed, keys.seal(Purpose::LogRecord, b"name", &[b"two parts"]));
    assert_eq!(keys.unseal(Purpose::LogRecord, b"name", &sealed).unwrap(), b"two parts");
    assert!(keys.unseal(Purpose::LogRecord, b"other", &sealed).is_err());
    assert!(keys.unseal(Purpose::LayerCache, b"name", &sealed).is_err());
    assert!(DataKeys::ephemeral(insecure_random).unseal(Purpose::LogRecord, b"name", &sealed).is_err());
    for at in 0..sealed.len() {
        let mut flipped = sealed.clone();
        flipped[at] ^= 1;
        assert!(keys.unseal(Purpose::LogRecord, b"name", &flipped).is_err(), "byte {at}");
        assert!(keys.unseal(Purpose::LogRecord, b"name", &sealed[..at]).is_err(), "{at} bytes");
    }
}

/// The bytes were computed from the description in `docs/internals/formats.md`, with OpenSSL.
#[test]
fn a_stored_ring_and_message_stay_readable() {
    let ring = SealedRing::decode(&unhex(RING).into()).unwrap().unwrap();
    let keys = DataKeys::new(ring.open(&master_keys(&[1])).unwrap(), insecure_random);
    assert_eq!(keys.unseal(Purpose::LogRecord, b"name", &unhex(MESSAGE)).unwrap(), b"alluvium");
    assert_eq!(Series::unseal(&keys, Purpose::LogRecord, b"name", &unhex(OF_SERIES)).unwrap(), b"alluvium");
}

const RING: &str = "\
    414c4b5201ff09049efdb8ebde0200000001000000050505050505050505050505050505053c24d15960e9691eb6ff118578\
    5f286d76c8340c1b1a88177a0939cf39ff4a1371cb614e4b16512d135257001b2080bec44bd67f59dda7db356bcfc615a216\
    5b16e3c08edf2802d7ac2c4d7ca88d6197c3a4964d";
const MESSAGE: &str = "0200000006060606060606060606060606060606c131d4d3eaa740ec00f498a8e74d8b0f6d1088cd6aae9e57";
const OF_SERIES: &str = "02000000070707070707070707070707030000008e87ee5461f6372260a6dc85bebd5f55e0ec193fb08eed3c";

fn in_series(series: &mut Series, message: &[u8]) -> Vec<u8> {
    let mut sealed = b"before".to_vec();
    series.seal(b"name", &[message], &mut sealed);
    sealed.split_off(6)
}

#[test]
fn a_message_of_a_series_opens_only_as_it_was_sealed() {
    let keys = DataKeys::ephemeral(insecure_random);
    let mut series = Series::new(keys.clone(), Purpose::LogRecord);
    let first = in_series(&mut series, b"the same");
    let sealed = in_series(&mut series, b"the same");
    assert_eq!((&first[..16], sealed.len()), (&sealed[..16], 8 + SEAL_BYTES));
    assert_ne!(first[20..28], sealed[20..28]);
    let unseal = |name: &[u8], sealed: &[u8]| Series::unseal(&keys, Purpose::LogRecord, name, sealed);
    assert_eq!(unseal(b"name", &sealed).unwrap(), b"the same");
    assert!(unseal(b"other", &sealed).is_err() && Series::unseal(&keys, Purpose::Object, b"name", &sealed).is_err());
    for at in 0..sealed.len() {
        let mut flipped = sealed.clone();
        flipped[at] ^= 1;
        assert!(unseal(b"name", &flipped).is_err() && unseal(b"name", &sealed[..at]).is_err(), "byte {at}");
    }
}

#[test]
fn a_series_ends_when_it_is_full_and_at_a_rotation() {
    let first = Key::generate(insecure_random);
    let second = Key::generate(insecure_random);
    let keys = DataKeys::new(vec![first.clone()], insecure_random);
    let mut series = Series::new(keys.clone(), Purpose::LogRecord);
    let large = in_series(&mut series, &vec![0; series::MAX_SERIES_BYTES - SEAL_BYTES - 1]);
    let last = in_series(&mut series, b"");
    let next = in_series(&mut series, b"");
    assert!(last[..16] == large[..16] && next[4..16] != large[4..16] && next[16..20] == [0; 4]);
    assert!(keys.extend(vec![first, second]));
    let rotated = in_series(&mut series, b"");
    assert_eq!((next[0], rotated[0]), (1, 2));
    assert!(
        [last, next, rotated].iter().all(|sealed| Series::unseal(&keys, Purpose::LogRecord, b"name", sealed).is_ok())
    );
}

#[test]
fn damage_of_a_ring_is_told_from_a_wrong_key_and_a_newer_format() {
    let ring = SealedRing::seal(&[Key::generate(insecure_random)], &master_keys(&[1, 2]));
    assert_eq!(ring.open(&master_keys(&[3, 1])).unwrap().len(), 1);
    assert!(ring.open(&master_keys(&[2])).unwrap_err().to_string().starts_with("wrong encryption key"));
    for at in 0..ring.bytes.len() {
        let mut changed = ring.bytes.to_vec();
        changed[at] ^= 2;
        assert!(SealedRing::decode(&changed.clone().into()).unwrap().is_none(), "byte {at}");
        assert!(SealedRing::decode(&ring.bytes.slice(..at)).unwrap().is_none(), "{at} bytes");
        let (body, crc) = changed.split_last_chunk_mut().unwrap();
        *crc = crc32fast::hash(body).to_le_bytes();
        match SealedRing::decode(&Bytes::from(changed)) {
            Ok(Some(forged)) => assert!(forged.bytes == ring.bytes || forged.open(&master_keys(&[1])).is_err()),
            Ok(None) => assert!(at < 4),
            Err(reason) => assert!(at == 4 && reason.to_string().contains("format 3")),
        }
    }
}
