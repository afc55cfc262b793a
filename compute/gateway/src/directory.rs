//! [`Directory`]: the sessions of a gateway as computes know them, and the gateway's end of its links.
//!
//! A compute keeps an entry for a session that has left it. On the link, it asks to be told when that session is gone, and orders the
//! end of sessions that it has terminated. A compute that has just started calls for the cards of all sessions of its branch.
//!
//! A writer belongs to any primary that asks. A reader belongs to the replica that has served it last. If that has no link, the reader
//! belongs to all replicas of its branch, because it may resume on any of them.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use alluvium_protocol::gateway::link::{BATCH_BYTES, Notice, Query, encode_opening, malformed, read_frame};
use alluvium_protocol::gateway::{Bearer, Client};
use bytes::BytesMut;
use futures::task::AtomicWaker;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout, timeout_at};

use crate::Sessions;
use crate::core::{Card, Machine};

/// The interval at which a link shows that the gateway is alive.
const HEARTBEAT: Duration = Duration::from_secs(1);
/// The longest wait for a compute to accept a link.
const WELCOME_TIMEOUT: Duration = Duration::from_secs(5);

/// The sessions and the links of a gateway.
pub(crate) struct Directory {
    /// The random number by which computes know this run of the gateway.
    id: u64,
    table: Mutex<Table>,
}

#[derive(Default)]
struct Table {
    /// The last number of a session or a link.
    last_number: u64,
    sessions: BTreeMap<u64, Listed>,
    links: BTreeMap<u64, Link>,
}

struct Listed {
    branch: String,
    is_reader: bool,
    card: Option<Card>,
    termination: Arc<Termination>,
}

/// The order to end a session.
#[derive(Default)]
struct Termination {
    /// The port of the compute that has given the order, or zero.
    port: AtomicU64,
    waker: AtomicWaker,
}

/// The state of one link. Its sets hold at most the sessions of the gateway and the entries of the compute.
struct Link {
    port: u64,
    is_replica: bool,
    /// The sessions for which the compute may have an entry.
    watched: BTreeSet<u64>,
    /// The sessions for which a notice may be due, each with whether the compute has called for its card.
    due: BTreeMap<u64, bool>,
    /// The last calls, by branch. They are complete when nothing is due.
    calls: BTreeMap<String, u64>,
    has_notices: Arc<Notify>,
}

impl Link {
    fn examine(&mut self, number: u64) {
        self.due.entry(number).or_default();
        self.has_notices.notify_one();
    }
}

impl Directory {
    pub fn new(id: u64) -> Directory {
        Directory { id, table: Mutex::default() }
    }

    /// Lists the session of a client that is about to log in.
    pub fn list(&self, client: &Client) -> Listing<'_> {
        let termination = Arc::<Termination>::default();
        let listed = Listed {
            branch: client.branch.clone(),
            is_reader: client.is_reader,
            card: None,
            termination: termination.clone(),
        };
        let number = self.table.lock().insert(listed);
        Listing { directory: self, number, login: number, port: 0, termination }
    }
}

impl Table {
    fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    fn insert(&mut self, listed: Listed) -> u64 {
        let number = self.next_number();
        self.sessions.insert(number, listed);
        number
    }

    fn remove(&mut self, number: u64) -> Listed {
        self.links.values_mut().filter(|link| link.watched.contains(&number)).for_each(|link| link.examine(number));
        self.sessions.remove(&number).expect("only its listing removes a session")
    }

    fn obey(&mut self, id: u64, query: Query<'_>) -> io::Result<()> {
        let link = self.links.get_mut(&id).expect("the link is open");
        match query {
            Query::Welcome { .. } => return Err(malformed()),
            Query::Call { call, branch } => {
                let is_called = |listed: &Listed| listed.branch == branch && listed.is_reader == link.is_replica;
                let called = self.sessions.iter().filter(|(_, listed)| is_called(listed));
                let called: Vec<u64> = called.map(|(number, _)| *number).collect();
                link.due.extend(called.into_iter().map(|number| (number, true)));
                link.calls.insert(branch.to_owned(), call);
                link.has_notices.notify_one();
            }
            Query::Watch(number) => {
                link.watched.insert(number);
                link.examine(number);
            }
            Query::End(number) => {
                if let Some(listed) = self.sessions.get(&number) {
                    listed.termination.port.store(link.port, Ordering::SeqCst);
                    listed.termination.waker.wake();
                }
                link.examine(number);
            }
        }
        Ok(())
    }

    /// Appends some of the notices that are due on a link.
    fn collect(&mut self, id: u64, out: &mut Vec<u8>) {
        let ports: Vec<u64> = self.links.values().map(|link| link.port).collect();
        let link = self.links.get_mut(&id).expect("the link is open");
        while out.len() < BATCH_BYTES {
            let Some((number, is_called)) = link.due.pop_first() else {
                return std::mem::take(&mut link.calls)
                    .into_values()
                    .for_each(|call| Notice::Complete(call).encode(out));
            };
            let is_alive = |listed: &&Listed| listed.termination.port.load(Ordering::SeqCst) == 0;
            let Some(listed) = self.sessions.get(&number).filter(is_alive) else {
                link.watched.remove(&number);
                Notice::Gone { number, has_ended: true }.encode(out);
                continue;
            };
            // The login is still under way.
            let Some(card) = &listed.card else { continue };
            if listed.is_reader && card.port != link.port && ports.contains(&card.port) {
                if link.watched.remove(&number) {
                    Notice::Gone { number, has_ended: false }.encode(out);
                }
            } else if link.watched.insert(number) || is_called {
                Notice::Present { branch: &listed.branch, card: &card.sealed }.encode(out);
            }
        }
    }
}

/// The entry of one session in the [`Directory`]. Dropping it tells the computes that the session has ended.
pub(crate) struct Listing<'a> {
    directory: &'a Directory,
    number: u64,
    /// The number of the first attempt to log in.
    login: u64,
    /// The port in the last card.
    port: u64,
    termination: Arc<Termination>,
}

impl Listing<'_> {
    /// Returns the name under which computes know the session.
    pub fn bearer(&self) -> Bearer {
        Bearer { gateway: self.directory.id, number: self.number, login: self.login }
    }

    /// Takes a new number for an attempt to log in. An earlier attempt may have begun a session, which is thereby gone.
    pub fn renumber(&mut self) {
        let mut table = self.directory.table.lock();
        let listed = table.remove(self.number);
        self.number = table.insert(listed);
    }

    /// Ends a session that has been terminated. It must be called between the read of a compute's output and its processing, so that
    /// no attachment begins after the termination has been acknowledged.
    pub fn enforce(&self, machine: &mut Machine, waker: &std::task::Waker) {
        self.termination.waker.register(waker);
        let port = self.termination.port.load(Ordering::SeqCst);
        if port != 0 {
            machine.terminate(port == self.port);
        }
    }

    /// Keeps the card that a compute has reported, if there is a new one.
    pub fn publish(&mut self, machine: &mut Machine) {
        let Some(card) = machine.card.take() else { return };
        let is_first = std::mem::replace(&mut self.port, card.port) == 0;
        let table = &mut *self.directory.table.lock();
        let listed = table.sessions.get_mut(&self.number).expect("only its listing removes a session");
        listed.card = Some(card);
        if listed.is_reader {
            let concerned =
                table.links.values_mut().filter(|link| link.is_replica && !(is_first && link.port == self.port));
            concerned.for_each(|link| link.examine(self.number));
        }
    }
}

impl Drop for Listing<'_> {
    fn drop(&mut self) {
        self.directory.table.lock().remove(self.number);
    }
}

/// The entry of one link in the [`Directory`].
struct OpenLink<'a> {
    directory: &'a Directory,
    id: u64,
    has_notices: Arc<Notify>,
}

impl Sessions {
    /// Serves the link to one compute until it ends. Fails if the compute does not accept it. A compute gives up the sessions of a
    /// gateway that has no link, so the caller must keep one to each compute that serves sessions.
    pub async fn link<S: AsyncRead + AsyncWrite + Unpin + Send>(&self, mut stream: S) -> io::Result<()> {
        let directory = &self.directory;
        let mut input = BytesMut::new();
        let open = async {
            let mut out = Vec::new();
            encode_opening(&(self.token)(), directory.id, &mut out);
            stream.write_all(&out).await?;
            stream.flush().await?;
            read_frame(&mut stream, &mut input).await
        };
        let (frame_type, body) = timeout(WELCOME_TIMEOUT, open).await??;
        let Some(Query::Welcome { port, is_replica }) = Query::decode(frame_type, &body) else {
            return Err(io::Error::other("the compute has refused the link"));
        };
        let link = OpenLink::new(directory, port, is_replica);
        let (reader, writer) = tokio::io::split(stream);
        // Both directions run at once, because each side may have much to write.
        let ended = tokio::select! {
            biased;
            ended = link.read(reader, input) => ended,
            ended = link.write(writer) => ended,
        };
        if let Err(error) = ended {
            tracing::debug!(%error, "the link to a compute has ended");
        }
        Ok(())
    }
}

impl<'a> OpenLink<'a> {
    fn new(directory: &'a Directory, port: u64, is_replica: bool) -> Self {
        let has_notices = Arc::<Notify>::default();
        let link = Link {
            port,
            is_replica,
            watched: BTreeSet::new(),
            due: BTreeMap::new(),
            calls: BTreeMap::new(),
            has_notices: has_notices.clone(),
        };
        let mut table = directory.table.lock();
        let id = table.next_number();
        table.links.insert(id, link);
        OpenLink { directory, id, has_notices }
    }

    async fn read(&self, mut reader: impl AsyncRead + Unpin, mut input: BytesMut) -> io::Result<()> {
        loop {
            let (frame_type, body) = read_frame(&mut reader, &mut input).await?;
            self.directory.table.lock().obey(self.id, Query::decode(frame_type, &body).ok_or_else(malformed)?)?;
        }
    }

    async fn write(&self, mut writer: impl AsyncWrite + Unpin) -> io::Result<()> {
        let mut out = Vec::new();
        let mut next_heartbeat = Instant::now();
        loop {
            if Instant::now() >= next_heartbeat {
                Notice::Heartbeat.encode(&mut out);
                next_heartbeat = Instant::now() + HEARTBEAT;
            }
            self.directory.table.lock().collect(self.id, &mut out);
            if out.is_empty() {
                // A timeout means that the next heartbeat is due.
                let _ = timeout_at(next_heartbeat, self.has_notices.notified()).await;
                continue;
            }
            writer.write_all(&out).await?;
            writer.flush().await?;
            out.clear();
        }
    }
}

impl Drop for OpenLink<'_> {
    fn drop(&mut self) {
        let table = &mut *self.directory.table.lock();
        let ended = table.links.remove(&self.id).expect("the link is open");
        // The readers of a replica without a link belong to the other replicas.
        let is_orphan =
            |listed: &Listed| listed.is_reader && listed.card.as_ref().is_some_and(|card| card.port == ended.port);
        for (number, _) in table.sessions.iter().filter(|(_, listed)| is_orphan(listed)) {
            table.links.values_mut().filter(|link| link.is_replica).for_each(|link| link.examine(*number));
        }
    }
}

#[cfg(test)]
mod tests {
    use alluvium_protocol::gateway::{HEADER_BYTES, header};

    use super::*;

    fn list_reader(directory: &Directory) -> Listing<'_> {
        let termination = Arc::<Termination>::default();
        let listed =
            Listed { branch: "main".to_owned(), is_reader: true, card: None, termination: termination.clone() };
        let number = directory.table.lock().insert(listed);
        Listing { directory, number, login: number, port: 0, termination }
    }

    fn attach(listing: &mut Listing<'_>, port: u64) {
        let mut machine = Machine::default();
        machine.card = Some(Card { port, sealed: vec![0; 100] });
        listing.publish(&mut machine);
    }

    /// Returns one batch of notices, with a letter for each.
    fn notices(link: &OpenLink<'_>, query: Option<Query<'_>>) -> String {
        let mut table = link.directory.table.lock();
        query.into_iter().for_each(|query| table.obey(link.id, query).unwrap());
        let mut out = Vec::new();
        table.collect(link.id, &mut out);
        assert!(out.len() < 2 * BATCH_BYTES);
        let mut rest = &out[..];
        let mut letters = String::new();
        while let Some((frame_type, size)) = header(rest) {
            letters.push(match Notice::decode(frame_type, &rest[HEADER_BYTES..size]).unwrap() {
                Notice::Present { .. } => 'P',
                Notice::Complete(_) => 'C',
                Notice::Gone { has_ended: true, .. } => 'E',
                Notice::Gone { has_ended: false, .. } => 'M',
                Notice::Heartbeat => 'H',
            });
            rest = &rest[size..];
        }
        letters
    }

    #[test]
    fn a_reader_belongs_to_its_last_replica_or_else_to_all() {
        let directory = Directory::new(1);
        let [first, second, third] = [1, 2, 3].map(|port| OpenLink::new(&directory, port, true));
        let mut reader = list_reader(&directory);
        attach(&mut reader, 1);
        assert_eq!([notices(&first, Some(Query::Watch(reader.number))), notices(&second, None)], ["", ""]);
        attach(&mut reader, 2);
        assert_eq!([&first, &second, &third].map(|link| notices(link, None)), ["M", "P", ""]);
        drop(second);
        assert_eq!([&first, &third].map(|link| notices(link, None)), ["P", "P"]);
        assert_eq!(notices(&first, Some(Query::End(reader.number))), "E");
        drop(reader);
        assert_eq!([&first, &third].map(|link| notices(link, None)), ["", "E"]);
    }

    #[test]
    fn a_call_is_complete_only_after_its_last_batch() {
        let directory = Directory::new(1);
        let mut readers: Vec<_> = (0..BATCH_BYTES / 10).map(|_| list_reader(&directory)).collect();
        readers.iter_mut().for_each(|reader| attach(reader, 9));
        let link = OpenLink::new(&directory, 1, true);
        assert_eq!(notices(&link, Some(Query::Call { call: 1, branch: "trial" })), "C");
        let mut all = notices(&link, Some(Query::Call { call: 2, branch: "main" }));
        while !all.ends_with('C') {
            all += &notices(&link, None);
        }
        assert_eq!(all, "P".repeat(readers.len()) + "C");
    }
}
