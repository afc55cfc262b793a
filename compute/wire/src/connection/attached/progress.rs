//! [`Progress`]: the detection of a transaction block that has only run BEGIN. A successor can begin such a block again.

/// The work of a session since its last idle point.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    /// The session has at most prepared statements, which move with it.
    None,
    /// One portal has been bound, and may be that of BEGIN.
    Bound,
    /// The only statement has been BEGIN.
    Begun,
    /// The session may have work that would be lost with its compute.
    Working,
}

impl Progress {
    /// Notes the start of a message of the client.
    pub fn note_message(&mut self, message_type: u8) {
        *self = match (*self, message_type) {
            (Progress::None, b'B') => Progress::Bound,
            (Progress::None, b'Q') | (Progress::Bound, b'E') | (_, b'P' | b'D' | b'C' | b'H' | b'S') => *self,
            _ => Progress::Working,
        };
    }

    /// Notes the command tag of a completed statement.
    pub fn note_tag(&mut self, tag: &str) {
        *self = match (*self, tag) {
            (Progress::None | Progress::Bound, "BEGIN" | "START TRANSACTION") => Progress::Begun,
            _ => Progress::Working,
        };
    }
}
