//! Text of money: dollars and cents, as PostgreSQL writes them in the C locale.

use std::fmt::Write;

use alluvium_base::error::{Result, SqlError, SqlState};

/// Reads an amount in cents. A dollar sign, commas between digits, and a minus sign or parentheses may be there.
pub fn parse(text: &str) -> Result<i64> {
    let mut rest = text.trim_start();
    let mut negative = false;
    // The sign may stand before or after the symbol.
    for _ in 0..2 {
        rest = rest.strip_prefix('$').unwrap_or(rest).trim_start();
        if let Some(after) = rest.strip_prefix(['-', '(', '+']).filter(|_| !negative) {
            negative = !rest.starts_with('+');
            rest = after.trim_start();
        }
    }
    // Beyond 64 bits the exact value does not matter.
    let mut cents: i128 = 0;
    let mut fraction = None;
    let end = rest.find(|c: char| match (c, &mut fraction) {
        ('0'..='9', Some(2..)) => {
            if fraction == Some(2) && c >= '5' {
                cents = cents.saturating_add(1);
            }
            fraction = Some(3);
            false
        }
        ('0'..='9', places) => {
            cents = (cents * 10 + i128::from(c as u32 - '0' as u32)).min(1 << 100);
            places.iter_mut().for_each(|places| *places += 1);
            false
        }
        ('.', None) => {
            fraction = Some(0);
            false
        }
        (',', None) => false,
        _ => true,
    });
    let trailing = &rest[end.unwrap_or(rest.len())..];
    if trailing.contains(|c: char| !c.is_whitespace() && !matches!(c, ')' | '-' | '+' | '$')) {
        return Err(crate::text::invalid_input("money", text));
    }
    negative |= trailing.contains('-');
    for _ in fraction.unwrap_or(0)..2 {
        cents = cents.saturating_mul(10);
    }
    i64::try_from(if negative { -cents } else { cents }).map_err(|_| {
        let message = format!("value \"{text}\" is out of range for type money");
        SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message)
    })
}

/// Appends an amount in cents: `-$1,234.56`.
pub fn format(cents: i64, out: &mut String) {
    let amount = cents.unsigned_abs();
    out.push_str(if cents < 0 { "-$" } else { "$" });
    let dollars = (amount / 100).to_string();
    for (at, digit) in dollars.char_indices() {
        if at > 0 && (dollars.len() - at).is_multiple_of(3) {
            out.push(',');
        }
        out.push(digit);
    }
    let _ = write!(out, ".{:02}", amount % 100);
}
