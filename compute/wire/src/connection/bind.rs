//! The Bind message.
//!
//! A query takes its locks and its snapshot at Bind. If the Execute message for the unnamed portal has arrived too, no statement can come
//! between the two. The Bind is then *joined* to it, and the query starts there. It thus needs no thread of its own and no final
//! snapshot, and a read replica may run it.

use alluvium_base::error::Result;
use alluvium_protocol::gateway;
use alluvium_session::{Request, SchedulingClass, Session};
use tokio::io::{AsyncRead, AsyncWrite};

use super::Connection;
use super::arrived::Rest;
use crate::backend;
use crate::frontend::Bind;

impl<S: AsyncRead + AsyncWrite + Unpin + Send + 'static> Connection<S> {
    /// Handles a Bind message that is joined and is point work. Any other is left whole.
    #[inline]
    pub(super) fn bind_at_once(&mut self, bind: &Bind<'_>) -> Result<Option<Rest>> {
        let Bind { portal, statement, parameter_formats, parameters, result_formats } = bind;
        let class = SchedulingClass::of(Session::is_quick_to_bind(parameters));
        let is_joined = portal.is_empty() && self.is_execute_next;
        if !is_joined || self.session.due_reload().is_some() || !self.hooks.admits_at_once(class) {
            return Ok(Some(Rest::Message));
        }
        self.session.begin_request(Request::Bind(statement));
        let session = &mut self.session;
        if !self.hooks.run_at_once(|| session.try_bind(statement, parameter_formats, parameters, result_formats))? {
            return Ok(Some(Rest::Message));
        }
        backend::bind_complete(&mut self.output);
        Ok(None)
    }

    pub(super) async fn bind(&mut self, bind: Bind<'_>) -> Result<()> {
        let Bind { portal, statement, parameter_formats, parameters, result_formats } = bind;
        self.session.begin_request(Request::Bind(statement));
        // A bind that begins the transaction can wait, so it is shown in `pg_stat_activity` and has a timeout.
        let locking = if parameters.is_empty() { None } else { self.session.text_of_locking_bind(statement) };
        let _timer = locking.as_ref().and_then(|text| {
            self.begin_activity(text);
            self.statement_timer()
        });
        let _planning_timer = self.session.must_plan(statement).then(|| self.statement_timer());
        if locking.is_some() && self.session.should_catch_up(Request::Bind(statement)) {
            self.catch_up().await?;
        }
        let class = SchedulingClass::of(Session::is_quick_to_bind(&parameters));
        let session = &mut self.session;
        let bind = || session.bind(portal, statement, &parameter_formats, &parameters, &result_formats);
        self.hooks.run(class, bind).await?;
        let is_joined = portal.is_empty() && self.is_execute_next;
        if !is_joined && self.session.is_streaming(portal) {
            self.begin_portal_activity(portal);
            let _timer = self.statement_timer();
            if self.session.should_catch_up(Request::Execute(portal)) {
                self.catch_up().await?;
            }
            self.hooks.run(SchedulingClass::Normal, || self.session.start_portal(portal)).await?;
        }
        backend::bind_complete(&mut self.output);
        Ok(())
    }
}

/// Returns whether `input` begins with a whole Execute message for the unnamed portal, after at most one Describe message.
#[inline]
pub(super) fn begins_with_execute(mut input: &[u8]) -> bool {
    let mut has_describe = false;
    while let Some((message_type, size)) = gateway::header(input)
        && let Some((message, rest)) = input.split_at_checked(size.max(gateway::HEADER_BYTES))
    {
        match message_type {
            b'E' => return message.get(gateway::HEADER_BYTES) == Some(&0),
            b'D' if !has_describe => has_describe = true,
            _ if gateway::is_own(message_type) => {}
            _ => break,
        }
        input = rest;
    }
    false
}

#[cfg(test)]
mod tests {
    use super::begins_with_execute;

    #[test]
    fn only_a_describe_may_precede_the_joined_execute() {
        let execute: &[u8] = b"E\0\0\0\x09\0\0\0\0\0";
        let named: &[u8] = b"E\0\0\0\x0ap\0\0\0\0\0";
        let describe: &[u8] = b"D\0\0\0\x06P\0";
        let flush: &[u8] = b"H\0\0\0\x04";
        for (messages, is_joined) in [
            (vec![execute], true),
            (vec![describe, execute, flush], true),
            (vec![describe, describe, execute], false),
            (vec![flush, execute], false),
            (vec![named, execute], false),
            (vec![&execute[..9]], false),
            (vec![], false),
        ] {
            assert_eq!(begins_with_execute(&messages.concat()), is_joined, "{messages:?}");
        }
    }
}
