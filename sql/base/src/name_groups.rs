//! [`NameGroups`]: a table in text that lists names under headings.

/// A text of paragraphs. The first line of each paragraph is a heading, and the words after it are names.
#[derive(Clone, Copy)]
pub struct NameGroups(pub &'static str);

impl NameGroups {
    /// Returns each name with its heading, in the order of the text.
    pub fn entries(self) -> impl Iterator<Item = (&'static str, &'static str)> {
        self.0.split("\n\n").flat_map(|paragraph| {
            let (heading, names) = paragraph.split_once('\n').expect("a heading is followed by names");
            names.split_ascii_whitespace().map(move |name| (name, heading))
        })
    }

    /// Returns the first heading under which a name is listed. The search reads the whole text.
    pub fn heading_of(self, name: &str) -> Option<&'static str> {
        self.entries().find(|(listed, _)| *listed == name).map(|(_, heading)| heading)
    }
}
