//! Work whose notices reach the client while it runs.

use alluvium_base::error::Result;
use alluvium_session::{SchedulingClass, Session};
use tokio::io::{AsyncRead, AsyncWrite};

use super::Connection;

impl<S: AsyncRead + AsyncWrite + Unpin + Send + 'static> Connection<S> {
    /// Runs work that appends to the given output, and sends its notices while it runs. This applies to point work too,
    /// which may turn out to wait or to run long.
    #[inline]
    pub(super) async fn run_with_notices<T>(
        &mut self,
        class: SchedulingClass,
        work: impl FnOnce(&mut Session, &mut Vec<u8>) -> Result<T>,
    ) -> Result<T> {
        self.stream.lend(&mut self.output, self.encoding);
        let result = self.hooks.run(class, || work(&mut self.session, &mut self.output)).await;
        self.stream.take_back(&mut self.output);
        result
    }

    /// Like [`Connection::run_with_notices`], for work that the hooks have [admitted](crate::hooks::Hooks::admits_at_once).
    #[inline]
    pub(super) fn run_at_once<T>(&mut self, work: impl FnOnce(&mut Session, &mut Vec<u8>) -> Result<T>) -> Result<T> {
        self.stream.lend(&mut self.output, self.encoding);
        let result = self.hooks.run_at_once(|| work(&mut self.session, &mut self.output));
        self.stream.take_back(&mut self.output);
        result
    }
}
