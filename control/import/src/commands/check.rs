//! The check: everything that would not carry over. It only reads the source, and tries the schema, the routines and rows in a scratch database.

use alluvium_base::error::{Result, SqlState};
use postgres_protocol::escape::escape_literal;
use serde::Serialize;

use super::switch::{applies_as_importer, risk_of_owners};
use super::{SOURCE_IDENTITY, way_back};
use crate::dump::Definition;
use crate::fates::Fates;
use crate::layout::{SourceTable, with_relations};
use crate::locale::{self, Locale};
use crate::server::{Server, Side, text_array};
use crate::session::powers::{self, Reach};
use crate::state::{Plan, Registry};
use crate::{
    Context, Direction, StartOptions, Unkeyed, assessment, ddl, dump, failure, jobs, large_objects, progress, roles,
    schema, session, transfer,
};

/// The length above which a primary key counts as long. A GIN or GiST index entry has 2,500 bytes for a term and the
/// primary key, so a longer key leaves little room for the term.
const LONG_KEY_BYTES: usize = 2000;

/// The severity of a finding, most severe first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Level {
    /// The import cannot begin.
    Error,
    /// The import can proceed only by omitting the object, or by accepting a routine that contains a failing statement.
    Unsupported,
    /// Rows break a constraint, so the import can carry it over only as NOT VALID.
    Violation,
    /// Something will be different, or needs attention.
    Warning,
}

/// One result of the check.
#[derive(Serialize)]
pub struct Finding {
    /// The severity of the finding.
    pub level: Level,
    /// The object or setting.
    pub object: String,
    /// The problem, and its remedy if there is one.
    pub message: String,
    /// Whether the object is left out only if `--skip` names it.
    pub needs_name: bool,
}

impl Finding {
    pub(crate) fn new(level: Level, object: &str, message: &str) -> Self {
        Self { level, object: object.to_owned(), message: message.to_owned(), needs_name: false }
    }

    /// Creates the finding for an unsupported object that `--skip-unsupported` does not leave out.
    pub(crate) fn to_be_named(label: &str, message: &str) -> Self {
        let message = format!("{message}; to go on without it, add --skip '{label}'");
        Self { needs_name: true, ..Self::new(Level::Unsupported, label, &message) }
    }
}

impl std::fmt::Display for Finding {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.level.serialize(&mut *formatter)?;
        write!(formatter, ": {}: {}", self.object, self.message)
    }
}

/// Lists the findings for an import with these options. [`StartOptions::accept`] judges them.
pub fn check(context: &Context, options: &StartOptions) -> Result<Vec<Finding>> {
    if Registry::has_begun(context)? {
        return Err(failure(format!("this {0} has already begun: see `{0} status`", context.direction)));
    }
    Ok(Check::run(context, options)?.findings)
}

/// The results of a check.
pub(super) struct Check<'a> {
    pub context: &'a Context,
    pub options: &'a StartOptions,
    pub source: Server,
    pub findings: Vec<Finding>,
    pub plan: Plan,
    pub estimated_rows: u64,
}

impl<'a> Check<'a> {
    pub fn run(context: &'a Context, options: &'a StartOptions) -> Result<Self> {
        let mut registry = Registry::without_state(context)?.locked()?;
        context.say("checking the source, and trying its schema");
        let mut source = Server::connect(Side::Source, &context.source, &context.interrupt)?;
        let source_identity = source.value(SOURCE_IDENTITY)?;
        let trusted_at_start = options.trusted_roles.iter().cloned().collect();
        let mut plan = Plan { source_identity, trusted_at_start, follows_ddl: options.follows_ddl, ..Plan::default() };
        session::note_connected_roles(&mut source, &mut plan)?;
        let mut check = Self { context, options, source, findings: Vec::new(), plan, estimated_rows: 0 };
        context.require_kind(&check.source)?;
        if context.direction == Direction::Export {
            return check.of_export(&mut registry);
        }
        check.operator_classes()?;
        check.replication()?;
        check.long_keys()?;
        let locale = check.database(&mut registry)?;
        let scratch = format!("alluvium_check_{}", dump::hash(context.target.database()));
        let drop_scratch = format!("DROP DATABASE IF EXISTS {scratch} WITH (FORCE)");
        registry.server.run(&drop_scratch)?;
        let tried = check.create_scratch(&mut registry.server, &scratch, &locale).and_then(|()| check.schema(&scratch));
        tried.and(registry.server.run(&drop_scratch))?;
        check.catalogs()?;
        check.tables()?;
        for table in &way_back::tables_without_equality(&mut check.source)? - &check.plan.left_out {
            let message = "has no key and a column without equality, so a rollback copies it whole while writes pause";
            check.add(Level::Warning, &table, message);
        }
        if options.follows_ddl {
            check.following_ddl()?;
        }
        if applies_as_importer(&mut check.source)?
            && let Some(risk) = risk_of_owners(&mut check.source, &check.plan.trusted_roles)?
        {
            check.add(Level::Warning, "--keep-source-current", &risk);
        }
        check.findings.sort_by_key(|finding| finding.level);
        Ok(check)
    }

    pub fn add(&mut self, level: Level, object: &str, message: &str) {
        self.findings.push(Finding::new(level, object, message));
    }

    fn catalogs(&mut self) -> Result<()> {
        let query = format!(
            ", imported AS (SELECT * FROM relations WHERE name <> ALL ({}))\n{}",
            text_array(&self.plan.left_out),
            include_str!("../sql/findings.sql")
        );
        self.add_rows(&with_relations(&query))
    }

    /// Adds the findings that a query returns at the source, as rows of a level, an object and a message.
    pub fn add_rows(&mut self, query: &str) -> Result<()> {
        for row in self.source.rows(query)? {
            let level = match row.text(0)? {
                "warning" => Level::Warning,
                "unsupported" => Level::Unsupported,
                _ => Level::Error,
            };
            self.add(level, row.text(1)?, row.text(2)?);
        }
        Ok(())
    }

    fn operator_classes(&mut self) -> Result<()> {
        for row in self.source.rows(include_str!("../sql/unserved_operators.sql"))? {
            let message = format!("will not be searched by these operators of {}: {}", row.text(1)?, row.text(2)?);
            self.add(Level::Warning, &format!("INDEX {}", row.text(0)?), &message);
        }
        Ok(())
    }

    fn replication(&mut self) -> Result<()> {
        let needed = i64::from(self.options.jobs) + 1;
        for (setting, view) in
            [("max_replication_slots", "pg_replication_slots"), ("max_wal_senders", "pg_stat_replication")]
        {
            let free: i64 =
                self.source.value(&format!("SELECT current_setting('{setting}')::int - count(*) FROM {view}"))?;
            if free < needed {
                self.add(
                    Level::Error,
                    setting,
                    &format!("leaves {free} free, and the import needs {needed}: one more than --jobs"),
                );
            }
        }
        if let Err(error) = self.source.replication_sibling() {
            self.add(Level::Error, "replication connection", error.message());
        }
        Ok(())
    }

    fn long_keys(&mut self) -> Result<()> {
        if !assessment::can_query(&mut self.source)? {
            return Ok(());
        }
        // A cast to text could call a function of the type's owner as the importing role. `concat` uses the type's output.
        let candidates = with_relations(
            "SELECT r.name, string_agg(format('octet_length(concat(%I))', attname), ' + ')
             FROM relations r JOIN pg_index k ON k.indrelid = r.oid AND k.indisprimary
             JOIN pg_attribute ON attrelid = r.oid AND attnum = ANY (k.indkey) AND attlen < 0
             WHERE r.relkind = 'r' AND has_table_privilege(r.oid, 'SELECT') AND has_schema_privilege(r.relnamespace, 'USAGE')
                 AND NOT row_security_active(r.oid) AND r.oid IN (
                     SELECT indrelid FROM pg_index JOIN pg_class c ON c.oid = indexrelid JOIN pg_am m ON m.oid = c.relam
                     WHERE amname IN ('gin', 'gist', 'spgist'))
             GROUP BY 1",
        );
        let guarded = assessment::guarded_tables(&mut self.source, &self.options.trusted_roles)?;
        let (mut reader, queries) = assessment::reader(&self.source, &self.options.trusted_roles)?;
        for row in self.source.rows(&candidates)? {
            let table = row.text(0)?;
            let length = row.text(1)?;
            if guarded.contains(table) {
                continue;
            }
            let query = format!("SELECT 1 FROM ONLY {table} WHERE {length} > {LONG_KEY_BYTES} LIMIT 1");
            match queries.rows(&mut reader, &[table], &query, 1) {
                Ok(rows) if rows.is_empty() => {}
                Ok(_) => {
                    self.add(Level::Warning, table, "has primary keys that may be too long for its GIN or GiST index")
                }
                Err(error) if error.state() == SqlState::INSUFFICIENT_PRIVILEGE => {
                    self.add(Level::Warning, table, &format!("its keys are not measured; {}", error.message()));
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Checks the target's database, or plans its creation. Returns the locale that it will have.
    pub fn database(&mut self, registry: &mut Registry) -> Result<String> {
        let (wanted, difference) = Locale::for_target(&mut self.source)?;
        if let Some(difference) = difference {
            self.other_locale(&difference, self.context.direction == Direction::Export);
        }
        if !registry.has_database()? {
            self.plan.database_options = Some(wanted.to_string());
            return Ok(wanted.to_string());
        }
        let mut target = Server::connect(Side::Target, &self.context.target, &self.context.interrupt)?;
        let objects = "SELECT 1 FROM pg_namespace WHERE CASE nspname
            WHEN 'public' THEN oid IN (SELECT relnamespace FROM pg_class UNION ALL SELECT pronamespace FROM pg_proc
                UNION ALL SELECT typnamespace FROM pg_type)
            ELSE oid >= 16384 AND nspname !~ '^pg_' END";
        if target.exists(objects)? {
            self.add(Level::Error, "target", "the database is not empty; name a new one");
        }
        if locale::has_first_text_version(&mut target)? {
            self.add(Level::Error, "target", &format!("the database has the text version 1; {}", locale::CONVERT));
        }
        let present = Locale::read(&mut target)?;
        if !present.answers_like(&wanted) {
            self.other_locale(&format!("the target's database has {present}; a new one would get {wanted}"), true);
        }
        Ok(present.to_string())
    }

    /// Reports that the target compares text in another way. If `stops` is true, the move goes on only if the user has accepted it.
    fn other_locale(&mut self, message: &str, stops: bool) {
        let is_accepted = self.options.skipped.iter().any(|label| label == locale::LABEL);
        self.findings.push(match stops && !is_accepted {
            true => Finding::to_be_named(locale::LABEL, message),
            false => Finding::new(Level::Warning, locale::LABEL, message),
        });
    }

    pub fn create_scratch(&mut self, server: &mut Server, name: &str, locale: &str) -> Result<()> {
        let create = format!("CREATE DATABASE {name} TEMPLATE template0");
        if let Err(error) = server.run(&format!("{create} {locale}")) {
            self.add(Level::Error, "locale", &format!("{}; create the database yourself", error.message()));
            server.run(&create)?;
        }
        self.findings
            .extend(server.notices().iter().map(|notice| Finding::new(Level::Warning, "locale", notice.message())));
        Ok(())
    }

    /// Creates the schema and the subscription as a test. The test is rolled back, because roles are shared by all
    /// databases.
    fn schema(&mut self, database: &str) -> Result<()> {
        let context = self.context;
        let mut scratch = Server::connect(Side::Target, &context.target.with("dbname", database), &context.interrupt)?;
        let fates = Fates::read(&mut self.source, self.options, &mut self.plan)?;
        scratch.run("BEGIN")?;
        let subscribe = format!(
            "CREATE SUBSCRIPTION {database} CONNECTION {} PUBLICATION {database}
             WITH (create_slot = false, enabled = false, slot_name = NONE)",
            escape_literal(&self.options.connection(context)?)
        );
        if let Err(error) = schema::attempt(&mut scratch, &subscribe)? {
            self.add(Level::Error, "route to the source", &format!("{}; see --source-route", error.message()));
        }
        match dump::read(&context.source, self.source.version, &self.plan, false) {
            Ok(mut dumped) => {
                let refusals = schema::check_owners(&mut self.source, &mut scratch, &dumped)?;
                if !refusals.is_empty() {
                    self.findings.extend(refusals);
                    return scratch.run("ROLLBACK");
                }
                dumped.extend(jobs::read(&mut self.source)?);
                self.try_definitions(&mut scratch, dumped, fates)?;
                self.findings.extend(crate::reference_systems::compare(&mut self.source, &mut scratch)?);
                let trusted = &self.options.trusted_roles;
                let authors = schema::check_authors(&mut self.source, &mut scratch, trusted)?;
                self.findings.extend(assessment::routines::check(&mut self.source, &mut scratch)?);
                // A row would run the very code that these errors refuse.
                if authors.is_empty() {
                    self.findings.extend(assessment::rows::check(
                        context,
                        &mut self.source,
                        &mut scratch,
                        self.options,
                    )?);
                }
                self.findings.extend(authors);
            }
            Err(error) => {
                self.findings.extend(fates.into_findings());
                self.add(Level::Error, "schema", error.message());
            }
        }
        scratch.run("ROLLBACK")
    }

    /// Creates the roles, the settings and the `dumped` definitions in the open transaction of the scratch database, and compares the
    /// sessions that roles would get there.
    pub fn try_definitions(&mut self, scratch: &mut Server, dumped: Vec<Definition>, mut fates: Fates) -> Result<()> {
        let Self { context, source, plan, findings, .. } = self;
        let mut globals = roles::Globals::for_target(context, source, scratch, plan)?;
        findings.append(&mut globals.findings);
        globals.definitions.extend(dumped);
        let reach = Reach::read(scratch)?;
        findings.extend(schema::try_all(scratch, &globals.definitions, &mut fates, plan)?);
        findings.extend(fates.conclude(source, scratch, plan)?);
        findings.extend(powers::promotions(source, scratch, &reach, plan)?);
        findings.extend(session::compare(context, source, scratch, plan)?.iter().map(session::Mismatch::finding));
        findings.extend(session::settings::left_behind(source)?);
        Ok(())
    }

    fn following_ddl(&mut self) -> Result<()> {
        if self.source.value::<String>("SHOW is_superuser")? != "on" {
            self.add(Level::Error, "--follow-ddl", "needs a superuser at the source");
        }
        if ddl::has_schema(&mut self.source)? {
            self.add(Level::Error, "--follow-ddl", "needs the name of the source's schema alluvium");
        }
        for name in self.source.names("SELECT pubname FROM pg_publication WHERE puballtables")? {
            let text = "would publish alluvium.ddl of --follow-ddl, which stops a subscriber that lacks this table";
            self.add(Level::Warning, &format!("publication {name}"), text);
        }
        if applies_as_importer(&mut self.source)? {
            let text = "needs `cutover --trust-role` for reverse replication, where DDL can run code as a superuser at the source";
            self.add(Level::Warning, "--follow-ddl", text);
        }
        for extension in self.source.names("SELECT extname FROM pg_extension WHERE extconfig IS NOT NULL")? {
            self.add(Level::Error, &extension, "has tables of its own, which --follow-ddl would publish");
        }
        let logged = self.source.names(&with_relations("SELECT name FROM relations WHERE relpersistence = 'p'"))?;
        for SourceTable { name, obstacle, missing_identity, .. } in SourceTable::read(&mut self.source)? {
            let is_unkeyed = missing_identity.is_some() && !self.plan.identities.contains_key(&name);
            if logged.contains(&name) && (obstacle.is_some() || is_unkeyed || self.plan.left_out.contains(&name)) {
                self.add(Level::Error, &name, "must be streamed, because --follow-ddl publishes all tables");
            }
        }
        Ok(())
    }

    pub fn tables(&mut self) -> Result<()> {
        let is_export = self.context.direction == Direction::Export;
        let mut paused_bytes = 0;
        let mut tables = SourceTable::read(&mut self.source)?;
        tables.retain(|table| !self.plan.left_out.contains(&table.name));
        for table in tables {
            let name = &table.name;
            let obstacle = match (table.obstacle.as_deref(), table.missing_identity, self.options.unkeyed) {
                (Some(obstacle), ..) => Some(obstacle),
                (None, None, _) => None,
                (None, Some(_), Some(Unkeyed::Copy)) => Some("has no replica identity"),
                (None, Some(is_default), Some(Unkeyed::Full)) => {
                    self.plan.identities.insert(name.clone(), is_default);
                    self.add(
                        Level::Warning,
                        name,
                        "gets REPLICA IDENTITY FULL, so each replicated update or deletion may scan it",
                    );
                    None
                }
                (None, Some(_), None) => {
                    let message = "has no replica identity, so its updates would fail once it is published; \
                                   add a primary key, or choose --unkeyed full or --unkeyed copy";
                    self.add(Level::Error, name, message);
                    None
                }
            };
            match obstacle {
                None => self.estimated_rows += table.estimated_rows,
                // An export creates the foreign keys before any copy of such a table.
                Some(obstacle) if table.is_referenced && is_export => {
                    self.add(
                        Level::Error,
                        name,
                        &format!("{obstacle}, but must be streamed because a foreign key refers to it"),
                    );
                }
                Some(obstacle) => {
                    let rows = table.estimated_rows;
                    paused_bytes += table.bytes;
                    self.add(
                        Level::Warning,
                        name,
                        &format!("{obstacle}, so it is copied while writes pause (about {rows} rows)"),
                    );
                }
            }
        }
        if paused_bytes > 0 {
            self.add(Level::Warning, "pause", &format!("copies {} of tables", progress::size(paused_bytes)));
        }
        if !self.plan.skips_large_objects {
            self.findings.extend(large_objects::check(&mut self.source)?);
        }
        let message = match is_export {
            true => {
                "holds transaction IDs, and PostgreSQL will not continue from Alluvium's; advance its counter with pg_resetwal"
            }
            false => {
                "holds transaction IDs; Alluvium continues from the source's, but after a rollback the source's are behind"
            }
        };
        for column in transfer::stored_ids(&mut self.source)? {
            self.add(Level::Warning, &column, message);
        }
        Ok(())
    }
}
