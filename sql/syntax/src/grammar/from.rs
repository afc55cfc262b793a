//! FROM: tables, subqueries, functions and joins.

use alluvium_base::error::Result;

use crate::ast::{
    Alias, Expr, FromFunctions, FromItem, Join, JoinCondition, JoinKind, JsonFunction, TableSample, TypedColumn,
};
use crate::keyword::Kw;
use crate::parser::Parser;
use crate::token::Tk;

impl Parser<'_> {
    /// Parses the items after FROM or USING. Returns an empty list if `keyword` does not come next.
    pub(super) fn table_list(&mut self, keyword: Kw) -> Result<Vec<FromItem>> {
        if self.eat(keyword) { self.list(Self::joined_table) } else { Ok(Vec::new()) }
    }

    /// Parses a FROM item and the joins that follow it.
    pub(super) fn joined_table(&mut self) -> Result<FromItem> {
        self.nested(|parser| {
            let mut item = parser.table_primary()?;
            while parser.at_join() {
                item = parser.join(item)?;
                parser.add_level()?;
            }
            Ok(item)
        })
    }

    fn at_join(&self) -> bool {
        matches!(self.keyword(), Some(Kw::Join | Kw::Cross | Kw::Natural | Kw::Inner | Kw::Left | Kw::Right | Kw::Full))
    }

    fn join(&mut self, left: FromItem) -> Result<FromItem> {
        let is_cross = self.eat(Kw::Cross);
        let is_natural = !is_cross && self.eat(Kw::Natural);
        let mut kind = JoinKind::Inner;
        if !is_cross
            && !self.eat(Kw::Inner)
            && let Some(outer) =
                self.eat_one_of(&[(Kw::Left, JoinKind::Left), (Kw::Right, JoinKind::Right), (Kw::Full, JoinKind::Full)])
        {
            kind = outer;
            self.eat(Kw::Outer);
        }
        self.expect(Kw::Join)?;
        // In `a JOIN b JOIN c ON … ON …` the second join is the right side of the first.
        let right = if is_cross || is_natural { self.nested(Self::table_primary)? } else { self.joined_table()? };
        let condition = if is_cross {
            JoinCondition::Cross
        } else if is_natural {
            JoinCondition::Natural
        } else if self.eat(Kw::Using) {
            JoinCondition::Using { columns: self.ident_list()?, alias: self.after(Kw::As, Self::ident)? }
        } else {
            self.expect(Kw::On)?;
            JoinCondition::On(self.expr()?)
        };
        Ok(FromItem::Join(Box::new(Join { left, kind, right, condition, alias: None })))
    }

    fn table_primary(&mut self) -> Result<FromItem> {
        let lateral = self.eat(Kw::Lateral);
        let pos = self.pos();
        if self.at_subquery() || lateral && self.at(Tk::LParen) {
            let query = self.parenthesized(Self::query)?;
            return Ok(FromItem::Subquery { lateral, query, alias: self.alias()?, pos });
        }
        if self.eat(Tk::LParen) {
            let mut join = match self.joined_table()? {
                FromItem::Join(join) if join.alias.is_none() => join,
                _ => return self.unexpected(),
            };
            self.expect(Tk::RParen)?;
            join.alias = self.alias()?;
            return Ok(FromItem::Join(join));
        }
        if self.at_offset(1, Tk::LParen)
            && let Some(is_json) = self.eat_one_of(&[(Kw::JsonTable, true), (Kw::Xmltable, false)])
        {
            let call = if is_json {
                self.json_call(JsonFunction::Table, false, pos)?
            } else {
                self.xml_call(Kw::Xmltable, pos)?
            };
            let functions = vec![(call, Vec::new())];
            let alias = self.alias()?;
            let definitions = Vec::new();
            let item = FromFunctions { lateral, rows_from: false, functions, ordinality: false, alias, definitions };
            return Ok(FromItem::Functions(Box::new(item)));
        }
        if lateral || self.at([Kw::Rows, Kw::From]) || self.at_call() {
            return self.table_functions(lateral);
        }
        let relation = self.relation_ref()?;
        let alias = self.alias()?;
        Ok(FromItem::Relation { relation, alias, sample: self.after(Kw::Tablesample, Self::table_sample)? })
    }

    fn table_sample(&mut self) -> Result<Box<TableSample>> {
        let method = self.function_name()?;
        let args = self.parenthesized_list(Self::expr)?;
        let seed = self.after(Kw::Repeatable, |parser| parser.parenthesized(Self::expr))?;
        Ok(Box::new(TableSample { method, args, seed }))
    }

    fn table_functions(&mut self, lateral: bool) -> Result<FromItem> {
        let rows_from = self.eat([Kw::Rows, Kw::From]);
        let functions = match rows_from {
            true => self.parenthesized_list(Self::rows_from_function)?,
            false => vec![(self.windowless_call()?, Vec::new())],
        };
        let ordinality = self.eat([Kw::With, Kw::Ordinality]);
        let mut alias = None;
        let mut definitions = Vec::new();
        let has_as = self.eat(Kw::As);
        if has_as && !self.at(Tk::LParen) || self.at_ident() {
            alias = Some(Alias { name: self.ident()?, columns: Vec::new() });
        }
        if (has_as || alias.is_some()) && self.at(Tk::LParen) {
            match &mut alias {
                Some(alias) if matches!(self.peek_at(2), Tk::Comma | Tk::RParen) => {
                    alias.columns = self.ident_list()?
                }
                _ => definitions = self.parenthesized_list(Self::typed_column)?,
            }
        }
        Ok(FromItem::Functions(Box::new(FromFunctions {
            lateral,
            rows_from,
            functions,
            ordinality,
            alias,
            definitions,
        })))
    }

    fn rows_from_function(&mut self) -> Result<(Expr, Vec<TypedColumn>)> {
        let call = self.windowless_call()?;
        Ok((call, self.after(Kw::As, |parser| parser.parenthesized_list(Self::typed_column))?.unwrap_or_default()))
    }

    /// Parses `[[AS] name [(columns)]]`.
    fn alias(&mut self) -> Result<Option<Alias>> {
        if !self.eat(Kw::As) && !self.at_ident() {
            return Ok(None);
        }
        Ok(Some(Alias { name: self.ident()?, columns: self.optional_ident_list()? }))
    }
}
