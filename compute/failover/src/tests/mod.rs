//! Tests with a log service and a page server in this process. Network faults and crashes are the simulator's (`tests/sim`).

mod election;
mod fixture;
mod follower;
mod history_lease;
mod limits;
mod page_lists;
mod roles;
