//! Aggregates that keep values of any type: all of a group, the distinct ones, or the first.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, ListArray, UInt32Array, new_empty_array, new_null_array};
use arrow::buffer::OffsetBuffer;
use arrow::compute::{concat, interleave, take};
use arrow::datatypes::{DataType, Field, FieldRef, Schema, UInt32Type};
use datafusion_common::{Result, resources_datafusion_err};
use datafusion_expr::EmitTo;
use datafusion_physical_plan::aggregates::group_values::{GroupValues, new_group_values};
use datafusion_physical_plan::aggregates::order::GroupClustering;

use super::custom::States;
use crate::columns::values::{compacted, copied};

pub(super) fn element(of: &DataType) -> FieldRef {
    Arc::new(Field::new_list_field(of.clone(), true))
}

/// The Arrow type of collected values.
pub(super) fn list_of(of: &DataType) -> DataType {
    DataType::List(element(of))
}

/// The values of each group as a list, NULLs included. Aggregates that are given the same rows list them in the same order.
pub(super) struct Collect {
    of: DataType,
    total: usize,
    /// The set of distinct pairs of group number and value, if duplicates are removed. Otherwise `all` holds all pairs.
    distinct: Option<Box<dyn GroupValues>>,
    all: Vec<(UInt32Array, ArrayRef)>,
    all_bytes: usize,
}

impl Collect {
    pub(super) fn new(of: &DataType, is_distinct: bool) -> Result<Collect> {
        let distinct = is_distinct.then(|| Collect::empty_set(of)).transpose()?;
        Ok(Collect { of: of.clone(), total: 0, distinct, all: Vec::new(), all_bytes: 0 })
    }

    fn empty_set(of: &DataType) -> Result<Box<dyn GroupValues>> {
        let fields = vec![Field::new("group", DataType::UInt32, false), Field::new("value", of.clone(), true)];
        new_group_values(Arc::new(Schema::new(fields)), &GroupClustering::None)
    }

    fn add(&mut self, groups: UInt32Array, values: &ArrayRef) -> Result<()> {
        match &mut self.distinct {
            _ if groups.is_empty() => {}
            Some(set) => set.intern(&[Arc::new(groups), values.clone()], &mut Vec::new())?,
            None => {
                let values = copied(values)?;
                self.all_bytes += groups.get_array_memory_size() + values.get_array_memory_size();
                self.all.push((groups, values));
            }
        }
        Ok(())
    }

    /// Removes and returns all collected values with their group numbers.
    fn take_pairs(&mut self) -> Result<(UInt32Array, ArrayRef)> {
        let (groups, values) = match &mut self.distinct {
            Some(set) if !set.is_empty() => {
                let pairs = std::mem::replace(set, Collect::empty_set(&self.of)?).emit(EmitTo::All)?;
                (pairs[0].clone(), pairs[1].clone())
            }
            None if !self.all.is_empty() => {
                let all = std::mem::take(&mut self.all);
                self.all_bytes = 0;
                let (groups, values): (Vec<_>, Vec<_>) =
                    all.iter().map(|(groups, values)| (groups as &dyn Array, &**values)).unzip();
                (concat(&groups)?, concat(&values)?)
            }
            _ => (new_empty_array(&DataType::UInt32), new_empty_array(&self.of)),
        };
        Ok((groups.as_primitive::<UInt32Type>().clone(), values))
    }
}

impl States for Collect {
    fn resize(&mut self, total: usize) {
        self.total = total;
    }

    fn update(&mut self, arguments: &[ArrayRef], groups: &[usize]) -> Result<()> {
        self.add(UInt32Array::from_iter_values(groups.iter().map(|group| *group as u32)), &arguments[0])
    }

    fn merge(&mut self, states: &ArrayRef, groups: &[usize]) -> Result<()> {
        // Sets are filled in pieces, which bounds their scratch space.
        const PIECE: usize = 8192;
        let lists = states.as_list::<i32>();
        let owners = lists.offsets().lengths().zip(groups);
        let owners: Vec<u32> = owners.flat_map(|(length, group)| std::iter::repeat_n(*group as u32, length)).collect();
        let owners = UInt32Array::from(owners);
        let first = lists.offsets()[0] as usize;
        (0..owners.len()).step_by(PIECE).try_for_each(|from| {
            let length = PIECE.min(owners.len() - from);
            self.add(owners.slice(from, length), &lists.values().slice(first + from, length))
        })
    }

    fn emit(&mut self, emitted: EmitTo) -> Result<ArrayRef> {
        let count = if let EmitTo::First(count) = emitted { count } else { self.total };
        let (groups, values) = self.take_pairs()?;
        i32::try_from(groups.len())
            .map_err(|_| resources_datafusion_err!("too many values in an aggregate's state"))?;
        // A counting sort by group, which is stable. The groups that remain come last.
        let place = |group: u32| count.min(group as usize);
        let mut lengths = vec![0; count + 1];
        groups.values().iter().for_each(|group| lengths[place(*group)] += 1);
        let offsets = OffsetBuffer::<i32>::from_lengths(lengths[..count].iter().copied());
        let mut next = offsets.to_vec();
        let mut rows = vec![0; groups.len()];
        for (row, group) in groups.values().iter().enumerate() {
            let next = &mut next[place(*group)];
            rows[*next as usize] = row as u32;
            *next += 1;
        }
        let rows = UInt32Array::from(rows);
        let listed = offsets[count] as usize;
        let rest = rows.slice(listed, rows.len() - listed);
        let renumbered = rest.unary::<_, UInt32Type>(|row| groups.value(row as usize) - count as u32);
        self.add(renumbered, &take(&values, &rest, None)?)?;
        self.total -= count;
        let values = take(&values, &rows.slice(0, listed), None)?;
        Ok(Arc::new(ListArray::try_new(element(&self.of), offsets, values, None)?))
    }

    /// Returns the memory in use, including the copy that emitting the values needs.
    fn size(&self) -> usize {
        2 * self.all_bytes + self.distinct.as_ref().map_or(0, |set| set.size())
    }
}

/// The first value of each group that is not NULL.
pub(super) struct First {
    /// The arrays that hold the values. The first array is a single NULL.
    arrays: Vec<ArrayRef>,
    /// The location of each group's value: an index into `arrays`, and a row in that array.
    places: Vec<(usize, usize)>,
}

impl First {
    pub(super) fn new(of: &DataType) -> First {
        First { arrays: vec![new_null_array(of, 1)], places: Vec::new() }
    }

    fn values(&self, places: &[(usize, usize)]) -> Result<ArrayRef> {
        let arrays: Vec<&dyn Array> = self.arrays.iter().map(|array| &**array).collect();
        Ok(interleave(&arrays, places)?)
    }
}

impl States for First {
    fn resize(&mut self, total: usize) {
        self.places.resize(total, (0, 0));
    }

    fn update(&mut self, arguments: &[ArrayRef], groups: &[usize]) -> Result<()> {
        let nulls = arguments[0].nulls();
        let mut rows = Vec::new();
        for (row, group) in groups.iter().enumerate() {
            if self.places[*group].0 == 0 && nulls.is_none_or(|nulls| nulls.is_valid(row)) {
                self.places[*group] = (self.arrays.len(), rows.len());
                rows.push(row as u32);
            }
        }
        if !rows.is_empty() {
            self.arrays.push(compacted(take(&arguments[0], &UInt32Array::from(rows), None)?));
        }
        Ok(())
    }

    fn emit(&mut self, groups: EmitTo) -> Result<ArrayRef> {
        let places = groups.take_needed(&mut self.places);
        let emitted = self.values(&places)?;
        let rest = self.values(&self.places)?;
        self.arrays.truncate(1);
        self.places.fill((0, 0));
        self.merge(&rest, &(0..rest.len()).collect::<Vec<_>>())?;
        Ok(emitted)
    }

    fn size(&self) -> usize {
        let arrays = self.arrays.iter().map(|array| array.get_array_memory_size());
        self.places.capacity() * size_of::<(usize, usize)>() + arrays.sum::<usize>()
    }
}
