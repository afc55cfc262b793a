//! The text that a script must hold for an answer. `sql/tests/golden/mod.rs` and `sql/tests/sessions/mod.rs` describe the two notations.

use super::client::Answer;

/// The way in which the scripts of a folder write answers.
#[derive(Clone, Copy)]
pub enum Notation {
    /// Without notices, and without the command tag of a query.
    Golden,
    /// With notices and all command tags. A row without text is `(empty)`.
    Sessions,
}

impl Notation {
    /// The folder of `sql/tests` whose scripts use the notation.
    pub fn folder(self) -> &'static str {
        match self {
            Notation::Golden => "golden",
            Notation::Sessions => "sessions",
        }
    }

    /// The text of an answer.
    pub fn write(self, answer: &Answer) -> String {
        let mut lines = match self {
            Notation::Golden => Vec::new(),
            Notation::Sessions => answer.notices.clone(),
        };
        match (&answer.error, self) {
            (Some((state, message)), _) => {
                lines.push(format!("ERROR:  {state}: {message}"));
                lines.extend(answer.detail.iter().map(|detail| format!("DETAIL:  {detail}")));
            }
            (None, Notation::Golden) => {
                lines.extend(answer.rows.iter().cloned());
                let is_query = answer.width.is_some() && answer.tag.starts_with("SELECT ");
                lines.extend((!is_query).then(|| answer.tag.clone()));
            }
            (None, Notation::Sessions) => {
                lines.extend(answer.rows.iter().map(|row| if row.is_empty() { "(empty)" } else { row }.to_owned()));
                lines.push(answer.tag.clone());
            }
        }
        self.trim(&lines.join("\n")).to_owned()
    }

    /// The text without the white space at its ends that the notation ignores.
    pub fn trim(self, text: &str) -> &str {
        match self {
            Notation::Golden => text.trim(),
            Notation::Sessions => text.trim_matches('\n'),
        }
    }
}
