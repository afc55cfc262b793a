//! Asks other computes to read a part of the rows.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use alluvium_base::error::Result;
use alluvium_base::plan_options::EngineUse;
use alluvium_base::store::Statement;
use alluvium_planner::plan::{Expr, Node, Plan};
use bytes::Bytes;
use futures::future::join_all;
use tokio::time::timeout;

use super::{Divided, FragmentError, Peer, Request, Snapshot, divisible, ranges};
use crate::translate::{Source, Translator, has_one_value};

/// The minimum number of segments for each compute, about a million rows. With less work, one compute would finish
/// before the others have begun.
const LEAST_SEGMENTS: usize = 16;
/// The time within which another compute must start its fragment. Otherwise the query runs without that compute.
const BEGINS_WITHIN: Duration = Duration::from_secs(2);

impl Translator<'_> {
    /// Distributes the input rows of an aggregate, if there are many rows and other computes accept some. `wanted`
    /// holds the columns of the aggregate that are read.
    pub(crate) fn divide(&mut self, aggregate: &Plan, wanted: &BTreeSet<usize>) -> Result<()> {
        let Source::Tables { tables, context, workers, .. } = &self.source else { return Ok(()) };
        let (Some(workers), Some((scan, table)), None) = (workers, divisible(aggregate), &self.divided) else {
            return Ok(());
        };
        let least = match context.spread {
            EngineUse::Off => return Ok(()),
            EngineUse::On => LEAST_SEGMENTS,
            EngineUse::Force => 1,
        };
        let Some(peers) = &workers.peers else { return Ok(()) };
        let most = tables.segments(table.tree) / least;
        if most < 2 {
            return Ok(());
        }
        if reads_own_writes(aggregate, &context.statement)? {
            self.seen.push("no other computes: they cannot see this transaction's writes".to_owned());
            return Ok(());
        }
        let interrupt = context.statement.interrupt();
        let mut found = workers.pool.wait(interrupt, peers.list())?;
        found.truncate(most - 1);
        if found.is_empty() {
            self.seen.push("no other computes".to_owned());
            return Ok(());
        }
        let snapshot = Snapshot { database: context.catalog.database_oid(), lsn: context.statement.snapshot_lsn()? };
        let value = |expr: &Expr| if has_one_value(expr) { self.value_of(expr) } else { Ok(None) };
        let request = match Request::new(snapshot, aggregate, wanted, &value) {
            Ok(request) => request,
            Err(error) => {
                interrupt.check()?;
                self.seen.push(format!("no other computes: {error}"));
                return Ok(());
            }
        };
        let mut ranges = ranges(&tables.keys_between(table.tree, found.len() + 1));
        // The first range is read here in any case.
        let mut here = ranges.drain(..1).collect::<Vec<_>>();
        let asked = found.iter().zip(&ranges).map(|(peer, range)| ask(peer, request.of(range)));
        let answers = workers.pool.wait(interrupt, join_all(asked))?;
        let mut others = Vec::new();
        for ((peer, range), answer) in found.iter().zip(ranges).zip(answers) {
            match answer {
                Ok(fragment) => others.push(fragment),
                Err(reason) => {
                    self.seen.push(format!("{} cannot run its part of a distributed query: {reason}", peer.name()));
                    here.push(range);
                }
            }
        }
        if !others.is_empty() {
            self.seen.push(format!("{} other computes read {}", others.len(), table.name));
            self.divided = Some(Divided { aggregate, scan, ranges: here, others: Some(others) });
        }
        Ok(())
    }
}

fn reads_own_writes(plan: &Plan, statement: &Statement) -> Result<bool> {
    let mut found = Ok(false);
    plan.for_each_node(&mut |plan| {
        if let (Node::SeqScan { table, .. }, Ok(false)) = (&plan.node, &found) {
            found = statement
                .written_keys(table.tree)
                .map(|keys| table.tree.is_temporary() || keys.is_none_or(|keys| !keys.is_empty()));
        }
    });
    found
}

async fn ask(peer: &Arc<dyn Peer>, request: Bytes) -> std::result::Result<super::Fragment, FragmentError> {
    match timeout(BEGINS_WITHIN, peer.take(request)).await {
        Ok(answer) => answer,
        Err(_) => Err(FragmentError::NoAnswer),
    }
}
