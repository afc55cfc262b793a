//! FOR VALUES: evaluation of a new partition's bound, and its validation against other partitions and against rows.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::{BoundValue, KeyPart, Oid, PartitionBound, PartitionStrategy, RangeValue, Table};
use alluvium_planner::{constraints_imply_bounds, partition_levels};
use alluvium_syntax::ast::{self, Expr};

use super::{error, invalid};
use crate::online::plan::Test;
use crate::transaction::DdlTransaction;

impl DdlTransaction<'_> {
    /// The bound of a new partition called `name`, which overlaps no other partition of `parent`.
    pub(super) fn partition_bound(
        &self,
        parent: &Table,
        name: &str,
        written: &ast::PartitionBound,
    ) -> Result<PartitionBound> {
        let (Some(key), Some(others)) = (&parent.inheritance.key, self.catalog.partitions(parent.oid)) else {
            return Err(SqlError::internal("only a partitioned table has partitions"));
        };
        let bound = match (written, key.strategy) {
            (ast::PartitionBound::Default, PartitionStrategy::Hash) => {
                return Err(invalid("a hash-partitioned table may not have a default partition"));
            }
            (ast::PartitionBound::Default, _) => PartitionBound::Default,
            (ast::PartitionBound::List(exprs), PartitionStrategy::List) => {
                let mut values = Vec::new();
                let mut seen = hashbrown::HashSet::new();
                for expr in exprs {
                    let value = self.bound_value(parent, &key.parts[0], expr)?;
                    values.extend(seen.insert(value.value.clone()).then_some(value));
                }
                PartitionBound::List(values)
            }
            (ast::PartitionBound::Range { from, to }, PartitionStrategy::Range) => {
                let from = self.range_end(parent, &key.parts, from, "FROM")?;
                let to = self.range_end(parent, &key.parts, to, "TO")?;
                if others.is_empty_range(&PartitionBound::Range { from: from.clone(), to: to.clone() }) {
                    let from = self.deparser().range_end(&from)?;
                    let to = self.deparser().range_end(&to)?;
                    let message = format!("empty range bound specified for partition \"{name}\"");
                    return Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message).with_detail(format!(
                        "Specified lower bound {from} is greater than or equal to upper bound {to}."
                    )));
                }
                PartitionBound::Range { from, to }
            }
            (&ast::PartitionBound::Hash { modulus, remainder }, PartitionStrategy::Hash) => {
                self.require_hash_bound(others.members(), modulus, remainder)?;
                PartitionBound::Hash { modulus, remainder }
            }
            (_, strategy) => {
                return Err(invalid(format!("invalid bound specification for a {} partition", strategy.name())));
            }
        };
        let Some(other) = others.overlapping(&bound) else { return Ok(bound) };
        let conflict =
            if bound == PartitionBound::Default { "conflicts with existing default" } else { "would overlap" };
        error(
            SqlState::INVALID_OBJECT_DEFINITION,
            format!("partition \"{name}\" {conflict} partition \"{}\"", self.table(other)?.name),
        )
    }

    fn require_hash_bound(&self, others: &[(Oid, PartitionBound)], modulus: u32, remainder: u32) -> Result<()> {
        if modulus == 0 {
            return Err(invalid("modulus for hash partition must be an integer value greater than zero"));
        }
        if remainder >= modulus {
            return Err(invalid("remainder for hash partition must be less than modulus"));
        }
        for (oid, bound) in others {
            let &PartitionBound::Hash { modulus: other, .. } = bound else { continue };
            if !other.max(modulus).is_multiple_of(other.min(modulus)) {
                let relation = if other < modulus { "divisible by" } else { "a factor of" };
                let name = &self.table(*oid)?.name.clone();
                let message = "every hash partition modulus must be a factor of the next larger modulus";
                let detail = format!(
                    "The new modulus {modulus} is not {relation} {other}, the modulus of existing partition \"{name}\"."
                );
                return Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message).with_detail(detail));
            }
        }
        Ok(())
    }

    fn range_end(&self, parent: &Table, parts: &[KeyPart], written: &[Expr], clause: &str) -> Result<Vec<RangeValue>> {
        if written.len() != parts.len() {
            return Err(invalid(format!("{clause} must specify exactly one value per partitioning column")));
        }
        let mut end: Vec<RangeValue> = Vec::with_capacity(parts.len());
        for (part, expr) in parts.iter().zip(written) {
            let value = match expr.as_name().map(|name| name.name.as_str()) {
                Some("minvalue") => RangeValue::Min,
                Some("maxvalue") => RangeValue::Max,
                _ => RangeValue::Value(self.bound_value(parent, part, expr)?),
            };
            if matches!(&value, RangeValue::Value(bound) if bound.value.is_null()) {
                return error(SqlState::INVALID_OBJECT_DEFINITION, "cannot specify NULL in range bound");
            }
            if let Some(last @ (RangeValue::Min | RangeValue::Max)) = end.last().filter(|last| **last != value) {
                let word = if *last == RangeValue::Min { "MINVALUE" } else { "MAXVALUE" };
                let error = SqlError::new(
                    SqlState::DATATYPE_MISMATCH,
                    format!("every bound following {word} must also be {word}"),
                );
                return Err(self.place(error, expr.pos));
            }
            end.push(value);
        }
        Ok(end)
    }

    fn bound_value(&self, parent: &Table, part: &KeyPart, expr: &Expr) -> Result<BoundValue> {
        let data_type = part.data_type;
        let column = self.deparser().key_part(parent, part, true)?;
        let bound = self.bind(expr, None, Some(data_type)).map_err(|error| {
            let (state, message) = match error.state() {
                SqlState::UNDEFINED_COLUMN | SqlState::UNDEFINED_TABLE => (
                    SqlState::FEATURE_NOT_SUPPORTED,
                    "cannot use column reference in partition bound expression".to_owned(),
                ),
                SqlState::DATATYPE_MISMATCH => {
                    let name = data_type.bare().name(self.context.eval);
                    (error.state(), format!("specified value cannot be cast to type {name} for column \"{column}\""))
                }
                state => (
                    state,
                    error
                        .message()
                        .replace("DEFAULT expressions", "partition bound")
                        .replace("DEFAULT expression", "partition bound"),
                ),
            };
            self.place(SqlError::new(state, message), expr.start())
        })?;
        self.outcome.note_bound(expr, &bound);
        Ok(BoundValue { data_type, value: self.evaluate(bound)? })
    }

    /// 23514 if a new partition, or the default partition beside it, has a row that now belongs elsewhere. The partition is locked.
    pub(super) fn validate_partition(&mut self, parent: Oid, partition: Oid) -> Result<()> {
        // The sorted bounds would have to be computed again.
        let is_default = |child: &&Arc<Table>| matches!(child.inheritance.bound, Some(PartitionBound::Default));
        let default = self.catalog.children(parent).find(is_default).map(|child| child.oid);
        for top in std::iter::once(partition).chain(default.filter(|default| *default != partition)) {
            self.lock(top, TableLockMode::AccessExclusive)?;
            self.refresh()?;
            let descendants = self.lock_descendants(top, TableLockMode::AccessExclusive)?;
            self.next_step_at_newest()?;
            for oid in descendants.into_iter().chain([top]) {
                let table = self.table(oid)?;
                if self.is_empty(&table)? || constraints_imply_bounds(&table, &self.plan_context())? {
                    continue;
                }
                let message = match top == partition {
                    true => format!("partition constraint of relation \"{}\" is violated by some row", table.name),
                    false => format!(
                        "updated partition constraint for default partition \"{}\" would be violated by some row",
                        table.name
                    ),
                };
                let error = SqlError::new(SqlState::CHECK_VIOLATION, message).of_table(table.schema, &table.name);
                let mut levels = partition_levels(&table, &self.plan_context())?.into_iter();
                levels.try_for_each(|level| self.submit_condition(&table, Test::Partition(level), error.clone()))?;
            }
        }
        Ok(())
    }
}
