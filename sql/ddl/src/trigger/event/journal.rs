//! The journal of a DDL statement: the objects that appear and disappear with each catalog row that it writes.
//!
//! It is kept only in a database with event triggers. A dropped object is identified at once, while its names are still known.

use std::collections::{BTreeMap, BTreeSet};

use alluvium_base::error::Result;
use alluvium_catalog::functions::address::Address;
use alluvium_catalog::functions::identity::ObjectIdentity;
use alluvium_catalog::persistence::object::{ObjectKey, ObjectKind};
use alluvium_catalog::{Catalog, Oid, class};
use alluvium_syntax::ast::{self, ColumnAction, Ddl, TableAction};
use alluvium_types::functions::EvalContext;
use alluvium_types::{Array, DataType, Datum, Row};

use super::commands::Command;
use super::parts::{self, ObjectId};
use crate::drop::Target;
use crate::transaction::DdlTransaction;

/// The record of the objects that appear and disappear as a DDL statement writes catalog rows.
#[derive(Default)]
pub(crate) struct Journal {
    /// The command tag of the statement.
    pub(super) tag: String,
    /// The tables for which `table_rewrite` has fired.
    pub(super) rewritten: BTreeSet<Oid>,
    pub(super) writes: Writes,
    pub(super) commands: Vec<Command>,
    dropped: BTreeMap<ObjectId, ObjectIdentity>,
    /// The objects that the statement first set out to drop, before their dependents were added.
    roots: Option<BTreeSet<ObjectId>>,
    /// The objects that have a normal dependency on a dropped one.
    dependents: BTreeSet<ObjectId>,
}

/// The catalog writes of one DDL command. A CREATE SCHEMA statement may contain several commands.
#[derive(Default)]
pub(super) struct Writes {
    pub created: BTreeSet<ObjectId>,
    /// For each system catalog, the first object whose row was written.
    pub first: BTreeMap<Oid, ObjectId>,
    /// The last object whose comment was written or deleted.
    pub commented: Option<ObjectId>,
}

/// The effects of a statement, as event triggers read them.
#[derive(Default)]
pub struct DdlEffects {
    commands: Vec<Command>,
    /// The rows of `pg_event_trigger_dropped_objects`.
    pub dropped: Vec<Row>,
    /// The table that is about to be rewritten, and the code of the reason.
    pub rewrite: Option<(Oid, i32)>,
}

impl DdlEffects {
    /// Returns the effects for a `table_rewrite` event.
    pub fn of_rewrite(table: Oid, reason: i32) -> Self {
        Self { rewrite: Some((table, reason)), ..Self::default() }
    }

    /// The rows of `pg_event_trigger_ddl_commands`, with the present names. Objects that a trigger has dropped are left out.
    pub fn commands(&self, catalog: &Catalog, eval: &EvalContext) -> Result<Vec<Row>> {
        self.commands.iter().filter_map(|command| command.row(catalog, eval).transpose()).collect()
    }
}

impl DdlTransaction<'_> {
    /// Runs `write`, which writes or deletes a catalog row. Its effects are recorded for event triggers if a journal is
    /// being kept.
    pub(crate) fn journaled(&mut self, key: ObjectKey, write: impl FnOnce(&mut Self) -> Result<()>) -> Result<()> {
        let Some(journal) = self.journal else { return write(self) };
        let before = self.catalog.clone();
        write(self)?;
        journal.borrow_mut().note_row(key, &before, &self.catalog, self.context.eval)
    }

    /// Notes the objects that are about to be dropped: the first ones, and those that depend on them.
    pub(crate) fn note_drop(&self, roots: impl Iterator<Item = Target>, dependents: impl Iterator<Item = Target>) {
        let Some(journal) = self.journal else { return };
        let mut journal = journal.borrow_mut();
        let object = |target| parts::of_target(&self.catalog, target);
        let roots: Vec<Target> = roots.collect();
        journal.roots.get_or_insert_with(|| roots.iter().copied().filter_map(object).collect());
        // Outside DROP the roots are dependents of a column or a constraint, except for the sequence of a column.
        let cascaded = roots.into_iter().filter(|root| !matches!(root, Target::Sequence(_)));
        journal.dependents.extend(cascaded.chain(dependents).filter_map(object));
    }
}

impl Journal {
    /// An empty journal for a statement.
    pub(crate) fn new(statement: &Ddl) -> Self {
        Self { tag: statement.tag(), ..Self::default() }
    }

    /// Forgets the effects of a statement that has been undone and starts again.
    pub(crate) fn clear(&mut self) {
        *self = Self { tag: std::mem::take(&mut self.tag), ..Self::default() };
    }

    fn note_row(&mut self, key: ObjectKey, before: &Catalog, after: &Catalog, eval: &EvalContext) -> Result<()> {
        if key.kind == ObjectKind::Comment {
            self.writes.commented = Some((key.oid, key.object, key.sub));
        }
        let new = parts::of_row(after, key);
        if let Some(own) = new.first() {
            self.writes.first.entry(own.0).or_insert(*own);
        }
        let old = BTreeSet::from_iter(parts::of_row(before, key));
        let new = BTreeSet::from_iter(new);
        for object in new.difference(&old) {
            if self.dropped.remove(object).is_none() {
                self.writes.created.insert(*object);
            }
        }
        for object in old.difference(&new) {
            let (class, oid, column) = *object;
            // The columns of a dropped relation are not listed.
            if !self.writes.created.remove(object) && (column == 0 || !new.is_empty()) {
                let identity = Address { catalog: before, eval, class, oid, column }.identity()?;
                self.dropped.extend(identity.map(|identity| (*object, identity)));
            }
        }
        self.dependents.extend(parts::with_normal_dependency(before, key.oid));
        Ok(())
    }

    /// The effects of the statement, which has ended. The objects that it names come first among the dropped ones.
    pub(crate) fn finish(self, statement: &Ddl) -> DdlEffects {
        let mut named = Vec::new();
        let mut others = Vec::new();
        let optional = |text: Option<&str>| text.map_or(Datum::Null, Datum::text);
        let array = |items: &[String]| Array::unchecked_list(DataType::TEXT, items.iter().map(Datum::text).collect());
        // No cascade has reached the rule of a view that the statement names.
        let roots = self.dropped.iter().filter(|(object, identity)| self.is_named(statement, **object, identity));
        let own_rules: BTreeSet<ObjectId> = roots.map(|(object, _)| parts::rule(object.1)).collect();
        for (object, identity) in &self.dropped {
            let is_named = self.is_named(statement, *object, identity);
            let rows = if is_named { &mut named } else { &mut others };
            rows.push(vec![
                Datum::Oid(object.0),
                Datum::Oid(object.1),
                Datum::Int4(object.2),
                Datum::Bool(is_named),
                Datum::Bool(!is_named && self.dependents.contains(object) && !own_rules.contains(object)),
                Datum::Bool(identity.schema.as_deref() == Some("pg_temp")),
                Datum::text(&identity.kind),
                optional(identity.schema.as_deref()),
                optional(identity.name.as_deref().filter(|_| object.2 == 0)),
                Datum::text(&identity.text),
                array(&identity.names),
                array(&identity.arguments),
            ]);
        }
        named.append(&mut others);
        DdlEffects { commands: self.commands, dropped: named, rewrite: None }
    }

    /// Whether the statement itself asks for an object to be dropped: the column `original`.
    fn is_named(&self, statement: &Ddl, object: ObjectId, identity: &ObjectIdentity) -> bool {
        let (of, _, column) = object;
        let last = identity.names.last();
        match statement {
            Ddl::Drop(drop) if matches!(drop.kind, ast::ObjectKind::Index | ast::ObjectKind::Subscription) => {
                let mut names = drop.objects.iter().filter_map(|address| crate::name_of(address).ok());
                names.any(|name| identity.name.as_ref() == Some(&name.name))
            }
            Ddl::Drop(_) | Ddl::DropOwned(_) => self.roots.as_ref().is_some_and(|roots| roots.contains(&object)),
            Ddl::AlterTable(alter) => alter.actions.iter().any(|action| match action {
                TableAction::DropColumn { name, .. } => column != 0 && last == Some(&name.name),
                TableAction::DropConstraint { name, .. } => of == class::CONSTRAINT && last == Some(&name.name),
                TableAction::AlterColumn {
                    name,
                    action: ColumnAction::SetDefault(_) | ColumnAction::DropExpression { .. },
                } => of == class::DEFAULT && last == Some(&name.name),
                TableAction::AlterColumn { action: ColumnAction::SetNotNull(false), .. } => of == class::CONSTRAINT,
                _ => false,
            }),
            Ddl::AlterType(_) => column != 0,
            _ => true,
        }
    }
}
