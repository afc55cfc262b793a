//! The parts of the tracker, without pages or a log.

mod bounds;
mod model;

use alluvium_storage::{PageNo, TreeId};

use super::Target;

fn rows(tree: u64) -> Target {
    Target::Rows(TreeId(PageNo(tree)))
}
