//! The check of an export. It only reads Alluvium, and tries the roles and the schema in a scratch database of PostgreSQL.

use alluvium_base::error::Result;

use super::trusted_definitions;
use crate::commands::check::Check;
use crate::fates::Fates;
use crate::server::{Server, Side, text_array};
use crate::state::Registry;
use crate::{Level, dump, failure};

/// The oldest PostgreSQL version that an export supports. The check lists the definitions that a target is too old for.
const MIN_VERSION: u32 = 15;
/// The encoding clause for the new database. The PostgreSQL server's default encoding may lack some characters.
const ENCODING: &str = " ENCODING 'UTF8'";

impl Check<'_> {
    /// Collects the findings and the plan. `target` is a session in the database `postgres` of the target.
    pub(in crate::commands) fn of_export(mut self, target: &mut Registry) -> Result<Self> {
        if target.server.version < MIN_VERSION || target.server.value::<String>("SHOW is_superuser")? != "on" {
            return Err(failure(format!(
                "the target must be PostgreSQL {MIN_VERSION} or later, and its role a superuser"
            )));
        }
        self.plan.target_identity = Some(target.identity()?);
        self.add_rows(&format!(
            "WITH skipped (labels, schemas) AS (VALUES ({}, {}))\n{}",
            text_array(&self.options.skipped),
            text_array(&self.options.skipped_schemas),
            include_str!("../../sql/export_findings.sql")
        ))?;
        let mut locale = self.database(target)? + ENCODING;
        // The new database would otherwise get the provider of the server's template.
        if !locale.contains(" LOCALE_PROVIDER ") {
            locale += " LOCALE_PROVIDER libc";
        }
        if let Some(options) = &mut self.plan.database_options {
            options.clone_from(&locale);
        }
        let scratch = format!("alluvium_check_{}", dump::hash(self.context.target.database()));
        let drop_scratch = format!("DROP DATABASE IF EXISTS {scratch} WITH (FORCE)");
        target.server.run(&drop_scratch)?;
        let tried = self.create_scratch(&mut target.server, &scratch, &locale).and_then(|()| self.try_export(&scratch));
        tried.and(target.server.run(&drop_scratch))?;
        self.tables()?;
        self.findings.sort_by_key(|finding| finding.level);
        Ok(self)
    }

    /// Creates the roles and the schema as a test. The test is rolled back, because roles are shared by all databases.
    fn try_export(&mut self, database: &str) -> Result<()> {
        let context = self.context;
        let fates = Fates::read(&mut self.source, self.options, &mut self.plan)?;
        let dumped = match trusted_definitions(context, self.options, &self.plan, &mut self.source) {
            Ok(dumped) => dumped,
            Err(error) => {
                self.add(Level::Error, "schema", error.message());
                return Ok(());
            }
        };
        let mut scratch = Server::connect(Side::Target, &context.target.with("dbname", database), &context.interrupt)?;
        scratch.stop_logging()?;
        scratch.run("BEGIN")?;
        self.try_definitions(&mut scratch, dumped, fates)?;
        scratch.run("ROLLBACK")
    }
}
