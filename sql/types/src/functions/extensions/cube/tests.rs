//! The stored form and the keys of cubes. `sql/tests/sessions/types/cube.slt` has the answers of functions and operators.

use alluvium_storage::key::KeyReader;

use super::text::parse;
use super::{CUBE, Cube};

#[test]
fn cubes_keep_their_format() {
    let numbers = [1.0, 2.0, 4.0, 3.0].map(f64::to_be_bytes).concat();
    let cases = [
        ("(1,2)", [&[128, 0, 0, 2], &numbers[..16]].concat()),
        ("(1,2),(4,3)", [&[0, 0, 0, 2], &numbers[..]].concat()),
    ];
    for (literal, bytes) in cases {
        assert_eq!(parse(literal).unwrap().encode(), bytes);
        assert_eq!((CUBE.receive)(&bytes).unwrap().as_ref(), Some(&bytes));
        assert!((0..bytes.len()).all(|length| Cube::decode(&bytes[..length]).is_none()), "{literal}");
    }
    assert!(Cube::decode(&[&[128, 0, 0, 101], &[0; 808][..]].concat()).is_none());
}

#[test]
fn keys_sort_by_low_corner_high_corner_and_dimensions() {
    let ascending = [
        "(-Infinity)",
        "(-3)",
        "(0,-5)",
        "(0,0,-1)",
        "()",
        "(-0)",
        "(0,0)",
        "(0,1),(0,0)",
        "(5),(0)",
        "(0,0),(9,0)",
        "(0,5)",
        "(3,-1)",
        "(3)",
        "(3,0,1)",
        "(NaN)",
    ];
    let keys = ascending.map(|literal| parse(literal).unwrap().key());
    for (at, key) in keys.iter().enumerate() {
        assert!(at == 0 || keys[at - 1] < *key && !key.starts_with(&keys[at - 1]), "{}", ascending[at]);
        assert_eq!(Cube::of_key(&mut KeyReader::new(key)).unwrap().key(), *key, "{}", ascending[at]);
        assert!(Cube::of_key(&mut KeyReader::new(&key[..key.len() - 1])).is_err());
    }
}
