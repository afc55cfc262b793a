//! Encrypted stores: content, tampering, refusals and rotation.

use std::sync::Arc;

use alluvium_storage::encryption::ring::{MAX_DATA_KEYS, SealedRing};
use alluvium_storage::encryption::{DataKeys, FILLER, Key, MasterKeys};
use alluvium_storage::object::ObjectError;
use alluvium_storage::testing::{insecure_random, master_key_text, master_keys};
use bytes::Bytes;
use parking_lot::Mutex;

use super::RING_OBJECTS;
use super::frames::{FRAME_BYTES, STORED_FRAME_BYTES, Sealer};
use crate::duplicated::{has_both_copies, sound_copy};
use crate::{ObjectStore, RetryPolicy, SwapError};

fn raw() -> ObjectStore {
    ObjectStore::memory(RetryPolicy::immediate(2))
}

/// The store as a new process with these master keys sees it.
fn with(raw: &ObjectStore, keys: &[u8]) -> ObjectStore {
    raw.clone().with_master_keys("memory://", (!keys.is_empty()).then(|| master_keys(keys)))
}

fn content(length: usize) -> Bytes {
    (0..length).map(|at| (at % 199) as u8).collect()
}

#[track_caller]
fn assert_refused<T: std::fmt::Debug>(outcome: Result<T, ObjectError>, expected: &str) {
    assert!(matches!(&outcome, Err(ObjectError::Url { reason, .. }) if reason.contains(expected)), "{outcome:?}");
}

/// The checksum was computed from the description in `docs/internals/formats.md`, with OpenSSL.
#[test]
fn the_stored_form_stays_the_same() {
    let keys = DataKeys::new(vec![Key::new([3; 32])], |salt| salt.fill(7));
    assert_eq!(crc32fast::hash(&Sealer::new(&keys, "a/b").whole(&content(5000))), 0x9d08d320);
}

#[tokio::test]
async fn puts_and_uploads_of_any_length_read_back_whole_and_by_range() {
    let raw = raw();
    for part_bytes in [100, FRAME_BYTES, 3 * FRAME_BYTES + 1, 1 << 20] {
        let store = with(&raw, &[1]).with_part_bytes(part_bytes);
        for length in [0, 1, 2, 398, FRAME_BYTES - 1, FRAME_BYTES, FRAME_BYTES + 1, 4 * FRAME_BYTES, 30_011] {
            let content = content(length);
            let mut upload = store.upload("a");
            for piece in content.chunks(1024) {
                upload.write(piece).await.unwrap();
            }
            upload.finish().await.unwrap();
            assert_eq!(store.get("a").await.unwrap(), content, "{length} bytes in parts of {part_bytes}");
            assert!(!raw.get("a").await.unwrap().windows(8).any(|bytes| bytes == [1, 2, 3, 4, 5, 6, 7, 8]));
            let cuts = [0, 1, FRAME_BYTES - 1, FRAME_BYTES, 2 * FRAME_BYTES + 1, length.saturating_sub(1), length];
            for (start, end) in cuts.into_iter().flat_map(|start| cuts.map(|end| (start, end))) {
                if start < end {
                    let read = store.get_range("a", start as u64..end as u64).await;
                    assert_eq!(read.ok().as_deref(), content.get(start..end), "{start}..{end} of {length}");
                }
            }
            assert!(!store.is_shorter_than("a", length as u64).await);
        }
    }
}

#[tokio::test]
async fn frames_that_were_changed_moved_replayed_or_cut_off_are_never_returned() {
    let raw = raw();
    let sound = content(3 * FRAME_BYTES - 5);
    let store = with(&raw, &[1]);
    let stored = async |key: &str| {
        store.put(key, sound.clone()).await.unwrap();
        raw.get(key).await.unwrap().chunks(STORED_FRAME_BYTES).map(<[u8]>::to_vec).collect::<Vec<_>>()
    };
    let other = stored("b").await;
    let older = stored("a").await;
    let frames = stored("a").await;
    let mut replacements = vec![other[1].clone(), older[1].clone(), frames[0].clone(), frames[2].clone()];
    for at in [0, 3, 4, 20, 27, 28, 2000, STORED_FRAME_BYTES - 1] {
        replacements.push(frames[1].clone());
        replacements.last_mut().unwrap()[at] ^= 1;
    }
    let mut expected = sound.to_vec();
    expected[FRAME_BYTES..2 * FRAME_BYTES].fill(FILLER);
    for replacement in replacements {
        raw.put("a", [&frames[0][..], &replacement, &frames[2]].concat().into()).await.unwrap();
        assert_eq!(store.get("a").await.unwrap(), expected);
        assert_eq!(store.get_range("a", 10..9000).await.unwrap(), expected[10..9000]);
    }
    let whole = frames.concat();
    for length in [0, 1, STORED_FRAME_BYTES, 2 * STORED_FRAME_BYTES, whole.len() - 1] {
        raw.put("a", whole[..length].to_vec().into()).await.unwrap();
        assert_eq!(store.get("a").await.unwrap().last(), Some(&FILLER), "{length} bytes");
        assert!(store.is_shorter_than("a", sound.len() as u64).await);
        assert!(matches!(store.get_range("a", 9000..9001).await, Err(ObjectError::Permanent { .. })));
    }
    raw.put("a", [&whole[..], &[0]].concat().into()).await.unwrap();
    assert_ne!(store.get("a").await.unwrap(), sound);
    raw.put("a", other.concat().into()).await.unwrap();
    assert!(store.get("a").await.unwrap().iter().all(|byte| *byte == FILLER));

    // Only the last frames of an upload know its length.
    let mut upload = store.clone().with_part_bytes(FRAME_BYTES).upload("a");
    upload.write(&sound).await.unwrap();
    upload.finish().await.unwrap();
    raw.put("a", raw.get("a").await.unwrap().slice(..2 * STORED_FRAME_BYTES)).await.unwrap();
    assert_eq!(store.get("a").await.unwrap().last(), Some(&FILLER));
}

#[tokio::test]
async fn a_duplicated_object_survives_the_loss_of_any_frame_and_shows_it() {
    let raw = raw();
    let store = with(&raw, &[1]);
    for length in [10, 3000, FRAME_BYTES, 5000, 3 * FRAME_BYTES + 7] {
        let copy = content(length);
        store.put("a", copy.repeat(2).into()).await.unwrap();
        assert!(has_both_copies(&store.get("a").await.unwrap(), &copy));
        let stored = raw.get("a").await.unwrap();
        let flipped = (0..stored.len()).step_by(STORED_FRAME_BYTES).map(|at| {
            let mut flipped = stored.to_vec();
            flipped[at + 100] ^= 1;
            Bytes::from(flipped)
        });
        for damaged in flipped.chain([stored.slice(..stored.len() - 1)]) {
            raw.put("a", damaged).await.unwrap();
            let found = store.get("a").await.unwrap();
            assert!(sound_copy(&found, |bytes| bytes == copy).is_some() && !has_both_copies(&found, &copy), "{length}");
        }
    }
}

#[tokio::test]
async fn swaps_compare_versions_and_return_content() {
    let raw = raw();
    let one = with(&raw, &[1]);
    let other = with(&raw, &[1]);
    one.probe("probe").await.unwrap();
    assert!(raw.list("").await.unwrap().is_empty());
    let first = one.swap("a", None, content(1)).await.unwrap();
    assert_eq!(other.read_versioned("a").await.unwrap().as_ref(), Some(&first));
    let second = other.swap("a", Some(&first), content(2)).await.unwrap();
    // The repetition of a swap whose answer was lost.
    assert_eq!(one.swap("a", Some(&first), content(2)).await.unwrap(), second);
    let conflict = SwapError::Conflict { key: "a".to_owned(), current: Some(second) };
    assert_eq!(one.swap("a", Some(&first), content(3)).await, Err(conflict));
}

#[tokio::test]
async fn a_wrong_missing_or_unexpected_key_changes_nothing_and_is_no_damage() {
    let encrypted = raw();
    let plain = raw();
    with(&encrypted, &[1]).put("branches/a", content(9)).await.unwrap();
    with(&plain, &[]).put("branches/a", content(9)).await.unwrap();
    for (raw, keys, reason) in [
        (&encrypted, &[2][..], "wrong encryption key"),
        (&encrypted, &[], "it is encrypted"),
        (&plain, &[1], "not encrypted"),
    ] {
        let store = with(raw, keys).with_part_bytes(1);
        let before = raw.list("").await.unwrap();
        assert_refused(store.check_key().await, reason);
        assert_refused(store.get("branches/a").await, reason);
        assert_refused(store.get_range("branches/a", 0..1).await, reason);
        assert_refused(store.read_versioned("branches/a").await, reason);
        assert_refused(store.put("b", content(1)).await, reason);
        assert_refused(store.upload("b").write(b"part").await, reason);
        assert_refused(store.delete("branches/a").await, reason);
        assert!(store.swap("b", None, content(1)).await.is_err() && store.probe("probe").await.is_err());
        assert!(!store.is_shorter_than("branches/a", 9).await);
        assert_eq!(raw.list("").await.unwrap(), before);
    }
    with(&encrypted, &[1]).below("exports").put("a", content(9)).await.unwrap();
    assert_eq!(encrypted.get("exports/a").await.unwrap(), content(9));
}

#[tokio::test]
async fn a_running_process_follows_rotations_and_old_objects_stay_readable() {
    let raw = raw();
    let text = Arc::new(Mutex::new(master_key_text(&[1])));
    let source = text.clone();
    let masters = MasterKeys::load(move || Ok(source.lock().clone()), insecure_random).unwrap();
    let running = raw.clone().with_master_keys("memory://", Some(masters));
    running.put("1", content(1)).await.unwrap();
    for key in [2, 3] {
        let rotating = with(&raw, &[key, key - 1]);
        let status = rotating.key_ring().unwrap().rotate().await.unwrap();
        assert_eq!((status.master, status.data_key), (master_keys(&[key]).first().0, key.into()));
        rotating.put(&key.to_string(), content(key.into())).await.unwrap();
        assert_refused(running.get(&key.to_string()).await, "wrong encryption key");
        *text.lock() = master_key_text(&[key]);
        assert_eq!(running.get(&key.to_string()).await.unwrap(), content(key.into()));
    }
    for key in 1..=3 {
        assert_eq!(with(&raw, &[3]).get(&key.to_string()).await.unwrap(), content(key));
    }
    for name in RING_OBJECTS {
        assert!(
            SealedRing::decode(&raw.get(name).await.unwrap()).unwrap().unwrap().open(&master_keys(&[1, 2])).is_err()
        );
    }
}

#[tokio::test]
async fn one_copy_of_the_ring_repairs_the_other() {
    let raw = raw();
    let store = with(&raw, &[1]);
    let ring = store.key_ring().unwrap();
    ring.prepare().await.unwrap();
    let outdated = raw.get(RING_OBJECTS[0]).await.unwrap();
    ring.rotate().await.unwrap();
    store.put("branches/a", content(9)).await.unwrap();
    let sound = raw.get(RING_OBJECTS[0]).await.unwrap();
    for name in RING_OBJECTS {
        for fault in [None, Some(sound.slice(1..)), Some(outdated.clone())] {
            match fault {
                Some(bytes) => raw.put(name, bytes).await.unwrap(),
                None => raw.delete(name).await.unwrap(),
            }
            assert_eq!(with(&raw, &[1]).get("branches/a").await.unwrap(), content(9));
            assert_refused(with(&raw, &[]).check_key().await, "it is encrypted");
            with(&raw, &[1]).put("b", content(1)).await.unwrap();
            assert_eq!(raw.get(name).await.unwrap(), sound);
        }
    }
    let foreign = SealedRing::seal(&[Key::generate(insecure_random)], &master_keys(&[1])).bytes;
    for (bytes, reason) in [(foreign, "replaced by another"), (content(50), "damaged or missing")] {
        for name in RING_OBJECTS {
            raw.put(name, bytes.clone()).await.unwrap();
        }
        assert_refused(ring.refresh().await, reason);
    }
    assert_refused(with(&raw, &[1]).put("b", content(1)).await, "damaged or missing");
}

#[tokio::test]
async fn a_full_ring_is_not_rotated() {
    let raw = raw();
    let keys = vec![Key::generate(insecure_random); MAX_DATA_KEYS];
    raw.put(RING_OBJECTS[0], SealedRing::seal(&keys, &master_keys(&[1])).bytes).await.unwrap();
    assert_refused(with(&raw, &[1]).key_ring().unwrap().rotate().await, "is full");
}
