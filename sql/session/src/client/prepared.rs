//! The prepared statements of the extended query protocol: Parse, Describe and Close.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_syntax::ast::{Ddl, Dml, ParsedStatement, RowSource, Statement, TransactionControl};
use alluvium_types::DataType;

use super::Session;
use crate::plans::cache::{KeyRef, MAX_TEXT_BYTES};
use crate::plans::kinds::{current_of, is_plannable, plannable, with_filter};
use crate::plans::prepared::{
    Described, DescribedPlan, NamedStatement, Prepared, duplicate_statement, hinted_types, missing_statement,
};
use crate::routines::nested::call::procedure_columns;
use crate::runner::by_sql::name_statement;
use crate::runner::description::DescriptionAttempt;
use crate::runner::planning::keep_known;

impl Session {
    /// Parses and, where the statement has a plan, plans one statement. `hints` are the client's
    /// parameter types, zero for unspecified ones.
    pub(crate) fn prepare_parsed(&mut self, parsed: Option<ParsedStatement>, hints: &[u32]) -> Result<Prepared> {
        let hints = hinted_types(hints, &self.context.eval_context())?;
        let Some(parsed) = parsed else { return Ok(Prepared::new(None)) };
        if is_plannable(&parsed.ast) {
            return self.runner()?.prepare(parsed, &hints);
        }
        let mut columns = self.utility_columns(&parsed)?;
        let mut described_plan = None;
        let parameters = match inner_query(&parsed.ast)? {
            Some(inner) => {
                let plan = self.runner()?.make_plan(&parsed.part(inner), &hints)?;
                // WHERE CURRENT OF.
                if matches!(parsed.ast, Statement::Dml(_)) {
                    columns = plan.columns();
                } else if matches!(parsed.ast, Statement::Call(_)) {
                    columns = procedure_columns(&*plan.procedure()?);
                }
                described_plan = Some(DescribedPlan::from(&plan));
                plan.planned.parameters.clone()
            }
            None => hints.iter().map(|hint| hint.unwrap_or(DataType::TEXT)).collect(),
        };
        Ok(Prepared { parameters, columns, described_plan, ..Prepared::new(Some(parsed)) })
    }

    /// Returns a statement from the plan cache, if preparing it again would give the same result.
    pub(crate) fn known(&mut self, text: &str, types: &[u32], internal: bool) -> Result<Option<Arc<Prepared>>> {
        if text.len() > MAX_TEXT_BYTES {
            return Ok(None);
        }
        let environment = self.context.environment();
        let key = KeyRef { text, types, internal, environment: &environment };
        let Some(prepared) = self.context.server.plans.get(key) else { return Ok(None) };
        self.check_acceptable(prepared.parsed.as_ref().map(|parsed| &parsed.ast))?;
        if prepared.dependencies.is_some() {
            // As in planning: the catalog is read in a transaction.
            self.transaction()?;
            if !prepared.still_means(&environment, &*self.context.held_catalog()?) {
                return Ok(None);
            }
        }
        Ok(Some(prepared))
    }

    /// Handles a Parse message from the plan cache, without parsing or planning. It may wait for table locks. If this
    /// returns false, the caller must use `Session::prepare`.
    pub fn prepare_known(&mut self, name: &str, text: &str, hints: &[u32]) -> Result<bool> {
        if self.is_taken(name) || !self.context.is_catalog_at_hand() {
            return Ok(false);
        }
        let mut attempt = DescriptionAttempt::begin(&self.context);
        let named = if let Some(prepared) = self.known(text, hints, false)? {
            name_statement(&self.context, prepared, false)
        } else if may_use_template(name)
            && let Some(instance) = self.find_instance(text, hints)?
        {
            let prepared = instance.template.prepared.clone();
            NamedStatement { instance: Some(instance), ..name_statement(&self.context, prepared, false) }
        } else {
            return Ok(false);
        };
        if !self.lock_description(&named.prepared, &mut attempt)? {
            return Ok(false);
        }
        self.keep_statement(name, named)?;
        Ok(true)
    }

    /// Handles a Parse message. It keeps a statement under a name; the unnamed one (empty) is replaced silently.
    /// The tables that the statement names stay locked until the transaction ends.
    pub fn prepare(&mut self, name: &str, text: &str, hints: &[u32]) -> Result<()> {
        if self.is_taken(name) {
            return Err(duplicate_statement(name));
        }
        if name.is_empty() {
            self.close_statement(name);
        }
        let mut attempt = DescriptionAttempt::begin(&self.context);
        let prepared = loop {
            if let Some(known) = self.known(text, hints, false)? {
                if self.lock_description(&known, &mut attempt)? {
                    return self.keep_statement(name, name_statement(&self.context, known, false));
                }
            } else {
                let fresh = self.prepare_text(text, hints)?;
                if self.lock_description(&fresh, &mut attempt)? {
                    break Arc::new(fresh);
                }
            }
        };
        let mut named = name_statement(&self.context, prepared.clone(), false);
        if !keep_known(&self.context, text, hints, false, &prepared) && may_use_template(name) && prepared.has_plan() {
            if prepared.parameters.is_empty() {
                self.keep_template(&prepared)?;
            } else {
                // The plan with which a template must agree depends on the values of the parameters.
                named.example_hints = Some(hints.into());
            }
        }
        self.keep_statement(name, named)
    }

    /// Parses and plans the text of a Parse message.
    fn prepare_text(&mut self, text: &str, hints: &[u32]) -> Result<Prepared> {
        let mut parsed = self.parse_script(text)?;
        if parsed.len() > 1 {
            return Err(SqlError::new(
                SqlState::SYNTAX_ERROR,
                "cannot insert multiple commands into a prepared statement",
            ));
        }
        let parsed = parsed.pop();
        self.check_acceptable(parsed.as_ref().map(|parsed| &parsed.ast))?;
        self.prepare_parsed(parsed, hints)
    }

    /// Calls [`Runner::lock_description`](crate::runner::Runner::lock_description), unless the statement has no plan.
    fn lock_description(&mut self, prepared: &Prepared, attempt: &mut DescriptionAttempt) -> Result<bool> {
        // A statement such as BEGIN or ROLLBACK is prepared without a transaction.
        if prepared.described_plan.is_none() {
            return Ok(true);
        }
        self.runner()?.lock_description(prepared, attempt)
    }

    fn keep_statement(&mut self, name: &str, statement: NamedStatement) -> Result<()> {
        match name {
            "" => {
                self.unnamed_statement = Some(Arc::new(statement));
                self.unplanned_unnamed = None;
            }
            name => {
                self.context.check_room_to_keep()?;
                self.context.connection.named_statements.lock().insert(name.to_owned(), statement);
            }
        }
        Ok(())
    }

    /// Whether a statement other than the unnamed one has this name.
    fn is_taken(&self, name: &str) -> bool {
        !name.is_empty() && self.context.connection.named_statements.lock().contains_key(name)
    }

    /// Returns a prepared statement by name. Fails with 26000 when there is none.
    pub fn statement(&self, name: &str) -> Result<Arc<Prepared>> {
        self.named_statement(name).map(|named| named.prepared.clone())
    }

    #[inline]
    pub(crate) fn named_statement(&self, name: &str) -> Result<Arc<NamedStatement>> {
        let found = match name {
            "" => self.unnamed_statement.clone(),
            name => self.context.connection.named_statements.lock().get(name).cloned(),
        };
        found.ok_or_else(|| missing_statement(name))
    }

    /// Handles a Describe message for a statement. It may block if [`Session::must_plan`] holds.
    pub fn describe_statement(&mut self, name: &str) -> Result<Described> {
        if self.must_plan(name) {
            self.plan_unnamed()?;
        }
        self.statement(name).map(|prepared| Described {
            columns: self.borrowed_columns(&prepared).unwrap_or_else(|| prepared.columns.clone()),
            ..prepared.describe()
        })
    }

    /// Handles a Close message for a statement. A missing statement is not an error.
    pub fn close_statement(&mut self, name: &str) {
        match name {
            "" => {
                self.unnamed_statement = None;
                self.unplanned_unnamed = None;
            }
            name => self.context.connection.named_statements.lock().remove(name),
        }
    }

    /// Executes DEALLOCATE ALL, which keeps the unnamed statement.
    pub(crate) fn close_statements(&mut self) {
        self.context.connection.named_statements.lock().clear();
    }

    /// Fails with 25P02 in a failed transaction block, unless the statement ends the block.
    pub(crate) fn check_acceptable(&self, statement: Option<&Statement>) -> Result<()> {
        use TransactionControl::{Begin, Commit, Release, Rollback, RollbackTo};
        match statement {
            Some(Statement::Transaction(Begin { .. })) => self.check_block(),
            Some(Statement::Transaction(Release(_))) if self.is_loss_untold() => Ok(()),
            // A lost block has its own rule for ROLLBACK TO, which holds however often the request has been lost.
            Some(Statement::Transaction(RollbackTo(_))) if self.refuses_statements && self.loss.is_none() => {
                self.check_not_failed()
            }
            None | Some(Statement::Transaction(Commit { .. } | Rollback { .. } | RollbackTo(_))) => Ok(()),
            Some(Statement::Unsupported(found))
                if found.feature == alluvium_syntax::ast::Unsupported::PREPARE_TRANSACTION =>
            {
                Ok(())
            }
            Some(_) => self.check_not_failed(),
        }
    }

    /// Parses a query string.
    pub fn parse_script(&self, text: &str) -> Result<Vec<ParsedStatement>> {
        alluvium_syntax::parse(text)
    }
}

/// Returns whether a template may serve a Parse message. A named statement runs many times, so it gets its own plan.
fn may_use_template(name: &str) -> bool {
    name.is_empty()
}

/// Returns the query or data change inside a utility statement, which determines the statement's parameters. For UPDATE
/// or DELETE WHERE CURRENT OF, this is the statement without its WHERE clause.
fn inner_query(statement: &Statement) -> Result<Option<Dml>> {
    Ok(match statement {
        Statement::Explain(explain) => match &explain.statement {
            inner @ Statement::Dml(_) => plannable(inner).cloned(),
            inner => inner_query(inner)?,
        },
        Statement::Declare(declare) => Some(Dml::Query(declare.query.clone())),
        Statement::Call(call) => Some(alluvium_planner::binder::procedure_query(call)),
        Statement::Dml(dml) if current_of(dml).is_some() => Some(with_filter(dml, None)),
        // Without parameters, the query is planned only when the statement runs.
        Statement::Ddl(ddl)
            if let Ddl::CreateTableAs(create) = &**ddl
                && let RowSource::Query(query) = &create.source
                && alluvium_syntax::has_parameters(query)? =>
        {
            if create.materialized {
                let message = "materialized views may not be defined using bound parameters";
                return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
            }
            Some(Dml::Query(query.clone()))
        }
        _ => None,
    })
}
