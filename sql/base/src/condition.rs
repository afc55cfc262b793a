//! SQLSTATEs that a program names at run time: by a condition name of the standard and of PostgreSQL, or by their code.

use std::collections::BTreeSet;

use parking_lot::Mutex;

use crate::error::{Result, SqlError, SqlState};

/// One line for each condition: its name and its code.
const CONDITIONS: &str = include_str!("conditions.txt");

/// Distinct codes that programs may raise during the life of the process.
const MAX_CODES: usize = 1 << 16;

impl SqlState {
    /// The states of a condition name such as `unique_violation`. A few names have two.
    pub fn of_condition(name: &str) -> impl Iterator<Item = SqlState> {
        let conditions = CONDITIONS.lines().filter_map(|line| line.split_once(' '));
        conditions.filter(move |(known, _)| *known == name).map(|(_, code)| SqlState(code))
    }

    /// Whether a text has the form of an SQLSTATE: five digits or capital letters.
    pub fn is_code(text: &str) -> bool {
        text.len() == 5 && text.bytes().all(|byte| byte.is_ascii_digit() || byte.is_ascii_uppercase())
    }

    /// The state of any code. Those without a condition name are kept for the life of the process; 54000 if there are too many.
    pub fn of_code(code: &str) -> Result<SqlState> {
        if let Some(known) =
            CONDITIONS.lines().find_map(|line| line.split_once(' ').filter(|(_, known)| *known == code))
        {
            return Ok(SqlState(known.1));
        }
        static CODES: Mutex<BTreeSet<&'static str>> = Mutex::new(BTreeSet::new());
        let mut codes = CODES.lock();
        if let Some(known) = codes.get(code) {
            return Ok(SqlState(known));
        }
        if codes.len() >= MAX_CODES {
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "too many distinct SQLSTATE codes"));
        }
        let code: &'static str = String::leak(code.to_owned());
        codes.insert(code);
        Ok(SqlState(code))
    }
}
