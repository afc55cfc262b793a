//! The extensions that can be created. Each is one [`AvailableExtension`] in a module of its own, and one line of [`EXTENSIONS`].

pub mod amcheck;
mod citext;
pub mod cron;
pub mod cube;
mod definition;
mod earthdistance;
mod fuzzystrmatch;
mod hstore;
pub mod indexes;
pub mod intarray;
mod lo;
mod ltree;
pub mod moddatetime;
pub(crate) mod pgcrypto;
mod pgrowlocks;
pub mod plpgsql;
pub mod postgis;
mod statements;
pub mod tablefunc;
#[cfg(test)]
mod tests;
pub mod trigram;
pub mod tsm_system_rows;
pub mod unaccent;
mod uuid_ossp;
pub mod vector;

use std::sync::LazyLock;

pub use definition::{
    AvailableExtension, ClassDefinition, ClassEntries, MapType, Oids, Presence, Script, SettingDefinition,
    SettingValues,
};
use hashbrown::HashMap;

use super::framework::registry;
use crate::{BaseType, DataType};

/// All available extensions. The OIDs of operator classes follow from this order, so a new extension comes last.
pub static EXTENSIONS: &[&AvailableExtension] = &[
    &amcheck::EXTENSION,
    &indexes::bloom::EXTENSION,
    &indexes::btree_gin::EXTENSION,
    &indexes::btree_gist::EXTENSION,
    &citext::EXTENSION,
    &cube::EXTENSION,
    &earthdistance::EXTENSION,
    &fuzzystrmatch::EXTENSION,
    &hstore::EXTENSION,
    &super::system::index_advice::HYPOPG,
    &intarray::EXTENSION,
    &lo::EXTENSION,
    &ltree::EXTENSION,
    &moddatetime::EXTENSION,
    &pgcrypto::EXTENSION,
    &pgrowlocks::EXTENSION,
    &cron::EXTENSION,
    &trigram::EXTENSION,
    &statements::EXTENSION,
    &plpgsql::EXTENSION,
    &tablefunc::EXTENSION,
    &tsm_system_rows::EXTENSION,
    &unaccent::EXTENSION,
    &uuid_ossp::EXTENSION,
    &vector::EXTENSION,
    &postgis::EXTENSION,
];

/// The name of the extension that has a type.
pub fn extension_of_base(base: BaseType) -> Option<&'static str> {
    if !base.has_extension_oid() {
        return None;
    }
    EXTENSIONS.iter().find(|extension| extension.types.contains(&base)).map(|extension| extension.name)
}

/// The name of the extension that has a type of this name.
pub fn extension_of_type(name: &str) -> Option<&'static str> {
    let has_type = |extension: &AvailableExtension| extension.types.iter().any(|base| base.info().name == name);
    EXTENSIONS.iter().find(|extension| has_type(extension)).map(|extension| extension.name)
}

/// The settings of all extensions, each with its extension.
pub fn settings() -> impl Iterator<Item = (&'static SettingDefinition, &'static AvailableExtension)> {
    EXTENSIONS.iter().flat_map(|extension| extension.settings.iter().map(move |setting| (setting, *extension)))
}

/// The definition of a type whose subscript is a key.
pub fn map_type(of: DataType) -> Option<MapType> {
    EXTENSIONS.iter().filter_map(|extension| extension.map_type).find(|map| of.same_type(DataType::new(map.base)))
}

/// A type that compares as `text` does in lower case.
#[derive(Clone, Copy)]
#[allow(missing_docs)]
pub struct CaselessType {
    pub extension: &'static str,
    pub base: BaseType,
}

impl CaselessType {
    /// Returns the case-insensitive types of all extensions.
    pub fn all() -> impl Iterator<Item = Self> {
        EXTENSIONS.iter().filter_map(|of| Some(Self { extension: of.name, base: of.caseless_type? }))
    }

    /// Returns the value of `pg_type.typname`.
    pub fn name(self) -> &'static str {
        self.base.info().name
    }
}

/// For each name of a function of an extension: that extension, and whether `pg_catalog` has functions of the name too.
static FUNCTION_NAMES: LazyLock<HashMap<&str, (&str, bool)>> = LazyLock::new(|| {
    let own = registry::callable().filter_map(|(name, extension)| Some((name, extension?)));
    let aliases = EXTENSIONS.iter().flat_map(|of| of.aliases.iter().map(|name| (*name, of.name)));
    let mut names: HashMap<_, _> = own.chain(aliases).map(|(name, extension)| (name, (extension, false))).collect();
    for (name, _) in registry::callable().filter(|(_, extension)| extension.is_none()) {
        names.entry(name).and_modify(|(_, is_shared)| *is_shared = true);
    }
    names
});

/// The name of the extension that has all built-in functions of this name.
pub fn extension_of_function(name: &str) -> Option<&'static str> {
    FUNCTION_NAMES.get(name).filter(|(_, is_shared)| !is_shared).map(|(extension, _)| *extension)
}

/// Returns the extension that adds overloads to the `pg_catalog` functions of this name.
pub fn extension_with_namesake(name: &str) -> Option<&'static str> {
    FUNCTION_NAMES.get(name).filter(|(_, is_shared)| *is_shared).map(|(extension, _)| *extension)
}
