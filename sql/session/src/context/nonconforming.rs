//! The lexical rules that a session applies when a text arrives: `standard_conforming_strings = off`, and the notice for a
//! truncated identifier.

use std::borrow::Cow;

use alluvium_base::error::{SqlError, SqlState};
use alluvium_types::Datum;

use super::SessionContext;
use crate::features::settings::OptionalFeature;
use crate::format::Severity;

impl SessionContext {
    /// Rewrites SQL text for the parser, using `E'…'` where `standard_conforming_strings = off` makes a backslash an
    /// escape. It also sends a notice for each identifier that the parser will truncate.
    #[inline]
    pub fn conforming<'t>(&self, text: &'t str) -> Cow<'t, str> {
        let text = match text.contains('\\').then(|| self.converted(text)).flatten() {
            Some(converted) => Cow::Owned(converted),
            None => Cow::Borrowed(text),
        };
        alluvium_syntax::for_each_truncated_name(&text, |whole, kept| {
            let message = format!("identifier \"{whole}\" will be truncated to \"{kept}\"");
            self.notify(Severity::Notice, SqlError::new(SqlState::NAME_TOO_LONG, message));
        });
        text
    }

    /// Returns whether `standard_conforming_strings = off` may make a backslash in this text an escape.
    #[inline]
    pub(crate) fn has_nonconforming_escapes(&self, text: &str) -> bool {
        self.uses(OptionalFeature::NonconformingStrings) && text.contains('\\')
    }

    /// Adapts the result of a function such as `pg_get_viewdef` to the session's `standard_conforming_strings`. A dump
    /// carries the setting of the session that wrote it.
    pub(crate) fn printed_definition(&self, definition: Datum) -> Datum {
        let text = definition.as_str().filter(|text| self.has_nonconforming_escapes(text));
        text.and_then(alluvium_syntax::with_doubled_backslashes).map_or(definition, Datum::text)
    }

    fn converted(&self, text: &str) -> Option<String> {
        let is_on = |name: &str| self.settings().raw(name) == "on";
        if is_on("standard_conforming_strings") {
            return None;
        }
        let converted = alluvium_syntax::with_escape_strings(text)?;
        if is_on("escape_string_warning") {
            let message = "nonstandard use of escape in a string literal";
            let warning = SqlError::new(SqlState::NONSTANDARD_USE_OF_ESCAPE_CHARACTER, message);
            self.notify(
                Severity::Warning,
                warning.with_hint(r"Use the escape string syntax for escapes, e.g., E'\r\n'."),
            );
        }
        Some(converted)
    }
}
