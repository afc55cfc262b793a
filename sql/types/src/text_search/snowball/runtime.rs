//! The operations that generated stemmers call. Snowball's compiler dictates their names and signatures.
//!
//! A stemmer moves a cursor through a word, forward up to `limit` or backward down to `limit_backward`. It marks a slice with `bra`
//! and `ket`, and replaces that slice. All positions are byte offsets. The suffix `_b` marks the backward form of an operation.

/// A condition of an [`Among`].
type Condition<T> = &'static (dyn Fn(&mut SnowballEnv, &mut T) -> bool + Sync);

/// One of the strings that a rule looks for: the string, the position in the list of its longest listed part or -1, the number that
/// the search returns, and a further condition. A list is sorted in the direction in which it is matched.
pub struct Among<T: 'static>(pub &'static str, pub i32, pub i32, pub Option<Condition<T>>);

/// The UTF-8 of a word.
pub struct Word(Vec<u8>);

impl Word {
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Returns the first byte of each character.
    pub fn chars(&self) -> impl Iterator<Item = &u8> {
        self.0.iter().filter(|byte| !is_continuation(**byte))
    }

    /// Returns the bytes between two offsets, or none if these are out of order.
    fn part(&self, from: i32, to: i32) -> &[u8] {
        self.0.get(from as usize..to as usize).unwrap_or_default()
    }
}

fn is_continuation(byte: u8) -> bool {
    byte & 0xC0 == 0x80
}

/// The state of a stemmer.
pub struct SnowballEnv {
    pub current: Word,
    pub cursor: i32,
    pub limit: i32,
    pub limit_backward: i32,
    pub bra: i32,
    pub ket: i32,
}

impl SnowballEnv {
    pub fn new(word: &str) -> Self {
        let limit = word.len() as i32;
        Self { current: Word(word.into()), cursor: 0, limit, limit_backward: 0, bra: 0, ket: limit }
    }

    pub fn into_word(self) -> String {
        String::from_utf8_lossy_owned(self.current.0)
    }

    fn ahead(&self) -> &[u8] {
        self.current.part(self.cursor, self.limit)
    }

    fn behind(&self) -> &[u8] {
        self.current.part(self.limit_backward, self.cursor)
    }

    /// Moves the cursor by some bytes if a test has passed. Returns the result of the test.
    fn move_if(&mut self, has_passed: bool, bytes: i32) -> bool {
        self.cursor += if has_passed { bytes } else { 0 };
        has_passed
    }

    pub fn eq_s(&mut self, text: &str) -> bool {
        self.move_if(self.ahead().starts_with(text.as_bytes()), text.len() as i32)
    }

    pub fn eq_s_b(&mut self, text: &str) -> bool {
        self.move_if(self.behind().ends_with(text.as_bytes()), -(text.len() as i32))
    }

    /// Returns the character after the cursor.
    fn next(&self) -> Option<char> {
        let bytes = self.ahead();
        let length = 1 + bytes.iter().skip(1).take_while(|byte| is_continuation(**byte)).count();
        str::from_utf8(bytes.get(..length)?).ok()?.chars().next()
    }

    /// Returns the character before the cursor.
    fn previous(&self) -> Option<char> {
        let bytes = self.behind();
        str::from_utf8(&bytes[bytes.iter().rposition(|byte| !is_continuation(*byte))?..]).ok()?.chars().next()
    }

    /// Passes the next character if there is one that `accepts` holds for.
    fn pass(&mut self, accepts: impl Fn(char) -> bool) -> bool {
        self.next().is_some_and(|next| self.move_if(accepts(next), next.len_utf8() as i32))
    }

    fn pass_b(&mut self, accepts: impl Fn(char) -> bool) -> bool {
        self.previous().is_some_and(|previous| self.move_if(accepts(previous), -(previous.len_utf8() as i32)))
    }

    /// Always moves the cursor, because the loops of stemmers rely on that.
    pub fn next_char(&mut self) {
        self.cursor += self.next().map_or(1, char::len_utf8) as i32;
    }

    pub fn previous_char(&mut self) {
        self.cursor -= self.previous().map_or(1, char::len_utf8) as i32;
    }

    pub fn hop(&mut self, characters: i32) -> bool {
        (0..characters).all(|_| self.pass(|_| true))
    }

    pub fn hop_back(&mut self, characters: i32) -> bool {
        (0..characters).all(|_| self.pass_b(|_| true))
    }

    pub fn in_grouping(&mut self, bits: &[u8], first: u32, last: u32) -> bool {
        self.pass(|character| is_member(character, bits, first, last))
    }

    pub fn in_grouping_b(&mut self, bits: &[u8], first: u32, last: u32) -> bool {
        self.pass_b(|character| is_member(character, bits, first, last))
    }

    pub fn out_grouping(&mut self, bits: &[u8], first: u32, last: u32) -> bool {
        self.pass(|character| !is_member(character, bits, first, last))
    }

    pub fn out_grouping_b(&mut self, bits: &[u8], first: u32, last: u32) -> bool {
        self.pass_b(|character| !is_member(character, bits, first, last))
    }

    /// Passes the longest string of a list that follows the cursor and meets its condition. Returns its number, or else 0.
    pub fn find_among<T>(&mut self, list: &[Among<T>], context: &mut T) -> i32 {
        let end = list.partition_point(|entry| entry.0.as_bytes() <= self.ahead());
        self.longest(list, end, context, Self::eq_s)
    }

    pub fn find_among_b<T>(&mut self, list: &[Among<T>], context: &mut T) -> i32 {
        let end = list.partition_point(|entry| entry.0.as_bytes().iter().rev().le(self.behind().iter().rev()));
        self.longest(list, end, context, Self::eq_s_b)
    }

    /// Tries the entry before `end`, which is the last one that does not sort after the text. Every match is a part of that entry.
    fn longest<T>(&mut self, list: &[Among<T>], end: usize, context: &mut T, pass: fn(&mut Self, &str) -> bool) -> i32 {
        let start = self.cursor;
        let mut candidate = end.checked_sub(1);
        while let Some(Among(text, part, number, condition)) = candidate.map(|at| &list[at]) {
            if pass(self, text) {
                let after = self.cursor;
                if condition.is_none_or(|holds| holds(self, context)) {
                    self.cursor = after;
                    return *number;
                }
                self.cursor = start;
            }
            candidate = usize::try_from(*part).ok();
        }
        0
    }

    /// Replaces the bytes between two offsets. Returns by how much the word has grown.
    fn replace(&mut self, from: i32, to: i32, text: &str) -> i32 {
        self.current.0.splice(from as usize..to as usize, text.bytes());
        let growth = text.len() as i32 - (to - from);
        self.limit += growth;
        self.cursor = if self.cursor >= to { self.cursor + growth } else { self.cursor.min(from) };
        growth
    }

    /// Replaces the slice. Returns false if no valid slice is marked.
    pub fn slice_from(&mut self, text: &str) -> bool {
        let is_valid = [0, self.bra, self.ket, self.limit, self.current.0.len() as i32].is_sorted();
        if is_valid {
            self.replace(self.bra, self.ket, text);
        }
        is_valid
    }

    pub fn slice_del(&mut self) -> bool {
        self.slice_from("")
    }

    pub fn slice_to(&self) -> String {
        String::from_utf8_lossy(self.current.part(self.bra, self.ket)).into_owned()
    }

    pub fn insert(&mut self, from: i32, to: i32, text: &str) {
        let growth = self.replace(from, to, text);
        for mark in [&mut self.bra, &mut self.ket] {
            *mark += if from <= *mark { growth } else { 0 };
        }
    }
}

/// Returns whether a character is in a set, which has one bit for each code point from `first` to `last`.
fn is_member(character: char, bits: &[u8], first: u32, last: u32) -> bool {
    let at = u32::from(character).wrapping_sub(first);
    at <= last - first && bits[at as usize / 8] >> (at % 8) & 1 == 1
}
