//! The decisions of an attachment that need no session.

use super::*;

#[test]
fn a_block_is_empty_only_if_nothing_but_begin_has_run() {
    // A letter is a message, and a word is a command tag.
    for (steps, is_empty) in [
        ("Q BEGIN", true),
        ("P B D E BEGIN S P D H", true),
        ("Q BEGIN SET", false),
        ("Q SET BEGIN", false),
        ("Q BEGIN B S", false),
        ("Q BEGIN F", false),
        ("B E Q BEGIN", false),
        ("B B E BEGIN S", false),
    ] {
        let mut progress = Progress::None;
        for step in steps.split(' ') {
            match step.as_bytes() {
                [message_type] => progress.note_message(*message_type),
                _ => progress.note_tag(step),
            }
        }
        assert_eq!(progress == Progress::Begun, is_empty, "{steps}");
    }
}

#[test]
fn the_interval_of_ticks_is_bounded_for_any_parking_time() {
    assert_eq!([MIN_TICK / 10, MAX_TICK / 2, 10 * MAX_TICK].map(tick_interval), [MIN_TICK, MAX_TICK / 2, MAX_TICK]);
}
