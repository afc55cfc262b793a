//! Functions of character, byte and bit strings.

pub(crate) mod binary_string;
pub(crate) mod bits;
pub(crate) mod byte_string;
pub mod collated_search;
pub mod collation;
pub mod pattern;
pub(crate) mod regexp;
pub(crate) mod string;
pub(crate) mod string_format;
pub mod text_parts;
pub(crate) mod unicode;
