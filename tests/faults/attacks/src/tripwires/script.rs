//! The notation of `schema.sql` and `actions.sql`.
//!
//! An entry begins at the start of a line, and indented lines continue it. Its statements are separated by a semicolon and a space,
//! so a semicolon inside a body has no space after it. `ON POSTGRES` begins the statements that PostgreSQL runs in place of ones that
//! it lacks. Lines that begin with `--` are comments.

/// The statements of one entry for each server.
#[derive(Clone)]
pub(super) struct Entry {
    /// The text for the server under test.
    pub(super) candidate: String,
    /// The text for PostgreSQL.
    pub(super) reference: String,
}

impl Entry {
    /// An entry that is the same for both servers.
    pub(super) fn same(text: String) -> Entry {
        Entry { reference: text.clone(), candidate: text }
    }

    /// The entry with each occurrence of a placeholder replaced.
    pub(super) fn replace(&self, placeholder: &str, text: &str) -> Entry {
        Entry {
            candidate: self.candidate.replace(placeholder, text),
            reference: self.reference.replace(placeholder, text),
        }
    }

    /// Removes a word from the start of the entry. Returns whether it was there.
    pub(super) fn take_mark(&mut self, mark: &str) -> bool {
        let is_marked = self.candidate.starts_with(mark);
        for text in [&mut self.candidate, &mut self.reference] {
            *text = text.strip_prefix(mark).unwrap_or(text).trim_start().to_owned();
        }
        is_marked
    }
}

/// The entries of a file.
pub(super) fn entries(file: &str) -> Vec<Entry> {
    let mut texts = Vec::<String>::new();
    for line in file.lines().filter(|line| !line.is_empty() && !line.starts_with("--")) {
        match texts.last_mut() {
            Some(text) if line.starts_with(' ') => text.extend([" ", line.trim_start()]),
            _ => texts.push(line.to_owned()),
        }
    }
    let entry = |text: String| match text.split_once(" ON POSTGRES") {
        Some((candidate, reference)) => {
            Entry { candidate: candidate.to_owned(), reference: reference.trim().to_owned() }
        }
        None => Entry::same(text),
    };
    texts.into_iter().map(entry).collect()
}

/// The statements of a text.
pub(super) fn statements(text: &str) -> impl Iterator<Item = &str> {
    text.split("; ").filter(|statement| !statement.is_empty())
}
