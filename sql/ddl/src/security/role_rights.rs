//! The rights that the management of roles needs.
//!
//! A role with CREATEROLE manages only the roles on which it has the ADMIN option, and never a superuser. It can give
//! another role only those special attributes that it has itself.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::{Role, denied_action};
use alluvium_syntax::ast::{RoleAttribute, RoleOption, RoleOptionKind};

use crate::transaction::DdlTransaction;

/// Returns the attributes that only their holders may give, each with its value for `role`.
fn special_attributes(role: &Role) -> [(RoleAttribute, bool); 4] {
    [
        (RoleAttribute::Superuser, role.superuser),
        (RoleAttribute::CreateDb, role.create_db),
        (RoleAttribute::Replication, role.replication),
        (RoleAttribute::BypassRls, role.bypass_rls),
    ]
}

/// Returns the detail of the error for an action on a role that has an attribute which the current role lacks.
pub(super) fn only_holders(attribute: RoleAttribute, verb: &str) -> String {
    format!("Only roles with the {0} attribute may {verb} roles with the {0} attribute.", attribute.sql())
}

impl DdlTransaction<'_> {
    /// Returns whether the current role has CREATEROLE or is a superuser.
    pub(super) fn has_create_role(&self) -> Result<bool> {
        self.current_role().map(|current| current.superuser || current.create_role)
    }

    fn manages(&self, role: &Role) -> Result<bool> {
        Ok(self.has_create_role()? && self.catalog.is_admin_of(self.context.role, role.oid))
    }

    /// Returns the first special attribute that is wanted, and that the current role may not give.
    fn withheld_attribute(&self, is_wanted: impl Fn(RoleAttribute) -> bool) -> Result<Option<RoleAttribute>> {
        let current = self.current_role()?;
        let lacking = special_attributes(current).into_iter().filter(|(_, has)| !has && !current.superuser);
        Ok(lacking.map(|(attribute, _)| attribute).find(|attribute| is_wanted(*attribute)))
    }

    /// Fails with 42501 unless the current role may give a new role its attributes.
    pub(super) fn require_attributes_of(&self, new: &Role) -> Result<()> {
        let withheld = self.withheld_attribute(|attribute| special_attributes(new).contains(&(attribute, true)))?;
        withheld.map_or(Ok(()), |attribute| Err(denied_action("create role", only_holders(attribute, "create"))))
    }

    /// Fails with 42501 if `role` is a superuser and the current role is not.
    fn protect_superuser(&self, role: &Role, verb: &str) -> Result<()> {
        if role.superuser && !self.current_role()?.superuser {
            return Err(denied_action(&format!("{verb} role"), only_holders(RoleAttribute::Superuser, verb)));
        }
        Ok(())
    }

    /// Fails with 42501 unless the current role may alter, rename or drop `role`. `verb` names the action.
    pub(super) fn require_manager_of(&self, role: &Role, verb: &str) -> Result<()> {
        self.protect_superuser(role, verb)?;
        if self.manages(role)? {
            return Ok(());
        }
        let detail = format!(
            "Only roles with the CREATEROLE attribute and the ADMIN option on role \"{}\" may {verb} this role.",
            role.name
        );
        Err(denied_action(&format!("{verb} role"), detail))
    }

    /// Fails with 42501 unless the current role may add and drop members with ALTER GROUP.
    pub(super) fn require_may_alter_members(&self, role: &Role) -> Result<()> {
        self.protect_superuser(role, "alter")?;
        if self.catalog.is_admin_of(self.context.role, role.oid) {
            return Ok(());
        }
        let detail = format!("Only roles with the ADMIN option on role \"{}\" may add or drop members.", role.name);
        Err(denied_action("alter role", detail))
    }

    /// Fails with 42501 unless the current role may name these options in ALTER ROLE, whether or not they change a value.
    pub(super) fn require_may_alter(&self, role: &Role, options: &[RoleOption]) -> Result<()> {
        let refused = |attribute: RoleAttribute| {
            let detail = format!("Only roles with the {0} attribute may change the {0} attribute.", attribute.sql());
            Err(denied_action("alter role", detail))
        };
        self.protect_superuser(role, "alter")?;
        let withheld = self.withheld_attribute(|attribute| {
            options
                .iter()
                .any(|option| matches!(option.kind, RoleOptionKind::Attribute(named, _) if named == attribute))
        })?;
        if withheld == Some(RoleAttribute::Superuser) {
            return refused(RoleAttribute::Superuser);
        }
        for option in options {
            match option.kind {
                RoleOptionKind::Password(_) if role.oid == self.context.role || self.manages(role)? => {}
                RoleOptionKind::Password(_) => {
                    let detail = "To change another role's password, the current user must have the CREATEROLE \
                                  attribute and the ADMIN option on the role.";
                    return Err(denied_action("alter role", detail));
                }
                RoleOptionKind::Members(_) => self.require_may_alter_members(role)?,
                _ => self.require_manager_of(role, "alter")?,
            }
        }
        withheld.map_or(Ok(()), refused)
    }

    /// Fails with 42501 unless the current role may run COMMENT ON ROLE.
    pub(crate) fn require_may_comment_on(&self, role: &Role) -> Result<()> {
        let needed = if role.superuser && !self.current_role()?.superuser {
            "SUPERUSER attribute".to_owned()
        } else if !self.has_create_role()? {
            "CREATEROLE attribute".to_owned()
        } else if !self.manages(role)? {
            format!("ADMIN option on role \"{}\"", role.name)
        } else {
            return Ok(());
        };
        Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, "permission denied")
            .with_detail(format!("The current user must have the {needed}.")))
    }
}
