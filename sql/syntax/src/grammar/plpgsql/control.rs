//! Control structures of PL/pgSQL: IF, CASE, loops, EXIT, CONTINUE and RETURN.

use alluvium_base::error::{Result, SqlState};

use super::PlParser;
use super::scope::{Scope, ScopeKind, lookup};
use crate::ast::{
    CASE_FIELD, ColumnRef, Expr, ExprKind, Ident, PlKind, PlLoop, PlQueryId, PlResult, PlStatement, PlTarget,
    QueryBody, Target,
};
use crate::keyword::Kw;
use crate::token::Tk;

impl PlParser<'_> {
    pub(super) fn conditional(&mut self) -> Result<PlKind> {
        self.sql.advance();
        let mut branches = Vec::new();
        while branches.is_empty() || self.sql.eat_word("elsif") || self.sql.eat_word("elseif") {
            let condition = self.expression(&["then"])?;
            self.sql.expect(Kw::Then)?;
            branches.push((condition, self.statements()?));
        }
        let otherwise = if self.sql.eat(Kw::Else) { self.statements()? } else { Vec::new() };
        self.sql.expect([Kw::End, Kw::If])?;
        Ok(PlKind::If { branches, otherwise })
    }

    pub(super) fn case(&mut self) -> Result<PlKind> {
        self.sql.advance();
        let name = format!("__Case__Variable_{}__", self.variables.len());
        let operand = match self.sql.at(Kw::When) {
            true => None,
            false => Some((self.expression(&["when"])?, self.declare_implicit(&name, "record"))),
        };
        let mut branches = Vec::new();
        while self.sql.eat(Kw::When) {
            let condition = if operand.is_some() { self.case_values(&name)? } else { self.expression(&["then"])? };
            self.sql.expect(Kw::Then)?;
            branches.push((condition, self.statements()?));
        }
        let otherwise = self.sql.eat(Kw::Else).then(|| self.statements()).transpose()?;
        self.sql.expect([Kw::End, Kw::Case])?;
        Ok(PlKind::Case { operand, branches, otherwise })
    }

    /// Parses `value, …`, and builds the condition that the CASE operand in the variable `name` equals one of the
    /// values.
    fn case_values(&mut self, name: &str) -> Result<PlQueryId> {
        let start = self.sql.pos();
        let mut query = self.select_until(&["then"])?;
        let QueryBody::Select(select) = &mut query.body else { return self.sql.unexpected() };
        let parts = vec![Ident::new(name), Ident::new(CASE_FIELD)];
        let operand = Box::new(Expr::from(ExprKind::Column(ColumnRef { parts, star: false })));
        let list = select.targets.drain(..).map(|target| target.expr).collect();
        let expr = Expr { pos: start, ..Expr::from(ExprKind::InList { operand, list, negated: false }) };
        select.targets.push(Target { expr, alias: None });
        self.add_expression(query, start)
    }

    /// Parses LOOP, WHILE, FOR and FOREACH.
    pub(super) fn any_loop(&mut self, label: Option<String>) -> Result<PlStatement> {
        let place = self.place("LOOP");
        self.scopes.push(Scope::new(label, ScopeKind::Loop(place)));
        let (name, kind) = if self.sql.eat_word("while") {
            ("WHILE", PlLoop::While(self.expression(&["loop"])?))
        } else if self.sql.eat_word("foreach") {
            ("FOREACH over array", self.foreach()?)
        } else if self.sql.eat(Kw::For) {
            self.for_head()?
        } else {
            ("LOOP", PlLoop::Endless)
        };
        self.places[place].1 = name;
        self.expect_word("loop")?;
        let body = self.statements()?;
        self.sql.expect(Kw::End)?;
        self.expect_word("loop")?;
        self.end_scope()?;
        Ok(PlStatement { place, kind: PlKind::Loop { kind: Box::new(kind), body } })
    }

    fn loop_names(&mut self) -> Result<Vec<Vec<Ident>>> {
        let mut names = vec![self.dotted_names()?];
        while self.sql.eat(Tk::Comma) {
            names.push(self.dotted_names()?);
        }
        Ok(names)
    }

    /// Resolves the targets of a loop to declared variables. `unknown` is the error message if there is a single target
    /// and it does not exist.
    fn loop_targets(&self, names: &[Vec<Ident>], unknown: &str) -> Result<Vec<PlTarget>> {
        match names {
            [only] if lookup(&self.scopes, only).is_none() => Err(self.sql.syntax_error(only[0].pos, unknown)),
            _ => names.iter().map(|names| self.target_of(names)).collect(),
        }
    }

    /// The name of the variable that a loop declares.
    fn only_name<'n>(&self, names: &'n [Vec<Ident>], kind: &str) -> Result<&'n str> {
        match names {
            [only] if only.len() == 1 => Ok(&only[0].name),
            _ => Err(self
                .sql
                .syntax_error(names[0][0].pos, format!("{kind} FOR loop must have only one target variable"))),
        }
    }

    fn for_head(&mut self) -> Result<(&'static str, PlLoop)> {
        let names = self.loop_names()?;
        self.sql.expect(Kw::In)?;
        if self.at_cursor_of_loop() {
            let pos = self.sql.pos();
            let cursor = self.cursor_variable()?;
            if self.variables[cursor].cursor.is_none() {
                return Err(self.sql.syntax_error(pos, "cursor FOR loop must use a bound cursor variable"));
            }
            let arguments = self.cursor_arguments(cursor)?;
            let variable = self.declare_implicit(self.only_name(&names, "cursor")?, "record");
            return Ok(("FOR over cursor", PlLoop::Cursor { variable, cursor, arguments }));
        }
        let reverse_at = self.sql.pos();
        let is_dynamic = self.sql.at(Kw::Execute);
        let reverse = self.sql.eat_word("reverse");
        let length = self.length_until(&["loop", ".."], "SQL expression")?;
        if self.sql.peek_at(length) == Tk::DotDot {
            let from = self.expression(&[".."])?;
            self.sql.advance();
            let to = self.expression(&["loop", "by"])?;
            let step = self.sql.eat(Kw::By).then(|| self.expression(&["loop"])).transpose()?;
            let variable = self.declare_implicit(self.only_name(&names, "integer")?, "int4");
            return Ok(("FOR with integer loop variable", PlLoop::Integers { variable, reverse, from, to, step }));
        }
        if reverse {
            return Err(self.sql.syntax_error(reverse_at, "cannot specify REVERSE in query FOR loop"));
        }
        let rows = self.rows("loop")?;
        let unknown = "loop variable of loop over rows must be a record variable or list of scalar variables";
        let name = if is_dynamic { "FOR over EXECUTE statement" } else { "FOR over SELECT rows" };
        Ok((name, PlLoop::Rows { targets: self.loop_targets(&names, unknown)?, rows }))
    }

    /// Whether a variable comes next, followed by LOOP or, if it is a bound cursor, by arguments.
    fn at_cursor_of_loop(&self) -> bool {
        let length = if self.sql.peek_at(1) == Tk::Dot { 3 } else { 1 };
        let names: Option<Vec<Ident>> = (0..length).step_by(2).map(|places| self.sql.label_at(places)).collect();
        let found = names.and_then(|names| lookup(&self.scopes, &names).filter(|(_, used)| *used == names.len()));
        found.is_some_and(|(variable, _)| {
            self.variables[variable].cursor.is_some()
                || self.sql.token_at(length).text(&self.source).eq_ignore_ascii_case("loop")
        })
    }

    fn foreach(&mut self) -> Result<PlLoop> {
        let names = self.loop_names()?;
        let mut slice = 0;
        if self.sql.eat_word("slice") {
            let Ok(dimensions) = self.sql.text().parse() else { return self.sql.unexpected() };
            slice = dimensions;
            self.sql.advance();
        }
        self.sql.expect([Kw::In, Kw::Array])?;
        let targets =
            self.loop_targets(&names, "loop variable of FOREACH must be a known variable or list of variables")?;
        Ok(PlLoop::Elements { targets, slice, array: self.expression(&["loop"])? })
    }

    /// Parses `EXIT` or `CONTINUE`, followed by `[label] [WHEN condition]`.
    pub(super) fn exit(&mut self) -> Result<PlKind> {
        let pos = self.sql.pos();
        let continues = self.sql.at_word("continue");
        self.sql.advance();
        let label = self.at_name().then(|| self.name()).transpose()?;
        let found = self.scopes.iter().rev().find(|scope| match &label {
            Some(label) => scope.label.as_ref() == Some(&label.name),
            None => matches!(scope.kind, ScopeKind::Loop(_)),
        });
        let target = match (found.map(|scope| scope.kind), label) {
            (Some(ScopeKind::Loop(place)), _) => place,
            (Some(ScopeKind::Block(place)), _) if !continues => place,
            // The routine's name stands for its outermost block.
            (Some(ScopeKind::Other), _) if !continues => 0,
            (Some(_), Some(Ident { name, pos, .. })) => {
                return Err(self.sql.syntax_error(pos, format!("block label \"{name}\" cannot be used in CONTINUE")));
            }
            (None, Some(Ident { name, pos, .. })) => {
                let message =
                    format!("there is no label \"{name}\" attached to any block or loop enclosing this statement");
                return Err(self.sql.syntax_error(pos, message));
            }
            (_, None) if continues => return Err(self.sql.syntax_error(pos, "CONTINUE cannot be used outside a loop")),
            (_, None) => {
                return Err(self.sql.syntax_error(pos, "EXIT cannot be used outside a loop, unless it has a label"));
            }
        };
        let condition = self.sql.eat(Kw::When).then(|| self.expression(&[";"])).transpose()?;
        Ok(PlKind::Exit { continues, target, condition })
    }

    /// Parses RETURN, RETURN NEXT and RETURN QUERY.
    pub(super) fn any_return(&mut self) -> Result<PlKind> {
        let pos = self.sql.pos();
        let result = self.routine.result;
        let returns_set = self.routine.returns_set;
        self.sql.advance();
        // A variable of that name is a value.
        let is_variable = self.sql.label_at(0).is_some_and(|name| lookup(&self.scopes, &[name]).is_some());
        let form = ["NEXT", "QUERY"].into_iter().find(|word| (returns_set || !is_variable) && self.sql.eat_word(word));
        if let (Some(form), false) = (form, returns_set) {
            let message = format!("cannot use RETURN {form} in a non-SETOF function");
            return Err(self.sql.error(pos, SqlState::DATATYPE_MISMATCH, message));
        }
        let has_value = !self.sql.at(Tk::Semicolon);
        match (form, result) {
            (Some("QUERY"), _) => self.rows(";").map(PlKind::ReturnQuery),
            (Some(_), PlResult::Outputs) if has_value => {
                Err(self.mismatch("RETURN NEXT cannot have a parameter in function with OUT parameters"))
            }
            (Some(_), PlResult::Outputs) => Ok(PlKind::ReturnNext(None)),
            (Some(_), _) => Ok(PlKind::ReturnNext(Some(self.expression(&[";"])?))),
            (None, _) if returns_set && has_value => Err(self
                .mismatch("RETURN cannot have a parameter in function returning set")
                .with_hint("Use RETURN NEXT or RETURN QUERY.")),
            (None, PlResult::Value) if !returns_set => Ok(PlKind::Return(Some(self.expression(&[";"])?))),
            (None, _) if !has_value => Ok(PlKind::Return(None)),
            (None, PlResult::Procedure) => {
                Err(self.sql.syntax_error(self.sql.pos(), "RETURN cannot have a parameter in a procedure"))
            }
            (None, PlResult::Void) => Err(self.mismatch("RETURN cannot have a parameter in function returning void")),
            (None, _) => Err(self.mismatch("RETURN cannot have a parameter in function with OUT parameters")),
        }
    }
}
