//! PostgreSQL's hash functions, with its results: clients make advisory lock keys and shard numbers with them. The hash
//! is Bob Jenkins' lookup3 (<https://burtleburtle.net/bob/c/lookup3.c>) with PostgreSQL's start value.

mod partition;

pub use partition::{has_partition_hash, partition_hash};

use super::ScalarFunction;
use super::define::{int4, int8, scalar, string};
use crate::types::{DataType as T, Datum};

type State = [u32; 3];

fn mix([mut a, mut b, mut c]: State) -> State {
    for (first, second, third) in [(4, 6, 8), (16, 19, 4)] {
        a = a.wrapping_sub(c) ^ c.rotate_left(first);
        c = c.wrapping_add(b);
        b = b.wrapping_sub(a) ^ a.rotate_left(second);
        a = a.wrapping_add(c);
        c = c.wrapping_sub(b) ^ b.rotate_left(third);
        b = b.wrapping_add(a);
    }
    [a, b, c]
}

fn finish([mut a, mut b, mut c]: State) -> State {
    let step = |changed: &mut u32, by: u32, bits: u32| *changed = (*changed ^ by).wrapping_sub(by.rotate_left(bits));
    step(&mut c, b, 14);
    step(&mut a, c, 11);
    step(&mut b, a, 25);
    step(&mut c, b, 16);
    step(&mut a, c, 4);
    step(&mut b, a, 14);
    step(&mut c, b, 24);
    [a, b, c]
}

/// The 64-bit hash; its low half with seed 0 is the 32-bit one.
fn hash(bytes: &[u8], seed: u64) -> u64 {
    let start = 0x9e37_79b9u32.wrapping_add(bytes.len() as u32).wrapping_add(3_923_095);
    let mut state = [start; 3];
    if seed != 0 {
        state = mix([start.wrapping_add((seed >> 32) as u32), start.wrapping_add(seed as u32), start]);
    }
    let mut blocks = bytes.chunks_exact(12);
    for block in &mut blocks {
        for (word, bytes) in state.iter_mut().zip(block.chunks_exact(4)) {
            *word = word.wrapping_add(u32::from_le_bytes([bytes[0], bytes[1], bytes[2], bytes[3]]));
        }
        state = mix(state);
    }
    for (at, byte) in blocks.remainder().iter().enumerate() {
        // The lowest byte of the last word is left to the length.
        let at = if at < 8 { at } else { at + 1 };
        state[at / 4] = state[at / 4].wrapping_add(u32::from(*byte) << (at % 4 * 8));
    }
    let [_, b, c] = finish(state);
    u64::from(b) << 32 | u64::from(c)
}

fn short(bytes: &[u8]) -> Datum {
    Datum::Int4(hash(bytes, 0) as u32 as i32)
}

/// The signatures.
pub static FUNCTIONS: &[ScalarFunction] = &[
    scalar("hashtext", &[T::TEXT], T::INT4, |_, args| Ok(short(string(&args[0])?.as_bytes()))),
    scalar("hashtextextended", &[T::TEXT, T::INT8], T::INT8, |_, args| {
        Ok(Datum::Int8(hash(string(&args[0])?.as_bytes(), int8(&args[1])? as u64) as i64))
    }),
    scalar("hashint4", &[T::INT4], T::INT4, |_, args| Ok(short(&int4(&args[0])?.to_le_bytes()))),
    scalar("hashint8", &[T::INT8], T::INT4, |_, args| {
        let value = int8(&args[0])?;
        // A value that fits int4 has that type's hash.
        let high = (value >> 32) as u32;
        let half = value as u32 ^ if value >= 0 { high } else { !high };
        Ok(short(&half.to_le_bytes()))
    }),
];
