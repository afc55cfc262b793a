//! The canonical text of a path, as `jsonpath` is printed.

use std::fmt;

use super::{JsonPath, PathExpr, PathOperator, PathStep};
use crate::json::quote;

struct Quoted<'a>(&'a str);

impl fmt::Display for Quoted<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut text = String::new();
        quote(self.0, &mut text).map_err(|_| fmt::Error)?;
        out.write_str(&text)
    }
}

impl JsonPath {
    /// Returns the path's canonical text. Fails with 53200 if memory is refused, and on an interrupt.
    pub fn text(&self) -> alluvium_base::error::Result<String> {
        let mut text = if self.strict { "strict " } else { "" }.to_owned();
        let printed = fmt::write(&mut text, format_args!("{}", fmt::from_fn(|out| print(&self.expr, true, out))));
        alluvium_base::supervision::poll()?;
        printed.map(|()| text).map_err(|_| alluvium_base::memory::out_of_memory())
    }
}

fn priority(expr: &PathExpr) -> u8 {
    match expr {
        PathExpr::Binary(operator, ..) => operator.priority(),
        PathExpr::LikeRegex { .. } => 2,
        PathExpr::Sign(..) => 5,
        _ => 6,
    }
}

/// Prints a path expression. With `enclosed`, an operator expression is parenthesized.
fn print(expr: &PathExpr, enclosed: bool, out: &mut fmt::Formatter<'_>) -> fmt::Result {
    let (open, close) = if enclosed { ("(", ")") } else { ("", "") };
    match expr {
        PathExpr::Null => out.write_str("null"),
        PathExpr::Bool(value) => write!(out, "{value}"),
        PathExpr::String(text) => write!(out, "{}", Quoted(text)),
        PathExpr::Number(number) => write!(out, "{number}"),
        PathExpr::Root => out.write_str("$"),
        PathExpr::Current => out.write_str("@"),
        PathExpr::Variable(name) => write!(out, "${}", Quoted(name)),
        PathExpr::Last => out.write_str("last"),
        PathExpr::Steps(first, steps) => {
            match first.as_ref() {
                // A point behind it would belong to the number.
                PathExpr::Number(number) => write!(out, "({number})")?,
                first => print(first, true, out)?,
            }
            steps.iter().try_for_each(|step| print_step(step, out))
        }
        PathExpr::Binary(operator, left, right) => {
            let own = operator.priority();
            out.write_str(open)?;
            print(left, priority(left) <= own, out)?;
            write!(out, " {} ", operator.symbol())?;
            print(right, priority(right) <= own, out)?;
            out.write_str(close)
        }
        PathExpr::Sign(negative, inner) => {
            write!(out, "{open}{}", if *negative { "-" } else { "+" })?;
            print(inner, priority(inner) <= 5, out)?;
            out.write_str(close)
        }
        PathExpr::Not(inner) => {
            out.write_str("!(")?;
            print(inner, false, out)?;
            out.write_str(")")
        }
        PathExpr::IsUnknown(inner) => {
            out.write_str("(")?;
            print(inner, false, out)?;
            out.write_str(") is unknown")
        }
        PathExpr::Exists(inner) => {
            out.write_str("exists (")?;
            print(inner, false, out)?;
            out.write_str(")")
        }
        PathExpr::LikeRegex { expr, pattern, flags } => {
            out.write_str(open)?;
            print(expr, priority(expr) <= PathOperator::Equal.priority(), out)?;
            write!(out, " like_regex {}", Quoted(pattern))?;
            if !flags.is_empty() {
                write!(out, " flag \"{flags}\"")?;
            }
            out.write_str(close)
        }
    }
}

fn print_step(step: &PathStep, out: &mut fmt::Formatter<'_>) -> fmt::Result {
    match step {
        PathStep::Key(name) => write!(out, ".{}", Quoted(name)),
        PathStep::AnyKey => out.write_str(".*"),
        PathStep::AnyElement => out.write_str("[*]"),
        PathStep::Elements(subscripts) => {
            out.write_str("[")?;
            for (at, (from, to)) in subscripts.iter().enumerate() {
                out.write_str(if at > 0 { "," } else { "" })?;
                print(from, false, out)?;
                if let Some(to) = to {
                    out.write_str(" to ")?;
                    print(to, false, out)?;
                }
            }
            out.write_str("]")
        }
        PathStep::Any { first: 0, last: u32::MAX } => out.write_str(".**"),
        PathStep::Any { first, last } => {
            let level = |level: u32| if level == u32::MAX { "last".to_owned() } else { level.to_string() };
            match first == last {
                true => write!(out, ".**{{{}}}", level(*first)),
                false => write!(out, ".**{{{} to {}}}", level(*first), level(*last)),
            }
        }
        PathStep::Filter(condition) => {
            out.write_str("?(")?;
            print(condition, false, out)?;
            out.write_str(")")
        }
        PathStep::Template(template) => {
            write!(out, ".datetime({})", Quoted(template))
        }
        PathStep::Precision(method, precision, None) => write!(out, ".{}({precision})", method.name()),
        PathStep::Precision(method, precision, Some(scale)) => write!(out, ".{}({precision},{scale})", method.name()),
        PathStep::Method(method) => write!(out, ".{}()", method.name()),
    }
}
