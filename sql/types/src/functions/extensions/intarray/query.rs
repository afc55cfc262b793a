//! The type `query_int`: integers joined by `!`, `&` and `|`, in that order of precedence.
//!
//! A value is its items in postfix order, so that no operation recurses. An item is five bytes: the operator's character and four
//! zeros, or a zero and a big-endian integer.

use alluvium_base::error::{Result, SqlError, SqlState};

use crate::extension::{ExtensionType, Order};
use crate::{BaseType, DataType, TypeInfo};

/// The data type `query_int`.
pub const TYPE: DataType = DataType::new(BaseType::QueryInt);

const ITEM_BYTES: usize = 5;
const INTEGER: u8 = 0;
/// The maximum number of integers and operators in a value.
const MAX_ITEMS: usize = 32_767;

/// The type `query_int`. PostgreSQL has no binary format for it, so the text is used as its binary format.
pub static QUERY_INT: ExtensionType = ExtensionType {
    info: TypeInfo::variable(BaseType::QueryInt, "query_int", 15_131),
    input: |text, _| parse(text),
    output: |value, _, out| out.push_str(&format(value)),
    receive: |message| std::str::from_utf8(message).ok().map(parse).transpose(),
    send: |value, out| out.extend(format(value).bytes()),
    order: Order::BYTEWISE,
    modifier: None,
    casts: &[],
    functions: &[],
};

fn items(stored: &[u8]) -> impl DoubleEndedIterator<Item = (u8, i32)> {
    stored.as_chunks::<ITEM_BYTES>().0.iter().map(|[kind, integer @ ..]| (*kind, i32::from_be_bytes(*integer)))
}

/// Evaluates a stored `query_int` bottom-up. The first argument of `join` is true if the operator is `|`.
pub fn fold<T>(
    stored: &[u8],
    leaf: impl Fn(i32) -> Result<T>,
    not: impl Fn(T) -> T,
    join: impl Fn(bool, T, T) -> T,
) -> Result<T> {
    let mut operands = Vec::new();
    let pop = |operands: &mut Vec<T>| operands.pop().ok_or_else(|| SqlError::internal("malformed query_int"));
    for (kind, integer) in items(stored) {
        let result = match kind {
            INTEGER => leaf(integer)?,
            b'!' => not(pop(&mut operands)?),
            _ => {
                let right = pop(&mut operands)?;
                join(kind == b'|', pop(&mut operands)?, right)
            }
        };
        operands.push(result);
    }
    pop(&mut operands)
}

/// Parses a `query_int` with the shunting-yard algorithm.
fn parse(text: &str) -> Result<Vec<u8>> {
    let malformed = || SqlError::new(SqlState::SYNTAX_ERROR, "syntax error");
    let mut out = Vec::new();
    let mut pending = Vec::<u8>::new();
    let mut wants_operand = true;
    let mut rest = text.trim_start_matches(' ');
    let release = |pending: &mut Vec<u8>, operators: &[u8], out: &mut Vec<u8>| {
        while let Some(operator) = pending.pop_if(|operator| operators.contains(operator)) {
            out.extend([operator, 0, 0, 0, 0]);
        }
    };
    while let Some(next) = rest.bytes().next() {
        let mut length = 1;
        match (wants_operand, next) {
            (true, b'!' | b'(') => pending.push(next),
            (true, b'-' | b'0'..=b'9') => {
                length += rest[1..].bytes().take_while(u8::is_ascii_digit).count();
                out.push(INTEGER);
                out.extend(integer(&rest[..length]).ok_or_else(malformed)?.to_be_bytes());
                wants_operand = false;
            }
            (false, b'&' | b'|') => {
                release(&mut pending, if next == b'&' { b"!&" } else { b"!&|" }, &mut out);
                pending.push(next);
                wants_operand = true;
            }
            (false, b')') => {
                release(&mut pending, b"!&|", &mut out);
                pending.pop().ok_or_else(malformed)?;
            }
            _ => return Err(malformed()),
        }
        if out.len() / ITEM_BYTES + pending.len() > MAX_ITEMS {
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "query_int expression is too complex"));
        }
        rest = rest[length..].trim_start_matches(' ');
    }
    release(&mut pending, b"!&|", &mut out);
    if wants_operand || !pending.is_empty() { Err(malformed()) } else { Ok(out) }
}

/// Parses an integer. As in PostgreSQL, a leading zero makes it octal.
fn integer(text: &str) -> Option<i32> {
    i32::from_str_radix(text, if text.trim_start_matches('-').starts_with('0') { 8 } else { 10 }).ok()
}

fn format(stored: &[u8]) -> String {
    enum Task {
        /// The next operand, and the operators for which it needs parentheses.
        Operand(&'static [u8]),
        Text(&'static str),
    }
    // Postfix order backwards is the order of the text from its end.
    let mut items = items(stored).rev();
    let mut tasks = vec![Task::Operand(b"")];
    let mut pieces = Vec::new();
    while let Some(task) = tasks.pop() {
        let enclosed = match task {
            Task::Operand(enclosed) => enclosed,
            Task::Text(text) => {
                pieces.push(text.to_owned());
                continue;
            }
        };
        let Some((kind, integer)) = items.next() else { break };
        if enclosed.contains(&kind) {
            pieces.push(" )".to_owned());
            tasks.push(Task::Text("( "));
        }
        match kind {
            INTEGER => pieces.push(integer.to_string()),
            b'!' => tasks.extend([Task::Text("!"), Task::Operand(b"!&|")]),
            _ => tasks.extend([
                Task::Operand(b"|"),
                Task::Text(if kind == b'&' { " & " } else { " | " }),
                Task::Operand(b"|"),
            ]),
        }
    }
    pieces.into_iter().rev().collect()
}
