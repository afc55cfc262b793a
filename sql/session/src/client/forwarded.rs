//! The queries that the primary has forwarded to this replica. Each runs in a session of its own.

use std::sync::Arc;

use alluvium_base::budget::Need;
use alluvium_base::error::{Result, SqlError};
use alluvium_base::interrupt::Interrupt;
use alluvium_base::store::{IsolationLevel, TransactionOptions};
use alluvium_planner::{ExplainOptions, Measurements};
use alluvium_settings::{SettingRole, Settings};
use alluvium_storage::Lsn;
use alluvium_syntax::ast::{ParsedStatement, Statement};
use alluvium_types::{Datum, Row};

use super::Session;
use super::connect::{Beginning, ConnectionRequest};
use crate::context::forwarding::Forwarded;
use crate::context::server::Server;
use crate::runner::Runner;
use crate::runner::forwarding::column_types;
use crate::runner::forwarding::messages::{
    DECLINED, END, MAX_FORWARDED_RESULT_BYTES, ROWS, Request, decode_types, put_row, take_row,
};

/// The size from which a part of the answer is sent.
const PART_BYTES: usize = 64 << 10;

impl Server {
    /// Runs a forwarded query, and passes the parts of the answer to `send`. EXPLAIN calls this compute `name`.
    ///
    /// The request names a role without a password, so it must come from a compute of the cluster. The store must have applied the
    /// request's snapshot. `interrupt` must have a free process number, and must supervise the calling thread.
    pub fn run_forwarded(
        self: &Arc<Self>,
        request: &[u8],
        name: &str,
        interrupt: Arc<Interrupt>,
        send: &mut dyn FnMut(Vec<u8>),
    ) {
        let last = self.answer(request, name, interrupt, send);
        send(last.unwrap_or_else(|reason| [&[DECLINED], reason.as_bytes()].concat()));
    }

    /// Sends the rows. Returns the part that ends the answer, or the reason why the query is declined.
    fn answer(
        self: &Arc<Self>,
        request: &[u8],
        name: &str,
        interrupt: Arc<Interrupt>,
        send: &mut dyn FnMut(Vec<u8>),
    ) -> Result<Vec<u8>, String> {
        // The message may quote a row that the primary's plan would not have reached.
        let failed = |error: SqlError| format!("the query has failed on {name} with error {}", error.code());
        let request = Request::read(request).map_err(|error| error.0)?;
        let session = self.forwarded_session(&request, interrupt).map_err(failed)?;
        let context = &session.context;
        let forwarded = context.statement.forwarded.get_or_init(|| {
            let Request { transaction_timestamp_us, statement_timestamp_us, .. } = request;
            Box::new(Forwarded { transaction_timestamp_us, statement_timestamp_us, ..Forwarded::default() })
        });
        // A transaction block would overwrite the settings that show the modes of the primary's transaction.
        let options = TransactionOptions { isolation: IsolationLevel::RepeatableRead, read_only: true };
        let transaction = self.store.begin(options, context.interrupt.clone()).map_err(failed)?;
        context.begin_transaction(transaction.clone());
        let ran = run(&Runner { context: context.clone(), transaction }, &request, name, send);
        context.abort();
        context.end_aborted();
        if let Some(reason) = forwarded.declined.get() {
            return Err(reason.clone());
        }
        ran.map_err(failed)?;
        let tables: Row = forwarded.tables.lock().iter().copied().map(Datum::Oid).collect();
        let mut end = vec![END];
        let fits = put_row(&mut end, &tables, MAX_FORWARDED_RESULT_BYTES);
        if fits { Ok(end) } else { Err("the query reads too many tables".to_owned()) }
    }

    fn forwarded_session(self: &Arc<Self>, request: &Request, interrupt: Arc<Interrupt>) -> Result<Session> {
        if !self.store.is_standby() || self.store.durable_lsn() < Lsn(request.snapshot) {
            return Err(SqlError::internal("this compute is not a replica that has applied the snapshot"));
        }
        let catalog = self.catalogs.committed(request.database)?;
        let (Some(database), Some(role)) = (catalog.database(request.database), catalog.role(request.login_role))
        else {
            return Err(SqlError::internal("the role or the database has been dropped"));
        };
        let settings = Settings::from_mirrored(&(&request.settings).into())?;
        let login =
            ConnectionRequest { user: role.name.clone(), database: database.name.clone(), ..Default::default() };
        let login_role = SettingRole { oid: role.oid, superuser: role.superuser };
        let beginning = Beginning { interrupt, started_us: (self.clock)(), is_client: false };
        let session = self.new_session(login, settings, login_role, database, beginning)?;
        self.activity.enter_again(session.context.activity.clone())?;
        self.usage.enter(&session.context.connection.usage, &self.catalogs);
        session.context.begin_activity(&request.text);
        Ok(session)
    }
}

fn run(runner: &Runner, request: &Request, name: &str, send: &mut dyn FnMut(Vec<u8>)) -> Result<()> {
    let context = &runner.context;
    context.interrupt.await_budget(Need::Statement)?;
    runner.transaction.read_at(Lsn(request.snapshot))?;
    context.pin_catalog(&runner.transaction)?;
    let count_settings = || context.settings().mirrored().texts.len();
    let known_settings = count_settings();
    let begun_us = (context.server.clock)();
    let values: Arc<[Datum]> = take_row(&mut &*request.values)?.into();
    let parameters = decode_types(&request.parameters)?;
    let hints: Vec<_> = parameters.iter().copied().map(Some).collect();
    let prepared = runner.prepare(query_in(&request.text)?, &hints)?;
    if prepared.parameters != parameters {
        return Err(SqlError::result_type_changed());
    }
    let plan = runner.locked_plan(&prepared, &values)?;
    if column_types(&plan) != decode_types(&request.columns)? {
        return Err(SqlError::result_type_changed());
    }

    let mut part = vec![ROWS];
    let mut room_bytes = MAX_FORWARDED_RESULT_BYTES;
    let mut add = |row: &[Datum]| {
        if !put_row(&mut part, row, room_bytes) {
            context.decline("the result is too large");
        } else if part.len() >= PART_BYTES {
            room_bytes -= part.len();
            send(std::mem::replace(&mut part, vec![ROWS]));
        }
        context.interrupt.check()
    };
    if let Some(Statement::Explain(explain)) =
        request.explain.as_deref().map(parse).transpose()?.map(|parsed| parsed.ast)
    {
        let measurements = Measurements {
            planning_us: Some((context.server.clock)() - begun_us),
            forwarding: Some(format!("runs on {name}")),
            ..Measurements::default()
        };
        let options = ExplainOptions::of(&explain.options)?;
        runner.explain_plan(&prepared, &plan, &values, &options, measurements)?.iter().try_for_each(|row| add(row))?;
    } else {
        let mut source = runner.start(&plan, values, context.eval_context())?;
        let mut row = Row::new();
        while source.next(&mut row)? {
            add(&row)?;
        }
    }
    // The name in a routine's SET clause stays known after the call, and the client's session must learn it.
    if count_settings() != known_settings {
        context.decline("a routine defines a new setting");
    }
    send(part);
    Ok(())
}

fn parse(text: &str) -> Result<ParsedStatement> {
    let Ok([parsed]) = <[_; 1]>::try_from(alluvium_syntax::parse(text)?) else {
        return Err(SqlError::internal("a forwarded text is not one statement"));
    };
    Ok(parsed)
}

/// Parses a query, or the PREPARE or EXPLAIN statement that contains it.
fn query_in(text: &str) -> Result<ParsedStatement> {
    let parsed = parse(text)?;
    match &parsed.ast {
        Statement::Dml(_) => Ok(parsed),
        Statement::Prepare(prepare) => Ok(parsed.part(prepare.body.clone())),
        Statement::Explain(explain) if let Statement::Dml(query) = &explain.statement => Ok(parsed.part(query.clone())),
        _ => Err(SqlError::internal("a forwarded text contains no query")),
    }
}
