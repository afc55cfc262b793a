//! GRANT and REVOKE of privileges. Membership in roles is in `membership`, ALTER DEFAULT PRIVILEGES in
//! `default_privileges`.

use super::CommandTag;
use super::syntax::Words;
use super::work::{QualifiedName, Work, qualified, undefined_relation};
use crate::catalog::acl::{Acl, AclChange, PUBLIC_ROLE, Privileges, Securable};
use crate::catalog::object::Object;
use crate::catalog::{Catalog, Database, Grant, Oid, Privilege, Relation, Schema, denied};
use crate::error::{Result, SqlError, SqlState};
use crate::store::TableLockMode;
use sqlparser::tokenizer::Token;

/// What stands between GRANT or REVOKE and ON: privileges, or roles.
struct Head {
    /// Words as written, each with its column list; `None` is ALL.
    items: Vec<(Option<String>, Vec<String>)>,
    option_only: bool,
}

/// GRANT and REVOKE.
pub(super) fn execute(work: &mut Work<'_>, words: &mut Words, grant: bool) -> Result<CommandTag> {
    let tag = CommandTag(if grant { "GRANT" } else { "REVOKE" }.into());
    let admin_only = !grant && words.take(&["admin", "option", "for"]);
    let head = head(words, grant)?;
    // ADMIN OPTION belongs to memberships, GRANT OPTION to privileges.
    let is_misplaced = if words.peek("on") { admin_only } else { head.option_only };
    if is_misplaced {
        return Err(words.error());
    }
    if !words.take(&["on"]) {
        let roles = head.items.into_iter().map(|(name, columns)| name.filter(|_| columns.is_empty()));
        let roles = roles.collect::<Option<Vec<_>>>().ok_or_else(|| words.error())?;
        super::membership::execute(work, words, &roles, grant, admin_only)?;
        return Ok(CommandTag(format!("{} ROLE", tag.0)));
    }
    let targets = targets(work, words, grant)?;
    let change = Change::read(work, words, head, grant)?;
    for target in targets {
        change.apply(work, target)?;
    }
    Ok(tag)
}

fn head(words: &mut Words, grant: bool) -> Result<Head> {
    let option_only = !grant && words.take(&["grant", "option", "for"]);
    let items = words.list(|words| {
        let name = if words.take(&["all"]) {
            words.take(&["privileges"]);
            None
        } else {
            Some(words.name()?)
        };
        let mut columns = Vec::new();
        if words.take_token(&Token::LParen) {
            columns = words.list(Words::name)?;
            if !words.take_token(&Token::RParen) {
                return Err(words.error());
            }
        }
        Ok((name, columns))
    })?;
    Ok(Head { items, option_only })
}

/// What privileges are granted on.
enum Target {
    Relation(QualifiedName, Securable),
    Schema(String),
    Database(String),
}

fn targets(work: &mut Work<'_>, words: &mut Words, grant: bool) -> Result<Vec<Target>> {
    if words.take(&["all"]) {
        return all_in_schemas(work, words, grant);
    }
    if words.take(&["schema"]) {
        return Ok(words.list(Words::name)?.into_iter().map(Target::Schema).collect());
    }
    if words.take(&["database"]) {
        return Ok(words.list(Words::name)?.into_iter().map(Target::Database).collect());
    }
    let others = ["function", "procedure", "routine", "type", "domain", "language", "tablespace", "large", "foreign"];
    if let Some(kind) = words.take_any(&others).or_else(|| words.take_before_name("parameter").then_some("parameter")) {
        return Err(SqlError::unsupported(format!("a privilege on a {kind}")));
    }
    let kind = if words.take(&["sequence"]) { Securable::Sequence } else { Securable::Relation };
    words.take(&["table"]);
    let names = words.list(Words::qualified)?;
    names.iter().map(|name| Ok(Target::Relation(qualified(name, work)?, kind))).collect()
}

/// ON ALL TABLES IN SCHEMA and its kin. There are no functions of users that it could mean.
fn all_in_schemas(work: &mut Work<'_>, words: &mut Words, grant: bool) -> Result<Vec<Target>> {
    let kinds = ["tables", "sequences", "functions", "procedures", "routines"];
    let kind = words.take_any(&kinds).ok_or_else(|| words.error())?;
    words.expect(&["in", "schema"])?;
    let mut found = Vec::new();
    for schema in words.list(Words::name)? {
        let oid = work.schema(&schema)?;
        work.catalog.require_schema_privilege(work.context.role, oid, Privilege::Usage)?;
        check_built_in(work, oid, kind, grant)?;
        let mut add = |of: Oid, name: &str, kind: Securable| {
            if of == oid {
                found.push(Target::Relation(
                    QualifiedName { schema: Some(schema.clone()), name: name.to_owned() },
                    kind,
                ));
            }
        };
        match kind {
            "tables" => {
                work.catalog.tables().for_each(|table| add(table.schema, &table.name, Securable::Relation));
                work.catalog.views().for_each(|view| add(view.schema, &view.name, Securable::Relation));
            }
            "sequences" => {
                let sequences = work.catalog.sequences();
                sequences.for_each(|sequence| add(sequence.schema, &sequence.name, Securable::Sequence));
            }
            _ => {}
        }
    }
    Ok(found)
}

/// Reports the built-in objects among ALL … IN SCHEMA: their privileges cannot be changed.
fn check_built_in(work: &Work<'_>, schema: Oid, kind: &str, grant: bool) -> Result<()> {
    let is_system = work.catalog.schema(schema).is_none();
    match (kind, grant) {
        ("tables" | "functions" | "routines", false) if is_system => {
            return Err(SqlError::unsupported(format!("REVOKE on the {kind} of a system schema")));
        }
        ("tables" | "functions" | "routines", true) if is_system => {
            work.warning_of(SqlState::PRIVILEGE_NOT_GRANTED, format!("no privileges were granted for built-in {kind}"));
        }
        ("functions" | "routines", false) if work.catalog.extensions().any(|extension| extension.schema == schema) => {
            let message = "no privileges could be revoked for the functions of extensions";
            work.warning_of(SqlState::PRIVILEGE_NOT_REVOKED, message.to_owned());
        }
        _ => {}
    }
    Ok(())
}

/// One GRANT or REVOKE, apart from its objects.
pub(super) struct Change {
    items: Vec<(Option<String>, Vec<String>)>,
    grantees: Vec<Oid>,
    grant: bool,
    with_option: bool,
    option_only: bool,
    cascade: bool,
}

/// The object that a change is made to, for its messages.
struct Subject<'a> {
    kind: Securable,
    owner: Oid,
    /// What messages call it: `table`, `view`, …
    word: &'a str,
    name: &'a str,
}

impl Change {
    /// Reads what stands behind the objects.
    fn read(work: &Work<'_>, words: &mut Words, head: Head, grant: bool) -> Result<Self> {
        words.expect(&[if grant { "to" } else { "from" }])?;
        let grantees = words.list(|words| {
            words.take(&["group"]);
            words.name()
        })?;
        let role = |name: &String| if name == "public" { Ok(PUBLIC_ROLE) } else { Ok(work.role_named(name)?.oid) };
        let grantees = grantees.iter().map(role).collect::<Result<Vec<_>>>()?;
        let with_option = grant && words.take(&["with", "grant", "option"]);
        if words.take(&["granted", "by"]) && work.role_named(&words.name()?)?.oid != work.context.role {
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "grantor must be current user"));
        }
        let cascade = !grant && words.take_any(&["cascade", "restrict"]) == Some("cascade");
        words.expect_end()?;
        if with_option && grantees.contains(&PUBLIC_ROLE) {
            return Err(SqlError::new(SqlState::INVALID_GRANT_OPERATION, "grant options can only be granted to roles"));
        }
        Ok(Self { items: head.items, grantees, grant, with_option, option_only: head.option_only, cascade })
    }

    /// What is asked for on a whole object, and whether it was written as ALL.
    fn wanted(&self, kind: Securable) -> Result<(Privileges, bool)> {
        let (mut wanted, mut all) = (Privileges::NONE, false);
        for (word, columns) in &self.items {
            if !columns.is_empty() {
                if kind != Securable::Relation {
                    let message = "column privileges are only valid for relations";
                    return Err(SqlError::new(SqlState::INVALID_GRANT_OPERATION, message));
                }
                continue;
            }
            all |= word.is_none();
            wanted = wanted.union(self.privilege(word.as_deref(), kind)?);
        }
        Ok((wanted, all))
    }

    fn privilege(&self, word: Option<&str>, kind: Securable) -> Result<Privileges> {
        let Some(word) = word else { return Ok(kind.all()) };
        let privilege = Privilege::from_word(word)
            .ok_or_else(|| SqlError::new(SqlState::SYNTAX_ERROR, format!("unrecognized privilege type \"{word}\"")))?;
        let wanted = Privileges::of(&[privilege]);
        if kind.all().contains(wanted) {
            return Ok(wanted);
        }
        let usage_on_table = kind == Securable::Relation && privilege == Privilege::Usage;
        let what = if kind == Securable::Relation && !usage_on_table { "relation" } else { kind.word() };
        let message = format!("invalid privilege type {} for {what}", privilege.word());
        Err(SqlError::new(SqlState::INVALID_GRANT_OPERATION, message))
    }

    fn apply(&self, work: &mut Work<'_>, target: Target) -> Result<()> {
        match target {
            Target::Relation(name, kind) => self.on_relation(work, &name, kind),
            Target::Schema(name) => {
                let oid = work.schema(&name)?;
                work.lock(oid, TableLockMode::ShareUpdateExclusive)?;
                work.refresh()?;
                let Some(schema) = work.catalog.schema(oid).cloned() else {
                    return Err(super::work::system_relation(&name));
                };
                let subject = Subject { kind: Securable::Schema, owner: schema.owner, word: "schema", name: &name };
                let (wanted, all) = self.wanted(Securable::Schema)?;
                let mut stored = schema.grants().to_vec();
                self.change(work, &subject, &mut stored, None, wanted, all)?;
                work.put(Object::Schema(Schema { privileges: stored, ..Schema::clone(&schema) }))
            }
            Target::Database(name) => {
                let oid = work.catalog.database_by_name(&name).map(|database| database.oid).ok_or_else(|| {
                    SqlError::new(SqlState::INVALID_CATALOG_NAME, format!("database \"{name}\" does not exist"))
                })?;
                work.lock(oid, TableLockMode::ShareUpdateExclusive)?;
                work.refresh()?;
                let database = work.catalog.database(oid).cloned();
                let database = database.ok_or_else(|| SqlError::internal("a locked database is gone"))?;
                let subject =
                    Subject { kind: Securable::Database, owner: database.owner, word: "database", name: &name };
                let (wanted, all) = self.wanted(Securable::Database)?;
                let mut stored = database.privileges.clone();
                self.change(work, &subject, &mut stored, None, wanted, all)?;
                work.put(Object::Database(Database { privileges: stored, ..Database::clone(&database) }))
            }
        }
    }

    fn on_relation(&self, work: &mut Work<'_>, name: &QualifiedName, asked: Securable) -> Result<()> {
        let found =
            work.lock_relation(name, TableLockMode::ShareUpdateExclusive)?.ok_or_else(|| undefined_relation(name))?;
        let kind = found.securable();
        match &found {
            Relation::System(view) => return Err(super::work::system_relation(view.name)),
            Relation::Index(index) => {
                let message = format!("\"{}\" is an index", index.name());
                return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
            }
            other if asked == Securable::Sequence && kind != asked => {
                let message = format!("\"{}\" is not a sequence", other.name());
                return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
            }
            _ => {}
        }
        let (wanted, all) = self.wanted(kind)?;
        let subject = Subject { kind, owner: found.owner(), word: found.kind_name(), name: found.name() };
        let mut stored = found.privileges().to_vec();
        if !wanted.is_empty() {
            self.change(work, &subject, &mut stored, None, wanted, all)?;
        }
        for (column, wanted, all) in self.columns(&found, wanted)? {
            self.change(work, &subject, &mut stored, Some(column), wanted, all)?;
        }
        work.put_with_privileges(found, stored)
    }

    /// What is asked for on single columns. What is revoked on the whole relation is revoked on each column too.
    fn columns(&self, found: &Relation, whole: Privileges) -> Result<Vec<(usize, Privileges, bool)>> {
        let mut columns: Vec<(usize, Privileges, bool)> = Vec::new();
        let mut add = |column: usize, wanted: Privileges, all: bool| match columns
            .iter_mut()
            .find(|(known, ..)| *known == column)
        {
            Some((_, known, _)) => *known = known.union(wanted),
            None => columns.push((column, wanted, all)),
        };
        let of_columns = whole.intersection(Securable::Column.all());
        if !self.grant && !of_columns.is_empty() {
            for grant in found.privileges() {
                grant.column.into_iter().for_each(|column| add(column, of_columns, true));
            }
        }
        for (word, names) in &self.items {
            for name in names {
                let wanted = self.privilege(word.as_deref(), Securable::Column)?;
                let column = found.column_position(name).ok_or_else(|| {
                    let message = format!("column \"{name}\" of relation \"{}\" does not exist", found.name());
                    SqlError::new(SqlState::UNDEFINED_COLUMN, message)
                })?;
                add(column, wanted, word.is_none());
            }
        }
        Ok(columns)
    }

    /// Changes the list of an object or of one of its columns.
    fn change(
        &self,
        work: &Work<'_>,
        subject: &Subject<'_>,
        stored: &mut Vec<Grant>,
        column: Option<usize>,
        wanted: Privileges,
        all: bool,
    ) -> Result<()> {
        let catalog = &work.catalog;
        let kind = if column.is_some() { Securable::Column } else { subject.kind };
        let mut acl = Acl::of(kind, subject.owner, stored, column);
        let whole = Acl::of(subject.kind, subject.owner, stored, None);
        let (grantor, options) = select_grantor(catalog, work.context.role, subject.owner, wanted, &[&acl, &whole]);
        let acts_as = &|role, other| catalog.acts_as(role, other);
        if options.is_empty() {
            let any = acl.rights_of(grantor, acts_as).0.union(whole.rights_of(grantor, acts_as).0);
            if any.is_empty() {
                return Err(denied(subject.word, subject.name));
            }
        }
        let possible = wanted.intersection(options);
        if possible.is_empty() || !all && possible != wanted {
            self.warn(work, subject.name, possible.is_empty());
        }
        for grantee in self.grantees.iter().copied() {
            let held = if self.option_only { Privileges::NONE } else { possible };
            let options = if self.with_option || !self.grant { possible } else { Privileges::NONE };
            let change = AclChange { grantee, grantor, held, options };
            match self.grant {
                true => acl.grant(change, acts_as)?,
                false => acl.revoke(change, self.cascade, acts_as)?,
            }
        }
        stored.retain(|grant| grant.column != column);
        stored.extend(acl.grants(column));
        Ok(())
    }

    fn warn(&self, work: &Work<'_>, name: &str, none: bool) {
        let (state, done) = match self.grant {
            true => (SqlState::PRIVILEGE_NOT_GRANTED, "were granted"),
            false => (SqlState::PRIVILEGE_NOT_REVOKED, "could be revoked"),
        };
        let how_many = if none { "no" } else { "not all" };
        work.warning_of(state, format!("{how_many} privileges {done} for \"{name}\""));
    }

    /// Changes what new objects of a kind begin with. `options` are those of the role that they will belong to.
    pub(super) fn change_defaults(&self, work: &Work<'_>, kind: Securable, owner: Oid, acl: &mut Acl) -> Result<()> {
        let (wanted, _) = self.wanted(kind)?;
        let acts_as = &|role, other| work.catalog.acts_as(role, other);
        for grantee in self.grantees.iter().copied() {
            let held = if self.option_only { Privileges::NONE } else { wanted };
            let options = if self.with_option || !self.grant { wanted } else { Privileges::NONE };
            let change = AclChange { grantee, grantor: owner, held, options };
            match self.grant {
                true => acl.grant(change, acts_as)?,
                false => acl.revoke(change, self.cascade, acts_as)?,
            }
        }
        Ok(())
    }

    /// The GRANT or REVOKE within ALTER DEFAULT PRIVILEGES, and the kind of object that it names.
    pub(super) fn of_defaults(work: &Work<'_>, words: &mut Words) -> Result<(Self, Securable)> {
        let grant = match words.take_any(&["grant", "revoke"]) {
            Some(verb) => verb == "grant",
            None => return Err(words.error()),
        };
        let head = head(words, grant)?;
        if head.items.iter().any(|(_, columns)| !columns.is_empty()) {
            return Err(SqlError::new(
                SqlState::INVALID_GRANT_OPERATION,
                "default privileges cannot be set for columns",
            ));
        }
        words.expect(&["on"])?;
        let kinds = ["tables", "sequences", "schemas", "functions", "routines", "types"];
        let kind = match words.take_any(&kinds) {
            Some("tables") => Securable::Relation,
            Some("sequences") => Securable::Sequence,
            Some("schemas") => Securable::Schema,
            Some(other) => return Err(SqlError::unsupported(format!("ALTER DEFAULT PRIVILEGES on {other}"))),
            None => return Err(words.error()),
        };
        Ok((Self::read(work, words, head, grant)?, kind))
    }
}

/// In whose name a role grants or revokes, and which of `wanted` it can: as the owner, if it has the owner's rights, else
/// as the role among those whose rights it has that holds the most grant options.
fn select_grantor(catalog: &Catalog, role: Oid, owner: Oid, wanted: Privileges, lists: &[&Acl]) -> (Oid, Privileges) {
    if role == owner || catalog.is_superuser(role) {
        return (owner, wanted);
    }
    let options = |role: Oid| {
        let own = lists.iter().fold(Privileges::NONE, |all, list| all.union(list.own_options(role)));
        if role == owner { wanted } else { own.intersection(wanted) }
    };
    let mut best = (role, options(role));
    for other in catalog.inherited_roles(role) {
        let options = options(other);
        if options.len() > best.1.len() {
            best = (other, options);
        }
    }
    best
}
