//! Hash joins: the right side is the build side, the left side probes. When the hash table would exceed its memory,
//! both sides spill to partitions, which are joined one after another. A right partition that cannot be divided is joined in
//! batches, each with all rows of the left partition.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_planner::plan::JoinKind;
use alluvium_types::value::arena::RowArena;
use alluvium_types::value::hash::{RowSet, hash_row, row_bytes};
use alluvium_types::value::in_place::{assign_joined, set_width};
use alluvium_types::{Datum, Row};

use crate::memory::hashed_bytes;
use crate::operators::{Factory, Node, Operator, Sink, eval_into, eval_key, passes};
use crate::spill::{PARTITIONS, Partition, Partitions, Source};
use crate::{CompiledExpr, Context, Reservation};

pub(crate) struct HashJoinCode {
    pub(crate) kind: JoinKind,
    pub(crate) left: Node,
    pub(crate) right: Node,
    pub(crate) left_keys: Vec<CompiledExpr>,
    pub(crate) right_keys: Vec<CompiledExpr>,
    /// Which keys compare as IS NOT DISTINCT FROM.
    pub(crate) null_safe: Vec<bool>,
    pub(crate) filter: Option<CompiledExpr>,
    pub(crate) left_width: usize,
    pub(crate) right_width: usize,
    /// Whether reading the first left row is expected to cost less than building the hash table.
    pub(crate) left_starts_sooner: bool,
}

/// End of a chain of right rows.
const NONE: u32 = u32::MAX;

/// The right side's rows by key. Rows of one key form a chain.
struct Table {
    rows: RowArena<Datum>,
    next: Vec<u32>,
    keys: RowSet,
    /// First and last row of each key in `keys`.
    chains: Vec<(u32, u32)>,
    memory: Reservation,
}

impl Table {
    fn new(memory: Reservation) -> Self {
        let (rows, next, keys, chains) = Default::default();
        Self { rows, next, keys, chains, memory }
    }

    fn find(&self, key: &[Datum]) -> u32 {
        self.keys.find(key).map_or(NONE, |chain| self.chains[chain].0)
    }

    /// Moves the values of `row` to the end of the chain of its key.
    fn insert(&mut self, key: &[Datum], row: &mut Row) {
        let number = self.push(row);
        let (chain, is_new) = self.keys.insert(key);
        if is_new {
            self.chains.push((number, number));
        } else {
            let last = std::mem::replace(&mut self.chains[chain].1, number);
            self.next[last as usize] = number;
        }
    }

    /// Moves the values of `row` into the table without linking them to a key, and returns the row's number.
    fn push(&mut self, row: &mut Row) -> u32 {
        self.next.push(NONE);
        self.rows.push(row.drain(..)) as u32
    }
}

struct HashJoin {
    code: Arc<HashJoinCode>,
    /// The rows that probe.
    left: Source,
    table: Option<Table>,
    /// Partitions of both sides that are still to be joined.
    parts: Vec<Part>,
    begun: bool,
    batches: Option<Box<Batches>>,
    left_row: Row,
    key: Row,
    /// The next right row to try for the left row.
    candidate: u32,
    active: bool,
    matched: bool,
    right_matched: Vec<bool>,
    /// The next right row to examine in a RIGHT or FULL join, after the last left row.
    tail: Option<usize>,
}

/// One spilled partition of a hash join, with the rows of both sides that hash to it.
struct Part {
    left: Option<Partition>,
    right: Option<Partition>,
}

/// The state for joining a build-side partition in batches. It is used when the partition exceeds memory and cannot be
/// split, usually because all its rows have the same key.
struct Batches {
    left: Option<Partition>,
    right: Source,
    /// The first right row of the next batch; `None` during the last one.
    next_right: Option<Row>,
    /// The left rows that the present batch has read.
    left_rows: usize,
    /// A bit for each left row: whether a batch has matched it.
    left_matched: Vec<u64>,
}

impl Batches {
    /// Moves to the next left row, and returns whether an earlier batch has matched it.
    fn next_left(&mut self) -> bool {
        let number = self.left_rows;
        self.left_rows += 1;
        if self.left_matched.len() <= number / 64 {
            self.left_matched.push(0);
        }
        self.left_matched[number / 64] & (1 << (number % 64)) != 0
    }

    fn note_match(&mut self) {
        let number = self.left_rows - 1;
        self.left_matched[number / 64] |= 1 << (number % 64);
    }
}

impl Factory for HashJoinCode {
    fn open(self: Arc<Self>, cx: &Context) -> Box<dyn Operator> {
        Box::new(HashJoin {
            left: Source::Input(self.left.open(cx)),
            table: None,
            parts: Vec::new(),
            begun: false,
            batches: None,
            left_row: Row::new(),
            key: Row::new(),
            candidate: NONE,
            active: false,
            matched: false,
            right_matched: Vec::new(),
            tail: None,
            code: self,
        })
    }
}

impl HashJoinCode {
    /// Evaluates a key; false when a NULL keeps it from matching anything.
    #[inline]
    fn key(&self, codes: &[CompiledExpr], row: &[Datum], cx: &Context, key: &mut Row) -> Result<bool> {
        eval_into(codes, row, cx, key)?;
        Ok(self.can_match(key))
    }

    #[inline]
    fn can_match(&self, key: &[Datum]) -> bool {
        key.iter().zip(&self.null_safe).all(|(value, null_safe)| *null_safe || !value.is_null())
    }

    fn keeps_left(&self) -> bool {
        matches!(self.kind, JoinKind::Left | JoinKind::Full | JoinKind::Anti)
    }

    fn keeps_right(&self) -> bool {
        matches!(self.kind, JoinKind::Right | JoinKind::Full)
    }

    /// Returns whether a left row is read before the hash table is built. An empty left side makes the table
    /// unnecessary, and an empty table makes reading the left side unnecessary. As in PostgreSQL, the cheaper test
    /// comes first.
    fn reads_left_first(&self) -> bool {
        !self.keeps_right() && (self.keeps_left() || self.left_starts_sooner)
    }

    /// Makes a table of `first` and the rest of the right side. If they exceed the memory, also returns the first row that is not in it.
    fn build(&self, first: Option<Row>, right: &mut Source, cx: &Context) -> Result<(Table, Option<Row>)> {
        let mut table = Table::new(cx.hash_table_memory());
        let mut has_first = first.is_some();
        let mut row = first.unwrap_or_default();
        let mut key = Row::new();
        while std::mem::take(&mut has_first) || right.next(cx, &mut row)? {
            cx.poll()?;
            let can_match = self.key(&self.right_keys, &row, cx, &mut key)?;
            if !can_match && !self.keeps_right() {
                continue;
            }
            if !table.memory.try_grow(row_bytes(&row) + hashed_bytes(&key)) {
                return Ok((table, Some(row)));
            }
            if can_match {
                table.insert(&key, &mut row);
            } else {
                table.push(&mut row);
            }
        }
        Ok((table, None))
    }

    /// Partitions the right side: the rows of a table, then `row`, then the rest.
    #[cold]
    fn partition_right(
        &self,
        table: Table,
        mut row: Row,
        right: &mut Source,
        level: u32,
        cx: &Context,
    ) -> Result<[Option<Partition>; PARTITIONS]> {
        let mut partitions = Partitions::new(level);
        let mut key = Row::new();
        let mut spill = |row: &[Datum]| {
            cx.poll()?;
            if self.key(&self.right_keys, row, cx, &mut key)? || self.keeps_right() {
                partitions.push(hash_row(&key), row, cx)?;
            }
            Ok::<_, alluvium_base::error::SqlError>(())
        };
        (0..table.rows.len()).try_for_each(|number| spill(table.rows.row(number)))?;
        drop(table);
        spill(&row)?;
        while right.next(cx, &mut row)? {
            spill(&row)?;
        }
        partitions.finish()
    }

    fn partition_left(&self, left: &mut Source, level: u32, cx: &Context) -> Result<[Option<Partition>; PARTITIONS]> {
        let mut partitions = Partitions::new(level);
        let mut row = Row::new();
        let mut key = Row::new();
        while left.next(cx, &mut row)? {
            cx.poll()?;
            if self.key(&self.left_keys, &row, cx, &mut key)? || self.keeps_left() {
                partitions.push(hash_row(&key), &row, cx)?;
            }
        }
        partitions.finish()
    }
}

impl HashJoin {
    fn next_unmatched_right(&mut self, out: &mut Row) -> bool {
        let (Some(next), Some(table)) = (&mut self.tail, &mut self.table) else { return false };
        while *next < table.rows.len() {
            *next += 1;
            if !self.right_matched[*next - 1] {
                out.clear();
                out.resize(self.code.left_width, Datum::Null);
                out.extend(table.rows.take(*next - 1));
                return true;
            }
        }
        false
    }

    /// Builds the next hash table, first from the inputs and then from each spilled partition. Returns false when none
    /// is left.
    fn next_table(&mut self, cx: &Context) -> Result<bool> {
        let code = Arc::clone(&self.code);
        // Its memory serves the next one.
        self.table = None;
        self.tail = None;
        let table = loop {
            if let Some(batches) = &mut self.batches
                && let Some(first) = batches.next_right.take()
            {
                let (table, next_right) = code.build(Some(first), &mut batches.right, cx)?;
                batches.next_right = next_right;
                batches.left_rows = 0;
                self.left = Source::of(batches.left.as_ref());
                break table;
            }
            self.batches = None;
            let (mut right, part) = if !std::mem::replace(&mut self.begun, true) {
                if code.reads_left_first() && !self.left.peek(cx)? {
                    return Ok(false);
                }
                (Source::Input(code.right.open(cx)), Part { left: None, right: None })
            } else {
                let Some(part) = self.parts.pop() else { return Ok(false) };
                if part.right.is_none() && !code.keeps_left() || part.left.is_none() && !code.keeps_right() {
                    continue;
                }
                self.left = Source::of(part.left.as_ref());
                (Source::of(part.right.as_ref()), part)
            };
            let (table, next_right) = code.build(None, &mut right, cx)?;
            let Some(row) = next_right else { break table };
            if part.right.as_ref().is_some_and(|right| right.is_indivisible) {
                let left = part.left;
                let next_right = Some(row);
                self.batches =
                    Some(Box::new(Batches { left, right, next_right, left_rows: 0, left_matched: Vec::new() }));
                break table;
            }
            let level = part.right.map_or(0, |right| right.level);
            let right = code.partition_right(table, row, &mut right, level, cx)?;
            let left = code.partition_left(&mut self.left, level, cx)?;
            let parts = left.into_iter().zip(right).map(|(left, right)| Part { left, right });
            self.parts.extend(parts.filter(|part| part.left.is_some() || part.right.is_some()));
        };
        if code.keeps_right() {
            self.right_matched = vec![false; table.rows.len()];
        }
        self.table = Some(table);
        Ok(true)
    }

    /// Probes the current table with all remaining left rows. The last left row must have no candidates left, and the join must
    /// keep no record of matches, as batches and unmatched right rows require.
    fn drain_left(&mut self, cx: &Context, out: &mut Row, sink: &mut Sink<'_>) -> Result<()> {
        let code = &*self.code;
        let table = self.table.as_ref().expect("the table has produced a row");
        let tests_existence = matches!(code.kind, JoinKind::Semi | JoinKind::Anti);
        self.active = false;
        self.left.drain(cx, &mut self.left_row, &mut |left| {
            let mut candidate = NONE;
            // As in `next_of_table`, the key is not evaluated for an empty table.
            if !table.rows.is_empty() {
                let key = eval_key(&code.left_keys, left, cx, &mut self.key)?;
                candidate = if code.can_match(key) { table.find(key) } else { NONE };
            }
            let mut matched = tests_existence && code.filter.is_none() && candidate != NONE;
            while candidate != NONE && !(tests_existence && matched) {
                cx.poll()?;
                assign_joined(left, table.rows.row(candidate as usize), out);
                candidate = table.next[candidate as usize];
                if passes(code.filter.as_ref(), out, cx)? {
                    matched = true;
                    if !tests_existence {
                        sink(out)?;
                    }
                }
            }
            match (code.kind, matched) {
                (JoinKind::Semi, true) | (JoinKind::Anti, false) => sink(left),
                (JoinKind::Left, false) => {
                    assign_joined(left, &[], out);
                    set_width(out, code.left_width + code.right_width);
                    sink(out)
                }
                _ => Ok(()),
            }
        })?;
        self.left = Source::Nothing;
        Ok(())
    }

    /// Produces the next result row from the current hash table.
    fn next_of_table(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        let code = &*self.code;
        let kind = code.kind;
        if self.tail.is_some() {
            return Ok(self.next_unmatched_right(out));
        }
        let Some(table) = &self.table else { return Ok(false) };
        loop {
            if !self.active {
                // With no right rows only kinds that keep left rows have anything to say.
                let fruitless = table.rows.is_empty() && !code.keeps_left();
                if fruitless || !self.left.next(cx, &mut self.left_row)? {
                    if !code.keeps_right() {
                        return Ok(false);
                    }
                    self.tail = Some(0);
                    return Ok(self.next_unmatched_right(out));
                }
                self.matched = self.batches.as_mut().is_some_and(|batches| batches.next_left());
                if self.matched && matches!(kind, JoinKind::Semi | JoinKind::Anti) {
                    continue;
                }
                // The key may be an operand of a correlated subquery, which would not evaluate it without a row of its own.
                let can_match =
                    !table.rows.is_empty() && code.key(&code.left_keys, &self.left_row, cx, &mut self.key)?;
                self.candidate = if can_match { table.find(&self.key) } else { NONE };
                self.active = true;
            }
            while self.candidate != NONE {
                cx.poll()?;
                let number = self.candidate as usize;
                self.candidate = table.next[number];
                if code.filter.is_some() || !matches!(kind, JoinKind::Semi | JoinKind::Anti) {
                    assign_joined(&self.left_row, table.rows.row(number), out);
                    if !passes(code.filter.as_ref(), out, cx)? {
                        continue;
                    }
                }
                self.matched = true;
                if let Some(batches) = &mut self.batches {
                    batches.note_match();
                }
                match kind {
                    JoinKind::Semi => {
                        self.active = false;
                        out.clear();
                        out.append(&mut self.left_row);
                        return Ok(true);
                    }
                    JoinKind::Anti => break,
                    JoinKind::Right | JoinKind::Full => {
                        self.right_matched[number] = true;
                        return Ok(true);
                    }
                    JoinKind::Inner | JoinKind::Left => return Ok(true),
                }
            }
            self.active = false;
            if !self.matched
                && code.keeps_left()
                && self.batches.as_ref().is_none_or(|batches| batches.next_right.is_none())
            {
                out.clear();
                out.append(&mut self.left_row);
                if kind != JoinKind::Anti {
                    out.resize(code.left_width + code.right_width, Datum::Null);
                }
                return Ok(true);
            }
        }
    }
}

impl Operator for HashJoin {
    fn drain(&mut self, cx: &Context, row: &mut Row, sink: &mut Sink<'_>) -> Result<()> {
        // The first row of each table builds that table.
        while self.next(cx, row)? {
            sink(row)?;
            let is_between_left_rows = !self.active || self.candidate == NONE;
            if is_between_left_rows && self.batches.is_none() && !self.code.keeps_right() {
                self.drain_left(cx, row, sink)?;
            }
        }
        Ok(())
    }

    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        loop {
            if self.next_of_table(cx, out)? {
                return Ok(true);
            }
            if !self.next_table(cx)? {
                return Ok(false);
            }
        }
    }
}
