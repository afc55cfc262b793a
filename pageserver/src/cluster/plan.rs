//! Shard placement decisions of one server. A pure function of the directory: all servers that see the same decide the
//! same, and each does only its own part.

use std::collections::{BTreeMap, BTreeSet};

use alluvium_directory::record::{BranchRecord, Placement, ShardKey};
use alluvium_storage::BranchId;

/// A shard placement action that a server has decided to perform.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Attach a shard that has no live owner, and then become its owner.
    Claim(ShardKey),
    /// Start serving a shard that this server owns or is about to own.
    Attach(ShardKey),
    /// Stop serving a shard that another server owns.
    Detach(ShardKey),
    /// Become the owner of a shard that is ready here.
    Finish(ShardKey),
    /// Ask for a shard of a server that has more than its share.
    Pull(ShardKey),
    /// Forget a move to a server that has died.
    CancelMove(ShardKey),
}

/// A server's view of the cluster.
#[derive(Clone, Copy, Debug)]
pub struct PlacementView<'a> {
    /// This server's id.
    pub me: &'a str,
    /// The live servers, including this server.
    pub alive: &'a BTreeSet<String>,
    /// The branches. Those whose shards are all dormant may be left out.
    pub branches: &'a BTreeMap<BranchId, BranchRecord>,
    /// The dormant shards of `branches`. No server attaches, claims or counts them.
    pub dormant: &'a BTreeSet<ShardKey>,
    /// The attached shards, and whether each was lost to another owner.
    pub attached: &'a BTreeMap<ShardKey, bool>,
    /// The live server that has a shard's secondary.
    pub secondaries: &'a BTreeMap<ShardKey, String>,
}

/// The steps, in the order in which they are to be done.
pub fn steps(sight: PlacementView<'_>) -> Vec<Step> {
    let PlacementView { me, alive, branches, dormant, attached, secondaries } = sight;
    let mut steps = Vec::new();
    let mut loads: BTreeMap<&str, Vec<ShardKey>> = alive.iter().map(|id| (id.as_str(), Vec::new())).collect();
    let mut orphans = Vec::new();
    let mut moving = false;
    let lives = |id: &str| alive.contains(id);
    // What is being deleted is not served.
    let live = branches.iter().filter(|(_, record)| record.is_served());
    let shards = live.flat_map(|(branch, record)| record.shards().map(|(shard, placed)| ((*branch, shard), placed)));
    let shards = shards.filter(|(key, _)| !dormant.contains(key));
    let mut known = BTreeSet::new();
    for (key, Placement { owner, moving_to }) in shards {
        known.insert(key);
        moving |= !moving_to.is_empty();
        if let Some(load) = loads.get_mut(owner.as_str()) {
            load.push(key);
        }
        let served = attached.get(&key);
        if owner == me {
            if !moving_to.is_empty() && (moving_to == me || !lives(moving_to)) {
                steps.push(Step::CancelMove(key));
            }
            match served {
                None => steps.push(Step::Attach(key)),
                // The next owner is dead, or no longer the one planned: the move is taken back.
                Some(true) if !lives(moving_to) => steps.extend([Step::Detach(key), Step::Attach(key)]),
                Some(_) => {}
            }
        } else if moving_to == me {
            match served {
                None => steps.push(Step::Attach(key)),
                Some(false) => steps.push(Step::Finish(key)),
                // The owner has restarted and attached the shard after this server. This copy cannot flush, and may never catch up.
                Some(true) => steps.extend([Step::Detach(key), Step::Attach(key)]),
            }
        } else {
            if served.is_some() {
                steps.push(Step::Detach(key));
            }
            if !lives(owner) && !lives(moving_to) {
                orphans.push(key);
            }
        }
    }
    let gone = attached.keys().filter(|key| !known.contains(key));
    steps.extend(gone.map(|key| Step::Detach(*key)));
    for key in &orphans {
        // The server of the secondary has the layers on its disk.
        let is_cold = |id: &str| secondaries.get(key).is_none_or(|warm| warm != id);
        let least = loads.iter_mut().min_by_key(|(id, load)| (is_cold(id), load.len(), **id));
        let Some((id, load)) = least else { continue };
        load.push(*key);
        if *id == me {
            steps.push(Step::Claim(*key));
        }
    }
    // One move at a time: all servers see it before the next is decided.
    if orphans.is_empty() && !moving {
        let mine = loads.get(me).map_or(0, Vec::len);
        let most = loads.iter().max_by_key(|(id, load)| (load.len(), std::cmp::Reverse(**id)));
        let least = loads.iter().min_by_key(|(id, load)| (load.len(), **id));
        if let (Some((_, most)), Some((least, _))) = (most, least)
            && *least == me
            && most.len() >= mine + 2
        {
            // From the branch that is spread least evenly: idle branches must not balance the shards of a busy one.
            let mut surplus = BTreeMap::<BranchId, i64>::new();
            for (shards, count) in [(most.as_slice(), 1), (loads.get(me).map_or(&[][..], Vec::as_slice), -1)] {
                shards.iter().for_each(|(branch, _)| *surplus.entry(*branch).or_default() += count);
            }
            let uneven = most.iter().max_by_key(|(branch, _)| surplus[branch]);
            steps.extend(uneven.map(|key| Step::Pull(*key)));
        }
    }
    steps
}
