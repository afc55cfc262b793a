//! Query strings, and the choice of a statement's production by its first keywords.
//!
//! Each production finds the end of its own statement. A semicolon inside `BEGIN ATOMIC … END` therefore ends no statement
//! of the query string.

use std::sync::Arc;

use alluvium_base::error::Result;

use crate::ast::{CreateTableAs, Ddl, Dml, ParsedStatement, Statement};
use crate::keyword::Kw;
use crate::parser::Parser;
use crate::token::Tk;

/// Parses a query string: any number of statements, with semicolons between them.
pub fn parse(text: &str) -> Result<Vec<ParsedStatement>> {
    let mut parser = Parser::new(text)?;
    let source: Arc<str> = Arc::from(text);
    let mut statements = Vec::new();
    loop {
        while parser.eat(Tk::Semicolon) {}
        if parser.at(Tk::End) {
            break;
        }
        let start = parser.pos();
        let ast = parser.statement()?;
        if !parser.at_statement_end() {
            return parser.unexpected();
        }
        let text = parser.text_since(start).to_owned();
        statements.push(ParsedStatement { ast, text, source: source.clone(), in_implicit_block: true });
    }
    if let [only] = statements.as_mut_slice() {
        only.in_implicit_block = false;
    }
    Ok(statements)
}

impl Parser<'_> {
    /// Parses one statement, without its semicolon.
    pub(crate) fn statement(&mut self) -> Result<Statement> {
        alluvium_base::supervision::descend()?;
        if self.at_dml() {
            return self.dml_statement();
        }
        let Some(keyword) = self.keyword() else { return self.unexpected() };
        match keyword {
            Kw::Commit | Kw::Rollback if self.at_offset(1, Kw::Prepared) => self.two_phase_statement(),
            Kw::Prepare if self.at_offset(1, (Kw::Transaction, Tk::String)) => self.two_phase_statement(),
            Kw::Abort | Kw::Begin | Kw::Commit | Kw::End | Kw::Release | Kw::Rollback | Kw::Savepoint | Kw::Start => {
                self.transaction_control().map(Statement::Transaction)
            }
            Kw::Set => self.set_statement(),
            Kw::Reset => self.reset_target().map(Statement::Reset),
            Kw::Show => self.show_statement(),
            Kw::Copy => self.copy_statement(),
            Kw::Declare => self.declare_statement(),
            Kw::Fetch | Kw::Move => self.fetch_statement(),
            Kw::Close => self.close_statement(),
            Kw::Prepare => self.prepare_statement(),
            Kw::Execute => self.execute().map(Statement::Execute),
            Kw::Deallocate => self.deallocate_statement(),
            Kw::Explain => self.explain_statement(),
            Kw::Listen | Kw::Unlisten | Kw::Notify => self.notification_statement(),
            Kw::Lock => self.lock_statement(),
            Kw::Discard => self.discard_statement(),
            Kw::Checkpoint => self.expect(Kw::Checkpoint).map(|()| Statement::Checkpoint),
            Kw::Call => self.procedure_call(),
            Kw::Do => self.do_statement(),
            _ => self.definition_statement(),
        }
    }

    /// Parses a query or a data change. `SELECT … INTO` is another spelling of CREATE TABLE AS.
    fn dml_statement(&mut self) -> Result<Statement> {
        Ok(match self.dml()? {
            Dml::Query(mut query) => match query.take_into() {
                Some(into) => {
                    let create = CreateTableAs::select_into(into.name, into.persistence, query);
                    Statement::Ddl(Box::new(Ddl::CreateTableAs(create)))
                }
                None => Statement::Dml(Dml::Query(query)),
            },
            change => Statement::Dml(change),
        })
    }

    /// Parses CREATE, ALTER, DROP and the other statements about objects of the catalog.
    fn definition_statement(&mut self) -> Result<Statement> {
        if let Some(ddl) = self.ddl()? {
            return Ok(Statement::Ddl(Box::new(ddl)));
        }
        let kind = if self.at_offset(1, [Kw::Or, Kw::Replace]) { 3 } else { 1 };
        Ok(match (self.keyword(), self.keyword_at(kind)) {
            (Some(Kw::Create), Some(Kw::Function | Kw::Procedure)) => {
                Statement::Ddl(Box::new(Ddl::CreateRoutine(self.create_routine()?)))
            }
            (Some(Kw::Alter), Some(Kw::Function | Kw::Procedure | Kw::Routine)) => {
                Statement::Ddl(Box::new(Ddl::AlterRoutine(self.alter_routine()?)))
            }
            (Some(Kw::Create), Some(Kw::Trigger | Kw::Constraint)) => {
                Statement::Ddl(Box::new(Ddl::CreateTrigger(self.create_trigger()?)))
            }
            (Some(Kw::Create), Some(Kw::Policy)) => Statement::Ddl(Box::new(Ddl::CreatePolicy(self.create_policy()?))),
            (Some(Kw::Alter), Some(Kw::Policy)) => Statement::Ddl(Box::new(Ddl::AlterPolicy(self.alter_policy()?))),
            _ => Statement::Unsupported(Box::new(self.unsupported_statement()?)),
        })
    }
}
