//! A seeded simulation of creators, consumers, trimmers and failovers. Any of them can run between two requests of another. Requests
//! fail before or after their effect, creators lag, and fenced primaries go on.

use super::*;
use crate::slots::maintenance::ABSENT_ROUNDS;

impl World {
    fn below(&self, bound: u64) -> u64 {
        self.state().random.as_mut().expect("a simulation runs").below(bound)
    }

    pub(super) fn interleave(&self) {
        let depth = self.state().depth;
        while depth < 3 && self.one_in(5) {
            self.state().depth = depth + 1;
            self.act();
            self.state().depth = depth;
        }
    }

    fn act(&self) {
        if let Err(error) = self.try_act() {
            assert!(["08006", "42704", "42710", "53400", "55000", "55006"].contains(&error.code()), "{error}");
        }
    }

    fn try_act(&self) -> Result<()> {
        let at = self.below(3) as usize;
        let name = format!("s{}", self.below(6));
        let slots = self.state().computes[at].clone();
        let lag = self.below(20);
        let session = Arc::<Interrupt>::default();
        let durable = self.state().end.saturating_sub(lag);
        match self.below(16) {
            0..=2 => self.state().end += lag,
            3..=6 => slots.maintain(&databases())?,
            7 | 8 => {
                let held = create(&slots, &name, durable, self.one_in(3), &session)?;
                self.state().streams.push(held);
            }
            9 => {
                let held = slots.acquire(&name, &session)?;
                held.activate()?;
                self.state().streams.push(held);
            }
            10 => slots.acquire(&name, &session)?.consume(Lsn::ZERO..Lsn(durable))?.store().map(drop)?,
            11 => self.state().streams.iter().for_each(|held| held.confirm(Lsn(durable))),
            12 | 13 => {
                let held = self.state().streams.pop();
                held.filter(|_| self.one_in(2)).map_or(Ok(()), HeldSlot::release)?;
            }
            14 => {
                let held = slots.acquire(&name, &session)?;
                let id = self.table().named(&name)?.id;
                self.state().removed.insert(id);
                held.remove()?;
            }
            // The streams of the replaced compute go on, as after a wrong verdict of death.
            _ => {
                self.start(self.one_in(2));
                self.state().computes.swap_remove(at);
            }
        }
        Ok(())
    }

    /// The invariants, after a write or a trim.
    pub(super) fn check(&self, before: &SlotTable) {
        let now = self.table();
        let state = self.state();
        assert!(now.slots.len() <= MAX_SLOTS);
        for (name, slot) in now.slots.iter().filter(|(_, slot)| slot.lost.is_none()) {
            assert!(slot.confirmed >= state.trimmed, "changes of {name} were trimmed: {now:?}");
        }
        for (name, old) in before.slots.iter().filter(|_| state.random.is_some()) {
            let Some(new) = now.slots.get(name).filter(|new| new.id == old.id) else {
                assert!(old.is_temporary || state.removed.contains(&old.id), "{name} has vanished");
                continue;
            };
            assert!(new.confirmed >= old.confirmed, "{name} went back");
            let may_be_lost = old.lost.is_none() && state.end - new.confirmed > MAX_RETAINED_BYTES;
            assert!(new.lost == old.lost || may_be_lost, "{name} changed from {old:?} to {new:?}");
        }
    }
}

#[test]
fn no_race_loses_a_change_or_leaves_a_holder() {
    let mut created = 0;
    let mut trimmed = 0;
    for seed in 0..200 {
        println!("seed {seed}");
        let world = World::default();
        for is_primary in [true, false, false] {
            world.start(is_primary);
        }
        world.state().random = Some(Random(seed));
        (0..150).for_each(|_| world.act());

        world.state().random = None;
        world.state().computes.clear();
        let primary = world.start(true);
        (0..=ABSENT_ROUNDS).for_each(|_| primary.maintain(&databases()).unwrap());
        let table = world.table();
        let settled = world.state().value.clone();
        assert!(table.slots.values().all(|slot| slot.holder.is_none() && !slot.is_temporary), "{table:?}");
        let needed = table.slots.values().filter(|slot| slot.lost.is_none()).map(|slot| slot.confirmed).min();
        assert_eq!(world.floor().unwrap(), needed.map_or(world.end().unwrap(), Lsn));
        primary.maintain(&databases()).unwrap();
        assert_eq!(world.state().value, settled, "an idle round writes nothing");
        created += table.last_id;
        trimmed += table.floor;
    }
    assert!(created > 800 && trimmed > 10_000, "{created} slots, {trimmed} bytes");
}
