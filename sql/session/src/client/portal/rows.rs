//! The rows of a started portal, and its command tag.

use alluvium_base::error::Result;
use alluvium_executor::{Source, Step, Walk, Walked};
use alluvium_types::Row;

use super::{Fetched, RowSink, is_limited};
use crate::client::Session;
use crate::features::cursors::{Fetching, cannot_run, lock_rows};
use crate::features::portal::{Portal, State};
use crate::plans::decision::HeldPlan;

/// The outcome of a fetch, before the command tag is written.
pub(super) enum Pulled {
    /// The statement has finished with this command and this number of rows in all.
    Counted(&'static str, u64),
    Other(Fetched),
}

impl Session {
    /// Passes at most `limit` rows to `sink`, and counts the limit down.
    pub(super) fn pull(
        &self,
        name: &str,
        portal: &mut Portal,
        limit: &mut u64,
        sink: &mut dyn RowSink,
    ) -> Result<Pulled> {
        let described = portal.other_columns.as_ref().unwrap_or(&portal.statement.prepared.columns).as_deref();
        let columns = described.unwrap_or_default();
        let formats = &portal.formats;
        let finished = match &mut portal.state {
            State::Ready => unreachable!("the portal has been started"),
            State::Export(export) => Pulled::Other(Fetched::Complete(export()?)),
            // A query that has given its last row gives none. A finished data change must not be repeated.
            State::Done => match portal.statement.prepared.tag().filter(|_| described.is_some()) {
                Some(tag) => Pulled::Counted(tag, 0),
                None => return Err(cannot_run(name)),
            },
            State::Failed => return Err(cannot_run(name)),
            State::Rows { rows, tag, eval } => {
                while let Some(row) = rows.pop_front() {
                    portal.rows += 1;
                    *limit -= 1;
                    let more = sink.row(&row, columns, formats, eval)?;
                    if *limit == 0 || !more {
                        return Ok(unfinished(*limit));
                    }
                }
                Pulled::Other(Fetched::Complete(complete_tag(tag, portal.rows - portal.earlier_rows)))
            }
            State::Running(running) => {
                if let Source::Execution(execution) = &mut running.source
                    && is_limited(*limit)
                {
                    execution.expect_suspension();
                }
                let mut row = Row::new();
                let may_queue = sink.awaits_locks();
                loop {
                    match running.source.next_or_queue(&mut row, may_queue)? {
                        Step::Row => {}
                        Step::End => break,
                        Step::Queued(wait) => return Ok(Pulled::Other(Fetched::Queued(wait))),
                    }
                    portal.rows += 1;
                    *limit -= 1;
                    let more = sink.row(&row, columns, formats, &running.eval)?;
                    // Only the data change of WHERE CURRENT OF has no plan here, and it has finished its work.
                    if *limit == 0
                        && let Some(plan) = &portal.meter.plan
                    {
                        self.suspend(running, plan)?;
                    }
                    if *limit == 0 || !more {
                        return Ok(unfinished(*limit));
                    }
                }
                Pulled::Counted(running.tag, running.source.rows_affected().unwrap_or(portal.rows))
            }
            State::Cursor(rows) => {
                let walked = lock_rows(rows, name)?.walk(&mut Walk::Forward(*limit), &mut |row, eval| {
                    portal.rows += 1;
                    *limit -= 1;
                    sink.row(row, columns, formats, eval)
                })?;
                // The cursor stays readable at its end, because SQL may move it backward.
                return Ok(match walked == Walked::End && *limit > 0 {
                    true => Pulled::Counted(portal.statement.prepared.tag().unwrap_or("SELECT"), portal.rows),
                    false => unfinished(*limit),
                });
            }
            State::Fetch(fetching) => {
                let Fetching { cursor, walk, moves, .. } = &mut **fetching;
                let moves = *moves;
                let walked = cursor.lock().walk(walk, &mut |row, eval| {
                    portal.rows += 1;
                    if moves {
                        return Ok(true);
                    }
                    *limit -= 1;
                    Ok(sink.row(row, columns, formats, eval)? && *limit > 0)
                })?;
                if walked == Walked::Paused {
                    return Ok(unfinished(*limit));
                }
                Pulled::Counted(if moves { "MOVE" } else { "FETCH" }, portal.rows)
            }
        };
        if let State::Running(running) = std::mem::replace(&mut portal.state, State::Done)
            && let Some(kept) = portal.meter.plan.as_mut().and_then(HeldPlan::operators)
            && let Source::Execution(execution) = running.source
        {
            *kept = execution.into_operators();
        }
        Ok(finished)
    }
}

/// Returns the outcome of a fetch that has stopped before the last row, with `limit` rows left to it.
fn unfinished(limit: u64) -> Pulled {
    Pulled::Other(if limit == 0 { Fetched::Suspended } else { Fetched::Paused })
}

pub(super) fn complete_tag(tag: &str, rows: u64) -> String {
    let separator = match tag {
        "INSERT" => " 0 ",
        "SELECT" | "UPDATE" | "DELETE" | "MERGE" | "FETCH" | "MOVE" => " ",
        other => return other.to_owned(),
    };
    // `format!` would take 2 % of the instructions of a point query.
    let mut text = String::with_capacity(32);
    text.extend([tag, separator]);
    alluvium_types::text::put_integer(rows.cast_signed(), &mut text);
    text
}
