//! [`Spool`]: the rows of one prefix, which a build reads several times.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::supervision;
use alluvium_storage::spill::{BlockFile, BlockPlace, SpillSpace};

use crate::math::{Points, Random};

/// The size at which a block is closed.
const BLOCK_BYTES: usize = 256 << 10;

/// Encodes a row for the build's temporary storage: the length of the key, the vector, and the key.
pub(super) fn record(key: &[u8], point: &[f32]) -> Vec<u8> {
    let mut record = vec![0; size_of::<u32>() + size_of_val(point) + key.len()];
    let (numbers, rest) = record.split_at_mut(size_of::<u32>() + size_of_val(point));
    let numbers = numbers.as_chunks_mut().0;
    numbers[0] = (key.len() as u32).to_ne_bytes();
    numbers[1..].iter_mut().zip(point).for_each(|(bytes, number)| *bytes = number.to_ne_bytes());
    rest.copy_from_slice(key);
    record
}

/// Temporary storage for the rows that an index build reads several times. The first blocks of records are in memory,
/// and the rest are in a temporary file.
pub(super) struct Spool {
    width: usize,
    rows: usize,
    /// The maximum number of blocks in `kept`.
    room: usize,
    kept: Vec<Vec<u8>>,
    spilled: Vec<(Arc<BlockFile>, BlockPlace)>,
    open: Vec<u8>,
    space: Arc<SpillSpace>,
}

impl Spool {
    pub(super) fn new(width: usize, memory_bytes: usize, space: &Arc<SpillSpace>) -> Self {
        let room = memory_bytes / BLOCK_BYTES;
        let space = Arc::clone(space);
        Self { width, rows: 0, room, kept: Vec::new(), spilled: Vec::new(), open: Vec::new(), space }
    }

    pub(super) fn len(&self) -> usize {
        self.rows
    }

    pub(super) fn push(&mut self, record: &[u8]) -> Result<()> {
        self.open.extend_from_slice(record);
        self.rows += 1;
        if self.open.len() < BLOCK_BYTES {
            return Ok(());
        }
        if self.kept.len() < self.room {
            self.kept.push(self.open.clone());
        } else {
            let file = match self.spilled.first() {
                Some((file, _)) => Arc::clone(file),
                None => BlockFile::new(&self.space).map_err(SqlError::of_spill)?,
            };
            let place = file.append(&self.open).map_err(SqlError::of_spill)?;
            self.spilled.push((file, place));
        }
        self.open.clear();
        Ok(())
    }

    /// Calls `visit` with the key and point of each row.
    pub(super) fn for_each(&self, visit: &mut dyn FnMut(&[u8], &[f32]) -> Result<()>) -> Result<()> {
        let mut point = vec![0.0; self.width];
        let mut visit_block = |mut block: &[u8]| -> Result<()> {
            while let Some((length, rest)) = block.split_first_chunk() {
                supervision::poll()?;
                let (numbers, rest) = rest.split_at(size_of::<f32>() * self.width);
                let (key, rest) = rest.split_at(u32::from_ne_bytes(*length) as usize);
                point
                    .iter_mut()
                    .zip(numbers.as_chunks().0)
                    .for_each(|(number, bytes)| *number = f32::from_ne_bytes(*bytes));
                visit(key, &point)?;
                block = rest;
            }
            Ok(())
        };
        self.kept.iter().try_for_each(|block| visit_block(block))?;
        let mut block = Vec::new();
        for (file, place) in &self.spilled {
            file.read(*place, &mut block).map_err(SqlError::of_spill)?;
            visit_block(&block)?;
        }
        visit_block(&self.open)
    }

    /// Returns the vectors of a random sample of at most `count` rows.
    pub(super) fn sample(&self, count: usize, random: &mut Random) -> Result<Points> {
        let mut points = Points::with_capacity(self.width, count.min(self.rows));
        let mut left = self.rows;
        self.for_each(&mut |_, point| {
            if random.takes(count - points.len(), left) {
                points.push(point);
            }
            left -= 1;
            Ok(())
        })?;
        Ok(points)
    }
}
