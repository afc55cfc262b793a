//! Dependencies of temporary objects on permanent ones that another session changes.
//!
//! `sql/catalog/src/temporary/assumptions.rs` has the rules.

use std::collections::BTreeSet;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::temporary::Repair;
use alluvium_catalog::{Catalog, Oid, Table};
use alluvium_syntax::ast::{Ddl, TableAction, TypeAction};

use super::Target;
use crate::transaction::DdlTransaction;
use crate::{DdlContext, in_statement};

/// Updates the session's temporary objects after another session has changed permanent objects that they depend on. A
/// rollback undoes the update, and the next statement repeats it.
pub fn repair_temporary_objects(context: &DdlContext<'_>) -> Result<()> {
    in_statement(context, |work| {
        let repairs = context.changes.lock().temporary().repairs(&work.catalog);
        let lost = repairs.iter().filter_map(|repair| match repair {
            Repair::Cascade(dependent) | Repair::Invalidate(dependent) => Some(*dependent),
            Repair::Disinherit { .. } | Repair::Reshape(_) | Repair::Disown { .. } => None,
        });
        let targets: Vec<Target> = work.targets_of(lost.collect()).into_iter().map(|(target, _)| target).collect();
        for object in targets.iter().map(|target| work.describe(*target)).collect::<BTreeSet<_>>() {
            work.warning(format!("dropping {object}: another session has dropped or altered an object that it uses"));
        }
        work.drop_targets(targets, true)?;
        for repair in repairs {
            if let Repair::Disown { object, heir } = repair {
                disown(work, object, heir)?;
            }
            let (Repair::Disinherit { table, .. } | Repair::Reshape(table)) = repair else { continue };
            let Some(table) = work.catalog.table(table).cloned() else { continue };
            if let Repair::Disinherit { parent, .. } = repair {
                let child = work.shown_name(table.oid);
                let altered = work.shown_name(parent);
                work.warning(format!("table {child} no longer inherits from {altered}, whose columns have changed"));
                work.disinherit(table.oid, parent)?;
            } else {
                work.put_table(Table::clone(&table))?;
            }
        }
        Ok(())
    })
}

/// Applies a [`Repair::Disown`], which gives an object to the role `heir` or else drops it. Does nothing if an earlier
/// repair has dropped the object.
fn disown(work: &mut DdlTransaction<'_>, object: Oid, heir: Option<Oid>) -> Result<()> {
    if let Some(heir) = heir {
        return work.give_object(object, heir);
    }
    let catalog = &work.catalog;
    let target = (catalog.custom_type(object).map(|_| Target::Type(object)))
        .or_else(|| catalog.function(object).map(|_| Target::Function(object)))
        .or_else(|| catalog.operator(object).map(|_| Target::Operator(object)))
        .or_else(|| Target::of(&catalog.relation_by_oid(object)?));
    let Some(target) = target else { return Ok(()) };
    work.warning(format!("dropping {}: another session has dropped the objects of its owner", work.describe(target)));
    work.drop_targets(vec![target], true)
}

/// Whether a statement asks to drop dependent objects.
fn cascades(statement: &Ddl) -> bool {
    match statement {
        Ddl::Drop(objects) => objects.cascade,
        Ddl::DropOwned(owners) => owners.cascade,
        Ddl::AlterTable(alter) => alter.actions.iter().any(|action| {
            matches!(
                action,
                TableAction::DropColumn { cascade: true, .. } | TableAction::DropConstraint { cascade: true, .. }
            )
        }),
        Ddl::AlterType(alter) => {
            matches!(&alter.action, TypeAction::Attributes(actions) if actions.iter().any(|(_, cascade)| *cascade))
        }
        _ => false,
    }
}

impl DdlTransaction<'_> {
    /// Refuses a statement that has broken temporary objects of other sessions on this compute. It began with the catalog `before`.
    pub fn protect_other_sessions(&self, statement: &Ddl, before: &Catalog) -> Result<()> {
        let context = self.context;
        // Any other statement only adds or renames objects, or runs nested ones, which are checked themselves.
        let may_break = matches!(statement, Ddl::Drop(_) | Ddl::DropOwned(_) | Ddl::AlterTable(_) | Ddl::AlterType(_));
        if !may_break || context.changes.lock().is_empty() {
            return Ok(());
        }
        let committed = context.manager.committed(context.database)?;
        let catalogs = [before, &*self.catalog, &*committed];
        for (object, repair) in context.manager.temporary().broken_by(catalogs, context.temporary.schema()) {
            match repair {
                Repair::Reshape(_) | Repair::Disown { .. } => {}
                Repair::Cascade(_) if cascades(statement) => {}
                Repair::Cascade(_) => {
                    let message = "cannot drop desired object(s) because other objects depend on them";
                    return Err(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
                        .with_detail(format!("{object} of another session depends on them"))
                        .with_hint("Use DROP ... CASCADE to drop the dependent objects too."));
                }
                Repair::Invalidate(_) | Repair::Disinherit { .. } => {
                    let message = format!("cannot alter an object that {object} of another session uses");
                    return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
                }
            }
        }
        Ok(())
    }
}
