//! [`CommandError`]: a failure that only the operator can mend.

use std::error::Error;
use std::fmt::{self, Display};

type Source = Box<dyn Error + Send + Sync>;

/// The reason why a command or a server cannot start or go on. The caller shows it to the operator, and usually exits.
///
/// An error on which a caller decides something needs a type of its own. This type does not implement [`Error`], so that `?` can
/// convert every type that does.
#[derive(Debug)]
pub struct CommandError(Source);

/// An error with the step in which it has occurred.
#[derive(Debug, thiserror::Error)]
#[error("{context}: {source}")]
struct InContext {
    context: String,
    source: Source,
}

impl CommandError {
    /// Makes an error that has no other error as its cause.
    pub fn new(message: impl Into<String>) -> CommandError {
        CommandError(message.into().into())
    }

    /// Makes an error that is shown as `context: source`.
    pub fn caused(context: impl Display, source: impl Into<Source>) -> CommandError {
        InContext { context: context.to_string(), source: source.into() }.into()
    }
}

impl Display for CommandError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(formatter)
    }
}

impl<E: Error + Send + Sync + 'static> From<E> for CommandError {
    fn from(error: E) -> CommandError {
        CommandError(Box::new(error))
    }
}

impl From<CommandError> for Source {
    fn from(error: CommandError) -> Source {
        error.0
    }
}

/// Turns an error or a missing value into a [`CommandError`].
pub trait Context<T>: Sized {
    /// Puts `context` before the message of an error. For a missing value, `context` is the whole message.
    fn context(self, context: impl Display) -> Result<T, CommandError> {
        self.with_context(|| context)
    }

    /// Works like [`Context::context`], but makes the text only after a failure.
    fn with_context<C: Display>(self, context: impl FnOnce() -> C) -> Result<T, CommandError>;
}

impl<T, E: Into<Source>> Context<T> for Result<T, E> {
    fn with_context<C: Display>(self, context: impl FnOnce() -> C) -> Result<T, CommandError> {
        self.map_err(|source| CommandError::caused(context(), source))
    }
}

impl<T> Context<T> for Option<T> {
    fn with_context<C: Display>(self, context: impl FnOnce() -> C) -> Result<T, CommandError> {
        self.ok_or_else(|| CommandError::new(context().to_string()))
    }
}

/// Makes a [`CommandError`] from the arguments of `format!`.
#[macro_export]
macro_rules! command_error {
    ($($argument:tt)*) => { $crate::CommandError::new(format!($($argument)*)) };
}

#[cfg(test)]
mod tests {
    use std::io;

    use super::*;

    #[test]
    fn an_error_shows_its_contexts_and_keeps_its_source() {
        let failed = Err::<(), _>(io::Error::other("no space")).context("cannot write").context("branch main");
        let error = Source::from(failed.unwrap_err());
        assert_eq!(error.to_string(), "branch main: cannot write: no space");
        assert!(error.source().unwrap().source().unwrap().is::<io::Error>());
    }
}
