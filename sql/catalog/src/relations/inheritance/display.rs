//! Partition keys, bounds and partition constraints as SQL text.

use alluvium_base::error::Result;
use alluvium_types::text::{quote_identifier, to_string};
use alluvium_types::{BaseType, Datum};

use super::{BoundValue, KeyPart, KeySource, PartitionBound, RangeValue};
use crate::Table;
use crate::stored::Deparser;

/// Terms joined by AND or OR, in parentheses if there are several.
fn joined(mut terms: Vec<String>, operator: &str) -> String {
    if terms.len() == 1 { terms.remove(0) } else { format!("({})", terms.join(&format!(" {operator} "))) }
}

impl Deparser<'_> {
    /// `pg_get_partkeydef`: `RANGE (a, lower(b))`.
    pub fn partition_key(&self, table: &Table) -> Result<Option<String>> {
        let Some(key) = &table.inheritance.key else { return Ok(None) };
        let part = |part: &KeyPart| {
            let mut text = self.key_part(table, part, false)?;
            if let Some(name) = part.collation.and_then(|oid| self.catalog.collation_name(oid, self.search_path)) {
                text += &format!(" COLLATE {name}");
            }
            Ok(part.class.iter().fold(text, |text, class| format!("{text} {class}")))
        };
        let parts = key.parts.iter().map(part).collect::<Result<Vec<_>>>()?;
        Ok(Some(format!("{} ({})", key.strategy.name().to_uppercase(), parts.join(", "))))
    }

    /// A column or expression of a table's partition key.
    pub fn key_part(&self, table: &Table, part: &KeyPart, pretty: bool) -> Result<String> {
        match &part.source {
            KeySource::Column(position) => Ok(quote_identifier(&table.columns[*position].name)),
            KeySource::Expression(definition) => self.index_key(definition, table, pretty),
        }
    }

    /// Formats a partition bound as `FOR VALUES …` or `DEFAULT`.
    pub fn partition_bound(&self, bound: &PartitionBound) -> Result<String> {
        Ok(match bound {
            PartitionBound::Default => "DEFAULT".to_owned(),
            PartitionBound::List(values) => {
                let values = values.iter().map(|value| self.bound_value(value, false)).collect::<Result<Vec<_>>>()?;
                format!("FOR VALUES IN ({})", values.join(", "))
            }
            PartitionBound::Range { from, to } => {
                format!("FOR VALUES FROM {} TO {}", self.range_end(from)?, self.range_end(to)?)
            }
            PartitionBound::Hash { modulus, remainder } => {
                format!("FOR VALUES WITH (modulus {modulus}, remainder {remainder})")
            }
        })
    }

    /// Formats one bound of a range partition, such as `(1, MAXVALUE)`.
    pub fn range_end(&self, end: &[RangeValue]) -> Result<String> {
        let value = |value: &RangeValue| match value {
            RangeValue::Min => Ok("MINVALUE".to_owned()),
            RangeValue::Value(value) => self.bound_value(value, false),
            RangeValue::Max => Ok("MAXVALUE".to_owned()),
        };
        Ok(format!("({})", end.iter().map(value).collect::<Result<Vec<_>>>()?.join(", ")))
    }

    /// Formats a constant of a partition bound. A quoted constant gets a cast if `typed` is true.
    fn bound_value(&self, BoundValue { data_type, value }: &BoundValue, typed: bool) -> Result<String> {
        let text = match value {
            Datum::Null => return Ok("NULL".to_owned()),
            Datum::Bool(value) => return Ok(value.to_string()),
            value => to_string(value, *data_type, self.eval)?,
        };
        let is_number = match data_type.base {
            BaseType::Int4 => true,
            BaseType::Numeric => text.contains('.'),
            _ => false,
        };
        if is_number && text.starts_with(|first: char| first.is_ascii_digit()) {
            return Ok(text);
        }
        let cast = if typed { format!("::{}", data_type.full_name(self.eval)) } else { String::new() };
        Ok(format!("'{}'{cast}", text.replace('\'', "''")))
    }

    /// `pg_get_partition_constraintdef`: the condition that follows from the bounds of a partition and of its ancestors.
    pub fn partition_constraint(&self, table: &Table) -> Result<Option<String>> {
        let mut terms = Vec::new();
        let mut child = table;
        while let Some(parent) = child.partition_of().and_then(|parent| self.catalog.table(parent))
            && let Some(bound) = &child.inheritance.bound
        {
            terms = [self.conditions(parent, bound)?, terms].concat();
            child = &**parent;
        }
        Ok((!terms.is_empty()).then(|| joined(terms, "AND")))
    }

    fn conditions(&self, parent: &Table, bound: &PartitionBound) -> Result<Vec<String>> {
        let name = |part: &KeyPart| match &part.source {
            KeySource::Column(_) => self.key_part(parent, part, false),
            KeySource::Expression(definition) => self.expression(definition, Some(parent), false),
        };
        let keys = parent.inheritance.key.iter().flat_map(|key| &key.parts).map(name).collect::<Result<Vec<_>>>()?;
        let mut terms: Vec<String> = keys.iter().map(|key| format!("({key} IS NOT NULL)")).collect();
        match bound {
            PartitionBound::Hash { modulus, remainder } => {
                terms = vec![format!(
                    "satisfies_hash_partition('{}'::oid, {modulus}, {remainder}, {})",
                    parent.oid,
                    keys.join(", ")
                )];
            }
            PartitionBound::List(values) => terms = self.list_conditions(&keys[0], values.iter().collect())?,
            PartitionBound::Range { from, to } => terms.extend(self.range_conditions(&keys, from, to)?),
            PartitionBound::Default => {
                let mut values = Vec::new();
                let mut ranges = Vec::new();
                for (_, other) in self.catalog.partitions(parent.oid).into_iter().flat_map(|set| set.members()) {
                    match other {
                        PartitionBound::List(listed) => values.extend(listed),
                        PartitionBound::Range { from, to } => {
                            let conditions = self.range_conditions(&keys, from, to)?;
                            ranges.push(if conditions.is_empty() {
                                "true".to_owned()
                            } else {
                                joined(conditions, "AND")
                            });
                        }
                        PartitionBound::Default | PartitionBound::Hash { .. } => {}
                    }
                }
                values.sort();
                match (values.is_empty(), ranges.is_empty()) {
                    (true, true) => return Ok(Vec::new()),
                    (true, false) => terms.push(joined(ranges, "OR")),
                    (false, _) => terms = self.list_conditions(&keys[0], values)?,
                }
                terms = vec![format!("(NOT {})", joined(terms, "AND"))];
            }
        }
        Ok(terms)
    }

    fn list_conditions(&self, key: &str, values: Vec<&BoundValue>) -> Result<Vec<String>> {
        let present = values.iter().filter(|value| !value.value.is_null());
        let shown = present.map(|value| self.bound_value(value, true)).collect::<Result<Vec<_>>>()?;
        let listed = match shown.as_slice() {
            [] => None,
            [one] => Some(format!("({key} = {one})")),
            many => Some(format!("({key} = ANY (ARRAY[{}]))", many.join(", "))),
        };
        Ok(match shown.len() == values.len() {
            true => std::iter::once(format!("({key} IS NOT NULL)")).chain(listed).collect(),
            false => vec![joined(std::iter::once(format!("({key} IS NULL)")).chain(listed).collect(), "OR")],
        })
    }

    fn range_conditions(&self, keys: &[String], from: &[RangeValue], to: &[RangeValue]) -> Result<Vec<String>> {
        let common =
            from.iter().zip(to).take_while(|(low, high)| low == high && matches!(low, RangeValue::Value(_))).count();
        let compared = |end: &[RangeValue], at: usize, operator: &str| match &end[at] {
            RangeValue::Value(value) => Ok(format!("({} {operator} {})", keys[at], self.bound_value(value, true)?)),
            _ => Ok(String::new()),
        };
        let mut terms = (0..common).map(|at| compared(from, at, "=")).collect::<Result<Vec<_>>>()?;
        for (end, is_lower) in [(from, true), (to, false)] {
            let mut arms = Vec::new();
            for last in (common..end.len()).take_while(|at| matches!(end[*at], RangeValue::Value(_))) {
                let operator = match (end.get(last + 1), is_lower) {
                    (None | Some(RangeValue::Min), true) => ">=",
                    (_, true) => ">",
                    (Some(RangeValue::Max), false) => "<=",
                    (_, false) => "<",
                };
                let arm = (common..=last).map(|at| compared(end, at, if at == last { operator } else { "=" }));
                arms.push(joined(arm.collect::<Result<_>>()?, "AND"));
            }
            terms.extend((!arms.is_empty()).then(|| joined(arms, "OR")));
        }
        Ok(terms)
    }
}
