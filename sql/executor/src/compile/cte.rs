//! Compilation of CTEs and of functions in FROM. Those that read no enclosing row run once in an execution, also inside a subquery or a
//! lateral join.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_planner::plan::{self, Expr};
use alluvium_types::functions::TableFunctionRef;

use super::{Compiler, CteBinding, Scope};
use crate::operators::{CteCode, CteScanCode, Factory, FunctionScanCode, Node, WithCode, WorkTableCode};

impl Compiler {
    /// Whether the present operator may be opened several times in one execution.
    fn reruns(&self) -> bool {
        self.level > 0 || self.recursive_terms > 0
    }

    /// Compiles a part of the plan, and returns whether its rows are the same whenever it runs.
    fn in_scope<T>(&mut self, first_cte: usize, compile: impl FnOnce(&mut Self) -> Result<T>) -> Result<(T, bool)> {
        self.scopes.push(Scope { level: self.level, first_cte, ..Scope::default() });
        let compiled = compile(self);
        let scope = self.scopes.pop().expect("pushed above");
        Ok((compiled?, scope.is_constant()))
    }

    fn cte_slot(&mut self) -> usize {
        self.shape.ctes += 1;
        self.shape.ctes - 1
    }

    pub(super) fn cte(&mut self, cte: &plan::Cte) -> Result<Arc<CteCode>> {
        let slot = self.cte_slot();
        let modifies = matches!(
            cte.plan.node,
            plan::Node::Insert(_) | plan::Node::Update(_) | plan::Node::Delete(_) | plan::Node::Merge(_)
        );
        let ((node, recursive, is_pure), is_constant) = self.in_scope(slot, |inner| {
            let (node, is_pure) = inner.pure(|inner| inner.boxed(&cte.plan))?;
            let Some((term, all)) = &cte.recursive else { return Ok((node, None, is_pure)) };
            inner.ctes.insert(cte.id, CteBinding { slot, working: true, reruns: true, is_pure: true, is_read: true });
            inner.recursive_terms += 1;
            let term = inner.boxed(term);
            inner.recursive_terms -= 1;
            Ok((node, Some((term?, *all)), false))
        })?;
        let reruns = self.reruns() && !is_constant;
        self.ctes.insert(cte.id, CteBinding { slot, working: false, reruns, is_pure, is_read: false });
        Ok(Arc::new(CteCode { slot, node, recursive, modifies, is_constant }))
    }

    pub(super) fn cte_scan(&mut self, id: usize) -> Result<Arc<dyn Factory>> {
        let binding = self.ctes.get_mut(&id).ok_or_else(|| SqlError::internal(format!("CTE {id} is not in scope")))?;
        binding.is_read = true;
        let binding = *binding;
        self.side_effects += usize::from(!binding.is_pure);
        for scope in &mut self.scopes {
            // A CTE inside the scope is part of it.
            scope.changing_cte |= binding.reruns && binding.slot < scope.first_cte;
        }
        Ok(if binding.working {
            Arc::new(WorkTableCode { slot: binding.slot })
        } else {
            Arc::new(CteScanCode { slot: binding.slot })
        })
    }

    /// Compiles a function in FROM. If the scan may be repeated with the same arguments, and a user could observe
    /// that, the function keeps its rows as a CTE does.
    pub(super) fn function_scan(
        &mut self,
        function: &TableFunctionRef,
        args: &[Expr],
        ordinality: bool,
    ) -> Result<Arc<dyn Factory>> {
        let compile = |inner: &mut Self| {
            Ok(FunctionScanCode { args: inner.exprs(args)?, function: inner.called(function), ordinality })
        };
        let ((scan, is_repeatable), is_constant) = self.in_scope(self.shape.ctes, |inner| inner.repeatable(compile))?;
        let scan = Arc::new(scan);
        if is_repeatable || !is_constant || !self.reruns() {
            return Ok(scan);
        }
        let slot = self.cte_slot();
        let cte = CteCode { slot, node: Node::hidden(scan), recursive: None, modifies: false, is_constant };
        let input = Node::hidden(Arc::new(CteScanCode { slot }));
        Ok(Arc::new(WithCode { ctes: vec![Arc::new(cte)], input, unread: Vec::new() }))
    }
}
