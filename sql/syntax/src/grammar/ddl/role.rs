//! CREATE, ALTER and DROP ROLE; DROP OWNED and REASSIGN OWNED.

use alluvium_base::error::{Result, SqlState};

use crate::ast::{
    AlterObject, AlterRole, CreateRole, Ddl, DropOwned, DropRole, Ident, ObjectAction, ObjectAddress, ObjectKind,
    Phrase, Pos, ReassignOwned, RoleAction, RoleAttribute, RoleOption, RoleOptionKind, RoleSpec,
};
use crate::keyword::Kw;
use crate::parser::Parser;
use crate::token::Tk;

impl Parser<'_> {
    /// Parses a role's name, or a keyword that stands for a role.
    pub(crate) fn role_spec(&mut self) -> Result<RoleSpec> {
        if self.eat(Kw::CurrentUser) || self.eat(Kw::CurrentRole) {
            return Ok(RoleSpec::CurrentUser);
        }
        if self.eat(Kw::SessionUser) {
            return Ok(RoleSpec::SessionUser);
        }
        let name = self.non_reserved_word()?;
        match name.name.as_str() {
            "public" => Ok(RoleSpec::Public),
            "none" => Err(self.error(name.pos, SqlState::RESERVED_NAME, "role name \"none\" is reserved")),
            _ => Ok(RoleSpec::Name(name)),
        }
    }

    pub(super) fn role_list(&mut self) -> Result<Vec<RoleSpec>> {
        self.list(Self::role_spec)
    }

    /// Parses a role that is given by its name.
    fn role_id(&mut self) -> Result<Ident> {
        let pos = self.pos();
        let written = self.text();
        let role = self.role_spec()?;
        self.require_role_name(role, pos, written)
    }

    fn require_role_name(&self, role: RoleSpec, pos: Pos, written: &str) -> Result<Ident> {
        let message = match role {
            RoleSpec::Name(name) => return Ok(name),
            RoleSpec::Public => "role name \"public\" is reserved".to_owned(),
            _ => format!("{} cannot be used as a role name here", written.to_uppercase()),
        };
        Err(self.error(pos, SqlState::RESERVED_NAME, message))
    }

    /// Parses CREATE ROLE, starting at ROLE, USER or GROUP.
    pub(super) fn create_role(&mut self) -> Result<Ddl> {
        let is_user = self.advance().kind == Tk::Keyword(Kw::User);
        Ok(Ddl::CreateRole(CreateRole { is_user, name: self.role_id()?, options: self.role_options(true)? }))
    }

    fn role_options(&mut self, creates: bool) -> Result<Vec<RoleOption>> {
        self.eat(Kw::With);
        let mut options = Vec::new();
        while !self.at_statement_end() {
            options.push(RoleOption { pos: self.pos(), kind: self.role_option(creates)? });
        }
        Ok(options)
    }

    fn role_option(&mut self, creates: bool) -> Result<RoleOptionKind> {
        Ok(if self.eat([Kw::Password, Kw::Null]) {
            RoleOptionKind::Password(None)
        } else if self.eat(Kw::Encrypted) || self.at(Kw::Password) {
            self.expect(Kw::Password)?;
            RoleOptionKind::Password(Some(self.string()?))
        } else if self.at([Kw::Unencrypted, Kw::Password]) {
            let message = "UNENCRYPTED PASSWORD is no longer supported";
            return Err(self
                .error(self.pos(), SqlState::FEATURE_NOT_SUPPORTED, message)
                .with_hint("Remove UNENCRYPTED to store the password in encrypted form instead."));
        } else if self.eat(Kw::Connection) {
            self.expect(Kw::Limit)?;
            RoleOptionKind::ConnectionLimit(self.signed_integer()?)
        } else if self.eat(Kw::Valid) {
            self.expect(Kw::Until)?;
            RoleOptionKind::ValidUntil(self.string()?)
        } else if self.eat(Kw::User) || creates && self.eat(Kw::Role) {
            RoleOptionKind::Members(self.role_list()?)
        } else if creates && self.eat(Kw::Admin) {
            RoleOptionKind::Admins(self.role_list()?)
        } else if creates && self.eat(Kw::In) {
            self.expect_one_of(&[(Kw::Role, ()), (Kw::Group, ())])?;
            RoleOptionKind::InRoles(self.role_list()?)
        } else if creates && self.eat(Kw::Sysid) {
            RoleOptionKind::SysId(self.unsigned_integer()?)
        } else {
            self.role_attribute()?
        })
    }

    fn role_attribute(&mut self) -> Result<RoleOptionKind> {
        if !self.at(Kw::Inherit) && !matches!(self.peek(), Tk::Word | Tk::QuotedName) {
            return self.unexpected();
        }
        let Ident { name, pos, .. } = self.label()?;
        let positive = name.strip_prefix("no").unwrap_or(&name);
        match RoleAttribute::ALL.iter().find(|(_, sql)| sql.to_lowercase() == positive) {
            Some((attribute, _)) => Ok(RoleOptionKind::Attribute(*attribute, positive == name)),
            None => Err(self.syntax_error(pos, format!("unrecognized role option \"{name}\""))),
        }
    }

    /// Parses ALTER ROLE, starting at ROLE, USER or GROUP.
    pub(super) fn alter_role(&mut self) -> Result<Ddl> {
        self.advance();
        if self.eat(Kw::All) {
            return Ok(Ddl::AlterRole(AlterRole { role: None, action: self.role_setting()? }));
        }
        let pos = self.pos();
        let written = self.text();
        let role = self.role_spec()?;
        if self.eat([Kw::Rename, Kw::To]) {
            let object = ObjectAddress::Name(self.require_role_name(role, pos, written)?.into());
            let action = ObjectAction::Rename(self.role_id()?);
            return Ok(Ddl::AlterObject(AlterObject { kind: ObjectKind::Role, if_exists: false, object, action }));
        }
        let action = if let Some(remove) = self.eat_one_of(&[(Kw::Add, false), (Kw::Drop, true)]) {
            self.expect(Kw::User)?;
            RoleAction::Members { remove, members: self.role_list()? }
        } else if matches!(self.keyword(), Some(Kw::In | Kw::Set | Kw::Reset)) {
            self.role_setting()?
        } else {
            RoleAction::Options(self.role_options(false)?)
        };
        Ok(Ddl::AlterRole(AlterRole { role: Some(role), action }))
    }

    fn role_setting(&mut self) -> Result<RoleAction> {
        let database = self.after(Kw::In, |parser| parser.ident_after([Kw::Database]))?;
        if !self.at(Kw::Set) && !self.at(Kw::Reset) {
            return self.unexpected();
        }
        Ok(RoleAction::Setting { database, clause: self.setting_clause()? })
    }

    /// Parses DROP ROLE, starting at ROLE, USER or GROUP.
    pub(super) fn drop_role(&mut self) -> Result<DropRole> {
        self.advance();
        Ok(DropRole { if_exists: self.eat_if_exists(), roles: self.role_list()? })
    }

    /// Parses DROP OWNED, starting at OWNED.
    pub(super) fn drop_owned(&mut self) -> Result<DropOwned> {
        self.expect([Kw::Owned, Kw::By])?;
        Ok(DropOwned { roles: self.role_list()?, cascade: self.drop_behavior() })
    }

    pub(super) fn reassign_owned(&mut self) -> Result<ReassignOwned> {
        self.expect([Kw::Reassign, Kw::Owned, Kw::By])?;
        let roles = self.role_list()?;
        self.expect(Kw::To)?;
        Ok(ReassignOwned { roles, to: self.role_spec()? })
    }
}
