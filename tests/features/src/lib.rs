//! Feature unification for tests (a "workspace hack" crate).
//!
//! Cargo resolves features for the selected packages only, so each `cargo test -p` would build its own variants of most
//! dependencies. This crate depends on every third-party crate of the workspace and is a dev-dependency of the members:
//! all selections resolve to the same features. It is not part of a build of the server.

#![no_std]
