//! Declarations of PL/pgSQL: variables, aliases and bound cursors.

use alluvium_base::error::{Result, SqlState};

use super::PlParser;
use super::scope::{Scope, ScopeKind, built_in, lookup};
use crate::ast::{Ident, PlCursor, PlTarget, PlType, PlVariable, PlVariableId, QualifiedName};
use crate::keyword::Kw;
use crate::token::Tk;

impl PlParser<'_> {
    /// Parses `[DECLARE declaration; …]`. Returns the variables to initialise.
    pub(super) fn declarations(&mut self) -> Result<Vec<PlVariableId>> {
        let mut variables = Vec::new();
        if !self.sql.eat(Kw::Declare) {
            return Ok(variables);
        }
        while !self.sql.at(Kw::Begin) {
            if self.sql.text() == "<<" {
                let message = "block label must be placed before DECLARE, not after";
                return Err(self.sql.syntax_error(self.sql.pos(), message));
            }
            if !self.sql.eat(Kw::Declare) {
                variables.extend(self.declaration()?);
                self.sql.expect(Tk::Semicolon)?;
            }
        }
        Ok(variables)
    }

    /// Parses the name of a new variable.
    fn new_name(&mut self) -> Result<Ident> {
        let written = self.sql.text();
        let name = self.name()?;
        if self.scopes.last().is_some_and(|scope| scope.names.contains_key(&name.name)) {
            return Err(self.sql.syntax_error(name.pos, format!("duplicate declaration at or near \"{written}\"")));
        }
        if lookup(&self.scopes, std::slice::from_ref(&name)).is_some() {
            self.shadowing.push(name.clone());
        }
        Ok(name)
    }

    /// Parses one declaration. Returns `None` for an alias, which creates no variable.
    fn declaration(&mut self) -> Result<Option<PlVariableId>> {
        let place = Some(self.place("statement block"));
        let name = self.new_name()?.name;
        if self.sql.at_word("alias") && self.sql.at_offset(1, Kw::For) {
            self.sql.skip(2);
            let names = self.dotted_names()?;
            let Some((variable, _)) = lookup(&self.scopes, &names).filter(|(_, used)| *used == names.len()) else {
                let dotted: Vec<&str> = names.iter().map(|part| part.name.as_str()).collect();
                let message = format!("variable \"{}\" does not exist", dotted.join("."));
                return Err(self.sql.error(names[0].pos, SqlState::UNDEFINED_OBJECT, message));
            };
            self.bind_name(&name, variable);
            return Ok(None);
        }
        let scroll = self.scroll();
        let declared = if scroll.is_some() || self.sql.at(Kw::Cursor) {
            let cursor = Some(self.bound_cursor(&name, scroll)?);
            let data_type = built_in("refcursor");
            PlVariable {
                name,
                place,
                data_type,
                collation: None,
                constant: false,
                not_null: false,
                default: None,
                cursor,
            }
        } else {
            let constant = self.sql.eat_word("constant");
            let data_type = self.data_type()?;
            let collation = self.sql.eat(Kw::Collate).then(|| self.sql.any_name()).transpose()?;
            let not_null_at = self.sql.pos();
            let not_null = self.sql.eat([Kw::Not, Kw::Null]);
            let has_default = self.sql.eat(Tk::Assign) || self.sql.eat(Tk::Eq) || self.sql.eat(Kw::Default);
            if not_null && !has_default {
                let message = format!("variable \"{name}\" must have a default value, since it's declared NOT NULL");
                return Err(self.sql.error(not_null_at, SqlState::NULL_VALUE_NOT_ALLOWED, message));
            }
            let default = has_default.then(|| self.expression(&[";"])).transpose()?;
            PlVariable { name, place, data_type, collation, constant, not_null, default, cursor: None }
        };
        let variable = self.variables.len();
        self.bind_name(&declared.name, variable);
        self.variables.push(declared);
        Ok(Some(variable))
    }

    /// Parses `[[NO] SCROLL]`.
    pub(super) fn scroll(&mut self) -> Option<bool> {
        if self.sql.eat([Kw::No, Kw::Scroll]) { Some(false) } else { self.sql.eat(Kw::Scroll).then_some(true) }
    }

    /// Parses `CURSOR [(name type, …)] FOR query`.
    fn bound_cursor(&mut self, name: &str, scroll: Option<bool>) -> Result<PlCursor> {
        self.sql.expect(Kw::Cursor)?;
        self.scopes.push(Scope::new(Some(name.to_owned()), ScopeKind::Other));
        let mut arguments = Vec::new();
        if self.sql.eat(Tk::LParen) {
            while arguments.is_empty() || self.sql.eat(Tk::Comma) {
                let place = Some(self.place("statement block"));
                let name = self.new_name()?.name;
                let data_type = self.data_type()?;
                let variable = self.add_variable(&name, data_type);
                self.variables[variable].place = place;
                self.bind_name(&name, variable);
                arguments.push(variable);
            }
            self.sql.expect(Tk::RParen)?;
        }
        if !self.sql.eat(Kw::Is) {
            self.sql.expect(Kw::For)?;
        }
        let query = self.query(&[";"])?;
        self.scopes.pop();
        Ok(PlCursor { arguments, query, scroll })
    }

    /// Parses a type name, `name%TYPE` or `name%ROWTYPE`.
    fn data_type(&mut self) -> Result<PlType> {
        if matches!(self.sql.peek(), Tk::Semicolon | Tk::Assign | Tk::Eq | Tk::Comma | Tk::RParen) {
            return Err(self.sql.error_near("missing data type declaration"));
        }
        let dots = (0..).take_while(|dots| self.sql.peek_at(2 * dots + 1) == Tk::Dot).count();
        if self.sql.peek_at(2 * dots + 1) != Tk::Percent {
            return self.sql.type_name().map(PlType::Named);
        }
        let mut names = self.dotted_names()?;
        self.sql.expect(Tk::Percent)?;
        let copied = if self.sql.eat_word("rowtype") {
            PlType::RowOf(qualified(names))
        } else {
            self.expect_word("type")?;
            match lookup(&self.scopes, &names) {
                Some((variable, used)) if used == names.len() => PlType::OfVariable(PlTarget { variable, field: None }),
                Some((variable, used)) if used + 1 == names.len() && self.is_row(variable) => {
                    PlType::OfVariable(PlTarget { variable, field: names.pop().map(|field| field.name) })
                }
                _ if names.len() == 1 => {
                    let message = format!("variable \"{}\" does not exist", names[0].name);
                    return Err(self.sql.error(names[0].pos, SqlState::UNDEFINED_OBJECT, message));
                }
                _ => {
                    let column = names.pop().expect("there are several names").name;
                    PlType::OfColumn(qualified(names), column)
                }
            }
        };
        let mut is_array = self.sql.eat(Kw::Array);
        while self.sql.eat(Tk::LBracket) {
            self.sql.eat(Tk::Integer);
            self.sql.expect(Tk::RBracket)?;
            is_array = true;
        }
        Ok(if is_array { PlType::ArrayOf(Box::new(copied)) } else { copied })
    }

    /// Returns whether a variable is declared with the row type of a table. Any other variable may have the same name
    /// as a table.
    fn is_row(&self, variable: PlVariableId) -> bool {
        matches!(self.variables[variable].data_type, PlType::RowOf(_))
    }
}

fn qualified(names: Vec<Ident>) -> QualifiedName {
    let pos = names[0].pos;
    let mut qualifiers: Vec<String> = names.into_iter().map(|part| part.name).collect();
    let name = qualifiers.pop().unwrap_or_default();
    QualifiedName::at(qualifiers, name, pos)
}
