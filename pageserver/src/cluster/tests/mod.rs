//! Plans, and clusters of several servers in one process.

mod branching;
mod dormancy;
mod heartbeats;
mod leases;
mod outage;
mod policy;
mod servers;
mod sharing;
mod split;
mod store_identity;
mod times;
mod undoing;
mod zones;

use std::collections::{BTreeMap, BTreeSet};

use alluvium_directory::record::ShardKey;
use alluvium_directory::record::*;
use alluvium_storage::layout::ShardLayout;
use alluvium_storage::testing::Random;
use alluvium_storage::{BranchId, ShardId};

use super::plan::{PlacementView, Step, steps};

fn branch(number: u64, placements: &[(&str, &str)]) -> BranchRecord {
    let layout = ShardLayout::new(placements.len() as u32, 16).expect("within the limits");
    let placements =
        placements.iter().map(|(owner, to)| Placement { owner: (*owner).to_owned(), moving_to: (*to).to_owned() });
    BranchRecord { placements: placements.collect(), ..BranchRecord::new(BranchId(number), "main", layout) }
}

fn key(branch: u64, shard: u64) -> ShardKey {
    (BranchId(branch), ShardId(shard))
}

#[test]
fn plans() {
    use Step::*;
    type Case<'a> = (&'a str, &'a [(&'a str, &'a str)], &'a [(u64, bool)], &'a [Step]);
    let cases: &[Case<'_>] = &[
        ("nothing to do", &[("me", ""), ("other", "")], &[(0, false)], &[]),
        ("ours, not served", &[("me", ""), ("other", "")], &[], &[Attach(key(1, 0))]),
        ("not ours, served", &[("other", ""), ("me", "")], &[(0, false), (1, false)], &[Detach(key(1, 0))]),
        ("orphans are shared out", &[("", ""), ("dead", "")], &[], &[Claim(key(1, 0))]),
        ("to be ours", &[("other", "me"), ("me", "")], &[(1, false)], &[Attach(key(1, 0))]),
        ("ready to be ours", &[("other", "me"), ("me", "")], &[(0, false), (1, false)], &[Finish(key(1, 0))]),
        ("lost while it moved here", &[("other", "me")], &[(0, true)], &[Detach(key(1, 0)), Attach(key(1, 0))]),
        ("its owner died while it moved here", &[("dead", "me"), ("me", "")], &[(1, false)], &[Attach(key(1, 0))]),
        ("taken by whom it moves to", &[("me", "other"), ("other", "")], &[(0, true)], &[]),
        (
            "moved to whom died",
            &[("me", "dead"), ("other", "")],
            &[(0, true)],
            &[CancelMove(key(1, 0)), Detach(key(1, 0)), Attach(key(1, 0))],
        ),
        ("taken by nobody known", &[("me", "")], &[(0, true)], &[Detach(key(1, 0)), Attach(key(1, 0))]),
        ("others have more", &[("other", ""), ("other", ""), ("third", "")], &[], &[Pull(key(1, 1))]),
        ("one move at a time", &[("other", ""), ("other", ""), ("other", "third")], &[], &[]),
        ("no longer there", &[("other", ""), ("me", "")], &[(1, false), (7, false)], &[Detach(key(1, 7))]),
    ];
    let alive: BTreeSet<_> = ["me", "other", "third"].map(str::to_owned).into();
    for (name, placements, attached, expected) in cases {
        let branches = BTreeMap::from([(BranchId(1), branch(1, placements))]);
        let attached = attached.iter().map(|(shard, lost)| (key(1, *shard), *lost)).collect();
        let found = steps(PlacementView {
            dormant: &Default::default(),
            me: "me",
            alive: &alive,
            branches: &branches,
            attached: &attached,
            secondaries: &BTreeMap::new(),
        });
        assert_eq!(&found, expected, "{name}");
    }
}

/// From any state, servers that act in turn converge: every shard is served once, and the load is even.
#[test]
fn plans_come_to_rest() {
    let mut random = Random(5);
    for round in 0..300 {
        let names = ["a", "b", "c", "dead", "gone", ""];
        let living = 1 + random.below(3) as usize;
        let alive: BTreeSet<_> = names[..living].iter().map(|name| (*name).to_owned()).collect();
        let mut any = || names[random.below(names.len() as u64) as usize];
        let placements: Vec<_> = (0..8).map(|_| (any(), any())).collect();
        let mut record = branch(1, &placements);
        let mut attached: BTreeMap<String, BTreeMap<ShardKey, bool>> = BTreeMap::new();
        let mut quiet = 0;
        for turn in 0.. {
            assert!(turn < 500, "round {round} never rests: {record:?}");
            let me = names[turn % living];
            let branches = BTreeMap::from([(BranchId(1), record.clone())]);
            let mine = attached.entry(me.to_owned()).or_default();
            let found = steps(PlacementView {
                dormant: &Default::default(),
                me,
                alive: &alive,
                branches: &branches,
                attached: mine,
                secondaries: &BTreeMap::new(),
            });
            quiet = if found.is_empty() { quiet + 1 } else { 0 };
            if quiet > living {
                break;
            }
            for step in found {
                let (Step::Claim(at) | Step::Attach(at) | Step::Detach(at)) = step else {
                    let (Step::Finish(at) | Step::Pull(at) | Step::CancelMove(at)) = step else { unreachable!() };
                    let placement = record.placement_mut(at.1).expect("a shard");
                    match step {
                        Step::Finish(_) => *placement = Placement { owner: me.to_owned(), moving_to: String::new() },
                        Step::Pull(_) => me.clone_into(&mut placement.moving_to),
                        _ => placement.moving_to.clear(),
                    }
                    continue;
                };
                if matches!(step, Step::Detach(_)) {
                    attached.get_mut(me).expect("there").remove(&at);
                    continue;
                }
                if matches!(step, Step::Claim(_)) {
                    *record.placement_mut(at.1).expect("a shard") =
                        Placement { owner: me.to_owned(), moving_to: String::new() };
                }
                for (id, shards) in &mut attached {
                    if let Some(lost) = shards.get_mut(&at) {
                        *lost = id != me;
                    }
                }
                attached.get_mut(me).expect("there").insert(at, false);
            }
        }
        for (shard, placement) in record.shards() {
            assert!(alive.contains(&placement.owner), "round {round}: shard {shard} is {placement:?}");
            assert_eq!(attached[&placement.owner].get(&key(1, shard.0)), Some(&false), "round {round}: shard {shard}");
        }
        let loads: Vec<_> =
            alive.iter().map(|id| record.placements.iter().filter(|p| p.owner == *id).count()).collect();
        assert!(loads.iter().max() <= loads.iter().min().map(|least| least + 1).as_ref(), "round {round}: {loads:?}");
    }
}
