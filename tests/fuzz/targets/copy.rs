//! Fuzz target for COPY FROM STDIN. The header of an input holds the options, and the rest is the data.

use alluvium_base::error::Result;
use alluvium_session::Session;

use super::session::{Values, connect, run};
use super::{accepted, header_and_body, server};

/// Loads the data in one piece and in small ones. The boundaries of messages must not change the outcome.
pub fn copy(input: &[u8]) -> bool {
    let Some((options, data)) = header_and_body(input) else { return false };
    let temporary = tempfile::tempdir().expect("a temporary directory");
    let mut session = connect(&server(temporary.path()));
    let [whole, in_pieces] = [usize::MAX, 1 + data.len() % 3].map(|piece_bytes| {
        run(&mut session, "BEGIN; CREATE TABLE t (a int, b text, c text[])").expect("the table is made");
        let rows = accepted(load(&mut session, options, data, piece_bytes));
        if rows.is_none() {
            session.statement_failed();
        }
        run(&mut session, "ROLLBACK").expect("the session goes on");
        session.end_statement_group().expect("the session goes on");
        rows
    });
    assert_eq!(whole, in_pieces, "the rows depend on how the data is cut into messages");
    whole.is_some()
}

fn load(session: &mut Session, options: &str, data: &[u8], piece_bytes: usize) -> Result<Values> {
    run(session, &format!("COPY t FROM STDIN ({})", options.replace(';', ":")))?;
    data.chunks(piece_bytes).try_for_each(|piece| session.copy_data(piece))?;
    session.copy_done()?;
    Ok(run(session, "SELECT * FROM t").expect("loaded rows can be read"))
}
