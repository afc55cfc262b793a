//! Decisions of nodes, without any of them running.

use std::collections::BTreeSet;

use crate::instances::plan::{Snapshot, Step};
use crate::instances::record::{Instance, InstanceType, Node, NodeState, invalid_id};

const ANY: &[InstanceType] = &[InstanceType::Primary, InstanceType::ReadPool];

fn snapshot(instances: &[(&str, InstanceType, u32, &[&str])], writer: &str) -> Snapshot {
    let mut found = Snapshot::default();
    for (id, instance_type, node_count, slots) in instances {
        let instance = Instance::new(*instance_type, "main", *node_count);
        found.instances.insert((*id).to_owned(), (instance, 1));
        found.slots.insert((*id).to_owned(), slots.iter().map(|name| (*name).to_owned()).collect());
        for name in *slots {
            let state = if *name == writer { NodeState::Primary } else { NodeState::Standby };
            found.nodes.insert((*name).to_owned(), Node::new(format!("{name}:5432"), state));
        }
    }
    found
}

fn names(names: &[&str]) -> BTreeSet<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

#[test]
fn an_idle_node_goes_where_it_is_needed_most() {
    use InstanceType::{Primary, ReadPool};
    let take = |id: &str| Some(Step::Take(id.to_owned()));
    let none = names(&[]);
    let found = snapshot(&[("a-pool", ReadPool, 2, &[]), ("primary", Primary, 2, &["a"])], "a");
    assert_eq!(found.step("b", ANY, &none), take("primary"));
    assert_eq!(found.step("b", &[ReadPool], &none), take("a-pool"));
    let found = snapshot(&[("pool", ReadPool, 2, &["c"]), ("primary", Primary, 2, &["a", "b"])], "a");
    assert_eq!(found.step("d", ANY, &none), take("pool"));
    assert_eq!(found.step("d", ANY, &names(&["a"])), take("primary"), "the slot of a node that is gone is free");
    let two = [("first", Primary, 2, &["a"][..]), ("second", Primary, 2, &[][..])];
    assert_eq!(snapshot(&two, "a").step("d", ANY, &none), take("second"), "nobody writes there yet");
    let full = snapshot(&[("primary", Primary, 1, &["a"])], "a");
    assert_eq!(full.step("b", ANY, &none), None);
}

#[test]
fn a_primary_never_leaves_for_a_standby() {
    use InstanceType::Primary;
    let found = snapshot(&[("primary", Primary, 1, &["a", "b"])], "b");
    assert_eq!(found.step("b", ANY, &names(&[])), None);
    assert_eq!(found.step("a", ANY, &names(&[])), Some(Step::Leave("primary".to_owned())));
    let mut deleted = found.clone();
    deleted.instances.clear();
    assert_eq!(deleted.step("b", ANY, &names(&[])), Some(Step::Leave("primary".to_owned())));
}

#[test]
fn a_node_with_two_slots_releases_the_one_that_it_does_not_serve() {
    let both = [("primary", InstanceType::Primary, 2, &["a", "b"][..]), ("reads", InstanceType::ReadPool, 1, &["b"])];
    let found = snapshot(&both, "a");
    assert_eq!(found.slot_of("b"), Some("primary"));
    assert_eq!(found.step("b", ANY, &names(&[])), Some(Step::Leave("reads".to_owned())));
}

#[test]
fn of_two_primaries_the_newer_one_counts() {
    let mut found = snapshot(&[("primary", InstanceType::Primary, 3, &["a", "b", "c"])], "a");
    found.node_versions = [("a", 7), ("b", 9), ("c", 10)].map(|(name, version)| (name.to_owned(), version)).into();
    assert_eq!(found.replaced_primaries().count(), 0);
    found.nodes.get_mut("b").expect("a node").state = NodeState::Primary;
    assert_eq!(found.replaced_primaries().collect::<Vec<_>>(), ["a"]);
}

#[test]
fn names_of_instances_are_checked() {
    for good in ["a", "read-pool", "x1"] {
        assert_eq!(invalid_id(good), None, "{good}");
    }
    for bad in ["", "1a", "A", "a-", "-a", "a_b", "a/b", &"a".repeat(64)] {
        assert!(invalid_id(bad).is_some(), "{bad}");
    }
}

#[test]
fn primary_and_standby_are_placed_in_different_zones() {
    let zoned = |slots: &[&str]| {
        let mut found = snapshot(&[("primary", InstanceType::Primary, 2, slots)], "a1");
        for name in ["a1", "a2", "b1"] {
            let node = found.nodes.entry(name.to_owned()).or_insert(Node::new(String::new(), NodeState::Idle));
            node.zone = name[..1].to_owned();
        }
        found
    };
    let take = Some(Step::Take("primary".to_owned()));
    let leave = Some(Step::Leave("primary".to_owned()));
    let steps = |slots: &[&str], silent: &[&str]| {
        let found = Snapshot { heard: &names(&["a1", "a2", "b1"]) - &names(silent), ..zoned(slots) };
        ["a1", "a2", "b1"].map(|node| found.step(node, ANY, &names(&[])))
    };
    assert_eq!(steps(&["a1", "a2"], &["b1"])[1], None, "no standby leaves for a node that may be dead");
    assert_eq!(steps(&["a1"], &[]), [None, None, take.clone()]);
    assert_eq!(steps(&["a1"], &["b1"])[1], take, "a standby in the same zone is better than none");
    assert_eq!(steps(&["a2", "a1"], &[]), [None, leave, None], "the standby makes room, never the primary");
    assert_eq!(steps(&["a1", "b1"], &[]), [None, None, None]);
}

#[test]
fn a_zone_with_half_of_the_log_nodes_is_indispensable() {
    use crate::log_zones::{LogZone, indispensable};
    for (zones, members, expected) in [("abc", 3, ""), ("aab", 3, "a"), ("aabb", 4, "ab"), ("a", 3, "")] {
        let nodes = (1..).zip(zones.chars().map(|zone| LogZone { zone: zone.to_string(), members })).collect();
        assert_eq!(indispensable(&nodes).into_iter().collect::<String>(), expected, "{zones}");
    }
}
