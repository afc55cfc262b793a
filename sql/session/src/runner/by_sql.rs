//! PREPARE, EXECUTE and DEALLOCATE. The statements that SQL prepares belong to the session's context, where routines find them.
//! Those of the protocol stay in the session, so that Parse and Bind take no mutex.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_planner::binder::{VariableValues, Variables, data_type_of};
use alluvium_syntax::ast::{
    CreateTableAs, Ddl, Dml, Execute, Expr, Literal, ParsedStatement, Pos, Prepare, Query, QueryBody, RowSource,
    Select, Statement, Target,
};
use alluvium_types::cast::{CastContext, can_cast, cast};
use alluvium_types::{DataType, Datum, Row};

use super::Runner;
use super::description::DescriptionAttempt;
use crate::context::SessionContext;
use crate::plans::kinds::{current_of, is_plannable};
use crate::plans::prepared::{NamedStatement, Prepared, duplicate_statement, hinted_types};

impl Runner {
    /// Executes PREPARE.
    pub(crate) fn prepare_by_sql(&self, prepare: &Prepare, parsed: &ParsedStatement) -> Result<()> {
        let context = &self.context;
        let name = &prepare.name.name;
        let body = parsed.part(prepare.body.clone());
        if current_of(&prepare.body).is_some() {
            return Err(SqlError::unsupported("PREPARE of a statement with WHERE CURRENT OF"));
        }
        if !is_plannable(&body.ast) {
            return Err(SqlError::unsupported("PREPARE of a change to a system catalog"));
        }
        let eval = context.eval_context();
        let path = context.search_path();
        let declared = prepare.types.iter().map(|name| data_type_of(name, &eval, &path).map(DataType::declared_oid));
        let hints = hinted_types(&declared.collect::<Result<Vec<_>>>()?, &eval)?;
        if context.connection.named_statements.lock().contains_key(name) {
            return Err(duplicate_statement(name));
        }
        let mut attempt = DescriptionAttempt::begin(context);
        let prepared = loop {
            let prepared = self.prepare(body.clone(), &hints)?;
            if self.lock_description(&prepared, &mut attempt)? {
                break prepared;
            }
        };
        let statement = name_statement(context, Arc::new(prepared), true);
        context.check_room_to_keep()?;
        context.connection.named_statements.lock().insert(name.clone(), statement);
        Ok(())
    }

    /// CREATE TABLE AS EXECUTE: the prepared query, with the values as constants. Returns the command tag.
    pub(crate) fn create_table_as_execute(
        &self,
        create: &CreateTableAs,
        prepared: &Prepared,
        values: &Arc<[Datum]>,
    ) -> Result<String> {
        let Some(ParsedStatement { ast: Statement::Dml(Dml::Query(query)), source, .. }) = &prepared.parsed else {
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, "prepared statement is not a SELECT"));
        };
        let mut create = create.clone();
        create.source = RowSource::Query(query.clone());
        let names = Variables::of_arguments("", &vec![None; values.len()]);
        let given = VariableValues { variables: &names, types: &prepared.parameters, values, source };
        let statement = Ddl::CreateTableAs(create);
        self.execute_ddl(&statement, "", Some(given))
    }

    /// The values that an EXECUTE gives to the parameters of its statement.
    pub(crate) fn execute_values(
        &self,
        prepared: &Prepared,
        execute: &Execute,
        parsed: &ParsedStatement,
    ) -> Result<Arc<[Datum]>> {
        // Only a Parse message can prepare such a statement.
        if !prepared.has_plan() {
            return Err(SqlError::unsupported("EXECUTE of a utility statement or an empty query"));
        }
        let given = execute.arguments.len();
        let wanted = prepared.parameters.len();
        if given != wanted {
            let message = format!("wrong number of parameters for prepared statement \"{}\"", execute.name.name);
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message)
                .with_detail(format!("Expected {wanted} parameters but got {given}.")));
        }
        let values = self.execute_arguments(&execute.arguments, &prepared.parameters, parsed)?;
        prepared.check_domains(&values, &self.context.eval_context())?;
        Ok(values)
    }

    /// Values of EXECUTE's arguments, coerced to the parameters' types as in an assignment.
    fn execute_arguments(
        &self,
        arguments: &[Expr],
        types: &[DataType],
        parsed: &ParsedStatement,
    ) -> Result<Arc<[Datum]>> {
        if arguments.is_empty() {
            return Ok(Arc::from([]));
        }
        // A string or NULL is of whatever type is wanted.
        let unknown = |argument: &Expr| match argument.as_literal() {
            Some(Literal::String(text)) => Some(Datum::text(text)),
            Some(Literal::Null) => Some(Datum::Null),
            _ => None,
        };
        let targets = arguments.iter().map(|argument| Target { expr: argument.clone(), alias: None }).collect();
        let query = Query::new(QueryBody::Select(Box::new(Select { targets, ..Select::default() })), Pos::NONE);
        let prepared = self.prepare(parsed.part(Dml::Query(Box::new(query))), &[])?;
        if !prepared.parameters.is_empty() {
            return Err(SqlError::new(SqlState::UNDEFINED_PARAMETER, "there is no parameter $1"));
        }
        let eval = self.context.eval_context();
        let plan = self.locked_plan(&prepared, &[])?;
        let mut row = Row::new();
        self.start(&plan, Arc::from([]), eval.clone())?.next(&mut row)?;
        let columns = &plan.planned.plan.columns;
        let coerce = |(position, to): (usize, &DataType)| {
            let value = &row[position];
            let column = &columns[position];
            let argument = &arguments[position];
            match unknown(argument) {
                Some(Datum::Text(text)) => return alluvium_types::text::parse(&text, *to, &eval),
                Some(_) => return Ok(Datum::Null),
                None => {}
            }
            if !can_cast(column.data_type, *to, CastContext::Assignment) {
                let to = to.name(&self.context.eval_context());
                let from = column.data_type.name(&self.context.eval_context());
                let message =
                    format!("parameter ${} of type {from} cannot be coerced to the expected type {to}", position + 1);
                return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message)
                    .with_hint("You will need to rewrite or cast the expression."));
            }
            cast(value, column.data_type, *to, false, &eval)
        };
        types.iter().enumerate().map(coerce).collect()
    }
}

pub(crate) fn name_statement(context: &SessionContext, prepared: Arc<Prepared>, from_sql: bool) -> NamedStatement {
    NamedStatement {
        prepared,
        prepared_us: (context.server.clock)(),
        from_sql,
        runs: Arc::default(),
        instance: None,
        example_hints: None,
        decision: Default::default(),
    }
}
