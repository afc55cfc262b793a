//! [`Texts`]: the values of all defined settings.

use std::sync::Arc;

use crate::{DEFINITIONS, Definition};

/// The text of each setting, by its position in [`DEFINITIONS`].
///
/// The first SET of a transaction copies the texts. Only those that differ from their defaults are therefore stored, sorted by position.
#[derive(Clone, Debug, Default)]
pub(crate) struct Texts(Arc<Vec<(usize, Arc<str>)>>);

impl Texts {
    fn search(&self, position: usize) -> Result<usize, usize> {
        self.0.binary_search_by_key(&position, |(own, _)| *own)
    }

    pub fn get(&self, position: usize) -> &str {
        self.search(position).map_or_else(|_| DEFINITIONS[position].default, |at| &*self.0[at].1)
    }

    pub fn shared(&self, position: usize) -> Arc<str> {
        self.search(position).map_or_else(|_| Arc::from(DEFINITIONS[position].default), |at| self.0[at].1.clone())
    }

    pub fn set(&mut self, position: usize, text: Arc<str>) {
        let is_default = *text == *DEFINITIONS[position].default;
        match self.search(position) {
            Ok(at) if is_default => drop(Arc::make_mut(&mut self.0).remove(at)),
            Ok(at) => Arc::make_mut(&mut self.0)[at].1 = text,
            Err(_) if is_default => {}
            Err(at) => Arc::make_mut(&mut self.0).insert(at, (position, text)),
        }
    }

    /// Returns all settings with their texts.
    pub fn all(&self) -> impl Iterator<Item = (&'static Definition, &str)> {
        DEFINITIONS.iter().enumerate().map(|(position, definition)| (definition, self.get(position)))
    }

    /// Returns the settings that differ from their defaults, with their texts.
    pub fn changed(&self) -> impl Iterator<Item = (&'static Definition, &str)> {
        self.0.iter().map(|(position, text)| (&DEFINITIONS[*position], &**text))
    }
}
