//! Work whose notices reach the client while it runs.

use alluvium_base::error::Result;
use alluvium_session::{SchedulingClass, Session};
use tokio::io::{AsyncRead, AsyncWrite};

use super::Connection;

impl<S: AsyncRead + AsyncWrite + Unpin + Send + 'static> Connection<S> {
    /// Runs work that appends to the output it is given, and returns its result and the bytes of output that precede the given ones.
    /// Point work ends within microseconds, so its notices wait for its answer.
    #[inline]
    pub(super) async fn run_with_notices<T: Send>(
        &mut self,
        class: SchedulingClass,
        work: impl FnOnce(&mut Session, &mut Vec<u8>) -> Result<T> + Send,
    ) -> (Result<T>, usize) {
        let (session, output, lends) = (&mut self.session, &mut self.output, class != SchedulingClass::Point);
        if lends {
            self.stream.lend(output, self.encoding);
        }
        let result = self.hooks.run(class, || work(session, output)).await;
        (result, if lends { self.stream.take_back(&mut self.output) } else { 0 })
    }
}
