//! A client that checks the promises of the gateway: it keeps its connection and its state, and knows the outcome of each write.
//!
//! A [`Teller`] writes in every form that the protocol has. It accepts no error but 40001, which must mean that the transaction
//! has had no effect. [`audit`] then compares the tables with the acknowledgements. The simulator includes this file too.

use std::collections::BTreeSet;
use std::io::{Read, Write};

use super::conversation::{Conversation, FLUSH, Reply, SYNC, execute, frame, parse, query};

/// The table `entry` has no unique key, so that a repeated transaction shows as a second row.
pub const SCHEMA: &str = "
    CREATE TABLE account (id int PRIMARY KEY, balance int);
    INSERT INTO account VALUES (0, 0), (1, 0);
    CREATE TABLE entry (id serial, label text)";
/// The text with which each label begins.
pub const LABEL_MARK: &str = "entry of teller";
/// The number of forms that [`Teller::step`] knows.
pub const FORMS: u64 = 11;

/// The statement also changes a setting, so the session's state must agree with the outcome of each commit.
const INSERT: &str = "INSERT INTO entry (label) VALUES ($1) RETURNING id, set_config('teller.label', label, false)";
const DEBIT: &str = "UPDATE account SET balance = balance - 1 WHERE id = 0";
const CREDIT: &str = "UPDATE account SET balance = balance + 1 WHERE id = 1";

/// The outcomes that one teller has been told.
#[derive(Debug, Default)]
pub struct Book {
    /// The acknowledged rows of `entry`.
    pub rows: Vec<String>,
    /// The acknowledged transfers.
    pub transfers: u64,
    /// Transactions of several exchanges or with BEGIN that have failed with 40001.
    pub failed_blocks: u64,
    /// Other requests that have failed with 40001.
    pub failed_requests: u64,
}

/// One session.
pub struct Teller<S> {
    conversation: Conversation<S>,
    number: usize,
    labels: u64,
    process: String,
    /// False after a failed transaction, which may have advanced the sequence.
    knows_currval: bool,
    pub book: Book,
}

impl<S: Read + Write> Teller<S> {
    /// Prepares the session's statements, and inserts its first row. No fault may happen meanwhile.
    pub fn new(mut conversation: Conversation<S>, number: usize) -> Self {
        conversation.text(&format!("SET work_mem = '7MB'; PREPARE by_sql AS {INSERT}"));
        conversation.send(&[&parse("by_protocol", INSERT), SYNC].concat());
        assert_eq!(conversation.reply().kinds, "1Z");
        let process = conversation.text("SELECT pg_backend_pid()");
        let mut teller =
            Teller { conversation, number, labels: 0, process, knows_currval: false, book: Book::default() };
        teller.step(0);
        teller
    }

    /// Runs transactions in one of the [`FORMS`].
    pub fn step(&mut self, form: u64) {
        let label = self.next_label();
        let insert = INSERT.replace("$1", &format!("'{label}'"));
        let transfer = ["BEGIN", DEBIT, &insert, CREDIT, "COMMIT"];
        match form {
            0 => self.insert(&query(&insert), "TDCZ", &[label]),
            1 => self.insert(&query(&format!("EXECUTE by_sql('{label}')")), "TDCZ", &[label]),
            2 => self.insert(&[&execute("by_protocol", &[&label]), SYNC].concat(), "2DCZ", &[label]),
            3 => self.describe_and_insert(label),
            4 => self.insert_in_pipeline(),
            5 => self.insert_with_flush(label),
            6 => self.transfer_stepwise(&transfer, label),
            7 => self.transfer_at_once(&transfer.map(query).concat(), "CZCZTDCZCZCZ", label),
            8 => self.transfer_at_once(&query(&transfer.join(";")), "CCTDCCCZ", label),
            9 => {
                let statements = transfer.map(|sql| [parse("", sql), execute("", &[])].concat());
                self.transfer_at_once(&[&statements.concat(), SYNC].concat(), "12C12C12DC12C12CZ", label);
            }
            _ => self.check_state(),
        }
        assert_eq!(char::from(self.conversation.status), 'I', "teller {} after form {form}", self.number);
    }

    /// Compares the session's state with its last acknowledged transaction.
    pub fn check_state(&mut self) {
        let sql = "SELECT currval('entry_id_seq'), current_setting('teller.label'), current_setting('work_mem'),
            pg_backend_pid()";
        let Some(reply) = self.request(&query(sql), "TDCZ") else { return };
        let last = self.book.rows.last().expect("a teller begins with a row");
        let expected = format!("{last}|7MB|{}", self.process);
        let known = |row: &str| row.split('|').skip(usize::from(!self.knows_currval)).collect::<Vec<_>>().join("|");
        assert_eq!(known(&reply.rows[0]), known(&expected), "the state of a session has changed");
    }

    fn next_label(&mut self) -> String {
        self.labels += 1;
        format!("{LABEL_MARK} {} number {}", self.number, self.labels)
    }

    fn insert(&mut self, messages: &[u8], kinds: &str, labels: &[String]) {
        if let Some(reply) = self.request(messages, kinds) {
            self.acknowledge(reply.rows, labels);
        }
    }

    /// Describes the unnamed statement in one exchange and binds it in the next, as asyncpg does.
    fn describe_and_insert(&mut self, label: String) {
        if self.request(&[&parse("", INSERT), &frame(b'D', b"S\0"), SYNC].concat(), "1tTZ").is_some() {
            self.insert(&[&execute("", &[&label]), SYNC].concat(), "2DCZ", &[label]);
        }
    }

    /// Sends three transactions of two rows each before it reads an answer.
    fn insert_in_pipeline(&mut self) {
        let groups = [(); 3].map(|()| [self.next_label(), self.next_label()]);
        let mut messages = Vec::new();
        for labels in &groups {
            messages.extend(labels.iter().flat_map(|label| execute("by_protocol", &[label])));
            messages.extend(SYNC);
        }
        self.conversation.send(&messages);
        groups.iter().for_each(|labels| self.insert(&[], "2DC2DCZ", labels));
    }

    /// Reads the row before it sends the Sync that commits it.
    fn insert_with_flush(&mut self, label: String) {
        self.conversation.send(&[&execute("by_protocol", &[&label]), FLUSH].concat());
        let executed = self.conversation.read_until(b"CE");
        self.conversation.send(SYNC);
        let replies = vec![executed, self.conversation.reply()];
        self.end_block(replies, "2DCZ", label);
    }

    fn transfer_stepwise(&mut self, statements: &[&str], label: String) {
        let mut replies = Vec::<Reply>::new();
        for sql in statements {
            if replies.last().is_none_or(|reply| reply.error.is_none()) {
                replies.push(self.conversation.run(sql));
            }
        }
        self.book.transfers += u64::from(self.end_block(replies, "CZCZTDCZCZCZ", label));
    }

    fn transfer_at_once(&mut self, messages: &[u8], kinds: &str, label: String) {
        self.conversation.send(messages);
        let replies = kinds.matches('Z').map(|_| self.conversation.reply()).collect();
        self.book.transfers += u64::from(self.end_block(replies, kinds, label));
    }

    /// Records the outcome of a transaction, and returns whether it has committed.
    fn end_block(&mut self, replies: Vec<Reply>, kinds: &str, label: String) -> bool {
        if self.has_succeeded(&replies, kinds) {
            assert!(replies.iter().all(|reply| reply.tag != "ROLLBACK"), "{label} has failed without an error");
            self.acknowledge(replies.into_iter().flat_map(|reply| reply.rows).collect(), &[label]);
            return true;
        }
        self.book.failed_blocks += 1;
        if self.conversation.status != b'I' {
            self.conversation.text("ROLLBACK");
        }
        false
    }

    fn request(&mut self, messages: &[u8], kinds: &str) -> Option<Reply> {
        self.conversation.send(messages);
        let reply = self.conversation.reply();
        let has_succeeded = self.has_succeeded(std::slice::from_ref(&reply), kinds);
        self.book.failed_requests += u64::from(!has_succeeded);
        has_succeeded.then_some(reply)
    }

    /// Panics unless the replies consist of exactly the expected messages, or their first error is 40001.
    fn has_succeeded(&mut self, replies: &[Reply], kinds: &str) -> bool {
        let context = format!("teller {} at {} expects {kinds}: {replies:?}", self.number, self.labels);
        assert!(replies.iter().all(|reply| !reply.is_closed), "a connection is lost: {context}");
        let found: String = replies.iter().map(|reply| reply.kinds.as_str()).collect();
        let Some((before, after)) = found.split_once('E') else {
            assert_eq!(found, kinds, "{context}");
            return true;
        };
        let mut states = replies.iter().filter_map(Reply::state);
        assert_eq!(states.next(), Some("40001"), "{context}");
        assert!(states.all(|state| matches!(state, "40001" | "25P02")), "{context}");
        assert!(kinds.starts_with(before) && after.starts_with('Z'), "a message is out of place: {context}");
        self.knows_currval = false;
        false
    }

    fn acknowledge(&mut self, rows: Vec<String>, labels: &[String]) {
        let returned: Vec<_> = rows.iter().filter_map(|row| row.split('|').nth(1)).collect();
        assert_eq!(returned, labels, "the answer belongs to another request");
        self.book.rows.extend(rows);
        self.knows_currval = true;
    }
}

/// Checks that each acknowledged row exists once with its returned id, that no other row exists, and that the balances agree.
pub fn audit(conversation: &mut Conversation<impl Read + Write>, books: &[Book]) {
    let mut missing: BTreeSet<&str> = books.iter().flat_map(|book| &book.rows).map(String::as_str).collect();
    let stored = conversation.text("SELECT id, label FROM entry");
    let surplus: Vec<_> = stored.lines().filter(|row| !missing.remove(row)).collect();
    assert!(missing.is_empty() && surplus.is_empty(), "rows are missing: {missing:?}; not acknowledged: {surplus:?}");
    assert_eq!(conversation.text("SELECT count(*) - count(DISTINCT id) FROM entry"), "0", "an id was given twice");
    let transfers = books.iter().map(|book| book.transfers).sum::<u64>().cast_signed();
    assert_eq!(conversation.text("SELECT balance FROM account ORDER BY id"), format!("{}\n{transfers}", -transfers));
}
