//! [`PortalMap`]: the portals of a session, by name.

use hashbrown::HashMap;

use super::portal::Portal;

/// The portals of a session, by name. The unnamed portal has its own slot, because each statement looks it up several
/// times.
#[derive(Default)]
pub(crate) struct PortalMap {
    unnamed: Option<Portal>,
    named: HashMap<String, Portal>,
}

impl PortalMap {
    #[inline]
    pub fn get(&self, name: &str) -> Option<&Portal> {
        if name.is_empty() { self.unnamed.as_ref() } else { self.named.get(name) }
    }

    #[inline]
    pub fn get_mut(&mut self, name: &str) -> Option<&mut Portal> {
        if name.is_empty() { self.unnamed.as_mut() } else { self.named.get_mut(name) }
    }

    pub fn contains_key(&self, name: &str) -> bool {
        self.get(name).is_some()
    }

    /// Adds a portal, in place of any other of its name.
    #[inline]
    pub fn insert(&mut self, name: String, portal: Portal) {
        if name.is_empty() {
            self.unnamed = Some(portal);
        } else {
            self.named.insert(name, portal);
        }
    }

    pub fn remove(&mut self, name: &str) -> Option<Portal> {
        if name.is_empty() { self.unnamed.take() } else { self.named.remove(name) }
    }

    pub fn clear(&mut self) {
        self.unnamed = None;
        self.named.clear();
    }

    /// Closes the portals for which `keep` is false.
    pub fn retain(&mut self, keep: impl Fn(&Portal) -> bool) {
        self.unnamed.take_if(|portal| !keep(portal));
        self.named.retain(|_, portal| keep(portal));
    }

    /// Takes out the portals for which `take` is true.
    pub fn extract_if(&mut self, take: impl Fn(&Portal) -> bool) -> Vec<(String, Portal)> {
        let unnamed = self.unnamed.take_if(|portal| take(portal)).map(|portal| (String::new(), portal));
        self.named.extract_if(|_, portal| take(portal)).chain(unnamed).collect()
    }

    pub fn iter(&self) -> impl Iterator<Item = (&str, &Portal)> {
        let named = self.named.iter().map(|(name, portal)| (name.as_str(), portal));
        named.chain(self.unnamed.iter().map(|portal| ("", portal)))
    }

    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut Portal> {
        self.named.values_mut().chain(&mut self.unnamed)
    }
}
