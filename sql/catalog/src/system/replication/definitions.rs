//! `pg_publication` with its related views, and `pg_subscription`.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_types::functions::system::subscription_status::IsDetached;
use alluvium_types::{Datum, Row};

use crate::reach::ReachesSession;
use crate::stored::{Definition, Deparser};
use crate::system::SystemContext;
use crate::system::listings::schema;
use crate::system::rows::{Rows, ToDatum, int2_vector, name_array, row, system_views, text_array};
use crate::{Privilege, PublishedActions, Relation, Table, class};

system_views! {
    pg_publication,
    pg_publication_rel,
    pg_publication_namespace,
    pg_publication_tables,
    pg_subscription,
    alluvium_publications,
    alluvium_table_rewrites,
}

fn attribute_numbers(columns: Option<&[usize]>) -> Datum {
    columns.map_or(Datum::Null, |columns| int2_vector(columns.iter().map(|at| *at as i16 + 1)))
}

impl Deparser<'_> {
    fn row_filter(&self, filter: Option<&Definition>, table: &Table) -> Result<Datum> {
        Ok(filter.map(|filter| self.expression(filter, Some(table), false)).transpose()?.to_datum())
    }

    /// The rows of `pg_get_publication_tables`. A partition is left out if one of the publications sends it as an ancestor,
    /// because a subscriber would otherwise copy its rows twice.
    pub fn publication_tables(&self, names: &[&str]) -> Result<Vec<Row>> {
        let mut seen = hashbrown::HashSet::new();
        let mut published = Vec::new();
        // Repeated names are skipped, so that the catalog bounds the size of the result.
        for name in names.iter().filter(|name| seen.insert(**name)) {
            alluvium_base::supervision::poll()?;
            let Some(publication) = self.catalog.publication_by_name(name) else {
                return Err(SqlError::new(
                    SqlState::UNDEFINED_OBJECT,
                    format!("publication \"{name}\" does not exist"),
                ));
            };
            published.extend(self.catalog.published_tables(publication));
        }
        let roots = published.iter().filter(|found| found.root.is_partitioned());
        let roots: hashbrown::HashSet<_> = roots.map(|found| found.root.oid).collect();
        published
            .retain(|found| !self.catalog.ancestors(found.root.oid).iter().any(|above| roots.contains(&above.oid)));
        let mut rows = Vec::new();
        for found in published {
            let sent = found.sent_columns();
            let columns = attribute_numbers((!sent.is_empty()).then_some(&sent));
            let filter = self.row_filter(found.filter(), found.root)?;
            rows.push(vec![Datum::Oid(found.publication.oid), Datum::Oid(found.root.oid), columns, filter]);
        }
        Ok(rows)
    }
}

fn pg_publication(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for found in context.catalog.publications() {
        let PublishedActions { insert, update, delete, truncate } = found.actions;
        row!(rows,
            oid: found.oid, pubname: &found.name, pubowner: found.owner, puballtables: found.all_tables,
            pubinsert: insert, pubupdate: update, pubdelete: delete, pubtruncate: truncate, pubviaroot: found.via_root,
            pubgencols: if found.publishes_generated { "s" } else { "n" });
    }
    Ok(())
}

fn alluvium_publications(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for found in context.catalog.publications() {
        row!(rows, pubid: found.oid, pubname: &found.name, ddl: found.ddl, postgres_encoding: found.postgres_encoding.as_ref());
    }
    Ok(())
}

/// Lists how often DDL has rewritten each table. A publication of rows alone does not replicate the rewritten values.
fn alluvium_table_rewrites(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for table in context.catalog.tables() {
        row!(rows, relid: table.oid, rewrites: table.rewrites.cast_signed());
    }
    Ok(())
}

fn pg_publication_rel(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for member in context.catalog.publication_members() {
        let Some(table) = context.catalog.table(member.object) else { continue };
        row!(rows,
            oid: member.oid, prpubid: member.publication, prrelid: table.oid,
            prqual: context.deparse(|shown| shown.row_filter(member.filter.as_ref(), table))?,
            prattrs: attribute_numbers(member.columns.as_deref()));
    }
    Ok(())
}

fn pg_publication_namespace(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for member in context.catalog.publication_members().filter(|member| member.is_schema) {
        row!(rows, oid: member.oid, pnpubid: member.publication, pnnspid: member.object);
    }
    Ok(())
}

fn pg_publication_tables(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    let catalog = context.catalog;
    for found in catalog.publications().flat_map(|publication| catalog.published_tables(publication)) {
        let table = found.root;
        let names: Vec<String> = found.sent_columns().into_iter().map(|at| table.columns[at].name.clone()).collect();
        row!(rows,
            pubname: &found.publication.name, schemaname: schema(context, table.schema), tablename: &table.name,
            attnames: (!names.is_empty()).then(|| name_array(names)),
            rowfilter: context.deparse(|shown| shown.row_filter(found.filter(), table))?);
    }
    Ok(())
}

fn pg_subscription(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    let catalog = context.catalog;
    // Besides the privilege on the column: neither a view nor a read of the past gives a password away.
    let role = context.information().current_role();
    let may_read = |view: Relation| {
        let column = view.column_position("subconninfo");
        column.is_some_and(|column| catalog.has_column_privilege(role, view.oid(), column, Privilege::Select))
    };
    let shows_connection = !catalog.is_past() && catalog.relation_by_oid(class::SUBSCRIPTION).is_some_and(may_read);
    for found in catalog.subscriptions() {
        let enabled = found.enabled && !context.eval.ask_service(IsDetached { subscription: found.oid }, &[])?;
        row!(rows,
            oid: found.oid, subdbid: found.database, subskiplsn: Datum::PgLsn(found.skip_lsn.unwrap_or(0)),
            subname: &found.name, subowner: found.owner, subenabled: enabled, subbinary: found.binary,
            substream: found.streaming.letter(), subtwophasestate: "d", subdisableonerr: found.disable_on_error,
            subpasswordrequired: found.password_required, subrunasowner: found.run_as_owner, subfailover: found.failover,
            subconninfo: if shows_connection { found.connection.0.as_str() } else { "" },
            subslotname: found.slot_name.as_ref(), subsynccommit: &found.synchronous_commit,
            subpublications: text_array(&found.publications), suborigin: if found.local_origin_only { "none" } else { "any" });
    }
    Ok(())
}
