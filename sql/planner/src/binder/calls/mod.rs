//! Binding of calls of functions, aggregates and window functions.

pub(crate) mod builtin_form;
pub(crate) mod call;
pub(crate) mod hypothetical;
pub(crate) mod named_args;
pub(crate) mod overloads;
mod precedence;
mod reserved_names;
pub(crate) mod resolve;
pub(crate) mod routine_call;
pub(crate) mod routine_choice;
pub(crate) mod routine_inline;
pub(crate) mod window;
