//! The COPY sub-protocol of a connection.

use alluvium_base::error::{Result, SqlError};
use alluvium_protocol::frame;
use alluvium_session::SchedulingClass;
use bytes::{Buf, BytesMut};
use tokio::io::{AsyncRead, AsyncWrite};

use super::{Arrived, Connection, End, Mode, arrived, violation};
use crate::frontend::Frontend;
use crate::{backend, limits};

impl<S: AsyncRead + AsyncWrite + Unpin + Send + 'static> Connection<S> {
    /// Handles a message while COPY FROM STDIN is receiving data.
    pub(super) async fn handle_copy(&mut self, message: Frontend<'_>, simple: bool) -> Result<(), End> {
        let result = match message {
            Frontend::CopyData(_) => unreachable!("taken by `take_copy_data`"),
            Frontend::CopyDone => {
                let done = self.run_with_notices(SchedulingClass::Normal, |session, _| {
                    session.context().interrupt.check()?;
                    session.copy_done()
                });
                done.await.map(Some)
            }
            Frontend::CopyFail(reason) => Err(self.session.copy_fail(reason)),
            // Ignored during COPY, as in Postgres: drivers pipeline them behind Execute.
            Frontend::Flush | Frontend::Sync => return Ok(()),
            Frontend::Terminate => return Err(End::Closed),
            _ => Err(violation("unexpected message type during COPY from stdin")),
        };
        match result {
            Ok(None) => Ok(()),
            Ok(Some(tag)) => {
                self.mode = Mode::Ready;
                if !simple {
                    if let Err(error) = self.await_dependencies().await {
                        return self.fail_request(error, simple).await;
                    }
                    self.complete(&tag);
                    self.session.end_request();
                    return Ok(());
                }
                if let Err(error) = self.complete_scripted(&tag).await {
                    self.script.clear();
                    self.fail_statement(error).await?;
                }
                self.run_script().await
            }
            Err(error) => self.fail_request(error, simple).await,
        }
    }

    /// Fails the rest of a request. A `simple` request ends at once, and any other at its Sync.
    pub(super) async fn fail_request(&mut self, error: SqlError, simple: bool) -> Result<(), End> {
        self.script.clear();
        self.fail_statement(error).await?;
        if simple {
            self.mode = Mode::Ready;
            self.ready();
        } else {
            self.mode = Mode::SkipToSync;
        }
        Ok(())
    }

    /// Processes all buffered CopyData messages in one unit of work, because clients may send one message per row.
    pub(super) async fn take_copy_data(&mut self, simple: bool) -> Result<(), End> {
        let mut input = std::mem::take(&mut self.input);
        let mut count: u64 = 0;
        let taken = self
            .run_with_notices(SchedulingClass::Normal, |session, _| {
                // Another message, one that is still arriving, or a bad one: the next round looks at it.
                while let Ok(Arrived::Whole(b'd', body_bytes)) = arrived(&input) {
                    let copied =
                        session.context().interrupt.check().and_then(|()| session.copy_data(&input[5..5 + body_bytes]));
                    input.advance(5 + body_bytes);
                    count += 1;
                    copied?;
                }
                Ok(())
            })
            .await;
        // The first message has been counted, so it must leave the input even if the work could not begin.
        if count == 0
            && let Ok(Arrived::Whole(_, body_bytes)) = arrived(&input)
        {
            input.advance(5 + body_bytes);
        }
        self.begin_messages(count.saturating_sub(1), 0);
        self.input = input;
        if self.input.is_empty() && self.input.capacity() > 4 * limits::COPY_READ_BYTES {
            self.input = BytesMut::new();
        }
        match taken {
            Ok(()) => Ok(()),
            Err(error) => self.fail_request(error, simple).await,
        }
    }

    /// Streams the data of COPY TO STDOUT, and returns the command tag.
    pub(super) async fn copy_out(&mut self) -> Result<String> {
        loop {
            let class = self.session.bulk_scheduling_class();
            let tag = self
                .run_with_notices(class, |session, output| {
                    session.copy_out(&mut |line: &[u8]| {
                        frame::message(output, b'd', |out| out.extend_from_slice(line));
                        output.len() < limits::OUTPUT_FLUSH_BYTES
                    })
                })
                .await;
            if let Some(tag) = tag? {
                backend::copy_done(&mut self.output);
                self.await_commit().await?;
                self.await_dependencies().await?;
                return Ok(tag);
            }
            self.flush_rows().await?;
        }
    }
}
