//! Objects that hold their contents twice, one copy after the other, so that local damage leaves one of them sound.

use bytes::Bytes;

/// Bytes that are compared to recognize the beginning of the second copy in a truncated object.
const COMPARED_BYTES: usize = 256;
/// The maximum number of positions that are tried as the start of the second copy.
const MAX_POSITIONS: usize = 16;

/// The first copy in `object` for which `is_sound` holds. In a truncated object that is the first one, if it is complete.
pub fn sound_copy(object: &Bytes, is_sound: impl Fn(&[u8]) -> bool) -> Option<Bytes> {
    let length = object.len();
    let half = object.len() / 2;
    let begins_again = |at: &usize| object.starts_with(&object[*at..length.min(at + COMPARED_BYTES)]);
    let truncated = (half + 1..=length).filter(begins_again).take(MAX_POSITIONS).map(|end| object.slice(..end));
    [object.slice(..half), object.slice(half..)].into_iter().chain(truncated).find(|copy| is_sound(copy))
}

/// Whether `object` consists of exactly two copies of `contents`.
pub fn has_both_copies(object: &[u8], contents: &[u8]) -> bool {
    object.strip_prefix(contents) == Some(contents)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_search_in_a_repetitive_object_is_bounded() {
        let trials = std::cell::Cell::new(0);
        let is_sound = |_: &[u8]| {
            trials.set(trials.get() + 1);
            false
        };
        assert_eq!(sound_copy(&vec![0; 20 * MAX_POSITIONS].into(), is_sound), None);
        assert_eq!(trials.get(), 2 + MAX_POSITIONS);
    }

    #[test]
    fn a_copy_is_found_whenever_one_is_complete() {
        let contents: Vec<u8> = (0..700_u32).map(|at| (at * at / 7) as u8).collect();
        let object = Bytes::from(contents.repeat(2));
        let is_found = |object: &Bytes| sound_copy(object, |copy| copy == contents).is_some();
        assert!(is_found(&object) && has_both_copies(&object, &contents));
        for at in 0..object.len() {
            let mut flipped = object.to_vec();
            flipped[at] ^= 1;
            assert!(!has_both_copies(&flipped, &contents) && !has_both_copies(&object[..at], &contents));
            assert!(is_found(&flipped.into()), "byte {at}");
            assert_eq!(is_found(&object.slice(..at)), at >= contents.len(), "{at} bytes");
        }
    }
}
