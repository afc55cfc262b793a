//! CREATE DOMAIN and ALTER DOMAIN.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::persistence::object::Object;
use alluvium_catalog::stored::{Definition, Dependency};
use alluvium_catalog::{Check, Column, CustomType, CustomTypeKind, Domain, NotNull, Table, class};
use alluvium_executor::table::require_immutable;
use alluvium_planner::binder::{ScalarColumns, bind_scalar};
use alluvium_planner::plan::Expr;
use alluvium_syntax::ast::{AlterDomain, Constraint, ConstraintKind, CreateDomain, DomainAction, Ident};
use alluvium_types::{DataType, DomainScope};

use crate::expression::domain_scope;
use crate::tables::create_table::column_type;
use crate::transaction::{DdlTransaction, generated_name, qualified};

/// `CREATE DOMAIN name [ AS ] type [ DEFAULT … ] [ NOT NULL ] [ CHECK (…) ] …`
pub(crate) fn create(work: &mut DdlTransaction<'_>, statement: &CreateDomain) -> Result<()> {
    let name = qualified(&statement.name, work)?;
    let schema = work.claim_type_name(&name)?;
    let data_type = column_type(work, &statement.data_type, &name.name)?;
    if data_type.base.is_signature_only() {
        let message = format!("\"{}\" is not a valid base type for a domain", data_type.builtin_name());
        return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
    }
    if data_type.scope == DomainScope::NestedArrays {
        return Err(SqlError::unsupported("a domain over an array of a domain over an array"));
    }
    let collation = work.declared_collation(statement.qualifiers.collation.as_ref(), data_type)?;
    let mut domain =
        Domain { data_type, collation, not_null: None, default: None, checks: Vec::new(), program: Default::default() };
    add_constraints(work, &mut domain, schema, &name.name, &statement.qualifiers.constraints)?;
    let has_default = statement.qualifiers.constraints.iter().any(|own| matches!(own.kind, ConstraintKind::Default(_)));
    if let Some(base) = work.catalog.custom_type(data_type.custom).and_then(|found| found.domain())
        && data_type.is_domain()
        && !has_default
    {
        domain.default.clone_from(&base.default);
    }
    let oid = work.allocate_oid_in(schema)?;
    let owner = work.context.creator;
    sort_checks(&mut domain);
    let kind = CustomTypeKind::Domain(domain);
    work.put(Object::Type(CustomType { oid, schema, name: name.name, owner, kind, privileges: Vec::new() }))?;
    Ok(())
}

/// Adds DEFAULT, NOT NULL and CHECK.
fn add_constraints(
    work: &mut DdlTransaction<'_>,
    domain: &mut Domain,
    schema: alluvium_catalog::Oid,
    name: &str,
    constraints: &[Constraint],
) -> Result<()> {
    let mut nullable = None;
    for constraint in constraints {
        let invalid = |message: &str| Err(work.place(SqlError::new(SqlState::SYNTAX_ERROR, message), constraint.pos));
        if constraint.attributes.no_inherit {
            let kind = if matches!(constraint.kind, ConstraintKind::Check(_)) { "check" } else { "not-null" };
            let message = format!("{kind} constraints for domains cannot be marked NO INHERIT");
            return Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message));
        }
        let given = constraint.name.as_ref().map(|given| given.name.clone());
        if let Some(given) = given.as_ref().filter(|given| has_constraint(domain, given)) {
            let message = format!("constraint \"{given}\" for domain \"{name}\" already exists");
            return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message));
        }
        match &constraint.kind {
            ConstraintKind::Null | ConstraintKind::NotNull(_) => {
                let null = constraint.kind == ConstraintKind::Null;
                if nullable.replace(null).is_some_and(|known| known != null) {
                    return invalid("conflicting NULL/NOT NULL constraints");
                }
                if domain.not_null.is_some() {
                    let message = "redundant NOT NULL constraint definition";
                    return Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message));
                }
                if !null {
                    let is_written = |candidate: &str| {
                        constraints.iter().flat_map(|other| &other.name).any(|other| other.name == candidate)
                    };
                    let name = given.unwrap_or_else(|| not_null_name(work, schema, name, &is_written));
                    domain.not_null = Some(NotNull::new(work.allocate_oid_in(schema)?, name));
                }
            }
            ConstraintKind::Default(expr) => {
                if domain.default.is_some() {
                    return invalid("multiple default expressions");
                }
                domain.default = work.define_default(expr, name, domain.data_type)?;
            }
            ConstraintKind::Check(condition) => {
                // PostgreSQL gives no positions in the condition.
                let source = std::mem::take(&mut work.source);
                let defined = work.define_domain_check(condition, domain.data_type);
                work.source = source;
                let expression = defined?;
                bind_condition(work, domain, &expression)?;
                let name = given.unwrap_or_else(|| free_name(domain, name));
                let not_valid = constraint.attributes.not_valid;
                domain.checks.push(Check {
                    oid: work.allocate_oid_in(schema)?,
                    name,
                    expression,
                    not_valid,
                    not_enforced: false,
                });
            }
            ConstraintKind::Key(key) if key.primary => {
                return invalid("primary key constraints not possible for domains");
            }
            ConstraintKind::Key(_) | ConstraintKind::UsingIndex { .. } => {
                return invalid("unique constraints not possible for domains");
            }
            ConstraintKind::ForeignKey(_) => return invalid("foreign key constraints not possible for domains"),
            ConstraintKind::Exclusion(_) => return invalid("exclusion constraints not possible for domains"),
            ConstraintKind::Identity { .. } | ConstraintKind::Generated { .. } => {
                return Err(SqlError::unsupported("GENERATED in a domain"));
            }
        }
    }
    Ok(())
}

/// Sorts a domain's checks by name, which is the order in which they are tested.
fn sort_checks(domain: &mut Domain) {
    domain.checks.sort_by(|a, b| a.name.cmp(&b.name));
}

fn has_constraint(domain: &Domain, name: &str) -> bool {
    domain.constraints().any(|(_, own)| own == name)
}

/// Returns the default name of a domain's NOT NULL constraint. `is_written` finds the names that the statement gives to
/// other constraints.
fn not_null_name(
    work: &DdlTransaction<'_>,
    schema: alluvium_catalog::Oid,
    domain: &str,
    is_written: &dyn Fn(&str) -> bool,
) -> String {
    generated_name(domain, "", "not_null", |name| !is_written(name) && !work.catalog.has_constraint_in(schema, name))
}

/// `name_check`, with a number where it is taken.
fn free_name(domain: &Domain, name: &str) -> String {
    let taken = |name: &String| has_constraint(domain, name);
    let names = std::iter::once(format!("{name}_check")).chain((1..).map(|number| format!("{name}_check{number}")));
    names.into_iter().find(|name| !taken(name)).expect("the numbers do not end")
}

/// Binds a condition over VALUE. Fails if its collations conflict.
pub(crate) fn bind_condition(work: &DdlTransaction<'_>, domain: &Domain, condition: &Definition) -> Result<Expr> {
    let columns = domain_scope(domain.data_type);
    let columns = ScalarColumns { relation: "", columns: &columns };
    bind_scalar(&condition.expression(None)?, columns, &[], Some(DataType::BOOL), &work.plan_context())
}

/// ALTER DOMAIN.
pub(crate) fn alter(work: &mut DdlTransaction<'_>, statement: &AlterDomain) -> Result<()> {
    let name = qualified(&statement.name, work)?;
    let old = work.lock_own_domain(&name)?;
    let mut new = CustomType::clone(&old);
    let CustomTypeKind::Domain(domain) = &mut new.kind else { return Err(SqlError::internal("a domain is expected")) };
    let missing = |name: &Ident| format!("constraint \"{}\" of domain \"{}\" does not exist", name.name, old.name);
    let position = |domain: &Domain, name: &Ident| {
        let found = domain.checks.iter().position(|check| check.name == name.name);
        found.ok_or_else(|| SqlError::new(SqlState::UNDEFINED_OBJECT, missing(name)))
    };
    if matches!(statement.action, DomainAction::SetNotNull(true) | DomainAction::AddConstraint(_)) {
        refuse_index_casts(work, &old)?;
    }
    match &statement.action {
        DomainAction::SetDefault(value) => {
            domain.default =
                value.as_ref().map_or(Ok(None), |value| work.define_default(value, &old.name, domain.data_type))?;
        }
        DomainAction::SetNotNull(true) if domain.not_null.is_some() => {}
        DomainAction::SetNotNull(true) => {
            let name = not_null_name(work, old.schema, &old.name, &|_| false);
            domain.not_null = Some(NotNull::new(work.allocate_oid_in(old.schema)?, name));
            work.validate_domain(&old, None)?;
        }
        DomainAction::SetNotNull(false) => {
            if let Some(dropped) = domain.not_null.take() {
                work.delete_comments(class::CONSTRAINT, dropped.oid)?;
            }
        }
        DomainAction::AddConstraint(constraint) if let Some(enforced) = constraint.attributes.enforced => {
            let message = format!("CHECK constraints cannot be marked {}ENFORCED", if enforced { "" } else { "NOT " });
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        DomainAction::AddConstraint(constraint) if matches!(constraint.kind, ConstraintKind::NotNull(_)) => {
            if constraint.attributes.not_valid || constraint.attributes.no_inherit {
                let attribute = if constraint.attributes.not_valid { "NOT VALID" } else { "NO INHERIT" };
                let message = format!("NOT NULL constraints cannot be marked {attribute}");
                return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
            }
            if domain.not_null.is_none() {
                add_constraints(work, domain, old.schema, &old.name, std::slice::from_ref(&**constraint))?;
                work.validate_domain(&old, None)?;
            }
        }
        DomainAction::AddConstraint(constraint) => {
            add_constraints(work, domain, old.schema, &old.name, std::slice::from_ref(&**constraint))?;
            if let Some(check) = domain.checks.last().filter(|check| !check.not_valid) {
                work.validate_domain(&old, Some(&check.expression))?;
            }
        }
        DomainAction::ValidateConstraint(name) => {
            if domain.not_null.as_ref().is_some_and(|own| own.name == name.name) {
                let message =
                    format!("constraint \"{}\" of domain \"{}\" is not a check constraint", name.name, old.name);
                return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
            }
            let at = position(domain, name)?;
            work.validate_domain(&old, Some(&domain.checks[at].expression))?;
            domain.checks[at].not_valid = false;
        }
        DomainAction::DropConstraint { name, .. }
            if let Some(dropped) = domain.not_null.take_if(|own| own.name == name.name) =>
        {
            work.delete_comments(class::CONSTRAINT, dropped.oid)?;
        }
        DomainAction::DropConstraint { if_exists, name, .. } => match position(domain, name) {
            Err(_) if *if_exists => work.notice(SqlState::SUCCESSFUL_COMPLETION, missing(name) + ", skipping"),
            at => work.delete_comments(class::CONSTRAINT, domain.checks.remove(at?).oid)?,
        },
        DomainAction::RenameConstraint { from, to } => {
            if has_constraint(domain, &from.name) && has_constraint(domain, &to.name) {
                let message =
                    format!("constraint \"{}\" for domain {} already exists", to.name, work.shown_type(old.oid));
                return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message));
            }
            if let Some(own) = domain.not_null.as_mut().filter(|own| own.name == from.name) {
                own.name.clone_from(&to.name);
            } else {
                let at = position(domain, from)?;
                domain.checks[at].name.clone_from(&to.name);
            }
        }
    }
    sort_checks(domain);
    work.put(Object::Type(new))?;
    Ok(())
}

impl DdlTransaction<'_> {
    /// Validates the existing values in columns of a domain against a new constraint. The constraint is a condition
    /// over VALUE, or NOT NULL.
    pub(crate) fn validate_domain(&mut self, domain: &CustomType, condition: Option<&Definition>) -> Result<()> {
        let tables: Vec<Arc<Table>> = self.tables_containing(domain.oid).cloned().collect();
        // A writer that passed the statement could store a value that obeys the condition only at its time or in its session.
        let bound = condition.zip(domain.domain()).map(|(condition, own)| bind_condition(self, own, condition));
        let is_mutable = bound.transpose()?.is_some_and(|bound| require_immutable(&bound, "check").is_err());
        for table in &tables {
            if is_mutable && !table.tree.is_temporary() {
                self.lock_in_queue(table.oid, TableLockMode::Share)?;
            }
            self.lock(table.oid, TableLockMode::Share)?;
        }
        // A table may have got new trees while its lock was waited for.
        self.refresh()?;
        let tables: Vec<Arc<Table>> = self.tables_containing(domain.oid).cloned().collect();
        tables.iter().for_each(|table| self.note_scanned(table.oid));
        self.next_step_at_newest()?;
        let catalog = Arc::clone(&self.catalog);
        let is_of_domain = |column: &Column| {
            let mut chain = std::iter::successors(Some(column.data_type), |above| catalog.base_of_domain(*above));
            chain.any(|found| found.is_domain() && found.custom == domain.oid)
        };
        for table in &tables {
            self.refuse_stored_values(domain.oid, table, |column| !is_of_domain(column))?;
            for (at, column) in table.live_columns().filter(|(_, column)| is_of_domain(column)) {
                let Some(condition) = condition else {
                    let expr = Box::new(Expr::Column { index: at, data_type: column.data_type });
                    if self.has_row(table, Expr::IsNull { expr, negated: false })? {
                        let message =
                            format!("column \"{}\" of table \"{}\" contains null values", column.name, table.name);
                        return Err(SqlError::new(SqlState::NOT_NULL_VIOLATION, message)
                            .of_table(table.schema, &table.name)
                            .with_column(column.name.clone()));
                    }
                    continue;
                };
                // The table's row, in which only this column has a name.
                let mut row: Vec<_> = table.columns.iter().map(|column| (String::new(), column.data_type)).collect();
                row[at] = ("value".to_owned(), column.data_type.beneath());
                let columns = ScalarColumns { relation: "", columns: &row };
                let collations =
                    vec![domain.domain().and_then(|own| self.catalog.type_collation(own.data_type)); row.len()];
                let expr = condition.expression(None)?;
                let obeys = bind_scalar(&expr, columns, &collations, Some(DataType::BOOL), &self.plan_context())?;
                if self.has_row(table, Expr::Not(Box::new(obeys)))? {
                    let message = format!(
                        "column \"{}\" of table \"{}\" contains values that violate the new constraint",
                        column.name, table.name
                    );
                    return Err(SqlError::new(SqlState::CHECK_VIOLATION, message)
                        .of_table(table.schema, &table.name)
                        .with_column(column.name.clone()));
                }
            }
        }
        Ok(())
    }
}

/// 0A000 if an index casts to a domain, or to one over it. The entry of a row is computed again when the row is deleted, so a
/// stricter domain would make that fail.
fn refuse_index_casts(work: &DdlTransaction<'_>, domain: &CustomType) -> Result<()> {
    let catalog = &work.catalog;
    let casts = |on: &Dependency| {
        let Dependency::Type(oid) = on else { return false };
        catalog.objects_in(catalog.type_of_oid(*oid)).contains(&domain.oid)
    };
    let mut indexes = catalog.tables().flat_map(|table| &table.indexes);
    let Some(index) = indexes.find(|index| index.definitions().any(|found| found.dependencies().iter().any(casts)))
    else {
        return Ok(());
    };
    Err(SqlError::unsupported("a new constraint on a domain that an index casts to")
        .with_hint(format!("Drop the index \"{}\" first.", index.name)))
}
