//! Object definitions as SQL text, as `pg_get_indexdef` and similar functions return them.

use std::fmt::Write;

use alluvium_base::error::Result;
use alluvium_types::functions::extensions::EXTENSIONS;
use alluvium_types::text::quote_identifier;

use crate::security::acl::{Acl, AclEntry, Privileges, Securable};
use crate::stored::Deparser;
use crate::system::derived_oid;
use crate::{
    Catalog, Column, Deferral, ForeignKey, ForeignKeyAction, Grant, IndexMethod, Oid, Privilege, Relation, Table,
    TableIndex,
};

/// The constraint that an OID identifies.
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub enum Constraint<'a> {
    PrimaryKey(&'a Table),
    Unique(&'a Table, &'a crate::Index),
    /// A CHECK constraint of a table or, if the table is `None`, of a domain.
    Check(Option<&'a Table>, &'a crate::Check),
    /// A NOT NULL constraint of a column or, if the column is `None`, of a domain.
    NotNull(Option<&'a Column>, &'a crate::NotNull),
    ForeignKey(&'a Table, &'a crate::ForeignKey),
    Trigger(Deferral),
}

impl Catalog {
    /// A schema-qualified, quoted name.
    pub fn qualified_name(&self, schema: Oid, name: &str) -> String {
        format!("{}.{}", quote_identifier(self.schema_name(schema).unwrap_or_default()), quote_identifier(name))
    }

    /// A constraint by OID.
    pub fn constraint(&self, oid: Oid) -> Option<Constraint<'_>> {
        let Some(table) = self.constraint_table(oid) else {
            let mut domains = self.owners_of(oid).filter_map(|owner| self.custom_type(owner)?.domain());
            return domains.find_map(|domain| match &domain.not_null {
                Some(constraint) if constraint.oid == oid => Some(Constraint::NotNull(None, constraint)),
                _ => domain.checks.iter().find(|check| check.oid == oid).map(|check| Constraint::Check(None, check)),
            });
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
        if let Some(found) =
            table.triggers.iter().filter_map(|trigger| trigger.constraint).find(|found| found.oid == oid)
        {
            return Some(Constraint::Trigger(found.deferral));
        }
        if let Some((at, constraint)) = table.not_nulls().find(|(_, constraint)| constraint.oid == oid) {
            return Some(Constraint::NotNull(Some(&table.columns[at]), constraint));
        }
        table.checks.iter().find(|check| check.oid == oid).map(|check| Constraint::Check(Some(table), check))
    }

    /// Returns the partitions' child constraints of a foreign key or unique constraint.
    pub fn constraint_parts(&self, constraint: Oid) -> Vec<Oid> {
        let (table, object) = match self.constraint(constraint) {
            Some(Constraint::ForeignKey(table, key)) => (table.oid, key.oid),
            Some(Constraint::Unique(table, index)) => (table.oid, index.oid),
            _ => return Vec::new(),
        };
        let of_part =
            |(_, part): (Oid, Oid)| self.index_by_oid(part).and_then(|index| index.constraint_oid()).unwrap_or(part);
        self.parts_of(table, object).into_iter().map(of_part).collect()
    }

    /// Returns whether a table or a domain in a schema has a constraint with this name.
    pub fn has_constraint_in(&self, schema: Oid, name: &str) -> bool {
        self.owners_of_name(name).any(|owner| match self.table(owner) {
            Some(table) => table.schema == schema && table.constraint_names().any(|own| own == name),
            None => {
                let domain =
                    self.custom_type(owner).filter(|found| found.schema == schema).and_then(|found| found.domain());
                domain.is_some_and(|domain| domain.constraints().any(|(_, own)| own == name))
            }
        })
    }

    /// Returns the constraints with this name, in a schema or in the first schema of the search path that has any.
    pub fn constraints_named(&self, schema: Option<&str>, name: &str, search_path: &[String]) -> Vec<(Oid, Deferral)> {
        let in_schema = |schema: &str| -> Vec<(Oid, Deferral)> {
            let owners = self.owners_of_name(name).filter_map(|oid| self.table(oid));
            let tables = owners.filter(|table| self.schema_name(table.schema) == Some(schema));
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
}

impl Deparser<'_> {
    /// Returns the `CREATE INDEX` statement of an index.
    pub fn index_definition(&self, index: &TableIndex, pretty: bool) -> Result<String> {
        let table = &index.table;
        let column = |at: usize| {
            let class = index.class(at).map(|class| self.operator_class_name(class));
            Ok(self.index_column(index, at, pretty)? + &index_column_options(self, index, at, class))
        };
        let columns: Vec<_> = (0..index.columns().len()).map(column).collect::<Result<_>>()?;
        let method = index.index.as_ref().map_or(IndexMethod::BTree, |index| index.method).name();
        let visible = self.catalog.relation_name(table.oid, self.search_path).filter(|_| pretty);
        let mut text = format!(
            "CREATE {}INDEX {} ON {}{} USING {method} ({})",
            if index.unique() { "UNIQUE " } else { "" },
            quote_identifier(index.name()),
            if table.is_partitioned() { "ONLY " } else { "" },
            visible.unwrap_or_else(|| self.catalog.qualified_name(table.schema, &table.name)),
            columns.join(", ")
        );
        text.push_str(&included(table, index.included()));
        let Some(index) = &index.index else { return Ok(text + &storage_parameters(index.options())) };
        if index.nulls_not_distinct {
            text.push_str(" NULLS NOT DISTINCT");
        }
        text.push_str(&storage_parameters(&index.options));
        if let Some(predicate) = &index.predicate {
            _ = write!(text, " WHERE {}", self.expression(predicate, Some(table), pretty)?);
        }
        Ok(text)
    }

    /// The name of an operator class, with the schema of its extension if that is not in the search path.
    fn operator_class_name(&self, class: &str) -> String {
        let owner = EXTENSIONS.iter().find(|owner| owner.operator_classes.iter().any(|known| known.name == class));
        match owner.and_then(|owner| self.extension_schema(owner.name)) {
            Some(schema) => format!("{}.{class}", quote_identifier(schema)),
            None => class.to_owned(),
        }
    }

    /// Returns the SQL text of the index column at the 0-based position `at`.
    fn index_column(&self, index: &TableIndex, at: usize, pretty: bool) -> Result<String> {
        let table = &index.table;
        let column = index.columns()[at];
        match index.index.as_ref().zip(column.expression()) {
            Some((index, number)) => self.index_key(&index.expressions[number].definition, table, pretty),
            None => Ok(quote_identifier(&table.columns[column.column].name)),
        }
    }

    /// Returns the SQL text of the index column at a 1-based position. The text is empty if there is no such column.
    pub fn index_column_definition(&self, index: &TableIndex, column: usize, pretty: bool) -> Result<String> {
        let Some(at) = column.checked_sub(1) else { return Ok(String::new()) };
        let columns = index.columns().len();
        if at < columns {
            return self.index_column(index, at, pretty);
        }
        Ok(index
            .included()
            .get(at - columns)
            .map_or(String::new(), |at| quote_identifier(&index.table.columns[*at].name)))
    }

    /// Returns the SQL definition of a constraint, such as `PRIMARY KEY (a)`, `UNIQUE (b)`, `CHECK ((c > 0))`,
    /// `FOREIGN KEY (d) REFERENCES t(a)`.
    pub fn constraint_definition(&self, constraint: &Constraint<'_>, pretty: bool) -> Result<String> {
        Ok(match constraint {
            Constraint::PrimaryKey(table) => {
                let (columns, include) =
                    table.primary_key.as_ref().map_or((&[][..], &[][..]), |key| (&key.columns, &key.include));
                let text = format!("PRIMARY KEY ({})", column_list(table, columns.iter().copied()));
                text + &included(table, include)
            }
            Constraint::Unique(_, index) if index.is_exclusion() && !index.without_overlaps => {
                self.exclusion_definition(index, pretty)?
            }
            Constraint::Unique(table, index) => {
                let kind = match (index.primary, index.nulls_not_distinct) {
                    (true, _) => "PRIMARY KEY",
                    (false, true) => "UNIQUE NULLS NOT DISTINCT",
                    (false, false) => "UNIQUE",
                };
                let columns = column_list(table, index.columns.iter().map(|column| column.column));
                let period = if index.without_overlaps { " WITHOUT OVERLAPS" } else { "" };
                format!("{kind} ({columns}{period}){}{}", included(table, &index.include), index.deferral.sql())
            }
            Constraint::NotNull(None, _) => "NOT NULL".to_owned(),
            Constraint::NotNull(Some(column), constraint) => format!(
                "NOT NULL {}{}{}",
                quote_identifier(&column.name),
                if constraint.no_inherit { " NO INHERIT" } else { "" },
                validity(constraint.not_valid, false)
            ),
            Constraint::Trigger(deferral) => format!("TRIGGER{}", deferral.sql()),
            Constraint::ForeignKey(table, key) => self.foreign_key_definition(table, key),
            Constraint::Check(table, check) => {
                let is_private = table.is_some_and(|table| table.inheritance.private_checks.contains(&check.oid));
                let condition = self.expression(&check.expression, *table, pretty)?;
                format!(
                    "CHECK ({condition}){}{}",
                    if is_private { " NO INHERIT" } else { "" },
                    validity(check.not_valid, check.not_enforced)
                )
            }
        })
    }

    /// Returns the SQL definition of an exclusion constraint, such as `EXCLUDE USING gist (a WITH =, b WITH &&)`.
    fn exclusion_definition(&self, definition: &crate::Index, pretty: bool) -> Result<String> {
        let missing = || alluvium_base::error::SqlError::internal("the index of a constraint is not in the catalog");
        let index = self.catalog.index_by_oid(definition.oid).ok_or_else(missing)?;
        let element = |(at, symbol): (usize, &String)| {
            let class = index.class(at).map(|class| self.operator_class_name(class));
            let key = self.index_column(&index, at, pretty)? + &index_column_options(self, &index, at, class);
            let owner = index.attribute(&definition.columns[at]).1.extension();
            Ok(match owner.and_then(|owner| self.extension_schema(owner)) {
                Some(schema) => format!("{key} WITH OPERATOR({}.{symbol})", quote_identifier(schema)),
                None => format!("{key} WITH {symbol}"),
            })
        };
        let elements: Vec<_> = definition.exclusion.iter().enumerate().map(element).collect::<Result<_>>()?;
        let mut text = format!("EXCLUDE USING {} ({})", definition.method.name(), elements.join(", "));
        text.extend([included(&index.table, &definition.include), storage_parameters(&definition.options)]);
        if let Some(predicate) = &definition.predicate {
            _ = write!(text, " WHERE ({})", self.expression(predicate, Some(&index.table), pretty)?);
        }
        Ok(text + definition.deferral.sql())
    }

    /// Returns the definition of a foreign key. The referenced table is qualified if the search path would not find it.
    fn foreign_key_definition(&self, table: &Table, key: &ForeignKey) -> String {
        let parent = self.catalog.table(key.parent);
        let name = self.catalog.relation_name(key.parent, self.search_path).unwrap_or_default();
        let list = |table: &Table, columns: &[usize]| match columns.split_last().filter(|_| key.has_period) {
            Some((period, equal)) => {
                format!(
                    "{}, PERIOD {}",
                    column_list(table, equal.iter().copied()),
                    quote_identifier(&table.columns[*period].name)
                )
            }
            None => column_list(table, columns.iter().copied()),
        };
        let columns = list(table, &key.columns);
        let referenced = parent.map_or(String::new(), |parent| list(parent, &key.parent_columns));
        let mut text = format!("FOREIGN KEY ({columns}) REFERENCES {name}({referenced})");
        if key.match_full {
            text.push_str(" MATCH FULL");
        }
        for (event, action) in [("UPDATE", key.on_update), ("DELETE", key.on_delete)] {
            if action != ForeignKeyAction::NoAction {
                _ = write!(text, " ON {event} {}", action.sql());
            }
        }
        if !key.set_columns.is_empty() {
            _ = write!(text, " ({})", column_list(table, key.set_columns.iter().copied()));
        }
        text + key.deferral.sql() + validity(key.not_valid, key.not_enforced)
    }

    /// The default of a column, or its expression if it is generated.
    pub fn default_definition(&self, table: &Table, column: &Column) -> Result<Option<String>> {
        let definition = column.default.as_ref().or(column.generated.as_ref());
        definition.map(|definition| self.expression(definition, Some(table), false)).transpose()
    }

    /// The rule `_RETURN` of a view as `pg_get_ruledef` shows it. No other rules exist.
    pub(crate) fn rule_definition(&self, rule: Oid, pretty: bool) -> Result<Option<String>> {
        let mut relations = self.catalog.relations_owning(rule).map(|relation| relation.oid());
        let Some(view) = relations.find(|oid| derived_oid(*oid, 0) == rule) else { return Ok(None) };
        let name = self.catalog.relation_name(view, if pretty { self.search_path } else { &[] });
        let parts = name.zip(self.view_definition(view, pretty)?);
        Ok(parts.map(|(name, query)| format!("CREATE RULE \"_RETURN\" AS\n    ON SELECT TO {name} DO INSTEAD {query}")))
    }

    /// The query of a view or materialized view as `pg_get_viewdef` shows it.
    pub fn view_definition(&self, relation: Oid, pretty: bool) -> Result<Option<String>> {
        let Some(found) = self.catalog.relation_by_oid(relation) else { return Ok(None) };
        let columns: Vec<&str> = match &found {
            Relation::View(view) => view.columns.iter().map(|(name, _)| name.as_str()).collect(),
            Relation::Table(table) => table.live_columns().map(|(_, column)| column.name.as_str()).collect(),
            _ => Vec::new(),
        };
        found.definition().map(|query| self.query(query, &columns, pretty)).transpose()
    }
}

impl Catalog {
    /// Privileges as `aclitem`s: `bob=r/postgres`; `None`: the defaults.
    pub fn acl(&self, relation: &Relation) -> Option<Vec<String>> {
        self.acl_items(relation.securable(), relation.owner(), self.privileges_on(relation), None)
    }

    /// Returns the privileges on any object, or on one column, as `aclitem`s. `None` stands for the default privileges.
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
        Some(Acl::of(kind, owner, stored, column).entries().map(|entry| self.acl_item(entry)).collect())
    }

    /// Returns an entry of an access control list as the text of an `aclitem`.
    pub(super) fn acl_item(&self, entry: AclEntry) -> String {
        let name = |oid: Oid| match oid {
            0 => String::new(),
            oid => self.role(oid).map_or_else(|| oid.to_string(), |role| quote_identifier(&role.name)),
        };
        let letter = |privilege: Privilege| {
            let option = if entry.options.contains(Privileges::of(&[privilege])) { "*" } else { "" };
            format!("{}{option}", privilege.letter())
        };
        let letters: String = entry.held.iter().map(letter).collect();
        format!("{}={letters}/{}", name(entry.grantee), name(entry.grantor))
    }
}

impl Privilege {
    /// All privileges, in the order of their letters in an `aclitem`.
    pub const ALL: [Privilege; 15] = {
        use Privilege::*;
        [
            Insert,
            Select,
            Update,
            Delete,
            Truncate,
            References,
            Trigger,
            Execute,
            Usage,
            Create,
            Temporary,
            Connect,
            Set,
            AlterSystem,
            Maintain,
        ]
    };

    /// Returns the privilege's letter in an `aclitem`.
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
            Privilege::Execute => 'X',
            Privilege::Set => 's',
            Privilege::AlterSystem => 'A',
            Privilege::Maintain => 'm',
        }
    }

    /// Returns the privilege's keyword in GRANT.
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
            Privilege::Execute => "EXECUTE",
            Privilege::Set => "SET",
            Privilege::AlterSystem => "ALTER SYSTEM",
            Privilege::Maintain => "MAINTAIN",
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

impl Table {
    /// Returns the names of the table's constraints of all kinds.
    pub fn constraint_names(&self) -> impl Iterator<Item = &str> {
        constraints_of(self).map(|(name, _)| name)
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
    let triggers = table.triggers.iter();
    let triggers =
        triggers.filter_map(|trigger| Some((trigger.name.as_str(), (trigger.constraint?.oid, trigger.deferral()))));
    let not_nulls = table.not_nulls().map(move |(_, own)| at_once(own.name.as_str(), own.oid));
    primary.chain(unique).chain(checks).chain(not_nulls).chain(keys).chain(triggers)
}

fn validity(not_valid: bool, not_enforced: bool) -> &'static str {
    match (not_valid, not_enforced) {
        (_, true) => " NOT ENFORCED",
        (true, false) => " NOT VALID",
        (false, false) => "",
    }
}

/// The collation, operator class and order that follow a column of an index.
fn index_column_options(shown: &Deparser<'_>, index: &TableIndex, at: usize, class: Option<String>) -> String {
    let column = index.columns()[at];
    let definition = index.index.as_ref();
    let mut text = String::new();
    let collation = definition.and_then(|index| index.collations.iter().find(|(of, _)| *of == at));
    if let Some(name) = collation.and_then(|(_, collation)| shown.catalog.collation_name(*collation, shown.search_path))
    {
        _ = write!(text, " COLLATE {name}");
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

/// Returns the clause ` WITH (…)` of an index.
fn storage_parameters(options: &[String]) -> String {
    let shown =
        |option: &String| option.split_once('=').map_or(option.clone(), |(name, value)| format!("{name}='{value}'"));
    let options: Vec<_> = options.iter().map(shown).collect();
    if options.is_empty() { String::new() } else { format!(" WITH ({})", options.join(", ")) }
}

/// Returns the clause ` INCLUDE (…)` of an index or a constraint.
fn included(table: &Table, columns: &[usize]) -> String {
    match columns {
        [] => String::new(),
        columns => format!(" INCLUDE ({})", column_list(table, columns.iter().copied())),
    }
}

fn column_list(table: &Table, columns: impl Iterator<Item = usize>) -> String {
    columns.map(|column| quote_identifier(&table.columns[column].name)).collect::<Vec<_>>().join(", ")
}
