//! The verification of the valid constraints of tables. NOT NULL and ordinary unique keys are verified with the rows and indexes.
//!
//! The rows are read without policies, and the caller may lack the privilege to read them. A finding therefore names the constraint,
//! but has neither a value nor the message of an error. A user's code runs as the table's owner.

use std::cell::Cell;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{Direction, KeyRange};
use alluvium_catalog::reach::ReachesCatalog;
use alluvium_catalog::stored::Definition;
use alluvium_catalog::{Catalog, Check, ForeignKey, Index, Oid, Table};
use alluvium_planner::binder::{ScalarColumns, bind_scalar};
use alluvium_planner::plan::{Expr, columns_of, parts_of};
use alluvium_planner::stored::{bind, detached_context};
use alluvium_planner::{PlanContext, partition_levels};
use alluvium_types::cast::{is_immutable, is_object};
use alluvium_types::functions::{EvalContext, Reach, Volatility};
use alluvium_types::{BaseType, Category, DataType, Datum, Row};

use super::{ConsistencyCheck, Problems};
use crate::RowExpressions;
use crate::table::{Exclusion, ForeignKeyAccess, IndexAccess, RowCodec, RunContext};

/// A constraint that the rows of one table must obey.
enum Rule<'c> {
    Check(&'c Check),
    ForeignKey(&'c ForeignKey),
    /// A deferrable unique key or an exclusion constraint, whose index can hold rows that conflict.
    Index(&'c Arc<Index>),
    PartitionBound,
    /// A check of a domain, for the values of that domain within a column.
    DomainCheck {
        column: usize,
        domain: Oid,
        base: DataType,
        check: &'c Check,
    },
    /// NOT NULL of the domain that is the type of the column at this position.
    DomainNotNull(usize),
}

/// The result of the verification of a rule.
enum Verdict {
    Holds,
    Violated,
    /// The rule has not been verified, for the reason in this sentence.
    Unverified(&'static str),
}

/// The verdict for a NULL that a domain rejects. As in PostgreSQL, a value that already has the domain's type is stored without a check,
/// and an outer join or an empty subquery gives such a NULL.
const REJECTED_NULL: Verdict =
    Verdict::Unverified("The column has a NULL, which an outer join or a subquery can store in spite of the domain.");

impl ConsistencyCheck<'_> {
    /// Adds a problem for each valid constraint of some tables that a row violates.
    pub(super) fn check_constraints(
        &self,
        catalog: &Arc<Catalog>,
        database: &str,
        tables: &[Arc<Table>],
        problems: &mut Problems,
    ) -> Result<()> {
        if !self.eval.caller()?.checks_constraints() {
            let message = "constraints are not verified, because alluvium.check_constraints is off";
            (self.notify)(SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message));
            return Ok(());
        }
        let eval = &Arc::new(EvalContext::detached_with(Some(catalog.clone())));
        // A partitioned table has no rows, and each of its partitions has all its constraints.
        for table in tables.iter().filter(|table| !table.is_partitioned()) {
            let verifier = Verifier { check: self, catalog, table, eval };
            for (name, rule) in rules_of(table, catalog) {
                if problems.is_full() {
                    return Ok(());
                }
                let mut report = |problem| problems.add(database, Some(&table.name), None, problem);
                let skip = |reason: String| {
                    let message = format!("{name} of relation \"{}\" was not verified", table.name);
                    (self.notify)(SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message).with_detail(reason));
                };
                match verifier.verify(&rule) {
                    Ok(Verdict::Holds) => {}
                    Ok(Verdict::Violated) => report(format!("{name} is violated by some row"))?,
                    Ok(Verdict::Unverified(reason)) => skip(reason.to_owned()),
                    Err(error) => match &error.code()[..2] {
                        // These classes concern the call as a whole, as a cancel or a lack of memory does.
                        "08" | "40" | "53" | "55" | "57" | "58" | "72" => return Err(error),
                        // These come from the search path, the privileges and the restrictions under which a function runs here.
                        "0A" | "25" | "3F" | "42" => skip(format!("It fails here with SQLSTATE {}.", error.code())),
                        _ => report(format!("{name} fails for some row with SQLSTATE {}", error.code()))?,
                    },
                }
            }
        }
        Ok(())
    }
}

/// Returns the valid rules of a table, each with its name in messages.
fn rules_of<'c>(table: &'c Table, catalog: &'c Catalog) -> Vec<(String, Rule<'c>)> {
    let mut rules = Vec::new();
    for check in table.checks.iter().filter(|check| !check.not_valid && !check.not_enforced) {
        rules.push((format!("check constraint \"{}\"", check.name), Rule::Check(check)));
    }
    for key in table.foreign_keys.iter().filter(|key| !key.not_valid && !key.not_enforced) {
        rules.push((format!("foreign key constraint \"{}\"", key.name), Rule::ForeignKey(key)));
    }
    for index in table.indexes.iter().filter(|index| index.is_checked_later() && index.is_complete()) {
        let kind = if index.is_exclusion() { "exclusion" } else { "unique" };
        rules.push((format!("{kind} constraint \"{}\"", index.name), Rule::Index(index)));
    }
    rules.extend(table.is_partition().then(|| ("partition constraint".to_owned(), Rule::PartitionBound)));
    for (column, own) in table.live_columns() {
        for oid in catalog.objects_in([own.data_type]) {
            let Some(domain) = catalog.custom_type(oid).and_then(|found| found.domain()) else { continue };
            let name = |constraint: &str| format!("domain constraint \"{constraint}\" on column \"{}\"", own.name);
            for check in domain.checks.iter().filter(|check| !check.not_valid) {
                rules.push((
                    name(&check.name),
                    Rule::DomainCheck { column, domain: oid, base: domain.data_type, check },
                ));
            }
            if let Some(not_null) = domain.not_null.as_ref().filter(|_| judges_null(table, column, oid, catalog)) {
                rules.push((name(&not_null.name), Rule::DomainNotNull(column)));
            }
        }
    }
    rules
}

/// Returns whether a NULL in a column must obey a domain. No domain is asked about the NULLs that an outer join leaves in a
/// materialized view, nor about those that fill the gaps of an array or a new attribute.
fn judges_null(table: &Table, column: usize, domain: Oid, catalog: &Catalog) -> bool {
    let mut chain =
        std::iter::successors(Some(table.columns[column].data_type), |above| catalog.base_of_domain(*above));
    table.materialized.is_none() && chain.any(|found| found.is_domain() && found.custom == domain)
}

/// Verifies the rules of one table.
struct Verifier<'a> {
    check: &'a ConsistencyCheck<'a>,
    catalog: &'a Arc<Catalog>,
    table: &'a Arc<Table>,
    /// A context that has no session, and so cannot run a user's code.
    eval: &'a Arc<EvalContext>,
}

impl Verifier<'_> {
    fn verify(&self, rule: &Rule<'_>) -> Result<Verdict> {
        let is_deferrable = match rule {
            Rule::ForeignKey(key) => key.deferral.is_deferrable(),
            Rule::Index(index) => index.deferral.is_deferrable(),
            _ => false,
        };
        if is_deferrable && self.check.has_deferred_checks {
            return Ok(Verdict::Unverified("The transaction has deferred checks."));
        }
        match *rule {
            Rule::Check(check) => {
                let condition = [bind(&check.expression, self.table, Some(DataType::BOOL), self.eval)?.1];
                self.verify_rows(&condition, &Vec::from_iter(columns_of(&condition)), &obeys)
            }
            Rule::ForeignKey(key) => self.verify_foreign_key(key),
            Rule::Index(index) => self.verify_index(index),
            Rule::PartitionBound => self.verify_bound(),
            Rule::DomainNotNull(column) => {
                let has_no_null = self.all_rows(&[column], &mut |row| Ok(!row[column].is_null()))?;
                Ok(if has_no_null { Verdict::Holds } else { REJECTED_NULL })
            }
            Rule::DomainCheck { column, domain, base, check } => {
                let columns = ScalarColumns { relation: "", columns: &[("value".to_owned(), base)] };
                let expr = check.expression.expression(None)?;
                let condition = bind_scalar(&expr, columns, &[], Some(DataType::BOOL), &detached_context(self.eval))?;
                let judges_null = judges_null(self.table, column, domain, self.catalog);
                let has_rejected_null = Cell::new(false);
                let verdict = self.verify_rows(&[condition], &[column], &|condition, row| {
                    let mut values = self.values_of_domain(domain, &row[column], self.table.columns[column].data_type);
                    values.retain(|value| judges_null || !value.is_null());
                    for value in values {
                        match obeys(condition, std::slice::from_ref(value))? {
                            true => {}
                            false if value.is_null() => has_rejected_null.set(true),
                            false => return Ok(false),
                        }
                    }
                    Ok(true)
                })?;
                Ok(if matches!(verdict, Verdict::Holds) && has_rejected_null.get() { REJECTED_NULL } else { verdict })
            }
        }
    }

    fn verify_foreign_key(&self, key: &ForeignKey) -> Result<Verdict> {
        let parent =
            self.catalog.table(key.parent).ok_or_else(|| SqlError::internal("a referenced table is missing"))?;
        let access = ForeignKeyAccess::new(key, self.table, parent, self.eval)?;
        let outcome = access.validate(&self.run_context(parent, self.eval), self.check.store, self.catalog, |check| {
            self.all_rows(&key.columns, &mut |row| check(row).map(|()| true)).map(drop)
        });
        match outcome {
            Err(error) if error.state() == SqlState::FOREIGN_KEY_VIOLATION => Ok(Verdict::Violated),
            outcome => outcome.map(|()| Verdict::Holds),
        }
    }

    fn verify_index(&self, index: &Arc<Index>) -> Result<Verdict> {
        self.run(index.definitions().any(Definition::may_run_code), &|eval| {
            let context = self.run_context(self.table, eval);
            Ok(match index.is_exclusion() {
                true => Exclusion::new(self.table, index, eval)?.first_violation(&context, eval)?.is_none(),
                false => IndexAccess::new(self.table, index, eval).find_duplicate(&context, KeyRange::ALL)?.is_none(),
            })
        })
    }

    fn verify_bound(&self) -> Result<Verdict> {
        let context = PlanContext { catalog: Arc::clone(self.catalog), ..detached_context(self.eval) };
        let levels = partition_levels(self.table, &context)?;
        let exprs: Vec<Expr> = levels.iter().flat_map(|level| level.key.iter().cloned()).collect();
        self.verify_rows(&exprs, &Vec::from_iter(columns_of(&exprs)), &|compiled, row| {
            let mut values = (0..exprs.len()).map(|at| compiled.evaluate(at, row));
            levels.iter().try_fold(true, |all, level| {
                let key = values.by_ref().take(level.key.len()).collect::<Result<Row>>()?;
                Ok(all && level.partitions.route(&key)? == Some(level.partition))
            })
        })
    }

    /// Tests all rows. `test` gets the compiled `exprs`, and a row that has the values of `columns`.
    fn verify_rows(
        &self,
        exprs: &[Expr],
        columns: &[usize],
        test: &dyn Fn(&RowExpressions, &[Datum]) -> Result<bool>,
    ) -> Result<Verdict> {
        if !parts_of(exprs).all(is_repeatable) {
            return Ok(Verdict::Unverified("Its result does not depend on the row alone."));
        }
        self.run(parts_of(exprs).any(may_run_code), &|eval| {
            let compiled = RowExpressions::new(exprs, eval)?;
            self.all_rows(columns, &mut |row| test(&compiled, row))
        })
    }

    /// Runs a test, as the table's owner if it may run a user's code.
    fn run(&self, has_code: bool, test: &dyn Fn(&Arc<EvalContext>) -> Result<bool>) -> Result<Verdict> {
        let mut holds = false;
        if !has_code {
            holds = test(self.eval)?;
        } else if self.catalog.database_oid() == self.check.catalog.database_oid() {
            let eval = Arc::new(self.check.eval.clone());
            (self.check.as_owner)(self.table.owner, &mut || test(&eval).map(|found| holds = found))?;
        } else {
            return Ok(Verdict::Unverified("It may call functions of another database."));
        }
        Ok(if holds { Verdict::Holds } else { Verdict::Violated })
    }

    /// Returns whether all rows pass a test, which reads only `columns`.
    fn all_rows(&self, columns: &[usize], test: &mut dyn FnMut(&Row) -> Result<bool>) -> Result<bool> {
        let statement = self.check.statement;
        let codec = RowCodec::new(self.table);
        let decoders = codec.decoders(columns, &[]);
        let mut row = vec![Datum::Null; self.table.columns.len()];
        let mut cursor = statement.scan(self.table.tree, KeyRange::ALL, Direction::Forward)?;
        while cursor.advance()? {
            statement.interrupt().check()?;
            let reader = codec.reader(cursor.value())?;
            for decoder in &decoders {
                row[decoder.column] = decoder.read(&reader, statement)?;
            }
            if !test(&row)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns the values of a domain within a value, at any depth of arrays and rows.
    fn values_of_domain<'v>(&self, domain: Oid, whole: &'v Datum, data_type: DataType) -> Vec<&'v Datum> {
        let mut found = Vec::new();
        let mut open = vec![(whole, data_type)];
        while let Some((value, of)) = open.pop() {
            match (value, self.catalog.base_of_domain(of)) {
                (_, Some(_)) if of.custom == domain => found.push(value),
                (_, Some(base)) => open.push((value, base)),
                (Datum::Array(array), None) if let Some(element) = self.catalog.type_of_oid(of.custom) => {
                    open.extend(array.elements.iter().map(|item| (item, element)));
                }
                (Datum::Record(record), None) => {
                    let attributes = of.defining_object().and_then(|object| self.catalog.attributes(object));
                    open.extend(record.values.iter().zip(attributes.into_iter().flatten().map(|(.., of)| of)));
                }
                _ => {}
            }
        }
        found
    }

    fn run_context<'r>(&'r self, table: &'r Table, eval: &'r EvalContext) -> RunContext<'r> {
        let ConsistencyCheck { statement, work_mem_bytes, spill_space, .. } = self.check;
        RunContext { statement, table, eval, work_mem_bytes: *work_mem_bytes, spill_space, on_entry: &|| Ok(()) }
    }
}

fn obeys(condition: &RowExpressions, row: &[Datum]) -> Result<bool> {
    Ok(!matches!(condition.evaluate(0, row)?, Datum::Bool(false)))
}

/// Returns whether the topmost node of an expression may call a user's function, also in the check of a domain.
fn may_run_code(part: &Expr) -> bool {
    match part {
        Expr::Call { function, .. } | Expr::Quantified { operator: function, .. } if !function.is_builtin() => true,
        Expr::Call { .. } | Expr::Cast { .. } => part.data_type().custom != 0,
        _ => false,
    }
}

/// Returns whether the topmost node of an expression gives the result that it gave to the writer of the row. A built-in function
/// that is only STABLE does so, unless it asks the session, the clock, the time zone or the default text search configuration, or
/// may turn a value into [text that varies](has_varying_text).
fn is_repeatable(part: &Expr) -> bool {
    let varies = |expr: &Expr| {
        use BaseType::*;
        let base = expr.data_type().base;
        matches!(base, Date | Time | Timetz | Timestamp | Timestamptz | Interval | Tsvector | Tsquery)
            || is_object_name(base)
    };
    let mut has_varying_type = varies(part);
    let mut may_write_varying_text = false;
    part.for_each_child(&mut |child| {
        has_varying_type |= varies(child);
        may_write_varying_text |= has_varying_text(child.data_type());
    });
    match part {
        Expr::Call { function, .. } | Expr::Quantified { operator: function, .. } => match function.volatility() {
            _ if function.is_domain_cast() => true,
            _ if function.is_builtin() && function.reach() > Reach::Values => false,
            Volatility::Immutable => true,
            Volatility::Stable => function.is_builtin() && !has_varying_type && !may_write_varying_text,
            Volatility::Volatile => false,
        },
        // PostgreSQL declares the output of floats and of bytea immutable, although it reads settings.
        Expr::Cast { to, .. } if is_string(*to) && may_write_varying_text => false,
        Expr::Cast { expr, to, .. } => {
            let parses_varying_text = is_string(expr.data_type()) && has_varying_text(*to);
            // The cast of an enum or a domain is only STABLE because it reads the catalog.
            let has_custom_type = expr.data_type().custom != 0 || to.custom != 0;
            is_immutable(expr.data_type(), *to) || has_custom_type && !has_varying_type && !parses_varying_text
        }
        _ => true,
    }
}

/// Returns whether the text of a type may depend on an output setting, or on the names of objects. Rows and ranges may contain any type.
fn has_varying_text(data_type: DataType) -> bool {
    use BaseType::{Bytea, Cube, Float4, Float8, Money, Record};
    let base = data_type.base;
    matches!(base, Float4 | Float8 | Cube | Bytea | Money | Record)
        || matches!(base.info().category, Category::Geometric | Category::Range)
        || is_object_name(base)
}

/// Returns whether a type is written as the name of an object, as `regclass` is.
fn is_object_name(base: BaseType) -> bool {
    base != BaseType::Oid && is_object(base)
}

/// Returns whether a type is a string or an array of strings.
fn is_string(data_type: DataType) -> bool {
    data_type.base.info().category == Category::String
}
