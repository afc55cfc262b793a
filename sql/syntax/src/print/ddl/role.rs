//! Roles and privileges.

use crate::ast::{
    AlterDefaultPrivileges, AlterRole, CreateRole, DropOwned, DropRole, Grant, GrantRole, GrantTarget, ObjectKind,
    Privilege, ReassignOwned, RoleAction, RoleOption, RoleOptionKind, RoleSpec,
};
use crate::print::{Print, Printer};

impl Print for RoleSpec {
    fn print(&self, out: &mut Printer) {
        match self {
            Self::Name(name) => out.node(name),
            Self::CurrentUser => out.text("CURRENT_USER"),
            Self::SessionUser => match out.session_user.clone() {
                Some(name) => out.name(&name),
                None => out.text("SESSION_USER"),
            },
            Self::Public => out.text("PUBLIC"),
        };
    }
}

impl Print for CreateRole {
    fn print(&self, out: &mut Printer) {
        out.either(self.is_user, "CREATE USER ", "CREATE ROLE ").node(&self.name).each_after_space(&self.options);
    }
}

impl Print for RoleOption {
    fn print(&self, out: &mut Printer) {
        match &self.kind {
            RoleOptionKind::Attribute(attribute, given) => out.text_if(!given, "NO").text(attribute.sql()),
            RoleOptionKind::Password(password) => out.text("PASSWORD ").string_or_null(password),
            RoleOptionKind::ConnectionLimit(limit) => out.text("CONNECTION LIMIT ").number(limit),
            RoleOptionKind::ValidUntil(time) => out.text("VALID UNTIL ").string(time),
            RoleOptionKind::Members(roles) => out.text("USER ").list(roles),
            RoleOptionKind::Admins(roles) => out.text("ADMIN ").list(roles),
            RoleOptionKind::InRoles(roles) => out.text("IN ROLE ").list(roles),
            RoleOptionKind::SysId(id) => out.text("SYSID ").number(id),
        };
    }
}

impl Print for AlterRole {
    fn print(&self, out: &mut Printer) {
        out.either(matches!(self.action, RoleAction::Members { .. }), "ALTER GROUP ", "ALTER ROLE ");
        out.optional("", &self.role).text_if(self.role.is_none(), "ALL");
        match &self.action {
            RoleAction::Options(options) => out.each_after_space(options),
            RoleAction::Members { remove, members } => out.either(*remove, " DROP USER ", " ADD USER ").list(members),
            RoleAction::Setting { database, clause } => out.optional(" IN DATABASE ", database).text(" ").node(clause),
        };
    }
}

impl Print for DropRole {
    fn print(&self, out: &mut Printer) {
        out.text("DROP ROLE ").if_exists(self.if_exists).list(&self.roles);
    }
}

impl Print for DropOwned {
    fn print(&self, out: &mut Printer) {
        out.text("DROP OWNED BY ").list(&self.roles).cascade(self.cascade);
    }
}

impl Print for ReassignOwned {
    fn print(&self, out: &mut Printer) {
        out.text("REASSIGN OWNED BY ").list(&self.roles).text(" TO ").node(&self.to);
    }
}

impl Print for Grant {
    fn print(&self, out: &mut Printer) {
        out.either(self.revoke, "REVOKE ", "GRANT ").text_if(self.revoke && self.grant_option, "GRANT OPTION FOR ");
        out.list(&self.privileges).text(" ON ").node(&self.target);
        out.either(self.revoke, " FROM ", " TO ").list(&self.grantees);
        out.text_if(!self.revoke && self.grant_option, " WITH GRANT OPTION");
        out.optional(" GRANTED BY ", &self.grantor).cascade(self.cascade);
    }
}

impl Print for Privilege {
    fn print(&self, out: &mut Printer) {
        match self.name.as_ref().map(|name| name.name.as_str()) {
            None => out.text("ALL"),
            Some(keywords @ ("select" | "references" | "create" | "alter system")) => {
                out.text(&keywords.to_uppercase())
            }
            Some(name) => out.name(name),
        };
        out.parenthesized_clause(" ", &self.columns);
    }
}

impl Print for GrantTarget {
    fn print(&self, out: &mut Printer) {
        match self {
            Self::Objects(kind, objects) => {
                out.text_if(*kind == ObjectKind::Server, "FOREIGN ").text(kind.sql()).text(" ").list(objects)
            }
            Self::AllInSchemas(class, schemas) => out.text("ALL ").text(class.sql()).text(" IN SCHEMA ").list(schemas),
            Self::Future(class) => out.text(class.sql()),
        };
    }
}

impl Print for GrantRole {
    fn print(&self, out: &mut Printer) {
        if self.revoke {
            out.text("REVOKE ");
            self.options.iter().for_each(|(name, _)| _ = out.node(name).text(" OPTION FOR "));
            out.list(&self.roles).text(" FROM ").list(&self.members);
        } else {
            out.text("GRANT ").list(&self.roles).text(" TO ").list(&self.members);
            out.text_if(!self.options.is_empty(), " WITH ");
            out.separated(", ", &self.options, |out, (name, value)| {
                _ = out.node(name).either(*value, " OPTION", " FALSE")
            });
        }
        out.optional(" GRANTED BY ", &self.grantor).cascade(self.cascade);
    }
}

impl Print for AlterDefaultPrivileges {
    fn print(&self, out: &mut Printer) {
        out.text("ALTER DEFAULT PRIVILEGES").clause(" FOR ROLE ", &self.roles).clause(" IN SCHEMA ", &self.schemas);
        out.text(" ").node(&self.grant);
    }
}
