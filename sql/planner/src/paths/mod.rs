//! Access paths, join orders and their costs.

pub(crate) mod access;
pub(crate) mod cost;
pub(crate) mod hierarchy;
pub(crate) mod implication;
pub(crate) mod inverted;
pub(crate) mod join;
pub(crate) mod join_graph;
pub(crate) mod join_order;
pub(crate) mod key_list;
pub(crate) mod search;
pub(crate) mod special_indexes;
