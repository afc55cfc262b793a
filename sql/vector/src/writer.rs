//! The part of a writer: one pending entry for each changed row.

use alluvium_base::error::Result;
use alluvium_base::store::{Direction, Statement};

use crate::format::{Pending, keys, posting};
use crate::index::Point;
use crate::math::Centre;
use crate::{Value, VectorIndex};

impl VectorIndex {
    /// Records that the row at `key` now has `value`, or with `None` that it has left the index. It locks nothing.
    ///
    /// `number` must never have been used for this tree, and must not be 0. A counter provides that if it begins above the tree's
    /// last key, read as a big-endian number, or at 1 for an empty tree. 22000 if the vector has other dimensions.
    pub fn put(&self, statement: &Statement, number: u64, key: &[u8], value: Option<&Value>) -> Result<()> {
        let entry = match value.map(|value| self.locate(value)).transpose()? {
            None => Pending::Gone { key }.encode(),
            Some((prefix, Point::Loose(loose))) => Pending::Loose { prefix: prefix.as_bytes(), loose, key }.encode(),
            Some((prefix, Point::Coded(point))) => {
                let (anchor, centre) = self.newest_anchor(statement)?;
                let posting = &posting::encode(key, &point, &centre);
                Pending::Coded { prefix: prefix.as_bytes(), anchor, key, posting }.encode()
            }
        };
        statement.put(self.tree, &keys::pending(number), entry.into())
    }

    /// Returns the number and centre of the newest anchor in the snapshot. An anchor is the centre against which
    /// pending entries are quantized. Anchors are never deleted, so later snapshots have it too.
    fn newest_anchor(&self, statement: &Statement) -> Result<(u32, Vec<f32>)> {
        // A writer also maintains an index that is younger than its snapshot. The origin is an anchor of every index.
        if statement.predates(self.tree)? {
            return Ok((0, self.anchor(statement, 0)?));
        }
        let mut anchors = statement.scan(self.tree, keys::Kind::Anchor.range(), Direction::Backward)?;
        if !anchors.advance()? {
            return Ok((0, self.anchor(statement, 0)?));
        }
        let centre = Centre::decode(anchors.value().to_vec().into(), self.width());
        let (number, centre) = keys::split_anchor(anchors.key()).zip(centre).ok_or_else(|| self.damaged("anchor"))?;
        Ok((number, centre.to_vec()))
    }
}
