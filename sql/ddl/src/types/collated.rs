//! The collations of columns, index keys and partition keys.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::stored::Definition;
use alluvium_catalog::{Column, FIRST_USER_OID, Index, IndexColumn, IndexMethod, Oid, Table};
use alluvium_planner::binder::{OutputCollation, collation_over_row};
use alluvium_syntax::ast::{CollationName, Dml, Query};
use alluvium_types::collation::VERSION;
use alluvium_types::functions::strings::collation::{indeterminate, not_collatable};
use alluvium_types::{BaseType, DataType};

use crate::transaction::DdlTransaction;

impl DdlTransaction<'_> {
    /// The collation that COLLATE names for a value of a type, locked.
    pub fn named_collation(&mut self, CollationName(name): &CollationName, data_type: DataType) -> Result<Oid> {
        self.require_usable_schema(name)?;
        let found = self.catalog.require_collation(name, self.context.search_path);
        let oid = found.map_err(|error| self.place(error, name.pos))?.oid;
        if !alluvium_types::functions::strings::collation::is_collatable(data_type) {
            return Err(self.place(not_collatable(data_type, self.context.eval), name.pos));
        }
        self.lock_collation(oid)
    }

    fn lock_collation(&mut self, oid: Oid) -> Result<Oid> {
        if oid >= FIRST_USER_OID {
            self.lock(oid, TableLockMode::AccessShare)?;
            self.refresh()?;
        }
        self.catalog.collation_rules(oid).map(|_| oid)
    }

    /// COLLATE of a column, a domain or an attribute; `None` if it names the collation of the type.
    pub fn declared_collation(&mut self, name: Option<&CollationName>, data_type: DataType) -> Result<Option<Oid>> {
        let oid = name.map(|name| self.named_collation(name, data_type)).transpose()?;
        Ok(oid.filter(|oid| Some(*oid) != self.catalog.type_collation(data_type)))
    }

    /// The collations of the columns that a query gives to a table or a `view`, where they are not those of their types.
    pub fn query_collations(
        &self,
        query: &Query,
        columns: &[(String, DataType)],
        view: bool,
    ) -> Result<Vec<(usize, Oid)>> {
        let bound =
            alluvium_planner::bind_without_policies(&Dml::Query(Box::new(query.clone())), &self.plan_context())?;
        let mut found = Vec::new();
        for (at, ((name, data_type), derived)) in columns.iter().zip(bound.collations).enumerate() {
            match derived {
                OutputCollation::Derived(oid)
                    if self.catalog.type_collation(*data_type).is_some_and(|own| own != oid) =>
                {
                    found.push((at, oid))
                }
                OutputCollation::Indeterminate if view => {
                    return Err(indeterminate(&format!("view column \"{name}\"")));
                }
                OutputCollation::Indeterminate => {
                    let data_type = data_type.name(self.context.eval);
                    let message =
                        format!("no collation was derived for column \"{name}\" with collatable type {data_type}");
                    return Err(SqlError::new(SqlState::INDETERMINATE_COLLATION, message)
                        .with_hint("Use the COLLATE clause to set the collation explicitly."));
                }
                _ => {}
            }
        }
        Ok(found)
    }

    /// Gives the columns of a new table the collations of the query that fills it.
    pub fn inherit_collations(&self, table: &mut Table, query: &Query) -> Result<()> {
        for (at, oid) in self.query_collations(query, &crate::expression::evaluate::scope(table), false)? {
            table.columns[at].collation = Some(oid);
        }
        Ok(())
    }

    /// Returns the collation of an expression over a table's rows, or `None` if its type is not collatable. `what`
    /// names the expression in error 42P22.
    pub fn expression_collation(
        &self,
        definition: &Definition,
        table: &Table,
        of: DataType,
        what: &str,
    ) -> Result<Option<Oid>> {
        let Some(of_type) = self.catalog.type_collation(of) else { return Ok(None) };
        match collation_over_row(&definition.expression(Some(table))?, table, &self.plan_context())? {
            OutputCollation::OfType => Ok(Some(of_type)),
            OutputCollation::Derived(oid) => Ok(Some(oid)),
            OutputCollation::Indeterminate => Err(indeterminate(what)),
        }
    }

    /// The collation that a column of an index has without a COLLATE clause.
    pub fn own_key_collation(&self, table: &Table, index: &Index, column: &IndexColumn) -> Result<Option<Oid>> {
        match column.expression().map(|number| &index.expressions[number]) {
            Some(key) => self.expression_collation(&key.definition, table, key.data_type, "index expression"),
            None => Ok(self.catalog.column_collation(&table.columns[column.column])),
        }
    }

    /// Whether values of a column can be equal although their bytes differ, because of a collation.
    pub fn is_nondeterministic(&self, column: &Column) -> bool {
        self.has_nondeterministic(column.data_type, column.collation)
    }

    fn has_nondeterministic(&self, data_type: DataType, declared: Option<Oid>) -> bool {
        if data_type.base == BaseType::Record {
            let fields = self.catalog.field_collations(data_type).unwrap_or_default();
            return fields.into_iter().any(|(of, declared)| self.has_nondeterministic(of, declared));
        }
        let oid = declared.or_else(|| self.catalog.type_collation(data_type));
        oid.and_then(|oid| self.catalog.collation(oid)).is_some_and(|found| !found.deterministic)
    }

    /// Chooses the index columns that are stored as collation sort keys. The index must be built afterwards.
    pub fn collate_index(&self, table: &Table, index: &mut Index) -> Result<()> {
        let mut collators = Vec::new();
        for (at, column) in index.columns.iter().enumerate() {
            let data_type = index.data_type(table, column);
            if data_type.base == BaseType::Record && self.has_nondeterministic(data_type, None) {
                return Err(SqlError::unsupported("an index on a row with a nondeterministic collation"));
            }
            let written = index.collations.iter().find(|(of, _)| *of == at).map(|(_, oid)| Some(*oid));
            let collation = written.map_or_else(|| self.own_key_collation(table, index, column), Ok)?;
            let Some(collator) = self.catalog.collator_of(data_type, collation)? else { continue };
            let class = index.classes.iter().find(|(of, _)| *of == at).map(|(_, class)| class);
            let pattern = class.filter(|class| class.ends_with("_pattern_ops"));
            if let Some(class) = pattern.filter(|_| !collator.is_deterministic()) {
                let message = format!("nondeterministic collations are not supported for operator class \"{class}\"");
                return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
            }
            if index.is_exclusion() && !collator.is_deterministic() {
                return Err(SqlError::unsupported("an exclusion constraint under a nondeterministic collation"));
            }
            // Equality under a deterministic collation is that of the bytes.
            let only_equality = index.method == IndexMethod::Hash || index.is_exclusion();
            if index.is_by_value() && pattern.is_none() && !(only_equality && collator.is_deterministic()) {
                collators.push((at, collator));
            }
        }
        index.collator_version = if collators.is_empty() { String::new() } else { VERSION.to_owned() };
        index.collators = collators;
        index.has_ascii_trigrams = !index.is_by_value() && self.catalog.text_semantics().has_ascii_letters();
        Ok(())
    }

    /// Turns a primary key into a separate index if it now has a nondeterministic collation. Returns whether it did so,
    /// in which case the rows must be rewritten.
    pub fn separate_primary_key(&self, table: &mut Table) -> Result<bool> {
        let columns = &table.columns;
        let key = table.primary_key.take_if(|key| key.columns.iter().any(|at| self.is_nondeterministic(&columns[*at])));
        let Some(key) = key else { return Ok(false) };
        self.make_keys_opaque(table);
        self.provide_order_index(table)?;
        let index = self.constraint_index(table, key.name, &key.columns)?;
        let oid = key.oid;
        let constraint_oid = key.constraint_oid;
        let include = key.include;
        table.indexes.push(Arc::new(Index { oid, constraint_oid, include, primary: true, unique: true, ..index }));
        Ok(true)
    }

    /// Rebuilds the indexes of a table for which `is_chosen` holds, and writes the table's descriptor.
    pub fn rebuild_indexes(&mut self, mut table: Table, is_chosen: impl Fn(&Index) -> bool) -> Result<()> {
        let rows = Arc::new(table.clone());
        let chosen: Vec<&mut Arc<Index>> = table.indexes.iter_mut().filter(|index| is_chosen(index)).collect();
        chosen.iter().try_for_each(|index| self.context.transaction.drop_tree(index.tree()))?;
        let built = self.build_all_locked(&rows, chosen.iter().map(|index| Index::clone(index)).collect())?;
        for (index, built) in chosen.into_iter().zip(built) {
            *index = built;
        }
        self.put_table(table)?;
        self.next_step_at_newest()
    }
}
