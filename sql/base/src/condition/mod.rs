//! SQLSTATEs that a program names at run time: by a condition name of the standard and of PostgreSQL, or by their code.

use crate::error::SqlState;

/// The table of error conditions. Each line has a condition name and its SQLSTATE code.
const CONDITIONS: &str = include_str!("conditions.txt");

impl SqlState {
    /// Returns the SQLSTATEs of a condition name such as `unique_violation`. A few names have two SQLSTATEs.
    pub fn of_condition(name: &str) -> impl Iterator<Item = SqlState> {
        let conditions = CONDITIONS.lines().filter_map(|line| line.split_once(' '));
        conditions.filter(move |(known, _)| *known == name).map(|(_, code)| SqlState::new(code))
    }

    /// Whether a text has the form of an SQLSTATE: five digits or capital letters.
    pub fn is_code(text: &str) -> bool {
        text.len() == 5 && text.bytes().all(|byte| byte.is_ascii_digit() || byte.is_ascii_uppercase())
    }
}
