//! The options of `wal2json`.

use alluvium_base::error::{Result, SqlError};
use alluvium_catalog::changes::TableDescription;
use alluvium_types::functions::EvalContext;

use crate::plugins::PluginOption;
use crate::plugins::text::TypeNames;

const ACTIONS: [&str; 4] = ["insert", "update", "delete", "truncate"];

/// The optional output fields that the `include-…` options of `wal2json` enable.
#[derive(Default)]
pub(super) struct Included {
    pub transaction: bool,
    pub xids: bool,
    pub timestamp: bool,
    pub lsn: bool,
    pub schemas: bool,
    pub types: bool,
    pub typmod: bool,
    pub type_oids: bool,
    pub positions: bool,
    pub not_null: bool,
    pub default: bool,
    pub primary_key: bool,
}

#[derive(Default)]
pub(super) struct Options {
    /// Whether format 2 is used, which writes one document for each change.
    pub is_by_change: bool,
    pub include: Included,
    pub is_pretty: bool,
    pub writes_in_chunks: bool,
    pub quotes_numbers: bool,
    pub type_names: TypeNames,
    actions: Selection<String>,
    /// The selected tables, as pairs of schema and table name. `None` matches any name.
    tables: Selection<[Option<String>; 2]>,
    prefixes: Selection<String>,
}

/// An include list and an exclude list, from a pair of `wal2json` options `add-…` and `filter-…`.
#[derive(Default)]
struct Selection<T> {
    added: Option<Vec<T>>,
    filtered: Vec<T>,
}

impl<T> Selection<T> {
    fn has(&self, matches: impl Fn(&T) -> bool + Copy) -> bool {
        !self.filtered.iter().any(matches) && self.added.as_ref().is_none_or(|added| added.iter().any(matches))
    }
}

impl Options {
    pub fn new(given: &[PluginOption], eval: &EvalContext) -> Result<Self> {
        let include = Included { transaction: true, schemas: true, types: true, typmod: true, ..Included::default() };
        let mut options = Self { include, type_names: TypeNames::of(eval), ..Self::default() };
        given.iter().try_for_each(|option| options.set(option))?;
        Ok(options)
    }

    fn set(&mut self, option: &PluginOption) -> Result<()> {
        match option.name.as_str() {
            "format-version" => match option.number()? {
                version @ (1 | 2) => self.is_by_change = version == 2,
                version => return Err(SqlError::unsupported(format!("format {version} of wal2json"))),
            },
            "include-transaction" => self.include.transaction = option.flag()?,
            "include-xids" => self.include.xids = option.flag()?,
            "include-timestamp" => self.include.timestamp = option.flag()?,
            "include-lsn" => self.include.lsn = option.flag()?,
            "include-schemas" => self.include.schemas = option.flag()?,
            "include-types" => self.include.types = option.flag()?,
            "include-typmod" => self.include.typmod = option.flag()?,
            "include-type-oids" => self.include.type_oids = option.flag()?,
            "include-column-positions" => self.include.positions = option.flag()?,
            "include-not-null" => self.include.not_null = option.flag()?,
            "include-default" => self.include.default = option.flag()?,
            "include-pk" => self.include.primary_key = option.flag()?,
            "pretty-print" => self.is_pretty = option.flag()?,
            "write-in-chunks" => self.writes_in_chunks = option.flag()?,
            "numeric-data-types-as-string" => self.quotes_numbers = option.flag()?,
            "actions" => {
                let actions = words(option)?;
                if actions.iter().any(|action| !ACTIONS.contains(&action.as_str())) {
                    return Err(option.invalid());
                }
                self.actions.added = Some(actions);
            }
            "add-tables" => self.tables.added = Some(tables(option)?),
            "filter-tables" => self.tables.filtered = tables(option)?,
            "add-msg-prefixes" => self.prefixes.added = Some(words(option)?).filter(|added| !added.is_empty()),
            "filter-msg-prefixes" => self.prefixes.filtered = words(option)?,
            "include-origin" | "include-domain-data-type" | "include-unchanged-toast" => option.require_off()?,
            "filter-origins" => return Err(option.unsupported()),
            _ => return Err(option.unknown()),
        }
        Ok(())
    }

    pub fn shows(&self, action: &str, table: &TableDescription) -> bool {
        let fits = |pattern: &Option<String>, name: &str| pattern.as_deref().is_none_or(|wanted| wanted == name);
        self.actions.has(|listed| listed == action)
            && self.tables.has(|[schema, name]| fits(schema, &table.schema) && fits(name, &table.name))
    }

    pub fn shows_message(&self, prefix: &str) -> bool {
        self.prefixes.has(|listed| listed == prefix)
    }
}

/// A pattern for the characters that are `wanted` and not escaped by a backslash. It must see each character once, in order.
fn unescaped(wanted: impl Fn(char) -> bool) -> impl FnMut(char) -> bool {
    let mut is_escaped = false;
    move |character| {
        let is_found = !is_escaped && wanted(character);
        is_escaped = !is_escaped && character == '\\';
        is_found
    }
}

fn without_escapes(text: &str) -> String {
    text.split(unescaped(|character| character == '\\')).collect()
}

/// The items of a list, still escaped.
fn items(option: &PluginOption) -> Result<Vec<&str>> {
    if option.text().trim().is_empty() {
        return Ok(Vec::new());
    }
    let items = option.text().split(unescaped(|character| character == ',')).map(|item| {
        let mut words = item.split(unescaped(char::is_whitespace)).filter(|word| !word.is_empty());
        words.next().filter(|_| words.next().is_none()).ok_or_else(|| option.invalid())
    });
    items.collect()
}

fn words(option: &PluginOption) -> Result<Vec<String>> {
    Ok(items(option)?.into_iter().map(without_escapes).collect())
}

fn tables(option: &PluginOption) -> Result<Vec<[Option<String>; 2]>> {
    let table = |item: &str| {
        let (schema, name) = item.split_once(unescaped(|character| character == '.'))?;
        Some([schema, name].map(|part| (part != "*").then(|| without_escapes(part))))
    };
    items(option)?.into_iter().map(|item| table(item).ok_or_else(|| option.invalid())).collect()
}
