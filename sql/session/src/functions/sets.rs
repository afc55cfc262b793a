//! The set-returning functions that use the state of the session or of its server.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::reach::ReachesSession;
use alluvium_catalog::stored::Deparser;
use alluvium_types::functions::framework::define::{oid, string};
use alluvium_types::functions::system::check::MeasureRecall;
use alluvium_types::functions::{EvalContext, FunctionRows, SessionTable as F};
use alluvium_types::{DataType, Datum, Row, text};

use super::amcheck::verify_table;
use super::check::check_consistency;
use super::locked_rows::locked_rows;
use super::records;
use super::sequences::{position_of, sequence};
use crate::client::copy::ledger::ledger_rows;
use crate::context::SessionContext;
use crate::runner::Runner;
use crate::runner::triggers::event::{commands_of_event, drops_of_event};

/// The maximum number of samples in a recall measurement, and of neighbours per sample. Every sample reads the whole
/// table.
const MAX_RECALL_ROWS: i32 = 1000;

/// Starts a function with arguments that match its signature. They may be NULL.
pub(crate) fn open(
    context: Arc<SessionContext>,
    function: F,
    args: &[Datum],
    eval: &EvalContext,
) -> Result<FunctionRows> {
    let has_null = args.iter().any(Datum::is_null);
    let rows = match function {
        F::AlluviumCheck
        | F::AlluviumCheckRoutine
        | F::AlluviumLoadedFiles
        | F::AlluviumVectorRecall
        | F::Pgrowlocks
            if has_null =>
        {
            Vec::new()
        }
        F::Advice(call) => eval.ask_service(call, args)?,
        F::AlluviumCheck => check_consistency(&context, args.first().map(oid).transpose()?, eval)?,
        F::AlluviumCheckRoutine => Runner::for_routine(context)?.problems_of_routine(oid(&args[0])?, eval)?,
        F::AlluviumLoadedFiles => return ledger_rows(&context, oid(&args[0])?),
        F::AlluviumVectorRecall => recall(args, eval)?,
        F::PgEventTriggerDdlCommands => commands_of_event(&context, eval)?,
        F::PgEventTriggerDroppedObjects => drops_of_event(&context)?,
        F::PgGetPublicationTables => publication_tables(&context, args, eval)?,
        F::PgGetSequenceData => vec![records::sequence_data(&context, args)?],
        F::PgIdentifyObject => vec![records::identity(&context, args, eval)?],
        F::PgIdentifyObjectAsAddress => vec![records::identity_as_address(&context, args, eval)?],
        F::PgListeningChannels => {
            context.connection.listener.listening().into_iter().map(|channel| vec![Datum::text(channel)]).collect()
        }
        F::PgSequenceParameters => vec![records::sequence_parameters(&context, args)?],
        F::Pgrowlocks => locked_rows(&context, oid(&text::parse(string(&args[0])?, DataType::REGCLASS, eval)?)?)?,
        F::Replication(call) => return eval.ask_service(call, args),
        F::SequenceRow => {
            let found = sequence(&context, oid(&args[0])?)?;
            let position = position_of(&context, &found)?;
            vec![vec![Datum::Int8(position.last_value), Datum::Int8(0), Datum::Bool(position.is_called)]]
        }
        F::TransitionRows => {
            let [Datum::Oid(trigger), Datum::Bool(new)] = args else {
                return Err(SqlError::internal("a transition table is read without its trigger"));
            };
            return context.statement.frames.rows_of_transition(*trigger, *new);
        }
        F::VerifyHeapam => verify_table(&context, args, eval)?,
    };
    Ok(Box::new(rows.into_iter().map(Ok)))
}

/// Measures the recall of a vector index. The arguments are the index and, optionally, the number of samples and the
/// number of neighbours per sample.
fn recall(args: &[Datum], eval: &EvalContext) -> Result<Vec<Row>> {
    let (samples, neighbours) = match args {
        [_, Datum::Int4(samples), Datum::Int4(neighbours)] => (*samples, *neighbours),
        _ => (20, 10),
    };
    if ![samples, neighbours].iter().all(|count| (1..=MAX_RECALL_ROWS).contains(count)) {
        let message = format!("the numbers of samples and neighbours must be between 1 and {MAX_RECALL_ROWS}");
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    eval.ask_service(MeasureRecall { index: oid(&args[0])?, samples, neighbours }, &[])
}

/// Implements `pg_get_publication_tables` for a list of names, or for an array of names.
fn publication_tables(context: &SessionContext, args: &[Datum], eval: &EvalContext) -> Result<Vec<Row>> {
    let names = match args {
        [Datum::Array(array)] => &array.elements[..],
        [Datum::Null] => &[],
        names => names,
    };
    let Some(names) = names.iter().map(Datum::as_str).collect::<Option<Vec<_>>>() else {
        let message = "null array element not allowed in this context";
        return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message));
    };
    Deparser { catalog: &*context.catalog()?, search_path: &context.search_path(), eval }.publication_tables(&names)
}
