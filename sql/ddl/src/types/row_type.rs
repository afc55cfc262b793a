//! Effects of a change to a row type, be it a composite type or the columns of a relation, on the columns of that type.
//!
//! A column has a copy of its type's definition, its [`Shape`]. Every write of a descriptor comes through here, so the copies
//! follow whichever statement made the change. No row is rewritten. Definitions that spell out values of the type follow too.

use std::collections::BTreeMap;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::persistence::object::Object;
use alluvium_catalog::stored::{Dependency, TypeChange};
use alluvium_catalog::{Catalog, Column, CustomType, Dependent, Oid, Table};
use alluvium_types::codec::{Shape, decode_shaped, encode_shaped};
use alluvium_types::{BaseType, DataType};

use crate::transaction::DdlTransaction;

/// The attributes of a composite type or a relation: position, name and type.
#[derive(PartialEq, Eq)]
pub(crate) struct Attributes {
    object: Oid,
    list: Vec<(usize, String, DataType)>,
    /// The positions of the attributes that have a COLLATE clause, each with its collation.
    collations: Vec<(usize, Oid)>,
}

impl Attributes {
    fn of(catalog: &Catalog, object: Oid) -> Option<Self> {
        let list = catalog.attributes(object)?.into_iter().map(|(at, name, of)| (at, name.to_owned(), of));
        let collations = match (catalog.table(object), catalog.custom_type(object).and_then(|own| own.composite())) {
            (Some(table), _) => table.live_columns().filter_map(|(at, own)| Some((at, own.collation?))).collect(),
            (_, Some(composite)) => {
                composite.live_attributes().filter_map(|(at, own)| Some((at, own.collation?))).collect()
            }
            _ => Vec::new(),
        };
        Some(Self { object, list: list.collect(), collations })
    }

    fn collation_at(&self, position: usize) -> Option<Oid> {
        self.collations.iter().find(|(at, _)| *at == position).map(|(_, collation)| *collation)
    }

    fn type_at(&self, position: usize) -> Option<DataType> {
        self.list.iter().find(|(at, ..)| *at == position).map(|(.., data_type)| *data_type)
    }
}

/// Returns whether decoding stored values of a type requires a description of their layout (a [`Shape`]).
pub(crate) fn needs_shape(data_type: DataType) -> bool {
    data_type.base == BaseType::Record || data_type.base.is_custom_range()
}

/// Replaces the description of the layout in which a column's values are stored.
fn reshape(column: &mut Column, shape: Option<Shape>) -> Result<()> {
    if column.shape.as_deref() == shape.as_ref() {
        return Ok(());
    }
    if let Some(old) = column.shape.as_deref().filter(|_| !column.missing.is_null()) {
        let mut bytes = Vec::new();
        encode_shaped(&column.missing, Some(old), &mut bytes);
        column.missing = decode_shaped(column.data_type, shape.as_ref(), &bytes)?;
    }
    column.shape = shape.map(Arc::new);
    Ok(())
}

impl DdlTransaction<'_> {
    /// Updates each column of a table with the current storage layout of its type. The types are locked against
    /// changes.
    pub fn resolve_shapes(&self, table: &mut Table) -> Result<()> {
        for column in table.columns.iter_mut().filter(|column| !column.dropped) {
            if !needs_shape(column.data_type) {
                column.shape = None;
                continue;
            }
            for object in self.catalog.objects_in([column.data_type]) {
                self.lock(object, TableLockMode::AccessShare)?;
            }
            let newest = self.context.manager.catalog(self.context.database, &mut self.context.changes.lock())?;
            match newest.shape(column.data_type) {
                // DROP … CASCADE has taken the type, and is about to take the column.
                Err(error) if error.state() == SqlState::UNDEFINED_OBJECT && column.shape.is_some() => {}
                shape => reshape(column, shape?)?,
            }
        }
        Ok(())
    }

    /// Returns the attributes that a composite type or relation has in the catalog before `object` is written.
    pub fn attributes_before(&self, object: &Object) -> Option<Attributes> {
        match object {
            Object::Table(table) => Attributes::of(&self.catalog, table.oid),
            Object::View(view) => Attributes::of(&self.catalog, view.oid),
            Object::Type(custom) => Attributes::of(&self.catalog, custom.oid),
            _ => None,
        }
    }

    /// Checks a change of attributes, and applies it to the columns and definitions that contain them. `old` is the catalog before it.
    pub fn follow_attributes(&mut self, before: &Attributes, old: &Catalog) -> Result<()> {
        let object = before.object;
        let Some(after) = Attributes::of(&self.catalog, object).filter(|after| after != before) else { return Ok(()) };
        if self.catalog.objects_in(after.list.iter().map(|(.., data_type)| *data_type)).contains(&object) {
            let message = format!("composite type {} cannot be made a member of itself", self.shown_row_type(object));
            return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
        }
        let drops = before.list.iter().any(|(at, ..)| after.type_at(*at).is_none());
        let added: Vec<usize> =
            after.list.iter().map(|(at, ..)| *at).filter(|at| before.type_at(*at).is_none()).collect();
        let retypes = before.list.iter().any(|(at, _, old)| {
            after.type_at(*at).is_some_and(|new| new != *old || after.collation_at(*at) != before.collation_at(*at))
        });
        if drops || !added.is_empty() {
            let needs_value = added.iter().filter_map(|at| after.type_at(*at)).any(|of| self.refuses_null(of));
            self.refuse_fixed_lists(object, needs_value)?;
        }
        if retypes {
            self.refuse_fixed_types(object)?;
        }
        // Stored values would have to get the new column's value.
        let fills = self.catalog.table(object).is_some_and(|table| {
            let has_value =
                |column: &Column| column.default.is_some() || column.generated.is_some() || column.identity.is_some();
            added.iter().any(|at| has_value(&table.columns[*at]))
        });
        let users: Vec<Oid> = self.tables_containing(object).map(|table| table.oid).collect();
        for oid in users {
            self.lock(oid, TableLockMode::AccessExclusive)?;
            self.refresh()?;
            let Some(table) = self.catalog.table(oid).cloned() else { continue };
            if retypes || fills {
                self.refuse_stored_values(object, &table, |_| true)?;
            }
            if drops {
                self.refuse_keys(object, &table)?;
            }
            self.require_unused(&table, "ALTER TABLE")?;
            self.put_table(Table::clone(&table))?;
        }
        if drops || retypes || !added.is_empty() {
            self.follow_values(object, old)?;
        }
        // The conditions of a domain are compiled with the positions of fields.
        let mut domains = Vec::new();
        for found in self.catalog.custom_types().filter(|found| found.domain().is_some()) {
            alluvium_base::supervision::poll()?;
            domains.extend(self.catalog.objects_in([found.data_type()]).contains(&object).then(|| found.clone()));
        }
        domains.iter().try_for_each(|domain| self.put(Object::Type(CustomType::clone(domain))))
    }

    /// Whether a type is a domain with NOT NULL, or over one.
    fn refuses_null(&self, data_type: DataType) -> bool {
        let domain = |of: DataType| self.catalog.custom_type(of.custom).filter(|_| of.is_domain())?.domain();
        std::iter::successors(domain(data_type), |above| domain(above.data_type)).any(|found| found.not_null.is_some())
    }

    /// Fails with 0A000 if a definition lists the attributes of an object and cannot be adapted when they change.
    /// `needs_value` says that a new attribute cannot be NULL.
    fn refuse_fixed_lists(&self, object: Oid, needs_value: bool) -> Result<()> {
        // The entries of an index and the rows of partitions would be out of place.
        let is_fixed = |dependent: &Dependent| {
            needs_value || dependent.row() == object || matches!(dependent, Dependent::Index(..) | Dependent::Typed(_))
        };
        let followers = self.catalog.dependents_on(&Dependency::Values(object)).into_iter().filter(is_fixed);
        let mut fixed = self.catalog.dependents_on(&Dependency::Attributes(object)).into_iter().chain(followers);
        self.refuse_change_of_attributes(object, fixed.next())
    }

    /// Fails with 0A000 if a dependent object cannot adapt to an attribute's new type. This applies to stored
    /// expressions that read the attributes by position. It also applies to indexes and partition keys that contain a
    /// value of the type, because converting it could change existing keys.
    fn refuse_fixed_types(&self, object: Oid) -> Result<()> {
        let mut users = self.catalog.dependents_on(&Dependency::Values(object)).into_iter();
        let key = users.find(|user| matches!(user, Dependent::Index(..) | Dependent::Typed(_)));
        let positional = self.catalog.dependents_on(&Dependency::Attributes(object)).first().copied();
        self.refuse_change_of_attributes(object, key.or(positional))
    }

    /// Fails with 0A000 if `user`, a dependent object that cannot adapt to changed attributes, is present.
    fn refuse_change_of_attributes(&self, object: Oid, user: Option<Dependent>) -> Result<()> {
        let Some(first) = user else { return Ok(()) };
        let name = self.shown_row_type(object);
        let user = self.shown_dependent(first);
        Err(SqlError::unsupported(format!("changing the attributes of {name} while {user} lists them"))
            .with_hint(format!("Drop {user}, and create it again afterwards.")))
    }

    /// Updates the stored queries and expressions that spell out values of a changed row type. The type or relation
    /// `object` is locked, and `old` is the catalog before the change.
    fn follow_values(&mut self, object: Oid, old: &Catalog) -> Result<()> {
        let dependents = TypeChange::dependencies(object).into_iter().flat_map(|on| self.catalog.dependents_on(&on));
        let rows: BTreeMap<Oid, Dependent> = dependents.map(|dependent| (dependent.row(), dependent)).collect();
        if rows.is_empty() {
            return Ok(());
        }
        rows.keys().try_for_each(|row| self.lock(*row, TableLockMode::ShareUpdateExclusive))?;
        self.refresh()?;
        let mut change = TypeChange::new(object, old, &self.catalog);
        for (row, dependent) in rows {
            alluvium_base::supervision::poll()?;
            let updated = change.updated(row);
            let located =
                |error: SqlError| error.add_context(format!("while updating {}", self.shown_dependent(dependent)));
            updated.map_err(located)?.map_or(Ok(()), |updated| self.put(updated))?;
        }
        Ok(())
    }

    /// The tables that store values of a type or of a relation's rows, be it inside other values or in an index.
    pub fn tables_containing(&self, object: Oid) -> impl Iterator<Item = &Arc<Table>> {
        self.catalog.tables().filter(move |table| {
            let columns = table.live_columns().map(|(_, column)| column.data_type);
            let keys = table.indexes.iter().flat_map(|index| &index.expressions).map(|key| key.data_type);
            self.catalog.objects_in(columns.chain(keys)).contains(&object)
        })
    }

    /// 0A000 if one of the `chosen` columns of a table contains values of a type.
    pub fn refuse_stored_values(&self, object: Oid, table: &Table, chosen: impl Fn(&Column) -> bool) -> Result<()> {
        let uses = |column: &Column| chosen(column) && self.catalog.objects_in([column.data_type]).contains(&object);
        let Some((_, column)) = table.live_columns().find(|(_, column)| uses(column)) else { return Ok(()) };
        let because = format!("because column \"{}.{}\" uses", table.name, column.name);
        let message = match (self.catalog.custom_type(object), self.catalog.relation_by_oid(object)) {
            (Some(found), _) => format!("cannot alter type \"{}\" {because} it", found.name),
            (None, found) => {
                format!("cannot alter table \"{}\" {because} its row type", found.as_ref().map_or("", |own| own.name()))
            }
        };
        Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message))
    }

    /// 0A000 if a key of a table contains values of a type: its entries would keep the dropped attribute.
    fn refuse_keys(&self, object: Oid, table: &Table) -> Result<()> {
        if !self.catalog.objects_in(table.key_types()).contains(&object) {
            return Ok(());
        }
        let what = format!(
            "dropping an attribute of {}, which an index of \"{}\" holds,",
            self.shown_row_type(object),
            table.name
        );
        Err(SqlError::unsupported(what).with_hint("Drop the index, and create it again afterwards."))
    }

    fn shown_dependent(&self, dependent: Dependent) -> String {
        let described = self.targets_of(vec![dependent]).first().map(|(target, _)| self.describe(*target));
        described.unwrap_or_else(|| "a stored definition".to_owned())
    }

    fn shown_row_type(&self, object: Oid) -> String {
        if self.catalog.custom_type(object).is_some() { self.shown_type(object) } else { self.shown_name(object) }
    }
}
