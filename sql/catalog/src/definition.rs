//! Objects as SQL text, as `pg_get_indexdef` and similar functions return them.

use std::fmt::Write;

use super::acl::{Acl, AclEntry, Privileges, Securable};
use super::{
    Catalog, Column, Deferral, ForeignKey, ForeignKeyAction, Grant, IndexMethod, Oid, Privilege, Relation, Table,
    TableIndex,
};
use crate::functions::extensions::EXTENSIONS;
use crate::types::custom::with_type_names;
use crate::types::text::quote_identifier;

/// What a constraint OID names.
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub enum Constraint<'a> {
    PrimaryKey(&'a Table),
    Unique(&'a Table, &'a super::Index),
    Check(&'a super::Check),
    ForeignKey(&'a Table, &'a super::ForeignKey),
}

impl Catalog {
    /// A schema-qualified, quoted name.
    pub fn qualified_name(&self, schema: Oid, name: &str) -> String {
        format!("{}.{}", quote_identifier(self.schema_name(schema).unwrap_or_default()), quote_identifier(name))
    }

    /// A constraint by OID.
    pub fn constraint(&self, oid: Oid) -> Option<Constraint<'_>> {
        let Some(table) = self.constraint_table(oid) else {
            let domains = self.custom_types().filter_map(|custom| custom.domain());
            return domains.flat_map(|domain| &domain.checks).find(|check| check.oid == oid).map(Constraint::Check);
        };
        if table.primary_key.as_ref().is_some_and(|key| key.constraint_oid == oid) {
            return Some(Constraint::PrimaryKey(table));
        }
        if let Some(index) = table.indexes.iter().find(|index| index.constraint && index.constraint_oid == oid) {
            return Some(Constraint::Unique(table, index));
        }
        if let Some(key) = table.foreign_keys.iter().find(|key| key.oid == oid) {
            return Some(Constraint::ForeignKey(table, key));
        }
        table.checks.iter().find(|check| check.oid == oid).map(Constraint::Check)
    }

    /// Constraints of a name, in a schema or in the first one of the path that has any.
    pub fn constraints_named(&self, schema: Option<&str>, name: &str, search_path: &[String]) -> Vec<(Oid, Deferral)> {
        let in_schema = |schema: &str| -> Vec<(Oid, Deferral)> {
            let tables = self.tables().filter(|table| self.schema_name(table.schema) == Some(schema));
            tables
                .flat_map(|table| constraints_of(table).filter(|found| found.0 == name))
                .map(|found| found.1)
                .collect()
        };
        match schema {
            Some(schema) => in_schema(schema),
            None => {
                search_path.iter().map(|schema| in_schema(schema)).find(|found| !found.is_empty()).unwrap_or_default()
            }
        }
    }

    /// `CREATE INDEX …`
    pub fn index_definition(&self, index: &TableIndex, pretty: bool, search_path: &[String]) -> String {
        let table = &index.table;
        let column = |at: usize| {
            let class = index.class(at).map(|class| self.operator_class_name(class, search_path));
            index_column(index, at, pretty, &|oid| self.custom_type_name(oid, search_path))
                + &index_column_options(index, at, class)
        };
        let columns: Vec<_> = (0..index.columns().len()).map(column).collect();
        let method = index.index.as_ref().map_or(IndexMethod::BTree, |index| index.method).name();
        let mut text = format!(
            "CREATE {}INDEX {} ON {} USING {method} ({})",
            if index.unique() { "UNIQUE " } else { "" },
            quote_identifier(index.name()),
            self.qualified_name(table.schema, &table.name),
            columns.join(", ")
        );
        text.push_str(&included(table, index.included()));
        let Some(index) = &index.index else { return text };
        if index.nulls_not_distinct {
            text.push_str(" NULLS NOT DISTINCT");
        }
        if !index.options.is_empty() {
            let options: Vec<_> = index
                .options
                .iter()
                .map(|option| {
                    option.split_once('=').map_or(option.clone(), |(name, value)| format!("{name}='{value}'"))
                })
                .collect();
            _ = write!(text, " WITH ({})", options.join(", "));
        }
        if let Some(predicate) = &index.predicate {
            let shown = with_type_names(predicate, &|oid| self.custom_type_name(oid, search_path));
            _ = if pretty { write!(text, " WHERE {shown}") } else { write!(text, " WHERE ({shown})") };
        }
        text
    }

    /// The name of an operator class, with the schema of its extension if that is not in the search path.
    fn operator_class_name(&self, class: &str, search_path: &[String]) -> String {
        let owner = EXTENSIONS.iter().find(|available| available.has_operator_class(class));
        let extension = owner.and_then(|owner| self.extensions().find(|extension| extension.name == owner.name));
        match extension.and_then(|extension| self.schema_name(extension.schema)) {
            Some(schema) if schema != "pg_catalog" && !search_path.iter().any(|searched| searched == schema) => {
                format!("{}.{class}", quote_identifier(schema))
            }
            _ => class.to_owned(),
        }
    }

    /// One column of an index, from 1; empty when there is none.
    pub fn index_column_definition(
        &self,
        index: &TableIndex,
        column: usize,
        pretty: bool,
        search_path: &[String],
    ) -> String {
        let Some(at) = column.checked_sub(1) else { return String::new() };
        let columns = index.columns().len();
        if at < columns {
            return index_column(index, at, pretty, &|oid| self.custom_type_name(oid, search_path));
        }
        index.included().get(at - columns).map_or(String::new(), |at| quote_identifier(&index.table.columns[*at].name))
    }

    /// `PRIMARY KEY (a)`, `UNIQUE (b)`, `CHECK ((c > 0))`, `FOREIGN KEY (d) REFERENCES t(a)`.
    pub fn constraint_definition(&self, constraint: &Constraint<'_>, pretty: bool, search_path: &[String]) -> String {
        match constraint {
            Constraint::PrimaryKey(table) => {
                let (columns, include) =
                    table.primary_key.as_ref().map_or((&[][..], &[][..]), |key| (&key.columns, &key.include));
                let text = format!("PRIMARY KEY ({})", column_list(table, columns.iter().copied()));
                text + &included(table, include)
            }
            Constraint::Unique(table, index) => {
                let kind = match (index.primary, index.nulls_not_distinct) {
                    (true, _) => "PRIMARY KEY",
                    (false, true) => "UNIQUE NULLS NOT DISTINCT",
                    (false, false) => "UNIQUE",
                };
                let columns = column_list(table, index.columns.iter().map(|column| column.column));
                format!("{kind} ({columns}){}{}", included(table, &index.include), index.deferral.sql())
            }
            Constraint::ForeignKey(table, key) => self.foreign_key_definition(table, key, search_path),
            Constraint::Check(check) if pretty => {
                format!(
                    "CHECK ({}){}",
                    with_type_names(&check.expression, &|oid| self.custom_type_name(oid, search_path)),
                    not_valid(check.not_valid)
                )
            }
            Constraint::Check(check) => {
                format!(
                    "CHECK (({})){}",
                    with_type_names(&check.expression, &|oid| self.custom_type_name(oid, search_path)),
                    not_valid(check.not_valid)
                )
            }
        }
    }

    /// The referenced table is qualified where the search path would not find it.
    fn foreign_key_definition(&self, table: &Table, key: &ForeignKey, search_path: &[String]) -> String {
        let parent = self.table(key.parent);
        let name = self.relation_name(key.parent, search_path).unwrap_or_default();
        let columns = column_list(table, key.columns.iter().copied());
        let referenced = parent.map_or(String::new(), |parent| column_list(parent, key.parent_columns.iter().copied()));
        let mut text = format!("FOREIGN KEY ({columns}) REFERENCES {name}({referenced})");
        if key.match_full {
            text.push_str(" MATCH FULL");
        }
        for (event, action) in [("UPDATE", key.on_update), ("DELETE", key.on_delete)] {
            if action != ForeignKeyAction::NoAction {
                _ = write!(text, " ON {event} {}", action.sql());
            }
        }
        text + key.deferral.sql() + not_valid(key.not_valid)
    }

    /// A default, or the expression of a generated column, as shown: sequences, which are kept by OID, by name.
    pub fn default_definition(&self, column: &Column, search_path: &[String]) -> Option<String> {
        let text = column.default.as_ref().or(column.generated.as_ref())?;
        if let Some(constant) = super::constant::definition(text, column.data_type) {
            return Some(constant);
        }
        let mut shown = String::with_capacity(text.len());
        let mut rest = text.as_str();
        while let Some((before, after)) = rest.split_once('\'') {
            let Some((literal, behind)) = after.split_once('\'') else { break };
            let oid = behind.to_lowercase().starts_with("::regclass").then(|| literal.parse().ok()).flatten();
            let name = oid.and_then(|oid| self.relation_name(oid, search_path));
            _ = write!(shown, "{before}'{}'", name.as_deref().unwrap_or(literal));
            rest = match behind.get(.."::regclass".len()) {
                Some(cast) if cast.eq_ignore_ascii_case("::regclass") => {
                    shown.push_str("::regclass");
                    &behind["::regclass".len()..]
                }
                _ => behind,
            };
        }
        shown.push_str(rest);
        Some(with_type_names(&shown, &|oid| self.custom_type_name(oid, search_path)).into_owned())
    }

    /// The query of a view or materialized view as `pg_get_viewdef` shows it.
    pub fn view_definition(&self, relation: Oid, search_path: &[String]) -> Option<String> {
        let found = self.relation_by_oid(relation)?;
        found
            .definition()
            .map(|(query, _)| format!(" {};", with_type_names(query, &|oid| self.custom_type_name(oid, search_path))))
    }

    /// Privileges as `aclitem`s: `bob=r/postgres`; `None`: the defaults.
    pub fn acl(&self, relation: &Relation) -> Option<Vec<String>> {
        self.acl_items(relation.securable(), relation.owner(), relation.privileges(), None)
    }

    /// The same of any object, or of one column.
    pub fn acl_items(
        &self,
        kind: Securable,
        owner: Oid,
        stored: &[Grant],
        column: Option<usize>,
    ) -> Option<Vec<String>> {
        if !stored.iter().any(|grant| grant.column == column) {
            return None;
        }
        let name = |oid: Oid| match oid {
            0 => String::new(),
            oid => self.role(oid).map_or_else(|| oid.to_string(), |role| quote_identifier(&role.name)),
        };
        let shown = |entry: &AclEntry| {
            let letter = |privilege: Privilege| {
                let option = if entry.options.contains(Privileges::of(&[privilege])) { "*" } else { "" };
                format!("{}{option}", privilege.letter())
            };
            let letters: String = entry.held.iter().map(letter).collect();
            format!("{}={letters}/{}", name(entry.grantee), name(entry.grantor))
        };
        Some(Acl::of(kind, owner, stored, column).entries().map(shown).collect())
    }
}

impl Privilege {
    /// All, in the order in which an `aclitem` has their letters.
    pub const ALL: [Privilege; 11] = {
        use Privilege::*;
        [Insert, Select, Update, Delete, Truncate, References, Trigger, Usage, Create, Temporary, Connect]
    };

    /// Its letter in an `aclitem`.
    pub fn letter(self) -> char {
        match self {
            Privilege::Insert => 'a',
            Privilege::Select => 'r',
            Privilege::Update => 'w',
            Privilege::Delete => 'd',
            Privilege::Truncate => 'D',
            Privilege::References => 'x',
            Privilege::Trigger => 't',
            Privilege::Usage => 'U',
            Privilege::Create => 'C',
            Privilege::Temporary => 'T',
            Privilege::Connect => 'c',
        }
    }

    /// Its word in GRANT.
    pub fn word(self) -> &'static str {
        match self {
            Privilege::Insert => "INSERT",
            Privilege::Select => "SELECT",
            Privilege::Update => "UPDATE",
            Privilege::Delete => "DELETE",
            Privilege::Truncate => "TRUNCATE",
            Privilege::References => "REFERENCES",
            Privilege::Trigger => "TRIGGER",
            Privilege::Usage => "USAGE",
            Privilege::Create => "CREATE",
            Privilege::Temporary => "TEMPORARY",
            Privilege::Connect => "CONNECT",
        }
    }

    /// The privilege of a word as GRANT and the `has_…_privilege` functions take it.
    pub fn from_word(word: &str) -> Option<Self> {
        let word = word.trim();
        if word.eq_ignore_ascii_case("temp") {
            return Some(Privilege::Temporary);
        }
        Self::ALL.into_iter().find(|privilege| privilege.word().eq_ignore_ascii_case(word))
    }
}

/// Names of a table's constraints, each with its OID and when it is checked.
fn constraints_of(table: &Table) -> impl Iterator<Item = (&str, (Oid, Deferral))> {
    let at_once = |name, oid| (name, (oid, Deferral::Never));
    let primary = table.primary_key.iter().map(move |key| at_once(key.name.as_str(), key.constraint_oid));
    let unique = table.indexes.iter().filter(|index| index.constraint);
    let unique = unique.map(|index| (index.name.as_str(), (index.constraint_oid, index.deferral)));
    let checks = table.checks.iter().map(move |check| at_once(check.name.as_str(), check.oid));
    let keys = table.foreign_keys.iter().map(|key| (key.name.as_str(), (key.oid, key.deferral)));
    primary.chain(unique).chain(checks).chain(keys)
}

fn not_valid(not_valid: bool) -> &'static str {
    if not_valid { " NOT VALID" } else { "" }
}

/// A column of an index, counted from 0. An expression that is no call stands in parentheses.
fn index_column(index: &TableIndex, at: usize, pretty: bool, name_of: &dyn Fn(Oid) -> Option<String>) -> String {
    let (table, column) = (&index.table, index.columns()[at]);
    match index
        .index
        .as_ref()
        .map(|index| index.column_name(table, &column, name_of))
        .filter(|_| column.expression().is_some())
    {
        Some(key) if key.starts_with('(') && !pretty => format!("({key})"),
        Some(key) => key,
        None => quote_identifier(&table.columns[column.column].name),
    }
}

/// The collation, operator class and order that follow a column of an index.
fn index_column_options(index: &TableIndex, at: usize, class: Option<String>) -> String {
    let (column, definition, mut text) = (index.columns()[at], index.index.as_ref(), String::new());
    let collation = definition.and_then(|index| index.collations.iter().find(|(of, _)| *of == at));
    if let Some(name) = collation.and_then(|(_, collation)| super::collation::name(*collation)) {
        _ = write!(text, " COLLATE {}", quote_identifier(&name));
    }
    if let Some(class) = class {
        _ = write!(text, " {class}");
    }
    text.push_str(match (column.descending, column.nulls_first) {
        (false, false) => "",
        (false, true) => " NULLS FIRST",
        (true, true) => " DESC",
        (true, false) => " DESC NULLS LAST",
    });
    text
}

/// ` INCLUDE (…)` of an index or a constraint.
fn included(table: &Table, columns: &[usize]) -> String {
    match columns {
        [] => String::new(),
        columns => format!(" INCLUDE ({})", column_list(table, columns.iter().copied())),
    }
}

fn column_list(table: &Table, columns: impl Iterator<Item = usize>) -> String {
    columns.map(|column| quote_identifier(&table.columns[column].name)).collect::<Vec<_>>().join(", ")
}
