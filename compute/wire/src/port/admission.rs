//! The steps of a start-up that only a gateway's connection takes.
//!
//! A resumed session passes the same checks as a new one, in `Front::open`. Only the exchange of passwords is replaced, by the
//! sealed [`Head`].

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_monitoring::roster::Ticket;
use alluvium_protocol::errors::fatal;
use alluvium_protocol::gateway::{
    self, Attachment, Bearer, Client, HEADER_BYTES, Hello, MAX_STATE_FRAME_BYTES, Purpose, Report, Resolve, Resume,
};
use alluvium_protocol::proxy::{Channel, Origin, is_loopback};
use alluvium_protocol::random::{random, random_id};
use alluvium_protocol::startup::{self, OpeningError, Startup, fill, violation};
use alluvium_protocol::stream::{Carrier, Link, Stream};
use alluvium_session::{ConnectionRequest, Resumption, Server, Session};
use bytes::BytesMut;
use tokio::io::AsyncWriteExt;

use super::Front;
use crate::access::Credential;
use crate::branches::{self, Hosted};
use crate::gateway::GatewayConfig;
use crate::gateway::attached::Attached;
use crate::gateway::attachments::Registration;
use crate::gateway::card::Issuer;
use crate::gateway::receipt::{in_doubt, missing_output};
use crate::gateway::seal::{Enrollment, HEAD_KEY, Head, Sealer, client_hash, credential_hash, login_nonce};
use crate::logins::{Attempt, Entrance, Special};

/// The time for which a resumed session waits for a replica that is behind its last one. The gateway then tries again.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);
/// The start-up option by which a gateway chooses a read pool.
const INSTANCE_OPTION: &str = "alluvium.instance";

/// A client of a gateway, on its way to a session.
pub(crate) struct Visit<'a> {
    config: &'a GatewayConfig,
    pub client: Arc<Client>,
    resumed: Option<Resumed>,
    bearer: Option<Bearer>,
    /// The session's ticket, once it has been enrolled.
    ticket: Option<Ticket>,
}

/// The first frame of a gateway's connection.
enum Greeting {
    Session(Box<Hello>),
    /// The link of the gateway with this ID.
    Link(u64),
    /// A connection for many sessions.
    Trunk,
}

/// A request to resume, whose seal has been verified.
struct Resumed {
    request: Resume,
    head: Head,
    /// The key that has made the seal.
    key: Arc<str>,
}

fn refusal(message: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_AUTHORIZATION_SPECIFICATION, message)
}

/// The error after which a gateway looks for a compute again.
pub(crate) fn try_elsewhere(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::CANNOT_CONNECT_NOW, message)
}

fn cannot_resume(reason: &str) -> SqlError {
    let message = format!("terminating connection because the session cannot be resumed: {reason}");
    SqlError::new(SqlState::ADMIN_SHUTDOWN, message)
}

async fn read_hello(stream: &mut Stream, input: &mut BytesMut) -> Result<Greeting, OpeningError> {
    let closed = || std::io::Error::from(std::io::ErrorKind::UnexpectedEof);
    let malformed = || violation("invalid first message of a gateway");
    fill(stream, input, HEADER_BYTES).await?;
    let (frame_type, size) = gateway::header(input).ok_or_else(closed)?;
    if !(HEADER_BYTES..=MAX_STATE_FRAME_BYTES).contains(&size) {
        return Err(malformed().into());
    }
    if !fill(stream, input, size).await? {
        return Err(closed().into());
    }
    let frame = input.split_to(size);
    let body = &frame[HEADER_BYTES..];
    Ok(match gateway::link::decode_opening(frame_type, body) {
        Some(gateway) => Greeting::Link(gateway),
        None if frame_type == gateway::trunk::BEGIN => Greeting::Trunk,
        None => Greeting::Session(Box::new(Hello::decode(frame_type, body).ok_or_else(malformed)?)),
    })
}

/// Fails if the password of a web client would cross the network in clear text, on its way from the gateway at `peer`.
pub(crate) fn check_link(stream: &Stream, peer: SocketAddr) -> Result<()> {
    match stream {
        Stream::Gateway(link, client) if client.is_web && !link.is_encrypted() && !is_loopback(peer) => {
            let error = refusal("a gateway on another machine must use TLS for a client of HTTP or WebSocket");
            Err(error.with_hint("Start the compute nodes with --tls-certificate."))
        }
        _ => Ok(()),
    }
}

/// Verifies that a compute has made the state, and has made it for this client.
pub(crate) fn unseal(keys: Vec<Arc<str>>, client: &Client, request: &Resume) -> Option<(Head, Arc<str>)> {
    let key = keys.into_iter().find(|key| Sealer::new(key.clone(), &request.entries).verifies(&request.seal))?;
    let head = Head::decode(request.entries.get(HEAD_KEY)?)?;
    (head.client == client_hash(&key, client) && head.branch == request.attachment.branch).then_some((head, key))
}

impl Front {
    /// Checks a gateway's token, and reads its request. Returns `None` if that has been a request to resolve, which is answered, or
    /// the opening of a link or a trunk, which is noted in `attempt`.
    pub(crate) async fn greet_gateway(
        &self,
        token: &[u8],
        origin: &Origin,
        stream: &mut Stream,
        input: &mut BytesMut,
        attempt: &mut Attempt,
    ) -> Result<Option<Visit<'_>>, OpeningError> {
        // A gateway vouches for the address of its client, so that right must not be reachable from a web page.
        if matches!(stream, Stream::Web(_)) {
            return Err(violation("a gateway cannot connect over HTTP").into());
        }
        attempt.entrance = Entrance::GatewayLogin;
        let config = self.config.gateways.as_ref().filter(|config| (config.accepts_token)(token));
        let config = config.ok_or_else(|| refusal("this compute node does not accept the gateway's token"))?;
        if self.config.requires_tls && !stream.is_encrypted() {
            return Err(refusal("a gateway must connect to this compute node with TLS").into());
        }
        let Hello { client, purpose, bearer } = match read_hello(stream, input).await? {
            Greeting::Session(hello) => *hello,
            Greeting::Link(gateway) => {
                attempt.special = Some(Special::Link(gateway));
                return Ok(None);
            }
            Greeting::Trunk => {
                let Some(Link::Own(socket)) = stream.link() else {
                    return Err(violation("only a TCP connection can carry many sessions").into());
                };
                let carrier = Carrier { origin: origin.clone(), is_encrypted: stream.is_encrypted(), socket };
                attempt.special = Some(Special::Trunk(Arc::new(carrier)));
                return Ok(None);
            }
        };
        attempt.client = client.address;
        // The gateway's directory is out of date: this compute has been promoted or fenced since.
        if client.is_reader != self.server.store.is_standby() || self.server.store.is_unavailable() {
            return Err(try_elsewhere("this compute node no longer has the role for which it was chosen").into());
        }
        let resumed = match purpose {
            Purpose::Login => None,
            Purpose::Resolve(resolve) => {
                attempt.entrance = Entrance::GatewayResume;
                let output = self.resolve(&client, &resolve).await?;
                stream.write_all(&output).await?;
                stream.shutdown().await?;
                return Ok(None);
            }
            Purpose::Resume(request) => {
                let unsealed = unseal((config.keys)(), &client, &request);
                let (head, key) = unsealed.ok_or_else(|| refusal("the state of the session has no valid seal"))?;
                attempt.entrance = Entrance::GatewayResume;
                // This compute may not have noticed that the earlier connection is dead. A session must never run twice.
                self.attachments.end(|earlier| earlier.session == head.session).await;
                // The gateway may have lost the connection before it heard of the termination.
                if self.attachments.was_terminated(head.session) {
                    return Err(cannot_resume("it has been terminated").into());
                }
                let server = self.successor(&client, &request.attachment).await?;
                // The session must not read data that is older than what it has seen.
                let reached = tokio::time::timeout(CATCH_UP_TIMEOUT, server.store.reach(request.checkpoint.position));
                if !matches!(reached.await, Ok(Ok(()))) {
                    return Err(try_elsewhere("this compute node is behind the session's previous one").into());
                }
                Some(Resumed { request, head, key })
            }
        };
        let client = Arc::new(client);
        *stream = Stream::Gateway(Box::new(std::mem::replace(stream, Stream::Lost)), client.clone());
        Ok(Some(Visit { config, client, resumed, bearer, ticket: None }))
    }

    /// Returns the server of the client's branch, provided that it continues the history which an attachment has seen.
    async fn successor(&self, client: &Client, earlier: &Attachment) -> Result<Arc<Server>> {
        let server = match self.other_branches(&client.branch)? {
            None => self.server.clone(),
            Some(others) if others.has_instance(&client.branch).await? => {
                return Err(branches::served_elsewhere(&client.branch));
            }
            Some(others) => others.host(&client.branch).await?.server.clone(),
        };
        // A restore has given the name to another branch, which lacks some of the session's commits.
        if server.store.branch() != earlier.branch {
            return Err(cannot_resume("its branch has been restored or replaced"));
        }
        // Only a primary at least as new as the attachment's can have all of its commits.
        if server.store.writer_epoch() < earlier.epoch || server.store.is_unavailable() {
            return Err(try_elsewhere("this compute node is no longer the primary"));
        }
        Ok(server)
    }

    /// Returns the output that ends a lost attachment. The result is final: either the attachment's primary has been fenced, or it
    /// is this one, on which the attachment is ended first.
    async fn resolve(&self, client: &Client, resolve: &Resolve) -> Result<Vec<u8>> {
        let server = self.successor(client, &resolve.attachment).await?;
        self.attachments.end(|earlier| earlier.id == resolve.attachment.id).await;
        let receipts = server.store.receipts(resolve.attachment.id, resolve.checkpoint.position).await;
        let receipts = receipts.map_err(|error| try_elsewhere(error.message()))?;
        let receipts = receipts.ok_or_else(|| in_doubt("The log no longer reaches back to the request."))?;
        let mut output = missing_output(resolve, &receipts)?;
        Report::Detach.encode(&mut output);
        Ok(output)
    }

    /// Returns whether a gateway will try again after an error of the start-up, so that its client is not refused.
    pub(crate) fn is_retried(&self, entrance: Entrance, error: &SqlError) -> bool {
        match (entrance, error.state()) {
            (Entrance::Direct, _) => false,
            (_, SqlState::CANNOT_CONNECT_NOW) | (Entrance::GatewayResume, SqlState::TOO_MANY_CONNECTIONS) => true,
            // Any error of a compute that has been fenced meanwhile says nothing about the session.
            (Entrance::GatewayResume, _) => self.server.store.is_unavailable(),
            (Entrance::GatewayLogin, _) => false,
        }
    }

    /// Encodes the frames that report an error of the start-up.
    pub(crate) fn refusal_frames(&self, entrance: Entrance, error: &SqlError) -> Vec<u8> {
        if entrance == Entrance::Direct || self.is_retried(entrance, error) {
            return fatal(error);
        }
        let ends_sessions =
            matches!(error.state(), SqlState::ADMIN_SHUTDOWN | SqlState::TRANSACTION_RESOLUTION_UNKNOWN);
        // A client expects no error of a login in the middle of its session.
        let mut out = match entrance {
            Entrance::GatewayResume if !ends_sessions => fatal(&cannot_resume(error.message())),
            _ => fatal(error),
        };
        Report::End.encode(&mut out);
        out
    }
}

impl<'a> Visit<'a> {
    pub fn is_resume(&self) -> bool {
        self.resumed.is_some()
    }

    /// Replaces the facts about the gateway, whose address is `peer`, by those about its client.
    pub fn describe(&self, origin: &mut Origin, peer: SocketAddr) {
        let is_on_loopback = is_loopback(self.client.address);
        // A loopback address means nothing if the gateway is on another machine.
        let may_be_trusted = self.client.may_be_trusted && (!is_on_loopback || is_loopback(peer));
        origin.client = self.client.address;
        origin.channel = match self.client.is_web {
            // Only the gateway knows its own peer, and it has refused a client that lacks the TLS which that peer needs.
            true => Channel::Web { needs_tls: false },
            false => Channel::Native { is_local: may_be_trusted && is_on_loopback, may_be_trusted },
        };
    }

    /// Returns the client's start-up packet, without the option that only the gateway reads.
    pub fn startup(&self) -> Result<Startup> {
        let parts = self.client.startup.split_first_chunk();
        let (version, rest) = parts.ok_or_else(|| violation("invalid length of startup packet"))?;
        let mut startup = startup::parse(u32::from_be_bytes(*version), rest)?;
        startup.settings.retain(|(name, _)| !name.eq_ignore_ascii_case(INSTANCE_OPTION));
        Ok(startup)
    }

    /// Returns the challenge for the client's password. Another compute gives the same one if this one is lost during the login.
    pub fn nonce(&self) -> Option<[u8; 18]> {
        Some(login_nonce(&self.key(), self.bearer?, &self.client))
    }

    fn key(&self) -> Arc<str> {
        (self.config.keys)().into_iter().next().expect("there is a key for seals")
    }

    fn enrollment(&self) -> Option<&Enrollment> {
        self.resumed.as_ref()?.head.enrollment.as_ref()
    }

    /// Fails unless the session has logged in with the credential that the access rules and the role demand now.
    pub fn check_credential(&self, credential: &Credential) -> Result<()> {
        let fits = |Resumed { head, key, .. }: &Resumed| match &head.enrollment {
            Some(enrollment) => enrollment.method == credential_hash(key, &credential.without_password),
            None => head.credential == credential_hash(key, &credential.with_password),
        };
        match self.resumed.as_ref().is_some_and(fits) {
            true => Ok(()),
            false => Err(cannot_resume("its role, password or method of authentication has changed")),
        }
    }

    /// Gives the session its ticket, unless its gateway is of version 0.4.0. A session that can get none is pinned.
    pub fn enroll(&mut self, server: &Server) -> Result<()> {
        if let Some(ticket) = self.enrollment().map(|enrollment| enrollment.ticket) {
            // The gateway would not heed orders about another number.
            if self.bearer.is_none_or(|bearer| (bearer.gateway, bearer.number) != (ticket.gateway, ticket.number)) {
                return Err(cannot_resume("another gateway has carried it"));
            }
            self.ticket = Some(ticket);
            return Ok(());
        }
        let Some(Bearer { gateway, number, .. }) = self.bearer else { return Ok(()) };
        self.ticket = server.activity.roster().ticket(gateway, number);
        if self.ticket.is_none() {
            match tokio::task::block_in_place(|| server.enroll(gateway, number, random_id())) {
                Ok(ticket) => self.ticket = Some(ticket),
                Err(error) if server.store.is_unavailable() => return Err(try_elsewhere(error.message())),
                // An administrator must be able to log in when the log is full.
                Err(error) => tracing::warn!(%error, "cannot list the session of a gateway, which is therefore pinned"),
            }
        }
        Ok(())
    }

    /// Begins or resumes the session. This may block.
    pub fn connect(&self, server: &Arc<Server>, mut request: ConnectionRequest) -> Result<Session> {
        request.server = self.client.reached.clone();
        request.ticket = self.ticket;
        let Some(Resumed { request: resume, head, .. }) = &self.resumed else {
            // The session keeps its process number on later computes, so a random one is least likely to be taken there.
            request.process = Some(u32::from_le_bytes(random()));
            return server.connect(request);
        };
        // The compute of a hosted branch may have been replaced since it was examined.
        if server.store.branch() != head.branch {
            return Err(try_elsewhere("the branch has been replaced"));
        }
        request.secret = head.secret.clone();
        let entries = resume.entries.iter().filter(|(key, _)| *key != HEAD_KEY);
        let entries = entries.map(|(key, value)| (key.clone(), value.clone())).collect();
        server.resume(request, Resumption { process: head.process, entries, is_listed: head.enrollment.is_some() })
    }

    /// Returns whether the client must be told the values of the reported settings.
    pub fn needs_parameters(&self) -> bool {
        self.resumed.as_ref().is_none_or(|resumed| resumed.request.was_lost)
    }

    /// Registers the attachment, and appends its first reports. The state is sealed anew, so that an old key can be retired.
    pub fn attach(
        self,
        front: &'a Front,
        session: &Session,
        credential: &Credential,
        hosted: Option<Arc<Hosted>>,
        out: &mut Vec<u8>,
    ) -> (Attached, Registration<'a>) {
        let context = session.context();
        let store = &context.server.store;
        let key = self.key();
        let method = credential_hash(&key, &credential.without_password);
        let id = u64::from_le_bytes(random());
        let head = Head {
            session: self.resumed.as_ref().map_or(id, |resumed| resumed.head.session),
            process: context.activity.process,
            secret: context.activity.secret.clone(),
            branch: store.branch(),
            client: client_hash(&key, &self.client),
            credential: credential_hash(&key, &credential.with_password),
            enrollment: self.ticket.map(|ticket| Enrollment { ticket, method }),
        };
        let issuer =
            |ticket| Issuer { key: key.clone(), port: front.id, branch: store.branch(), ticket, reported: None };
        let mut issuer = self.ticket.map(issuer);
        let is_unlisted = self.bearer.is_some() && self.ticket.is_none();
        assert!(
            self.resumed.as_ref().is_none_or(|resumed| resumed.head.branch == head.branch),
            "a session resumes only on its own branch"
        );
        let mut resume = self.resumed.map(|resumed| resumed.request);
        let entries = resume.as_mut().map(|resume| std::mem::take(&mut resume.entries)).unwrap_or_default();
        let mut sealer = Sealer::new(key, &entries);
        Report::Attached(Attachment { id, epoch: store.writer_epoch(), branch: store.branch() }).encode(out);
        sealer.report(&[(HEAD_KEY.to_vec(), Some(head.encode()))], out);
        if let Some(issuer) = &mut issuer {
            issuer.report(&context.activity, out);
        }
        let registration =
            front.attachments.register(id, head.session, self.client.branch.clone(), context.interrupt.clone());
        let handle = registration.handle.clone();
        (
            Attached { handle, sealer, resume, park_after: self.config.park_after, hosted, issuer, is_unlisted },
            registration,
        )
    }
}
