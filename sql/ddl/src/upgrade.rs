//! Upgrade from catalog format 1: definitions that are stored as written are bound once.
//!
//! No row of a table and no index entry changes. A definition that does not bind stays as it is, and works or fails as before.

use std::sync::Arc;

use super::evaluate::scope;
use super::expression::domain_scope;
use super::transaction::DdlTransaction;
use super::{DdlContext, in_statement};
use crate::binder::{Definer, ScalarColumns};
use crate::catalog::object::Object;
use crate::catalog::stored::Definition;
use crate::catalog::{BOOTSTRAP_ROLE_OID, CustomType, CustomTypeKind, Oid, Table, View};
use crate::error::{Result, SqlError};
use crate::functions::EvalContext;
use crate::planner::PlanContext;
use crate::types::{DataType, TypeLookup};

/// For definitions that each session has evaluated with its own settings. They are read in those of the database.
const BY_SESSION: Definer = Definer { role: BOOTSTRAP_ROLE_OID, upgrades: true };
/// For those that were always evaluated in UTC with default settings. Index entries and stored values depend on that.
const DETACHED: Definer = Definer { role: BOOTSTRAP_ROLE_OID, upgrades: false };

/// Binds the unbound definitions of a database that has no sessions. The context has the database's settings.
/// Returns a message for each that does not bind.
pub fn bind_stored_definitions(context: &DdlContext<'_>) -> Result<Vec<String>> {
    in_statement(context, |work| {
        let (catalog, mut failures) = (Arc::clone(&work.catalog), Vec::new());
        let mut objects = Vec::new();
        objects.extend(catalog.custom_types().map(|custom| Object::Type(CustomType::clone(custom))));
        objects.extend(catalog.tables().map(|table| Object::Table(Table::clone(table))));
        objects.extend(catalog.views().map(|view| Object::View(View::clone(view))));
        for mut object in objects.into_iter().filter(Object::has_unbound_definition) {
            let mut upgrade = Upgrade { work, failures: &mut failures };
            match &mut object {
                Object::Type(custom) => upgrade.domain(custom),
                Object::Table(table) => upgrade.table(table),
                Object::View(view) => upgrade.query(&mut view.query, (view.schema, &view.name)),
                _ => {}
            }
            work.put(object)?;
        }
        Ok(failures)
    })
}

/// The schema and name of the object that has a definition.
type Owner<'a> = (Oid, &'a str);

struct Upgrade<'a, 'w> {
    work: &'a DdlTransaction<'w>,
    failures: &'a mut Vec<String>,
}

impl Upgrade<'_, '_> {
    /// Replaces a definition by what `bind` makes of it.
    fn replace(
        &mut self,
        definition: &mut Definition,
        (schema, name): Owner<'_>,
        definer: Definer,
        bind: impl FnOnce(&Definition, &PlanContext<'_>) -> Result<Definition>,
    ) {
        if definition.is_bound() {
            return;
        }
        let catalog = &self.work.catalog;
        // Format 1 qualified nearly all names. The rest is looked for beside the object, and then in the default path.
        let search_path = [catalog.schema_name(schema).unwrap_or_default(), "public"].map(str::to_owned);
        let types: Arc<dyn TypeLookup> = catalog.clone();
        let mut eval = EvalContext::detached_with(Some(types));
        if definer.upgrades {
            let usual = self.work.context.eval;
            eval.formats = usual.formats.now().for_input().into();
        }
        let eval = Arc::new(eval);
        match bind(definition, &PlanContext { search_path: &search_path, eval, ..self.work.plan_context() }) {
            Ok(bound) => *definition = bound,
            Err(error) => self.failures.push(format!("{}: {error}", catalog.qualified_name(schema, name))),
        }
    }

    fn query(&mut self, definition: &mut Definition, owner: Owner<'_>) {
        self.replace(definition, owner, BY_SESSION, |old, context| {
            let bound = BY_SESSION.query(&*old.query(&context.catalog)?, context)?;
            // The old text is given up only if the new one binds too.
            let again = BY_SESSION.query(&*bound.query(&context.catalog)?, context)?;
            if again.dependencies() != bound.dependencies() {
                return Err(SqlError::internal("the bound query refers to other objects when it is read back"));
            }
            Ok(bound)
        });
    }

    fn default(&mut self, default: &mut Option<Definition>, owner: Owner<'_>, data_type: DataType) {
        let Some(default) = default else { return };
        let columns = ScalarColumns { relation: "", columns: &[] };
        self.replace(default, owner, BY_SESSION, |old, context| {
            BY_SESSION.expression(&old.expression(None)?, columns, Some(data_type), context)
        });
    }

    fn domain(&mut self, custom: &mut CustomType) {
        let CustomTypeKind::Domain(domain) = &mut custom.kind else { return };
        let owner = (custom.schema, custom.name.as_str());
        self.default(&mut domain.default, owner, domain.data_type);
        let columns = ScalarColumns { relation: "", columns: &domain_scope(domain.data_type) };
        for check in &mut domain.checks {
            self.replace(&mut check.expression, owner, DETACHED, |old, context| {
                DETACHED.expression(&old.expression(None)?, columns, None, context)
            });
        }
    }

    fn table(&mut self, table: &mut Table) {
        let (row, name) = (scope(table), table.name.clone());
        let (owner, columns) = ((table.schema, name.as_str()), ScalarColumns { relation: &name, columns: &row });
        let over_row = |upgrade: &mut Self, definer: Definer, definition: &mut Definition, target: Option<DataType>| {
            upgrade.replace(definition, owner, definer, |old, context| {
                definer.expression(&old.expression(None)?, columns, target, context)
            });
        };
        for column in &mut table.columns {
            self.default(&mut column.default, owner, column.data_type);
            if let Some(generated) = &mut column.generated {
                over_row(self, DETACHED, generated, Some(column.data_type.beneath()));
            }
        }
        table.checks.iter_mut().for_each(|check| over_row(self, BY_SESSION, &mut check.expression, None));
        for index in table.indexes.iter_mut().map(Arc::make_mut) {
            for key in &mut index.expressions {
                over_row(self, DETACHED, &mut key.definition, Some(key.data_type));
            }
            index.predicate.iter_mut().for_each(|predicate| over_row(self, DETACHED, predicate, None));
        }
        if let Some(view) = &mut table.materialized {
            self.query(&mut view.query, owner);
        }
    }
}
