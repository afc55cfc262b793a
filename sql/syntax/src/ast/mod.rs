//! The syntax tree. All nodes are exported from this module.

mod change;
mod copy;
mod cursor;
mod ddl;
mod dml;
mod expr;
mod from;
mod json;
mod name;
mod option;
mod plpgsql;
mod policy;
mod query;
mod routine;
mod setting;
mod statement;
mod transaction;
mod trigger;

pub use copy::*;
pub use cursor::*;
pub use ddl::*;
pub use dml::*;
pub use expr::*;
pub use from::*;
pub use json::*;
pub use name::*;
pub use option::*;
pub use plpgsql::*;
pub use policy::*;
pub use query::*;
pub use routine::*;
pub use setting::*;
pub use statement::*;
pub use transaction::*;
pub use trigger::*;
