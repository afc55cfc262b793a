//! Collations: their rows, their lookup, and the collations of types, columns and databases.
//!
//! ICU4X implements every collation that does not order by bytes, also those that are named after a locale of the C library.

mod built_in;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_syntax::ast::QualifiedName;
use alluvium_types::collation::{Collator, TextSemantics, TextVersion, VERSION, builtin, case, locale};
use alluvium_types::functions::strings::collation::is_collatable;
use alluvium_types::text::quote_identifier;
use alluvium_types::{BaseType, DataType};
use serde::{Deserialize, Serialize};

use super::stored::Dependency;
use super::{Catalog, Column, CustomTypeKind, FIRST_USER_OID, Index, Locale, Oid, PG_CATALOG_OID};

/// The OID of the database's default collation.
pub const DEFAULT: Oid = 100;

/// The OID of the collation "C".
pub const C: Oid = 950;

/// The locale of the C library that has the letters of Unicode and no language.
const UNICODE_CTYPE: &str = "C.UTF-8";

/// `pg_collation.collprovider`
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs)]
pub enum Provider {
    Default,
    Libc,
    Icu,
    Builtin,
}

impl Provider {
    /// Returns the provider with a name, in any case.
    pub fn named(name: &str) -> Option<Self> {
        match name.to_ascii_lowercase().as_str() {
            "libc" => Some(Self::Libc),
            "icu" => Some(Self::Icu),
            "builtin" => Some(Self::Builtin),
            _ => None,
        }
    }

    /// Returns the letter that stands for the provider in the system catalogs.
    pub fn letter(self) -> &'static str {
        match self {
            Self::Default => "d",
            Self::Libc => "c",
            Self::Icu => "i",
            Self::Builtin => "b",
        }
    }
}

/// A row of `pg_collation`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[allow(missing_docs)]
pub struct Collation {
    pub oid: Oid,
    pub schema: Oid,
    pub name: String,
    pub owner: Oid,
    pub provider: Provider,
    /// `collcollate` or `colllocale`.
    pub locale: String,
    /// `collctype`; only the provider `libc` uses it.
    pub ctype: String,
    pub deterministic: bool,
    /// The version of the collator when it was created or refreshed.
    pub version: Option<String>,
}

/// The behaviour of a collation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rules {
    /// The collator, or `None` if text is ordered by its bytes.
    pub collator: Option<Collator>,
    /// The name of the [`case`] mapping rules. With `None`, each character is mapped individually, as Unicode defines.
    pub case: Option<&'static str>,
}

impl Rules {
    fn of_icu(locale: &str, deterministic: bool) -> Result<Self> {
        Ok(Self { collator: Some(Collator::new(locale, deterministic)?), case: Some(case::rules_of(locale)) })
    }

    fn of_builtin(locale: &str) -> Result<Self> {
        Ok(Self { collator: None, case: Some(builtin::locale(locale)?) })
    }

    fn of_libc(collate: &str, ctype: &str, version: TextVersion) -> Result<Self> {
        let collator = match version {
            _ if locale::is_bytewise(collate) => None,
            TextVersion::First => Some(Collator::new(collate, true)?),
            TextVersion::Second => Some(Collator::of_libc(collate)?),
        };
        Ok(Self { collator, case: case_of_libc(ctype) })
    }

    /// The collator, if texts with different bytes can be equal under it.
    pub fn nondeterministic(&self) -> Option<&Collator> {
        self.collator.as_ref().filter(|collator| !collator.is_deterministic())
    }
}

/// Returns the case mapping rules of a locale of the C library, as in [`Rules::case`].
fn case_of_libc(ctype: &str) -> Option<&'static str> {
    match locale::is_ascii(ctype) {
        true => Some(case::ASCII),
        false => Some(case::rules_of(ctype)).filter(|rules| case::is_turkic(rules)),
    }
}

impl Collation {
    /// Returns the behaviour of a collation other than the default collation. Fails with 22023 or 0A000 if the locale
    /// has no collator.
    pub fn rules(&self, version: TextVersion) -> Result<Rules> {
        if self.provider == Provider::Icu {
            return Rules::of_icu(&self.locale, self.deterministic);
        }
        if self.provider == Provider::Builtin {
            return Rules::of_builtin(&self.locale);
        }
        // The first version recognizes these names only in capitals.
        let is_unicode =
            version == TextVersion::First && locale::is_ascii(&self.ctype) && !matches!(&*self.ctype, "C" | "POSIX");
        Rules::of_libc(&self.locale, if is_unicode { UNICODE_CTYPE } else { &self.ctype }, version)
    }

    /// Returns the current version of the collation, or `None` if it has no versions.
    pub fn actual_version(&self) -> Option<&'static str> {
        match self.provider {
            Provider::Default => None,
            Provider::Libc if locale::is_bytewise(&self.locale) => None,
            Provider::Libc | Provider::Icu => Some(VERSION),
            Provider::Builtin => Some(builtin::VERSION),
        }
    }

    /// Returns whether PostgreSQL would offer the collation only in databases with the encoding UTF8.
    pub fn is_for_utf8(&self) -> bool {
        match self.provider {
            Provider::Default | Provider::Icu => false,
            Provider::Libc => !matches!(self.name.as_str(), "C" | "POSIX"),
            Provider::Builtin => self.locale != case::ASCII || self.name == "ucs_basic",
        }
    }
}

/// The locale of a database whose provider is not `libc`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProvidedLocale {
    /// A BCP 47 language tag.
    Icu(String),
    /// The standard name of a locale of the provider `builtin`.
    Builtin(String),
}

impl Locale {
    /// The behaviour of the default collation of a database with this locale.
    pub fn rules(&self) -> Result<Rules> {
        match &self.provided {
            Some(ProvidedLocale::Icu(name)) => Rules::of_icu(name, true),
            Some(ProvidedLocale::Builtin(name)) => Rules::of_builtin(name),
            None => Rules::of_libc(&self.collate, self.effective_ctype(), self.text_version),
        }
    }

    /// `pg_database.datctype`. In the first text version, the locale `C` has the letters of Unicode.
    pub fn effective_ctype(&self) -> &str {
        let is_unicode = self.text_version == TextVersion::First && locale::is_ascii(&self.ctype);
        if is_unicode { UNICODE_CTYPE } else { &self.ctype }
    }

    /// Returns the locale in the current text version. It keeps its letters.
    pub fn converted(&self) -> Self {
        Self { ctype: self.effective_ctype().to_owned(), text_version: TextVersion::CURRENT, ..self.clone() }
    }

    /// Returns the behaviour of the functions that take no collation.
    pub fn text_semantics(&self) -> TextSemantics {
        let ctype = self.effective_ctype();
        let case = match &self.provided {
            Some(ProvidedLocale::Icu(name)) => Some(case::rules_of(name)),
            Some(ProvidedLocale::Builtin(name)) => Some(name.as_str()),
            None if ctype == UNICODE_CTYPE => None,
            None => case_of_libc(ctype),
        };
        TextSemantics::new(self.text_version, locale::is_ascii(ctype), case)
    }

    /// Returns the version of the locale, or `None` if it has no versions.
    pub fn version(&self) -> Option<&'static str> {
        match self.provider() {
            Provider::Builtin => Some(builtin::VERSION),
            Provider::Libc if locale::is_bytewise(&self.collate) => None,
            _ => Some(VERSION),
        }
    }

    /// `pg_database.datlocprovider`
    pub fn provider(&self) -> Provider {
        match self.provided {
            Some(ProvidedLocale::Icu(_)) => Provider::Icu,
            Some(ProvidedLocale::Builtin(_)) => Provider::Builtin,
            None => Provider::Libc,
        }
    }

    /// Returns the name of the locale that orders text.
    pub fn name(&self) -> &str {
        match &self.provided {
            Some(ProvidedLocale::Icu(name) | ProvidedLocale::Builtin(name)) => name,
            None => &self.collate,
        }
    }
}

impl Index {
    /// Returns the collator whose sort keys the index stores for the column at `at`.
    pub fn collator(&self, at: usize) -> Option<&Collator> {
        self.collators.iter().find(|(of, _)| *of == at).map(|(_, collator)| collator)
    }

    /// Returns whether the index's sort keys were made by another version of the collator. Such an index is neither
    /// read nor written until REINDEX.
    pub fn has_stale_keys(&self) -> bool {
        !self.collators.is_empty() && self.collator_version != VERSION
    }
}

/// Returns the dependency on a collation, if the collation is user-defined.
pub(crate) fn dependency(collation: Option<Oid>) -> Option<Dependency> {
    collation.filter(|oid| *oid >= FIRST_USER_OID).map(Dependency::Collation)
}

/// Creates error 42704 for a collation that does not exist.
pub fn undefined(name: &str) -> SqlError {
    SqlError::new(SqlState::UNDEFINED_OBJECT, format!("collation \"{name}\" for encoding \"UTF8\" does not exist"))
}

impl Catalog {
    /// The built-in collations, then the others.
    pub fn all_collations(&self) -> impl Iterator<Item = &Collation> {
        let built_in: &[Collation] = built_in::all();
        built_in.iter().chain(self.user_collations().map(|found| &**found))
    }

    /// Looks up a collation by OID.
    pub fn collation(&self, oid: Oid) -> Option<&Collation> {
        if oid >= FIRST_USER_OID {
            return self.user_collation(oid).map(|found| &**found);
        }
        let all = built_in::all();
        all.binary_search_by_key(&oid, |found| found.oid).ok().map(|at| &all[at])
    }

    /// Looks up a collation by name in a schema.
    pub fn collation_in(&self, schema: Oid, name: &str) -> Option<&Collation> {
        let built_in = if schema == PG_CATALOG_OID { built_in::all() } else { &[] };
        let mut all = built_in.iter().chain(self.user_collations().map(|found| &**found));
        all.find(|found| found.schema == schema && found.name == name)
    }

    /// Looks up a collation by name, in `schema` if it is given and otherwise along the search path.
    pub fn collation_named(&self, schema: Option<&str>, name: &str, search_path: &[String]) -> Option<&Collation> {
        self.searched_schemas(schema, search_path).find_map(|schema| self.collation_in(schema, name))
    }

    /// Looks up the collation that a statement names, or that a stored definition refers to by OID.
    pub(crate) fn collation_of_syntax(&self, name: &QualifiedName, search_path: &[String]) -> Option<&Collation> {
        match name.oid() {
            Some(oid) => self.collation(oid),
            None => self.collation_named(self.written_schema(name).ok()?, &name.name, search_path),
        }
    }

    /// Returns the collation that a statement or a stored definition names. Fails with 42704 if there is none.
    pub fn require_collation(&self, name: &QualifiedName, search_path: &[String]) -> Result<&Collation> {
        self.written_schema(name)?;
        self.collation_of_syntax(name, search_path).ok_or_else(|| undefined(&name.dotted()))
    }

    /// Returns whether the search path finds a collation by its name alone.
    pub fn is_collation_visible(&self, collation: &Collation, search_path: &[String]) -> bool {
        self.collation_named(None, &collation.name, search_path).is_some_and(|found| found.oid == collation.oid)
    }

    /// Returns the name of a collation as SQL must write it: quoted if needed, and qualified if the search path does
    /// not find it.
    pub fn collation_name(&self, oid: Oid, search_path: &[String]) -> Option<String> {
        let found = self.collation(oid)?;
        Some(match self.is_collation_visible(found, search_path) {
            true => quote_identifier(&found.name),
            false => self.qualified_name(found.schema, &found.name),
        })
    }

    /// The behaviour of a collation in this database.
    pub fn collation_rules(&self, oid: Oid) -> Result<Rules> {
        match oid {
            DEFAULT => self.database(self.database_oid()).map_or(Ok(Rules::default()), |own| own.locale.rules()),
            _ => self.collation(oid).ok_or_else(|| undefined(&oid.to_string()))?.rules(self.text_version()),
        }
    }

    /// Returns the text version of this database.
    pub fn text_version(&self) -> TextVersion {
        self.database(self.database_oid()).map_or(TextVersion::CURRENT, |own| own.locale.text_version)
    }

    /// Returns the behaviour of the functions that take no collation in this database.
    pub fn text_semantics(&self) -> TextSemantics {
        self.database(self.database_oid()).map_or(TextSemantics::DEFAULT, |own| own.locale.text_semantics())
    }

    /// Returns the collator that orders the values of a type under a collation, or `None` if they are ordered by their bytes. The
    /// strings in `jsonb` follow the default collation, although that type has no collation.
    pub fn collator_of(&self, data_type: DataType, collation: Option<Oid>) -> Result<Option<Collator>> {
        if data_type.base == BaseType::Jsonb && self.text_version() > TextVersion::First {
            return self.collation_rules(DEFAULT)?.collator.map(|collator| collator.of_documents()).transpose();
        }
        collation.map_or(Ok(None), |oid| Ok(self.collation_rules(oid)?.collator))
    }

    /// `pg_type.typcollation`; `None` for a type without one.
    pub fn type_collation(&self, data_type: DataType) -> Option<Oid> {
        if !is_collatable(data_type) {
            return None;
        }
        let mut of = data_type;
        while let Some(domain) = self.custom_type(of.custom).and_then(|found| found.domain()) {
            if domain.collation.is_some() {
                return domain.collation;
            }
            of = domain.data_type;
        }
        Some(if data_type.base == BaseType::Name { C } else { DEFAULT })
    }

    /// `pg_attribute.attcollation`; `None` for a type without one.
    pub fn column_collation(&self, column: &Column) -> Option<Oid> {
        column.collation.or_else(|| self.type_collation(column.data_type))
    }

    /// The type and the COLLATE clause of each field of a named row type.
    pub fn field_collations(&self, data_type: DataType) -> Option<Vec<(DataType, Option<Oid>)>> {
        let object = DataType::composite(data_type.base_oid()).defining_object()?;
        if let Some(table) = self.table(object) {
            return Some(table.live_columns().map(|(_, column)| (column.data_type, column.collation)).collect());
        }
        if let Some(view) = self.view(object) {
            return Some(view.columns.iter().enumerate().map(|(at, (_, of))| (*of, view.collation(at))).collect());
        }
        match self.custom_type(object).map(|found| &found.kind) {
            Some(CustomTypeKind::Composite(composite)) => {
                Some(composite.live_attributes().map(|(_, own)| (own.data_type, own.collation)).collect())
            }
            _ => Some(self.attributes(object)?.into_iter().map(|(.., of)| (of, None)).collect()),
        }
    }
}

impl super::View {
    /// Returns the collation of a view column, if it differs from the collation of the column's type.
    pub fn collation(&self, at: usize) -> Option<Oid> {
        self.collations.iter().find(|(of, _)| *of == at).map(|(_, collation)| *collation)
    }
}

impl super::persistence::object::Object {
    /// Returns the object's OID, if the object gives values in the database a collation other than the byte order of
    /// C.UTF-8.
    pub(crate) fn with_collation(&self, database: Oid) -> Option<Oid> {
        let (oid, has_one) = match self {
            Self::Database(own) => (own.oid, own.oid == database && own.locale.rules().ok() != Some(Rules::default())),
            Self::Table(table) => (table.oid, table.columns.iter().any(|column| column.collation.is_some())),
            Self::View(view) => (view.oid, !view.collations.is_empty()),
            Self::Type(custom) => {
                let mut attributes = custom.composite().into_iter().flat_map(|composite| &composite.attributes);
                let of_domain = custom.domain().is_some_and(|domain| domain.collation.is_some());
                (custom.oid, of_domain || attributes.any(|own| own.collation.is_some()))
            }
            _ => return None,
        };
        has_one.then_some(oid)
    }
}
