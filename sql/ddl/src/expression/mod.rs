//! Binding of the definitions that a statement stores: defaults, checks, generated columns, index expressions and queries.

pub(crate) mod evaluate;
pub(crate) mod retype;

use alluvium_base::error::Result;
use alluvium_base::store::TableLockMode;
use alluvium_catalog::stored::{Definition, Dependency, identity};
use alluvium_catalog::{Oid, Table};
use alluvium_planner::PlanContext;
use alluvium_planner::binder::{Definer, ScalarColumns};
use alluvium_syntax::ast::{Expr, ExprKind, Literal, Query};
use alluvium_types::{BaseType, DataType};

use self::evaluate::scope;
use super::transaction::DdlTransaction;

/// The row over which the checks of a domain are bound.
pub(super) fn domain_scope(data_type: DataType) -> [(String, DataType); 1] {
    [("value".to_owned(), data_type)]
}

impl DdlTransaction<'_> {
    /// Binds a new definition like [`Self::bind_and_lock`], and checks that the role may use its types.
    pub fn define(&mut self, bind: impl Fn(Definer, &PlanContext<'_>) -> Result<Definition>) -> Result<Definition> {
        let definition = self.bind_and_lock(&bind)?;
        self.require_usable_types(&definition).map(|()| definition)
    }

    /// Fails with 42501 unless the role has USAGE on the user-defined types that a definition names. The definition would keep their owners
    /// from changing or dropping them.
    pub fn require_usable_types(&self, definition: &Definition) -> Result<()> {
        definition.dependencies().iter().try_for_each(|on| match *on {
            Dependency::Type(custom) => self.require_type_usage(DataType { custom, ..DataType::RECORD }),
            _ => Ok(()),
        })
    }

    /// Binds an existing expression over the rows of a table again. The role needs no privilege on its types.
    pub fn redefine_over(&mut self, expr: &Expr, table: &Table, target: Option<DataType>) -> Result<Definition> {
        let columns = ScalarColumns { relation: &table.name, columns: &scope(table) };
        self.bind_and_lock(&|definer, context| definer.expression(expr, columns, target, context))
    }

    /// Binds a condition like [`Self::define_condition`], if it exists already or is not stored. The role needs no privilege on its types.
    pub fn redefine_condition(&mut self, expr: &Expr, table: &Table, clause: &str) -> Result<Definition> {
        let columns = ScalarColumns { relation: &table.name, columns: &scope(table) };
        self.redefine_over(expr, table, Some(DataType::BOOL))
            .map_err(|error| self.condition_error(error, expr, columns, clause))
    }

    /// Binds a definition and locks what it refers to. It is bound again after new locks, because a name may have come to mean
    /// another object while one was awaited.
    fn bind_and_lock(&mut self, bind: &dyn Fn(Definer, &PlanContext<'_>) -> Result<Definition>) -> Result<Definition> {
        let mut locked: Vec<Oid> = Vec::new();
        loop {
            let context = PlanContext { source: self.source, ..self.plan_context() };
            let definition = self.watching_clock(|| bind(Definer { role: self.context.role }, &context))?;
            let known = locked.len();
            for oid in definition.dependencies().iter().filter_map(Dependency::object) {
                if !locked.contains(&oid) {
                    self.lock(oid, TableLockMode::AccessShare)?;
                    locked.push(oid);
                }
            }
            if locked.len() == known {
                return Ok(definition);
            }
            self.refresh()?;
        }
    }

    /// Binds the query of a view.
    pub fn define_query(&mut self, query: &Query) -> Result<Definition> {
        self.define(|definer, context| definer.query(query, context))
    }

    /// Binds an expression over the rows of a table.
    pub fn define_over(&mut self, expr: &Expr, table: &Table, target: Option<DataType>) -> Result<Definition> {
        let columns = ScalarColumns { relation: &table.name, columns: &scope(table) };
        self.define(|definer, context| definer.expression(expr, columns, target, context))
    }

    /// Binds a condition over the rows of a table; 42804 if it cannot be converted to boolean. `clause` is what messages call it.
    pub fn define_condition(&mut self, expr: &Expr, table: &Table, clause: &str) -> Result<Definition> {
        self.define_boolean(expr, ScalarColumns { relation: &table.name, columns: &scope(table) }, clause)
    }

    fn define_boolean(&mut self, expr: &Expr, columns: ScalarColumns<'_>, clause: &str) -> Result<Definition> {
        self.define(|definer, context| definer.expression(expr, columns, Some(DataType::BOOL), context))
            .map_err(|error| self.condition_error(error, expr, columns, clause))
    }

    /// Binds a check of a domain over this type.
    pub fn define_domain_check(&mut self, expr: &Expr, data_type: DataType) -> Result<Definition> {
        let columns = ScalarColumns { relation: "", columns: &domain_scope(data_type) };
        self.define_boolean(expr, columns, "CHECK")
    }

    /// Binds the default of a column or domain. DEFAULT NULL yields `None`, with two exceptions. On a column of a
    /// domain type, it overrides the domain's default. On a type with a length or precision, PostgreSQL keeps and shows
    /// it.
    pub fn define_default(&mut self, expr: &Expr, name: &str, data_type: DataType) -> Result<Option<Definition>> {
        let typed_null;
        let mut expr = expr;
        if expr.as_literal() == Some(&Literal::Null) && !data_type.is_domain() {
            if data_type.modifier < 0 || data_type.base == BaseType::Interval {
                return Ok(None);
            }
            let kind = ExprKind::Cast { operand: Box::new(expr.clone()), to: Box::new(identity::type_name(data_type)) };
            typed_null = Expr { pos: expr.pos, kind };
            expr = &typed_null;
        }
        let columns = ScalarColumns { relation: "", columns: &[] };
        let defined = self.define(|definer, context| definer.expression(expr, columns, Some(data_type), context));
        let definition = defined.map_err(|error| self.default_error(error, expr, name, data_type))?;
        self.check_default(&definition, name, data_type)?;
        Ok(Some(definition))
    }
}
