//! CREATE and ALTER of functions and procedures.

use alluvium_base::error::Result;

use crate::ast::{
    AlterRoutine, BodyStatement, CreateRoutine, Expr, FunctionName, ObjectKind, ResultType, RoutineBody, RoutineOption,
    RoutineParameter, RoutineResult, RoutineVolatility,
};
use crate::keyword::Kw;
use crate::parser::Parser;
use crate::token::Tk;

const KINDS: [(Kw, ObjectKind); 3] =
    [(Kw::Function, ObjectKind::Function), (Kw::Procedure, ObjectKind::Procedure), (Kw::Routine, ObjectKind::Routine)];

impl Parser<'_> {
    /// Parses `CREATE [OR REPLACE] {FUNCTION | PROCEDURE} …`.
    pub(crate) fn create_routine(&mut self) -> Result<CreateRoutine> {
        self.expect(Kw::Create)?;
        let or_replace = self.eat([Kw::Or, Kw::Replace]);
        let kind = self.expect_one_of(&KINDS[..2])?;
        let name = self.function_name()?;
        let parameters = match self.eat([Tk::LParen, Tk::RParen]) {
            true => Vec::new(),
            false => self.parenthesized_list(Self::parameter_with_default)?,
        };
        let has_result = kind == ObjectKind::Function && !self.at_offset(1, Kw::Null);
        let returns = if has_result { self.after(Kw::Returns, Self::routine_result)? } else { None };
        let mut options = Vec::new();
        while let Some(option) = self.new_routine_option()? {
            options.push(option);
        }
        Ok(CreateRoutine { or_replace, kind, name, parameters, returns, options, body: self.routine_body()? })
    }

    /// Parses `ALTER {FUNCTION | PROCEDURE | ROUTINE} signature options [RESTRICT]`.
    pub(crate) fn alter_routine(&mut self) -> Result<AlterRoutine> {
        self.expect(Kw::Alter)?;
        let kind = self.expect_one_of(&KINDS)?;
        let signature = self.routine_signature()?;
        let mut options = Vec::new();
        while let Some(option) = self.routine_option()? {
            options.push(option);
        }
        if options.is_empty() {
            return self.unexpected();
        }
        self.eat(Kw::Restrict);
        Ok(AlterRoutine { kind, signature, options })
    }

    fn parameter_with_default(&mut self) -> Result<(RoutineParameter, Option<Expr>)> {
        let parameter = self.routine_parameter()?;
        let has_default = self.eat(Kw::Default) || self.eat(Tk::Eq);
        Ok((parameter, has_default.then(|| self.expr()).transpose()?))
    }

    fn routine_result(&mut self) -> Result<RoutineResult> {
        if self.eat(Kw::Table) {
            let column = |parser: &mut Self| Ok((parser.type_function_name()?, parser.result_type()?));
            return self.parenthesized_list(column).map(RoutineResult::Table);
        }
        Ok(RoutineResult::Type { set: self.eat(Kw::Setof), of: self.result_type()? })
    }

    fn result_type(&mut self) -> Result<ResultType> {
        self.type_or_column_type().map(|(name, of_column)| ResultType { name, of_column })
    }

    /// Parses an option of CREATE FUNCTION or CREATE PROCEDURE, if one comes next.
    fn new_routine_option(&mut self) -> Result<Option<RoutineOption>> {
        Ok(Some(if self.eat(Kw::As) {
            RoutineOption::As { definition: self.string()?, symbol: self.after(Tk::Comma, Self::string)? }
        } else if self.eat(Kw::Language) {
            RoutineOption::Language(self.name_or_string()?)
        } else if self.eat(Kw::Transform) {
            RoutineOption::Transform(self.list(|parser| {
                parser.expect([Kw::For, Kw::Type])?;
                parser.type_name()
            })?)
        } else if self.eat(Kw::Window) {
            RoutineOption::Window
        } else {
            return self.routine_option();
        }))
    }

    /// Parses a routine option that both CREATE and ALTER accept, if one comes next.
    fn routine_option(&mut self) -> Result<Option<RoutineOption>> {
        let volatilities = [
            (Kw::Immutable, RoutineVolatility::Immutable),
            (Kw::Stable, RoutineVolatility::Stable),
            (Kw::Volatile, RoutineVolatility::Volatile),
        ];
        let on_null_input = [Kw::On, Kw::Null, Kw::Input];
        Ok(Some(if let Some(volatility) = self.eat_one_of(&volatilities) {
            RoutineOption::Volatility(volatility)
        } else if self.eat(Kw::Strict) {
            RoutineOption::Strict(true)
        } else if self.eat(Kw::Returns) {
            self.expect((Kw::Null, on_null_input)).map(|()| RoutineOption::Strict(true))?
        } else if self.eat(Kw::Called) {
            self.expect(on_null_input).map(|()| RoutineOption::Strict(false))?
        } else if self.eat([Kw::External, Kw::Security]) || self.eat(Kw::Security) {
            RoutineOption::SecurityDefiner(self.expect_one_of(&[(Kw::Definer, true), (Kw::Invoker, false)])?)
        } else if self.eat(Kw::Leakproof) {
            RoutineOption::Leakproof(true)
        } else if self.eat(Kw::Not) {
            self.expect(Kw::Leakproof).map(|()| RoutineOption::Leakproof(false))?
        } else if self.eat(Kw::Cost) {
            RoutineOption::Cost(self.signed_number()?)
        } else if self.eat(Kw::Rows) {
            RoutineOption::Rows(self.signed_number()?)
        } else if self.eat(Kw::Support) {
            RoutineOption::Support(FunctionName(self.any_name()?))
        } else if self.eat(Kw::Parallel) {
            RoutineOption::Parallel(self.ident()?)
        } else if self.at(Kw::Set) || self.at(Kw::Reset) {
            RoutineOption::Setting(self.setting_clause()?)
        } else {
            return Ok(None);
        }))
    }

    fn routine_body(&mut self) -> Result<Option<RoutineBody>> {
        if !self.eat(Kw::Begin) {
            return Ok(self.after(Kw::Return, Self::expr)?.map(RoutineBody::Return));
        }
        self.expect(Kw::Atomic)?;
        let mut statements = Vec::new();
        while !self.eat(Kw::End) {
            match self.keyword() {
                Some(Kw::Begin) => return self.unexpected(),
                _ if self.at(Tk::Semicolon) => {}
                _ if self.eat(Kw::Return) => statements.push(BodyStatement::Return(self.expr()?)),
                _ => statements.push(BodyStatement::Sql(self.statement()?)),
            }
            self.expect(Tk::Semicolon)?;
        }
        Ok(Some(RoutineBody::Atomic(statements)))
    }
}
