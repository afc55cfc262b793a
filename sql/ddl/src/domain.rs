//! CREATE DOMAIN and ALTER DOMAIN. What stands behind the type is what may stand behind a column's type, so it is read as a
//! column of that type.

use std::sync::Arc;

use sqlparser::ast::{ColumnDef, ColumnOption, Statement};

use super::CommandTag;
use super::create_table::{column_type, default_of};
use super::expression::{rename_column, without_parentheses};
use super::syntax::Words;
use super::work::{Work, identifier, qualified};
use crate::binder::{ScalarColumns, bind_scalar};
use crate::catalog::object::Object;
use crate::catalog::{Check, CustomType, CustomTypeKind, Domain, Table, class};
use crate::error::{Result, SqlError, SqlState};
use crate::plan::Expr;
use crate::store::TableLockMode;
use crate::types::DataType;

/// `CREATE DOMAIN name [ AS ] type [ DEFAULT … ] [ NOT NULL ] [ CHECK (…) ] …`
pub(super) fn create(work: &mut Work<'_>, words: &mut Words) -> Result<CommandTag> {
    let name = qualified(&words.qualified()?, work)?;
    words.take(&["as"]);
    let column = column(&words.rest())?;
    let schema = work.creation_schema(&name)?;
    work.lock_name(schema, &name.name)?;
    work.require_new_type_name(schema, &name.name)?;
    let data_type = column_type(work, &column.data_type, &name.name)?;
    if data_type.custom != 0 {
        let over = if data_type.is_domain() { "a domain over a domain" } else { "a domain over an enum" };
        return Err(SqlError::unsupported(over));
    }
    let mut domain =
        Domain { data_type, not_null: false, default: None, checks: Vec::new(), program: Default::default() };
    add_options(work, &mut domain, &name.name, &column)?;
    let (oid, owner) = (work.allocate_oid()?, work.context.role);
    sort_checks(&mut domain);
    let kind = CustomTypeKind::Domain(domain);
    work.put(Object::Type(CustomType { oid, schema, name: name.name, owner, kind, privileges: Vec::new() }))?;
    Ok(CommandTag("CREATE DOMAIN".into()))
}

/// What is written as a type and its options.
fn column(text: &str) -> Result<ColumnDef> {
    let mut statements = crate::parser::parse(&format!("CREATE TABLE domain (value {text})"))?;
    match statements.pop().map(|statement| statement.ast) {
        Some(Statement::CreateTable(mut create)) if create.columns.len() == 1 && create.constraints.is_empty() => {
            Ok(create.columns.remove(0))
        }
        _ => Err(SqlError::new(SqlState::SYNTAX_ERROR, "syntax error in the definition of a domain")),
    }
}

/// Adds DEFAULT, NOT NULL and CHECK.
fn add_options(work: &Work<'_>, domain: &mut Domain, name: &str, column: &ColumnDef) -> Result<()> {
    let mut nullable = None;
    let conflicting = || SqlError::new(SqlState::SYNTAX_ERROR, "conflicting NULL/NOT NULL constraints");
    for option in &column.options {
        match &option.option {
            ColumnOption::Null | ColumnOption::NotNull => {
                let null = matches!(option.option, ColumnOption::Null);
                if nullable.replace(null).is_some_and(|known| known != null) {
                    return Err(conflicting());
                }
                domain.not_null = !null;
            }
            ColumnOption::Default(expr) => {
                if domain.default.is_some() {
                    return Err(SqlError::new(SqlState::SYNTAX_ERROR, "multiple default expressions"));
                }
                domain.default = default_of(work, expr, domain.data_type)?;
                check_default(work, domain, name)?;
            }
            ColumnOption::Check(check) => {
                let expression = work.text_to_keep(without_parentheses(&check.expr))?;
                require_condition(work, domain, &expression)?;
                let given = option.name.as_ref().map(identifier);
                if let Some(given) = given.as_ref().filter(|given| domain.checks.iter().any(|c| c.name == **given)) {
                    let message = format!("constraint \"{given}\" for domain \"{name}\" already exists");
                    return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message));
                }
                let name = given.unwrap_or_else(|| free_name(domain, name));
                domain.checks.push(Check { oid: work.allocate_oid()?, name, expression, not_valid: false });
            }
            ColumnOption::Collation(collation) => {
                let found = super::create_table::column_collation(collation, domain.data_type)?;
                if found.is_some_and(|oid| !crate::catalog::collation::is_by_bytes(oid)) {
                    return Err(SqlError::unsupported("a language's collation of a domain"));
                }
            }
            other => {
                let kind = match other {
                    ColumnOption::PrimaryKey(_) => "primary key constraints",
                    ColumnOption::Unique(_) => "unique constraints",
                    ColumnOption::ForeignKey(_) => "foreign key constraints",
                    other => return Err(SqlError::unsupported(format!("option \"{other}\" of a domain"))),
                };
                return Err(SqlError::new(SqlState::SYNTAX_ERROR, format!("{kind} not possible for domains")));
            }
        }
    }
    Ok(())
}

/// Conditions are tested in the order of their names.
fn sort_checks(domain: &mut Domain) {
    domain.checks.sort_by(|a, b| a.name.cmp(&b.name));
}

/// `name_check`, with a number where it is taken.
fn free_name(domain: &Domain, name: &str) -> String {
    let taken = |name: &String| domain.checks.iter().any(|check| check.name == *name);
    let names = std::iter::once(format!("{name}_check")).chain((1..).map(|number| format!("{name}_check{number}")));
    names.into_iter().find(|name| !taken(name)).expect("the numbers do not end")
}

fn check_default(work: &Work<'_>, domain: &Domain, name: &str) -> Result<()> {
    domain.default.iter().try_for_each(|text| work.check_default(text, name, domain.data_type).map(drop))
}

/// Refuses a condition over VALUE that is not boolean.
fn require_condition(work: &Work<'_>, domain: &Domain, text: &str) -> Result<()> {
    let columns = [("value".to_owned(), domain.data_type)];
    let columns = ScalarColumns { relation: "", columns: &columns };
    let found = bind_scalar(text, columns, None, &work.plan_context())?.data_type();
    if found.same_type(DataType::BOOL) {
        return Ok(());
    }
    let message = format!("argument of CHECK must be type boolean, not type {}", found.name());
    Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message))
}

/// ALTER DOMAIN.
pub(super) fn alter(work: &mut Work<'_>, words: &mut Words) -> Result<CommandTag> {
    let tag = CommandTag("ALTER DOMAIN".into());
    let name = qualified(&words.qualified()?, work)?;
    let old = work.lock_own_type(&name, "a domain", TableLockMode::AccessExclusive)?;
    let mut new = CustomType::clone(&old);
    let CustomTypeKind::Domain(domain) = &mut new.kind else {
        let message = format!("{} is not a domain", work.shown_type(old.oid));
        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
    };
    if super::custom_type::alter(work, words, &old)?.is_some() {
        return Ok(tag);
    }
    let missing = |constraint: &str| format!("constraint \"{constraint}\" of domain \"{}\" does not exist", old.name);
    let undefined = |constraint: &str| SqlError::new(SqlState::UNDEFINED_OBJECT, missing(constraint));
    if words.take(&["set", "default"]) {
        let expr = crate::parser::parse_expression(&words.rest())?;
        domain.default = default_of(work, &expr, domain.data_type)?;
        check_default(work, domain, &old.name)?;
    } else if words.take(&["drop", "default"]) {
        words.expect_end()?;
        domain.default = None;
    } else if words.take(&["set", "not", "null"]) {
        words.expect_end()?;
        domain.not_null = true;
        work.validate_domain(&old, None)?;
    } else if words.take(&["drop", "not", "null"]) {
        words.expect_end()?;
        domain.not_null = false;
    } else if words.take(&["add"]) {
        let mut text = words.rest();
        let not_valid = text.to_uppercase().ends_with(" NOT VALID");
        if not_valid {
            text.truncate(text.len() - " NOT VALID".len());
        }
        let known = domain.checks.len();
        let added = column(&format!("int {text}"))?;
        if !matches!(added.options.as_slice(), [only] if matches!(only.option, ColumnOption::Check(_))) {
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, "ALTER DOMAIN ADD takes one CHECK constraint"));
        }
        add_options(work, domain, &old.name, &added)?;
        for check in &mut domain.checks[known..] {
            check.not_valid = not_valid;
            if !not_valid {
                work.validate_domain(&old, Some(&check.expression))?;
            }
        }
    } else if words.take(&["validate", "constraint"]) {
        let constraint = words.name()?;
        words.expect_end()?;
        let check = domain.checks.iter_mut().find(|check| check.name == constraint);
        let check = check.ok_or_else(|| undefined(&constraint))?;
        work.validate_domain(&old, Some(&check.expression))?;
        check.not_valid = false;
    } else if words.take(&["drop", "constraint"]) {
        let if_exists = words.take(&["if", "exists"]);
        let constraint = words.name()?;
        words.take_any(&["cascade", "restrict"]);
        words.expect_end()?;
        match domain.checks.iter().position(|check| check.name == constraint) {
            Some(at) => {
                let check = domain.checks.remove(at);
                work.delete_comments(class::CONSTRAINT, check.oid)?;
            }
            None if if_exists => work.notice(SqlState::SUCCESSFUL_COMPLETION, missing(&constraint) + ", skipping"),
            None => return Err(undefined(&constraint)),
        }
    } else if words.take(&["rename", "constraint"]) {
        let from = words.name()?;
        words.expect(&["to"])?;
        let to = words.name()?;
        words.expect_end()?;
        let check = domain.checks.iter_mut().find(|check| check.name == from);
        check.ok_or_else(|| undefined(&from))?.name = to;
    } else {
        return Err(words.error());
    }
    sort_checks(domain);
    work.put(Object::Type(new))?;
    Ok(tag)
}

impl Work<'_> {
    /// Looks at what columns of a domain hold before it gets another rule: a condition over VALUE, or NOT NULL.
    fn validate_domain(&mut self, domain: &CustomType, condition: Option<&str>) -> Result<()> {
        let tables: Vec<Arc<Table>> = self.catalog.tables_using_type(domain.oid).cloned().collect();
        for table in &tables {
            self.lock(table.oid, TableLockMode::Share)?;
        }
        // A table may have got new trees while its lock was waited for.
        self.refresh()?;
        let tables: Vec<Arc<Table>> = self.catalog.tables_using_type(domain.oid).cloned().collect();
        self.next_layer()?;
        for table in &tables {
            for (at, column) in table.live_columns().filter(|(_, column)| column.data_type.custom == domain.oid) {
                let Some(condition) = condition else {
                    self.validate_not_null(table, at)?;
                    continue;
                };
                let text = rename_column(condition, "value", &column.name)?;
                if self.has_row(table, Expr::Not(Box::new(self.bind(&text, Some(table), None)?)))? {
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
