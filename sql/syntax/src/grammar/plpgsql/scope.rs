//! Scopes of PL/pgSQL: the resolution of names to variables.

use std::collections::HashMap;

use alluvium_base::error::{Result, SqlState};

use super::PlParser;
use crate::Visitor;
use crate::ast::{
    ColumnRef, Expr, ExprKind, Ident, PlPlace, PlReference, PlTarget, PlType, PlVariable, PlVariableId, Pos,
    QualifiedName, TypeName,
};
use crate::token::Tk;

/// The names that a block, a loop or the routine declares.
pub(super) struct Scope {
    pub label: Option<String>,
    pub kind: ScopeKind,
    pub names: HashMap<String, PlVariableId>,
}

#[derive(Clone, Copy)]
pub(super) enum ScopeKind {
    Block(PlPlace),
    Loop(PlPlace),
    /// The parameters of the routine or of a cursor.
    Other,
}

impl Scope {
    pub fn new(label: Option<String>, kind: ScopeKind) -> Self {
        Self { label, kind, names: HashMap::new() }
    }
}

/// Finds the variable that a dotted name begins with. Also returns how many parts name the variable: 1, or 2 with a
/// label.
pub(super) fn lookup(scopes: &[Scope], names: &[Ident]) -> Option<(PlVariableId, usize)> {
    let first = &names.first()?.name;
    scopes.iter().rev().find_map(|scope| {
        let labelled = names.get(1).filter(|_| scope.label.as_ref() == Some(first));
        match labelled.and_then(|second| scope.names.get(&second.name)) {
            Some(variable) => Some((*variable, 2)),
            None => scope.names.get(first).map(|variable| (*variable, 1)),
        }
    })
}

/// Collects the names in SQL that may mean variables.
pub(super) struct References<'a> {
    pub scopes: &'a [Scope],
    pub found: Vec<PlReference>,
}

impl References<'_> {
    fn note(&mut self, names: &[Ident]) {
        let Some((variable, used)) = lookup(self.scopes, names) else { return };
        let field = names.get(used).map(|field| field.name.clone());
        let names = names.iter().take(used + 1).map(|part| part.name.clone()).collect();
        let reference = PlReference { names, target: PlTarget { variable, field } };
        if !self.found.contains(&reference) {
            self.found.push(reference);
        }
    }
}

impl Visitor for References<'_> {
    fn expr(&mut self, expr: &Expr) -> Result<()> {
        match &expr.kind {
            ExprKind::Parameter(number) => self.note(&[Ident::new(format!("${number}"))]),
            ExprKind::CurrentOf(cursor) => self.note(std::slice::from_ref(cursor)),
            _ => {}
        }
        Ok(())
    }

    fn column(&mut self, column: &ColumnRef) -> Result<()> {
        self.note(&column.parts);
        Ok(())
    }
}

impl PlParser<'_> {
    /// Adds a variable that has no name in any scope yet.
    pub(super) fn add_variable(&mut self, name: &str, data_type: PlType) -> PlVariableId {
        let name = name.to_owned();
        let variable = PlVariable {
            name,
            place: None,
            data_type,
            collation: None,
            constant: false,
            not_null: false,
            default: None,
            cursor: None,
        };
        self.variables.push(variable);
        self.variables.len() - 1
    }

    /// Gives a variable a name in the innermost scope.
    pub(super) fn bind_name(&mut self, name: &str, variable: PlVariableId) {
        self.scopes.last_mut().expect("the routine's scope never ends").names.insert(name.to_owned(), variable);
    }

    /// Declares a variable of a built-in type in the innermost scope.
    pub(super) fn declare_implicit(&mut self, name: &str, type_name: &str) -> PlVariableId {
        let variable = self.add_variable(name, built_in(type_name));
        self.bind_name(name, variable);
        variable
    }

    /// Parses `name[.name …]`, of which the first may be `$n`.
    pub(super) fn dotted_names(&mut self) -> Result<Vec<Ident>> {
        let first = if self.sql.at(Tk::Parameter) {
            let name = self.sql.text().to_owned();
            let pos = self.sql.pos();
            self.sql.advance();
            Ident::at(name, pos)
        } else {
            self.name()?
        };
        let mut names = vec![first];
        while self.sql.eat(Tk::Dot) {
            names.push(self.sql.label()?);
        }
        Ok(names)
    }

    /// Returns the variable that a dotted name begins with, and the remaining parts of the name.
    pub(super) fn variable_of<'n>(&self, names: &'n [Ident]) -> Result<(PlVariableId, &'n [Ident])> {
        match lookup(&self.scopes, names) {
            Some((variable, used)) => Ok((variable, &names[used..])),
            None => Err(self.unknown_variable(names)),
        }
    }

    pub(super) fn unknown_variable(&self, names: &[Ident]) -> alluvium_base::error::SqlError {
        let dotted: Vec<&str> = names.iter().map(|part| part.name.as_str()).collect();
        self.sql.syntax_error(names[0].pos, format!("\"{}\" is not a known variable", dotted.join(".")))
    }

    pub(super) fn check_assignable(&self, variable: PlVariableId, pos: Pos) -> Result<()> {
        let PlVariable { constant: true, name, .. } = &self.variables[variable] else { return Ok(()) };
        Err(self.sql.error(pos, SqlState::ERROR_IN_ASSIGNMENT, format!("variable \"{name}\" is declared CONSTANT")))
    }

    /// Resolves dotted names to the variable or field that is assigned to. The variable must not be CONSTANT.
    pub(super) fn target_of(&self, names: &[Ident]) -> Result<PlTarget> {
        let (variable, fields) = self.variable_of(names)?;
        if fields.len() > 1 {
            return Err(self.unknown_variable(names));
        }
        self.check_assignable(variable, names[0].pos)?;
        Ok(PlTarget { variable, field: fields.first().map(|field| field.name.clone()) })
    }

    pub(super) fn target(&mut self) -> Result<PlTarget> {
        let names = self.dotted_names()?;
        self.target_of(&names)
    }

    /// Parses `target, …`.
    pub(super) fn targets(&mut self) -> Result<Vec<PlTarget>> {
        let mut targets = vec![self.target()?];
        while self.sql.eat(Tk::Comma) {
            targets.push(self.target()?);
        }
        Ok(targets)
    }
}

/// A type of `pg_catalog`.
pub(super) fn built_in(name: &str) -> PlType {
    PlType::Named(TypeName::new(QualifiedName::system(name, Pos::NONE)))
}
