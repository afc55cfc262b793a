//! Private databases for tests: the work that a copy takes, and what it leaves behind.

mod branches;
mod cold_catalog;
mod templates;
mod trees;
