//! TRUNCATE, REFRESH, VACUUM, ANALYZE, REINDEX and CLUSTER.

use alluvium_base::error::Result;

use crate::ast::{Cluster, Ident, Refresh, Reindex, ReindexScope, Truncate, UtilityOption, Vacuum};
use crate::keyword::Kw;
use crate::parser::Parser;
use crate::token::Tk;

impl Parser<'_> {
    pub(super) fn truncate(&mut self) -> Result<Truncate> {
        self.expect(Kw::Truncate)?;
        self.eat(Kw::Table);
        let tables = self.list(Self::relation_ref)?;
        let restart = self.eat_one_of(&[(Kw::Restart, true), (Kw::Continue, false)]);
        if restart.is_some() {
            self.expect(Kw::Identity)?;
        }
        Ok(Truncate { tables, restart_identity: restart == Some(true), cascade: self.drop_behavior() })
    }

    pub(super) fn refresh(&mut self) -> Result<Refresh> {
        self.expect([Kw::Refresh, Kw::Materialized, Kw::View])?;
        let concurrently = self.eat(Kw::Concurrently);
        Ok(Refresh { concurrently, name: self.qualified_name()?, with_data: self.with_data()? })
    }

    /// Parses a parenthesized option list. If there is none, accepts `keywords` as options, in the given order.
    fn maintenance_options(&mut self, keywords: &[Kw]) -> Result<Vec<UtilityOption>> {
        if self.at(Tk::LParen) {
            return self.utility_options();
        }
        Ok(keywords.iter().filter_map(|keyword| self.keyword_as_option(*keyword)).collect())
    }

    fn keyword_as_option(&mut self, keyword: Kw) -> Option<UtilityOption> {
        let pos = self.pos();
        let given = self.eat(keyword) || keyword == Kw::Analyze && self.eat(Kw::Analyse);
        given.then(|| UtilityOption { name: Ident::at(keyword.as_str(), pos), value: None })
    }

    /// Parses VACUUM or ANALYZE.
    pub(super) fn vacuum(&mut self) -> Result<Vacuum> {
        let analyze_only = self.advance().kind != Tk::Keyword(Kw::Vacuum);
        let keywords: &[Kw] =
            if analyze_only { &[Kw::Verbose] } else { &[Kw::Full, Kw::Freeze, Kw::Verbose, Kw::Analyze] };
        let options = self.maintenance_options(keywords)?;
        let relations = match self.at_statement_end() {
            true => Vec::new(),
            false => self.list(|parser| Ok((parser.relation_ref()?, parser.optional_ident_list()?)))?,
        };
        Ok(Vacuum { analyze_only, options, relations })
    }

    pub(super) fn reindex(&mut self) -> Result<Reindex> {
        self.expect(Kw::Reindex)?;
        let mut options = self.maintenance_options(&[])?;
        let scope = self.expect_phrase()?;
        options.extend(self.keyword_as_option(Kw::Concurrently));
        let name = match scope {
            ReindexScope::Index | ReindexScope::Table => Some(self.qualified_name()?),
            ReindexScope::Database | ReindexScope::System if self.at_statement_end() => None,
            _ => Some(self.ident()?.into()),
        };
        Ok(Reindex { options, scope, name })
    }

    pub(super) fn cluster(&mut self) -> Result<Cluster> {
        self.expect(Kw::Cluster)?;
        let options = self.maintenance_options(&[Kw::Verbose])?;
        if self.at_statement_end() {
            return Ok(Cluster { options, table: None, index: None });
        }
        if self.at_offset(1, Kw::On) {
            let index = Some(self.ident()?);
            return Ok(Cluster { options, table: self.after(Kw::On, Self::qualified_name)?, index });
        }
        Ok(Cluster { options, table: Some(self.qualified_name()?), index: self.after(Kw::Using, Self::ident)? })
    }
}
