//! The messages before which a connection awaits a [current read](crate::context::SessionContext::await_catch_up).

use alluvium_syntax::{Kw, first_keyword};

use super::Session;
use super::statement_log::Request;

impl Session {
    /// Returns whether the replica should catch up before a request. If this wrongly returns false, the statement blocks instead.
    #[inline]
    pub fn should_catch_up(&self, request: Request<'_>) -> bool {
        self.context.due_catch_up().is_some() && self.check_not_failed().is_ok() && self.begins_to_read(request)
    }

    fn begins_to_read(&self, request: Request<'_>) -> bool {
        match request {
            Request::Query(text) | Request::Parse(text) => may_read(text),
            Request::Bind(name) => self.named_statement(name).is_ok_and(|named| may_read(named.text())),
            Request::Execute(name) => !self.portal_has_begun(name) && may_read(&self.portal_text(name)),
        }
    }
}

/// Returns whether a statement may take a snapshot. The others must work without the log, so that a session can end its transaction
/// and turn current reads off.
fn may_read(text: &str) -> bool {
    match first_keyword(text) {
        Some(Kw::Begin | Kw::Start | Kw::Commit | Kw::End | Kw::Rollback | Kw::Abort | Kw::Savepoint | Kw::Release) => {
            false
        }
        Some(Kw::Set | Kw::Reset | Kw::Show | Kw::Discard | Kw::Deallocate | Kw::Fetch | Kw::Move | Kw::Close) => false,
        Some(_) => true,
        // Drivers test a connection with an empty query.
        None => text.trim_start().starts_with('('),
    }
}
