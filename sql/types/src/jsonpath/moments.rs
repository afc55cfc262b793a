//! The use of dates and times in a path, which decides whether its result can depend on the session.

use super::{JsonPath, PathExpr, PathMethod, PathStep};

/// The way in which a path uses dates and times.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MomentUse {
    /// The path makes no date or time.
    None,
    /// The path makes dates or times, but never needs the session's time zone.
    WithoutZone,
    /// The path may convert between values with and without a time zone.
    InZone,
}

impl JsonPath {
    /// Returns how the path uses dates and times, apart from those in its variables. Any two of them are assumed to be
    /// compared.
    pub fn moment_use(&self) -> MomentUse {
        use PathMethod::{Date, Datetime, Time, TimeTz, Timestamp, TimestampTz};
        // For each `.datetime()`, whether its result has a zone. Without a template, only the data decides that.
        let mut zoned = Vec::new();
        let mut pending = vec![&self.expr];
        while let Some(expr) = pending.pop() {
            match expr {
                PathExpr::Binary(_, left, right) => pending.extend([&**left, &**right]),
                PathExpr::Steps(inner, _)
                | PathExpr::Sign(_, inner)
                | PathExpr::Not(inner)
                | PathExpr::IsUnknown(inner)
                | PathExpr::Exists(inner)
                | PathExpr::LikeRegex { expr: inner, .. } => pending.push(inner),
                _ => {}
            }
            let PathExpr::Steps(_, steps) = expr else { continue };
            for step in steps {
                match step {
                    PathStep::Filter(condition) => pending.push(condition),
                    PathStep::Elements(ranges) => {
                        pending.extend(ranges.iter().flat_map(|(from, to)| std::iter::once(from).chain(to)))
                    }
                    PathStep::Method(Datetime) => zoned.push(None),
                    PathStep::Template(template) => {
                        zoned.push(crate::functions::datetime::parse_datetime::has_zone(template).ok())
                    }
                    PathStep::Method(method) | PathStep::Precision(method, ..)
                        if matches!(method, Date | Time | TimeTz | Timestamp | TimestampTz) =>
                    {
                        return MomentUse::InZone;
                    }
                    _ => {}
                }
            }
        }
        match zoned.as_slice() {
            [] => MomentUse::None,
            [first, others @ ..] if others.iter().all(|other| other.is_some() && other == first) => {
                MomentUse::WithoutZone
            }
            _ => MomentUse::InZone,
        }
    }
}
