//! GRANT, REVOKE and ALTER DEFAULT PRIVILEGES.

use alluvium_base::error::{Result, SqlState};

use crate::ast::{
    AlterDefaultPrivileges, Ddl, Grant, GrantRole, GrantTarget, Ident, ObjectAddress, ObjectClass, ObjectKind,
    Privilege,
};
use crate::keyword::{Category, Kw};
use crate::parser::Parser;

/// The words from GRANT or REVOKE up to ON, TO or FROM.
struct Head {
    revoke: bool,
    /// `name OPTION FOR`.
    option: Option<Ident>,
    privileges: Vec<Privilege>,
}

impl Head {
    fn has_grant_option(&self) -> bool {
        self.option.as_ref().is_some_and(|option| option.name == "grant")
    }
}

impl Parser<'_> {
    /// Parses GRANT or REVOKE, of privileges or of roles.
    pub(super) fn grant_statement(&mut self) -> Result<Ddl> {
        let head = self.grant_head()?;
        if self.at(Kw::On) || head.has_grant_option() || head.privileges.iter().any(|given| given.name.is_none()) {
            return self.grant_privileges(head, Self::grant_target).map(Ddl::Grant);
        }
        self.grant_roles(head).map(Ddl::GrantRole)
    }

    fn grant_head(&mut self) -> Result<Head> {
        let revoke = self.expect_one_of(&[(Kw::Grant, false), (Kw::Revoke, true)])?;
        let mut option = None;
        if revoke && self.at_offset(1, [Kw::Option, Kw::For]) {
            option = Some(self.label()?);
            self.skip(2);
        }
        let privileges = if self.eat(Kw::All) {
            self.eat(Kw::Privileges);
            vec![Privilege { name: None, columns: self.optional_ident_list()? }]
        } else {
            self.list(Self::privilege)?
        };
        Ok(Head { revoke, option, privileges })
    }

    fn privilege(&mut self) -> Result<Privilege> {
        let pos = self.pos();
        let name = match self.keyword() {
            _ if self.eat([Kw::Alter, Kw::System]) => Ident::at("alter system", pos),
            Some(Kw::Select | Kw::References | Kw::Create) => self.label()?,
            _ => self.ident()?,
        };
        Ok(Privilege { name: Some(name), columns: self.optional_ident_list()? })
    }

    /// Parses a GRANT or REVOKE of privileges, starting at ON.
    fn grant_privileges(&mut self, head: Head, target: fn(&mut Self) -> Result<GrantTarget>) -> Result<Grant> {
        let revoke = head.revoke;
        let option_only = head.has_grant_option();
        if head.option.is_some() && !option_only {
            return self.unexpected();
        }
        self.expect(Kw::On)?;
        let target = target(self)?;
        self.expect(if revoke { Kw::From } else { Kw::To })?;
        let grantees = self.list(|parser| {
            parser.eat(Kw::Group);
            parser.role_spec()
        })?;
        let with_option = !revoke && self.after(Kw::With, |parser| parser.expect([Kw::Grant, Kw::Option]))?.is_some();
        Ok(Grant {
            revoke,
            privileges: head.privileges,
            target,
            grantees,
            grant_option: option_only || with_option,
            grantor: self.after([Kw::Granted, Kw::By], Self::role_spec)?,
            cascade: revoke && self.drop_behavior(),
        })
    }

    fn grant_target(&mut self) -> Result<GrantTarget> {
        use ObjectClass::{LargeObjects, Schemas, Types};
        if self.eat(Kw::All) {
            if matches!(self.phrase_at(0), Some((Types | Schemas | LargeObjects, _))) {
                return self.unexpected();
            }
            let class = self.expect_phrase()?;
            self.expect([Kw::In, Kw::Schema])?;
            return Ok(GrantTarget::AllInSchemas(class, self.list(Self::ident)?));
        }
        let kind = self.granted_kind();
        let objects = self.list(|parser| match kind {
            ObjectKind::Type | ObjectKind::Domain => parser.any_name().map(ObjectAddress::Name),
            _ => parser.object_address(kind),
        })?;
        Ok(GrantTarget::Objects(kind, objects))
    }

    /// Parses the object kind after ON. The default is a table.
    fn granted_kind(&mut self) -> ObjectKind {
        use ObjectKind::*;
        let (kind, length) = match self.phrase_at(0) {
            _ if self.at([Kw::Foreign, Kw::Server]) => (Server, 2),
            Some(found @ (Table | ForeignDataWrapper | LargeObject, _)) => found,
            Some(
                found @ (
                    Sequence | Function | Procedure | Routine | Database | Domain | Language | Parameter | Schema
                    | Store | Tablespace | Type,
                    _,
                ),
            ) if self.is_name_at(1, |category| category != Category::Reserved) => found,
            _ => (Table, 0),
        };
        self.skip(length);
        kind
    }

    /// Parses a GRANT or REVOKE of roles, starting at TO or FROM.
    fn grant_roles(&mut self, Head { revoke, option, privileges }: Head) -> Result<GrantRole> {
        self.expect(if revoke { Kw::From } else { Kw::To })?;
        let members = self.role_list()?;
        if let Some(column) = privileges.iter().find_map(|role| role.columns.first()) {
            let message = "column names cannot be included in GRANT/REVOKE ROLE";
            return Err(self.error(column.pos, SqlState::INVALID_GRANT_OPERATION, message));
        }
        let values = [(Kw::Option, true), (Kw::True, true), (Kw::False, false)];
        let options = match !revoke && self.eat(Kw::With) {
            true => self.list(|parser| Ok((parser.label()?, parser.expect_one_of(&values)?)))?,
            false => option.into_iter().map(|name| (name, false)).collect(),
        };
        Ok(GrantRole {
            revoke,
            roles: privileges.into_iter().filter_map(|role| role.name).collect(),
            members,
            options,
            grantor: self.after([Kw::Granted, Kw::By], Self::role_spec)?,
            cascade: revoke && self.drop_behavior(),
        })
    }

    /// Parses the rest of the statement after `ALTER DEFAULT`.
    pub(super) fn alter_default_privileges(&mut self) -> Result<AlterDefaultPrivileges> {
        self.expect(Kw::Privileges)?;
        let mut roles = None;
        let mut schemas = None;
        loop {
            let start = self.pos();
            if self.eat(Kw::For) {
                self.expect_one_of(&[(Kw::Role, ()), (Kw::User, ())])?;
                self.only_once(&mut roles, start, Self::role_list)?;
            } else if self.eat([Kw::In, Kw::Schema]) {
                self.only_once(&mut schemas, start, |parser| parser.list(Self::ident))?;
            } else {
                break;
            }
        }
        let head = self.grant_head()?;
        let grant = self.grant_privileges(head, |parser| match parser.at(Kw::Procedures) {
            true => parser.unexpected(),
            false => parser.expect_phrase().map(GrantTarget::Future),
        })?;
        Ok(AlterDefaultPrivileges { roles: roles.unwrap_or_default(), schemas: schemas.unwrap_or_default(), grant })
    }
}
