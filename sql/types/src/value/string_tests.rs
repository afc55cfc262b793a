//! Strings keep their characters, wherever they lie and whatever happens to the buffers of other strings.

use super::string::{INLINE_BYTES, MAX_BUFFER_BYTES, MAX_BUFFERS, SqlString, StringBuffers, stored_str};

#[test]
fn strings_of_every_length_keep_their_characters() {
    for count in 0..=INLINE_BYTES + 1 {
        for text in ["a", "é", "語"].map(|character| character.repeat(count)) {
            assert_eq!(&*SqlString::from(text.as_str()), text);
            assert_eq!(stored_str(text.as_bytes()), Some(text.as_str()));
            assert_eq!(stored_str(&[text.as_bytes(), &[0xC3]].concat()), None);
        }
    }
}

#[test]
fn a_buffer_is_not_reused_while_its_string_lives() {
    let buffers = StringBuffers::default();
    let text = |number: usize| format!("{number}{}", "é".repeat(number * 7 % 50));
    let copies = (0..1000).map(|number| (number, buffers.copy(&text(number))));
    let kept: Vec<_> = copies.filter(|(number, _)| number % 3 == 0).collect();
    kept.iter().for_each(|(number, copy)| assert_eq!(&**copy, text(*number)));

    buffers.copy(&"x".repeat(MAX_BUFFER_BYTES + 1));
    assert_eq!(buffers.buffers.borrow().len(), MAX_BUFFERS);
    assert!(buffers.buffers.borrow().iter().all(|buffer| buffer.len() <= MAX_BUFFER_BYTES));
}
