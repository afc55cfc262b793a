//! [`Report`]: the frames that a compute inserts between its answers.

use super::codec::{Reader, Writer, frame};

const ATTACHED: u8 = 0x80;
const ENTRY: u8 = 0x81;
const SEAL: u8 = 0x82;
const PIN: u8 = 0x83;
const IDLE_LIMIT: u8 = 0x84;
const BLOCK: u8 = 0x85;
const CHECKPOINT: u8 = 0x86;
const STAYING: u8 = 0x87;
const DETACH: u8 = 0x88;
const END: u8 = 0x89;
const TUNNEL: u8 = 0x8A;
const CARD: u8 = 0x90;

/// The bit of [`Checkpoint::wants_acknowledgement`] in the code of the phase. Version 0.4.0 ignores it.
const WANTS_ACKNOWLEDGEMENT: u8 = 1 << 6;

/// One connection of a session to a compute.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Attachment {
    /// A random number, which marks the attachment's receipts in the log.
    pub id: u64,
    /// The epoch of the compute, if it is a primary.
    pub epoch: Option<u64>,
    /// The ID of the branch.
    pub branch: String,
}

/// The state of a session's transaction block.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Block {
    /// There is no block.
    #[default]
    None,
    /// A block is open.
    Open,
    /// A block is open, and its client has been told of an error.
    Failed,
}

/// The state of the exchange between a client and its session. The default is an *idle point*, at which a session moves unnoticed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Phase {
    /// The transaction block.
    pub block: Block,
    /// A request has begun that a successor can neither continue nor repeat, so its next message must fail.
    pub is_unfinished: bool,
    /// Messages are ignored up to the next Sync.
    pub is_skipping: bool,
    /// The unfinished request is a COPY that a Query message has begun, so no Sync will end it.
    pub is_simple_copy: bool,
    /// The open block had only run BEGIN at the checkpoint.
    pub is_empty_block: bool,
}

/// The unnamed statement of a session. The gateway keeps its Parse message, which saves reporting the text of most queries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unnamed {
    /// The number of the Parse message. Zero stands for a message of an earlier attachment.
    pub message: u64,
    /// A hash of the types that the client has been told.
    pub signature: u32,
}

/// A point between two messages of the client, from which another compute can go on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Checkpoint {
    /// The number of messages that this attachment has processed.
    pub messages: u64,
    /// The state of the exchange.
    pub phase: Phase,
    /// A durable LSN. The receipts of later messages follow it, and so does the receipt of `unconfirmed`.
    pub position: u64,
    /// The unnamed statement, if there is one.
    pub unnamed: Option<Unnamed>,
    /// The number of the last message whose asynchronous commit has been acknowledged, while that commit is not durable.
    pub unconfirmed: Option<u64>,
    /// Whether the gateway must acknowledge the output up to here without waiting for the client's next message.
    pub wants_acknowledgement: bool,
}

/// A frame from a compute to a gateway.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Report<'a> {
    /// The first frame of an attachment. Offsets in the output count from its first byte.
    Attached(Attachment),
    /// The key of an entry of the session's state, with its new value. Without a value, the entry is removed.
    Entry(&'a [u8], Option<&'a [u8]>),
    /// The proof that a compute has made exactly the present entries.
    Seal(&'a [u8]),
    /// The reason why the session cannot move, or `None` if it can again.
    Pin(Option<&'a str>),
    /// The value of `idle_session_timeout` in milliseconds.
    IdleLimit(u64),
    /// The transaction block has changed between two checkpoints.
    Block(Block),
    /// All earlier output may go to the client.
    Checkpoint(Checkpoint),
    /// The answer to [`super::Command::Stay`].
    Staying,
    /// The attachment has ended, and no message after the last checkpoint has committed anything.
    Detach,
    /// The session has ended with the preceding error. Without this frame, the end of a connection is the loss of its compute.
    End,
    /// The connection is one of replication. It cannot move, and has no further frames of this protocol.
    Tunnel,
    /// The number of the compute's port, and the session's card. Only a gateway that has sent a [`super::Bearer`] gets it.
    Card(u64, &'a [u8]),
}

impl<'a> Report<'a> {
    /// Appends the frame.
    pub fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Report::Attached(attachment) => frame(out, ATTACHED, |out| attachment.write(out)),
            Report::Entry(key, value) => frame(out, ENTRY, |out| {
                out.bytes(key);
                out.optional(*value, Writer::bytes);
            }),
            Report::Seal(seal) => frame(out, SEAL, |out| out.bytes(seal)),
            Report::Pin(reason) => frame(out, PIN, |out| out.optional(*reason, Writer::bytes)),
            Report::IdleLimit(limit_ms) => frame(out, IDLE_LIMIT, |out| out.number(*limit_ms)),
            Report::Block(block) => frame(out, BLOCK, |out| out.number(*block as u8)),
            Report::Checkpoint(checkpoint) => frame(out, CHECKPOINT, |out| checkpoint.write(out)),
            Report::Staying => frame(out, STAYING, |_| ()),
            Report::Detach => frame(out, DETACH, |_| ()),
            Report::End => frame(out, END, |_| ()),
            Report::Tunnel => frame(out, TUNNEL, |_| ()),
            Report::Card(port, card) => frame(out, CARD, |out| {
                out.number(*port);
                out.bytes(card);
            }),
        }
    }

    /// Decodes the body of a frame.
    pub fn decode(frame_type: u8, body: &'a [u8]) -> Option<Report<'a>> {
        let fields = &mut Reader(body);
        Some(match frame_type {
            ATTACHED => Report::Attached(Attachment::read(fields)?),
            ENTRY => Report::Entry(fields.bytes()?, fields.optional(Reader::bytes)?),
            SEAL => Report::Seal(fields.bytes()?),
            PIN => Report::Pin(fields.optional(Reader::text)?),
            IDLE_LIMIT => Report::IdleLimit(fields.number()?),
            BLOCK => Report::Block(Block::of_code(fields.number()?)?),
            CHECKPOINT => Report::Checkpoint(Checkpoint::read(fields)?),
            STAYING => Report::Staying,
            DETACH => Report::Detach,
            END => Report::End,
            TUNNEL => Report::Tunnel,
            CARD => Report::Card(fields.number()?, fields.bytes()?),
            _ => return None,
        })
    }

    /// Whether a frame of this type releases the output before it to the client.
    #[inline]
    pub fn releases_output(frame_type: u8) -> bool {
        matches!(frame_type, CHECKPOINT | DETACH | END | TUNNEL)
    }

    /// Whether a frame of this type is [`Report::Staying`].
    #[inline]
    pub fn is_staying(frame_type: u8) -> bool {
        frame_type == STAYING
    }
}

impl Attachment {
    pub(super) fn write(&self, out: &mut Writer<'_>) {
        out.number(self.id);
        out.optional(self.epoch, Writer::number);
        out.bytes(&self.branch);
    }

    pub(super) fn read(fields: &mut Reader<'_>) -> Option<Attachment> {
        Some(Attachment { id: fields.number()?, epoch: fields.optional(Reader::number)?, branch: fields.string()? })
    }
}

impl Block {
    fn of_code(code: u8) -> Option<Block> {
        [Block::None, Block::Open, Block::Failed].get(usize::from(code)).copied()
    }
}

impl Phase {
    /// Whether this is an idle point.
    pub fn is_idle(self) -> bool {
        self == Phase::default()
    }

    /// Whether a successor can begin the open block again, unnoticed by the client.
    pub fn can_begin_again(self) -> bool {
        self == Phase { block: Block::Open, is_empty_block: true, ..Phase::default() }
    }

    fn code(self) -> u8 {
        let Phase { block, is_unfinished, is_skipping, is_simple_copy, is_empty_block } = self;
        block as u8
            | u8::from(is_unfinished) << 2
            | u8::from(is_skipping) << 3
            | u8::from(is_simple_copy) << 4
            | u8::from(is_empty_block) << 5
    }

    fn of_code(code: u8) -> Option<Phase> {
        let has = |bit: u8| code & 1 << bit != 0;
        Some(Phase {
            block: Block::of_code(code & 3)?,
            is_unfinished: has(2),
            is_skipping: has(3),
            is_simple_copy: has(4),
            is_empty_block: has(5),
        })
    }
}

impl Unnamed {
    pub fn write(out: &mut Writer<'_>, unnamed: Unnamed) {
        out.number(unnamed.message);
        out.number(unnamed.signature);
    }

    pub fn read(fields: &mut Reader<'_>) -> Option<Unnamed> {
        Some(Unnamed { message: fields.number()?, signature: fields.number()? })
    }
}

impl Checkpoint {
    pub(super) fn write(&self, out: &mut Writer<'_>) {
        out.number(self.messages);
        out.number(self.phase.code() | if self.wants_acknowledgement { WANTS_ACKNOWLEDGEMENT } else { 0 });
        out.number(self.position);
        out.optional(self.unnamed, Unnamed::write);
        out.optional(self.unconfirmed, Writer::number);
    }

    pub(super) fn read(fields: &mut Reader<'_>) -> Option<Checkpoint> {
        let messages = fields.number()?;
        let code = fields.number()?;
        Some(Checkpoint {
            messages,
            phase: Phase::of_code(code)?,
            wants_acknowledgement: code & WANTS_ACKNOWLEDGEMENT != 0,
            position: fields.number()?,
            unnamed: fields.optional(Unnamed::read)?,
            unconfirmed: fields.optional(Reader::number)?,
        })
    }
}
