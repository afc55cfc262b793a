//! The options that several servers share. [`alluvium_ctl::options`] has those that `alluvium ctl` takes too.

pub mod access;
pub mod autovacuum;
pub mod backpressure;
pub mod certificates;
pub mod exports;
pub mod front;
pub mod gateway_http;
pub mod gateways;
pub mod headings;
pub mod layer_cache;
pub mod short_help;
pub mod tiers;
pub mod zone;
