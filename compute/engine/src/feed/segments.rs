//! Reads of the feed's directory and segments, at the state of any page reader.

use alluvium_storage::btree::{self, Cursor, PageReader, TreeError};
use alluvium_storage::page::meta::PENDING_FREES_TREE as DIRECTORY;
use alluvium_storage::varint::{DecodeError, Input};
use alluvium_storage::{Lsn, PageNo, TreeId};

use super::format::{BODY, CHUNK, FLOOR, Header, SEGMENT, commit_key, key, number_in};

/// A segment of the change feed, as listed in the feed's directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Segment {
    /// A position after the commits of earlier segments, and before the commits of this segment.
    pub(crate) start: Lsn,
    pub(crate) tree: TreeId,
    /// The [`Header::offset`] of the segment's first commit.
    pub(crate) offset: u64,
}

/// A commit as it is stored in a segment of the change feed.
pub(crate) struct StoredCommit {
    pub(crate) segment: TreeId,
    pub(crate) header: Header,
    /// The commit's frames. Empty if they are stored in a separate tree.
    pub(crate) frames: Vec<u8>,
}

fn damaged(tree: TreeId) -> impl Fn(DecodeError) -> TreeError {
    move |error| TreeError::Damaged { tree, page: tree.0, reason: error.0 }
}

/// The number in the key of the cursor's row, if there is a row and it has this tag.
fn number_at<R: PageReader>(cursor: &Cursor<R>, tag: u8) -> Option<u64> {
    if cursor.on_row() { number_in(cursor.key(), tag) } else { None }
}

impl Segment {
    fn at<R: PageReader>(cursor: &Cursor<R>) -> Result<Option<Self>, TreeError> {
        let Some(start) = number_at(cursor, SEGMENT) else { return Ok(None) };
        let mut input = Input::new(cursor.value());
        let mut number = || input.varint().map_err(damaged(DIRECTORY));
        Ok(Some(Self { start: Lsn(start), tree: TreeId(PageNo(number()?)), offset: number()? }))
    }

    /// The last segment that starts below a position.
    pub(crate) fn below<R: PageReader>(reader: &R, position: Lsn) -> Result<Option<Self>, R::Error> {
        let mut cursor = Cursor::new(reader, DIRECTORY);
        cursor.seek_below(&key(SEGMENT, position.0))?;
        Ok(Self::at(&cursor)?)
    }

    fn above<R: PageReader>(reader: &R, position: Lsn) -> Result<Option<Self>, R::Error> {
        let mut cursor = Cursor::new(reader, DIRECTORY);
        cursor.seek_above(&key(SEGMENT, position.0))?;
        Ok(Self::at(&cursor)?)
    }

    /// The first segment that may have commits at or above a position.
    pub(crate) fn around<R: PageReader>(reader: &R, position: Lsn) -> Result<Option<Self>, R::Error> {
        match Self::below(reader, position)? {
            None => Self::above(reader, Lsn::ZERO),
            found => Ok(found),
        }
    }

    /// Returns the next segment.
    pub(crate) fn next<R: PageReader>(self, reader: &R) -> Result<Option<Self>, R::Error> {
        Self::above(reader, self.start)
    }

    /// Returns the segment's last commit. There is none if the commit for which the segment was created has failed.
    pub(crate) fn last_commit<R: PageReader>(self, reader: &R) -> Result<Option<Header>, R::Error> {
        let mut cursor = Cursor::new(reader, self.tree);
        cursor.seek_last()?;
        let Some(start) = number_at(&cursor, CHUNK) else { return Ok(None) };
        cursor.seek_at_or_above(&key(CHUNK, start))?;
        Ok(Some(Header::decode(Lsn(start), &mut Input::new(cursor.value())).map_err(damaged(self.tree))?))
    }

    /// Returns the segment's tree, and the separate trees of its large commits.
    pub(crate) fn trees<R: PageReader>(self, reader: &R) -> Result<Vec<TreeId>, R::Error> {
        let mut cursor = Cursor::new(reader, self.tree);
        let mut trees = vec![self.tree];
        cursor.seek_at_or_above(&[BODY])?;
        while let Some(root) = number_at(&cursor, BODY) {
            trees.push(TreeId(PageNo(root)));
            cursor.next_row()?;
        }
        Ok(trees)
    }
}

/// Returns the lowest readable position of the feed: the end of the last trimmed commit, or zero.
pub(crate) fn floor<R: PageReader>(reader: &R) -> Result<Lsn, R::Error> {
    let Some(value) = btree::get(reader, DIRECTORY, &key(FLOOR, 0))? else { return Ok(Lsn::ZERO) };
    Ok(Lsn(Input::new(&value).varint().map_err(damaged(DIRECTORY))?))
}

/// The [`Header::offset`] of the next commit.
pub(crate) fn end_offset<R: PageReader>(reader: &R) -> Result<u64, R::Error> {
    let Some(last) = Segment::below(reader, Lsn::MAX)? else { return Ok(0) };
    Ok(last.last_commit(reader)?.map_or(last.offset, |header| header.end_offset()))
}

/// Calls `visit` with the commits at or above a position until it returns false. The two readers are at one LSN.
pub(crate) fn scan<D: PageReader, R: PageReader<Error = D::Error>>(
    directory: &D,
    reader: &R,
    from: Lsn,
    visit: &mut dyn FnMut(StoredCommit) -> bool,
) -> Result<(), D::Error> {
    let mut next = Segment::around(directory, from)?;
    while let Some(segment) = next {
        let mut cursor = Cursor::new(reader, segment.tree);
        // The position may be among the changes of a commit.
        cursor.seek_below(&commit_key(from, 0))?;
        let first = number_at(&cursor, CHUNK).unwrap_or(0);
        cursor.seek_at_or_above(&key(CHUNK, first))?;
        while let Some(start) = number_at(&cursor, CHUNK) {
            let mut input = Input::new(cursor.value());
            let header = Header::decode(Lsn(start), &mut input).map_err(damaged(segment.tree))?;
            if header.commit.commit_lsn() < from {
                cursor.seek_above(&commit_key(Lsn(start), u8::MAX))?;
                continue;
            }
            let mut frames = input.rest().to_vec();
            while cursor.next_row()? && number_at(&cursor, CHUNK) == Some(start) {
                frames.extend_from_slice(cursor.value());
            }
            if !visit(StoredCommit { segment: segment.tree, header, frames }) {
                return Ok(());
            }
        }
        next = segment.next(directory)?;
    }
    Ok(())
}
