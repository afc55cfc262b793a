//! CREATE and ALTER of text search configurations and dictionaries.

use alluvium_base::error::Result;

use crate::ast::{AlterTextSearch, CreateTextSearch, Ddl, ObjectKind, TextSearchAction};
use crate::keyword::Kw;
use crate::parser::Parser;

impl Parser<'_> {
    /// Returns whether TEXT SEARCH CONFIGURATION or TEXT SEARCH DICTIONARY follows the statement's first keyword.
    pub(super) fn at_text_search(&self) -> bool {
        let kind = self.object_kind_at(1);
        matches!(kind, Some((ObjectKind::TextSearchConfiguration | ObjectKind::TextSearchDictionary, _)))
    }

    /// Parses CREATE TEXT SEARCH, starting after CREATE.
    pub(super) fn create_text_search(&mut self) -> Result<Ddl> {
        let kind = self.object_kind()?;
        let name = self.any_name()?;
        Ok(Ddl::CreateTextSearch(CreateTextSearch { kind, name, options: self.definitions()? }))
    }

    /// Parses ALTER TEXT SEARCH, starting after the object kind.
    pub(super) fn alter_text_search(&mut self, kind: ObjectKind) -> Result<Ddl> {
        let name = self.any_name()?;
        if let Some(statement) = self.alter_named_object(kind, &name)? {
            return Ok(statement);
        }
        let action = match kind {
            ObjectKind::TextSearchDictionary => TextSearchAction::Options(self.definitions()?),
            _ => self.mapping_action()?,
        };
        Ok(Ddl::AlterTextSearch(AlterTextSearch { kind, name, action }))
    }

    fn mapping_action(&mut self) -> Result<TextSearchAction> {
        let verb = self.expect_one_of(&[Kw::Add, Kw::Alter, Kw::Drop].map(|verb| (verb, verb)))?;
        self.expect(Kw::Mapping)?;
        let if_exists = verb == Kw::Drop && self.eat_if_exists();
        let tokens = if verb == Kw::Alter && self.at(Kw::Replace) {
            Vec::new()
        } else {
            self.expect(Kw::For)?;
            self.list(Self::ident)?
        };
        if verb == Kw::Drop {
            return Ok(TextSearchAction::Unmap { if_exists, tokens });
        }
        let old = if verb == Kw::Alter { self.after(Kw::Replace, Self::any_name)? } else { None };
        self.expect(Kw::With)?;
        Ok(match old {
            Some(old) => TextSearchAction::Replace { tokens, old, new: self.any_name()? },
            None => {
                TextSearchAction::Map { alters: verb == Kw::Alter, tokens, dictionaries: self.list(Self::any_name)? }
            }
        })
    }
}
