//! Transaction control statements and transaction modes.

use alluvium_base::error::Result;
use alluvium_base::store::IsolationLevel;

use crate::ast::{Ident, TransactionControl, TransactionModes};
use crate::keyword::Kw;
use crate::parser::Parser;
use crate::token::Tk;

impl Parser<'_> {
    /// Parses BEGIN, COMMIT, ROLLBACK, their synonyms, and the statements about savepoints.
    pub(crate) fn transaction_control(&mut self) -> Result<TransactionControl> {
        if self.eat(Kw::Savepoint) {
            return self.ident().map(TransactionControl::Savepoint);
        }
        if self.eat(Kw::Release) {
            return self.savepoint_name().map(TransactionControl::Release);
        }
        let verb = self.keyword();
        self.advance();
        if verb == Some(Kw::Start) {
            self.expect(Kw::Transaction)?;
        } else if !self.eat(Kw::Work) {
            self.eat(Kw::Transaction);
        }
        Ok(match verb {
            Some(Kw::Begin | Kw::Start) => {
                let modes =
                    if self.at_statement_end() { TransactionModes::default() } else { self.transaction_modes()? };
                TransactionControl::Begin { modes, start: verb == Some(Kw::Start) }
            }
            Some(Kw::Commit | Kw::End) => TransactionControl::Commit { chain: self.transaction_chain()? },
            Some(Kw::Rollback) if self.eat(Kw::To) => TransactionControl::RollbackTo(self.savepoint_name()?),
            _ => TransactionControl::Rollback { chain: self.transaction_chain()? },
        })
    }

    /// Parses `[SAVEPOINT] name`, where the name may be `savepoint`.
    fn savepoint_name(&mut self) -> Result<Ident> {
        if !self.is_last_token() {
            self.eat(Kw::Savepoint);
        }
        self.ident()
    }

    /// Parses `[AND [NO] CHAIN]`.
    fn transaction_chain(&mut self) -> Result<bool> {
        if !self.eat(Kw::And) {
            return Ok(false);
        }
        let chain = !self.eat(Kw::No);
        self.expect(Kw::Chain)?;
        Ok(chain)
    }

    /// Parses one or more transaction modes, with or without commas between them.
    pub(crate) fn transaction_modes(&mut self) -> Result<TransactionModes> {
        let mut modes = TransactionModes::default();
        loop {
            if self.eat(Kw::Isolation) {
                self.expect(Kw::Level)?;
                modes.isolation = Some(self.isolation_level()?);
            } else if self.eat(Kw::Read) {
                modes.read_only = Some(self.expect_one_of(&[(Kw::Only, true), (Kw::Write, false)])?);
            } else {
                modes.deferrable = Some(!self.eat(Kw::Not));
                self.expect(Kw::Deferrable)?;
            }
            if !self.eat(Tk::Comma) && self.at_statement_end() {
                return Ok(modes);
            }
        }
    }

    fn isolation_level(&mut self) -> Result<IsolationLevel> {
        if self.eat(Kw::Serializable) {
            return Ok(IsolationLevel::Serializable);
        }
        if self.eat(Kw::Repeatable) {
            return self.expect(Kw::Read).map(|()| IsolationLevel::RepeatableRead);
        }
        self.expect(Kw::Read)?;
        self.expect_one_of(&[
            (Kw::Committed, IsolationLevel::ReadCommitted),
            (Kw::Uncommitted, IsolationLevel::ReadUncommitted),
        ])
    }
}
