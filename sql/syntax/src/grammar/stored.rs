//! Legacy spellings in the definitions of catalog format 1. They are not SQL. Only stored text may have them.

use base::error::Result;

use crate::ast::{
    Alias, ColumnRef, ExprKind, FromItem, Grouping, Ident, LockStrength, Locking, Query, QueryBody, Select, Target,
};
use crate::keyword::Kw;
use crate::parser::Parser;
use crate::token::Tk;

/// The name after OF that turned FOR UPDATE into FOR NO KEY UPDATE, and FOR SHARE into FOR KEY SHARE.
const KEY_MARK: &str = "\u{1}key";

impl Parser<'_> {
    /// Takes the `!!` of `BETWEEN !!low AND high`, which stood for SYMMETRIC. A sign may be attached to it.
    pub(super) fn stored_symmetric(&mut self) -> bool {
        let found = self.is_stored && self.at(Tk::Operator) && self.text().starts_with("!!");
        if found {
            self.skip_bytes(2);
        }
        found
    }

    /// Takes the parentheses of `CURRENT_TIMESTAMP()` and the like.
    pub(super) fn stored_empty_parentheses(&mut self) {
        if self.is_stored && self.at(Tk::LParen) && self.at_offset(1, Tk::RParen) {
            self.advance();
            self.advance();
        }
    }

    /// Makes a query a subquery if it had ORDER BY or limits inside its parentheses and more follow: those applied to its result.
    pub(super) fn stored_outer_clauses(&mut self, query: &mut Query) {
        let has_clauses = !query.order_by.is_empty() || query.limit.is_some() || query.offset.is_some();
        let follows = [Kw::Order, Kw::Limit, Kw::Offset, Kw::Fetch].into_iter().any(|keyword| self.at(keyword));
        if self.is_stored && has_clauses && follows {
            let (pos, alias) = (self.pos(), Some(Alias { name: Ident::new("query"), columns: Vec::new() }));
            let from = vec![FromItem::Subquery { lateral: false, query: Box::new(query.clone()), alias, pos }];
            let star = ExprKind::Column(ColumnRef { parts: Vec::new(), star: true }).into();
            let select = Select { targets: vec![Target { expr: star, alias: None }], from, ..Select::default() };
            *query = Query::new(QueryBody::Select(Box::new(select)), pos);
        }
    }

    /// Turns the mark in `OF` into the lock's strength.
    pub(super) fn stored_key_lock(&self, lock: &mut Locking) {
        match lock.of.as_mut_slice() {
            _ if !self.is_stored => return,
            [name] if name.schema() == Some(KEY_MARK) => name.qualifiers.clear(),
            [name] if name.name == KEY_MARK => lock.of.clear(),
            _ => return,
        }
        lock.strength =
            if lock.strength == LockStrength::Update { LockStrength::NoKeyUpdate } else { LockStrength::KeyShare };
    }

    /// `(ROLLUP (…))` and the like: each member of GROUPING SETS was in parentheses.
    pub(super) fn stored_grouping_set(&mut self) -> Result<Option<Grouping>> {
        let is_set = [Kw::Rollup, Kw::Cube].into_iter().any(|keyword| self.at_offset(1, (keyword, Tk::LParen)))
            || self.at_offset(1, [Kw::Grouping, Kw::Sets]);
        if self.is_stored && self.at(Tk::LParen) && is_set {
            self.parenthesized(Self::grouping).map(Some)
        } else {
            Ok(None)
        }
    }
}
