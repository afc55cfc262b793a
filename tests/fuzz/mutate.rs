//! Seeded mutations of an input.

use alluvium_storage::testing::Random;

/// Numbers at the limits of types and of the fields of dates.
const NUMBERS: &str = "0 -1 13 24 60 256 4714 32768 65536 294277 5874898 178956971 2147483647 -2147483648 4294967296 \
    9223372036854775807 -9223372036854775808 18446744073709551616 99999999999999999999999999999999999999999 1e308 1e-400 .9999999";
/// Characters that mean something to one of the parsers, and characters of two to four bytes.
const CHARACTERS: &str = "'\"\\()[]{},;:.+-*/$=<>@ \t\n\r\0eTZéİ日𝄞";

/// One to four changes of `input`, which may take pieces from `donor`.
pub fn mutated(input: &[u8], donor: &[u8], random: &mut Random) -> Vec<u8> {
    let mut below = |limit: usize| random.below(limit as u64) as usize;
    let mut bytes = input.to_vec();
    for _ in 0..[1, 1, 1, 2, 2, 4][below(6)] {
        let mut start = below(bytes.len() + 1);
        let rest = &bytes[start..];
        let (removed, inserted): (usize, Vec<u8>) = match below(10) {
            0 => (1, vec![rest.first().unwrap_or(&0) ^ (1_u8 << below(8))]),
            1 => (1 + below(8), Vec::new()),
            2 => (rest.len(), Vec::new()),
            3 => (0, rest[..rest.len().min(1 + below(8))].repeat([1, 2, 40][below(3)])),
            4 => (below(8), donor.iter().skip(below(donor.len() + 1)).take(1 + below(24)).copied().collect()),
            5 => {
                let characters: Vec<char> = CHARACTERS.chars().collect();
                (below(2), characters[below(characters.len())].to_string().into_bytes())
            }
            // A big-endian integer at a limit.
            6 => {
                let (first, others) = [(0, 0), (0x7f, 0xff), (0x80, 0), (0xff, 0xff)][below(4)];
                let mut integer: Vec<u8> = vec![others; 1 << below(4)];
                integer[0] = first;
                (integer.len(), integer)
            }
            // Another word in place of the next one.
            7 => {
                start += rest.iter().position(|byte| *byte == b' ').map_or(0, |blank| blank + 1);
                let words: Vec<&[u8]> = donor.split(|byte| *byte == b' ').collect();
                (bytes[start..].iter().take_while(|byte| **byte != b' ').count(), words[below(words.len())].to_vec())
            }
            // Another number in place of the next one.
            _ => {
                start += rest.iter().position(u8::is_ascii_digit).unwrap_or(0);
                let numbers: Vec<&str> = NUMBERS.split(' ').collect();
                let digits = bytes[start..].iter().take_while(|byte| byte.is_ascii_digit()).count();
                (digits, numbers[below(numbers.len())].into())
            }
        };
        bytes = [&bytes[..start], &inserted[..], &bytes[bytes.len().min(start + removed)..]].concat();
    }
    bytes
}
