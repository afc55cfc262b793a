//! SQLSTATEs that a program names at run time: by a condition name of the standard and of PostgreSQL, or by their code.

use crate::error::SqlState;

/// One line for each condition: its name and its code.
const CONDITIONS: &str = include_str!("conditions.txt");

impl SqlState {
    /// The states of a condition name such as `unique_violation`. A few names have two.
    pub fn of_condition(name: &str) -> impl Iterator<Item = SqlState> {
        let conditions = CONDITIONS.lines().filter_map(|line| line.split_once(' '));
        conditions.filter(move |(known, _)| *known == name).map(|(_, code)| SqlState::new(code))
    }

    /// Whether a text has the form of an SQLSTATE: five digits or capital letters.
    pub fn is_code(text: &str) -> bool {
        text.len() == 5 && text.bytes().all(|byte| byte.is_ascii_digit() || byte.is_ascii_uppercase())
    }
}
