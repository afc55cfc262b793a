//! A compute's end of the links of gateways, and the clock of its [rosters](alluvium_monitoring::roster).
//!
//! One link serves the port's own branch and all hosted ones. It holds their servers only weakly, and is no session, so it keeps no
//! compute awake.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Weak};

use alluvium_monitoring::roster::{Order, SILENT_TICKS, TICK, Wake};
use alluvium_protocol::gateway::link::{BATCH_BYTES, Notice, Query, malformed, read_frame};
use alluvium_protocol::random::random_id;
use alluvium_protocol::stream::Stream;
use alluvium_session::Server;
use bytes::BytesMut;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use super::Front;
use crate::gateway::{GatewayConfig, card};

/// The ticks between two attempts to read or store a record.
const RETRY_TICKS: u32 = 10;

/// A server whose roster has been given the link.
struct Linked {
    server: Weak<Server>,
    /// The number of the call for its sessions.
    call: u64,
}

struct Link<'a> {
    front: &'a Front,
    config: &'a GatewayConfig,
    gateway: u64,
    id: u64,
    has_orders: Arc<Notify>,
    /// The servers by the names of their branches.
    servers: Mutex<BTreeMap<String, Linked>>,
}

impl Front {
    /// Returns the servers that run behind this port, with the names of their branches.
    fn servers(&self) -> Vec<(String, Arc<Server>)> {
        let mut servers = self.config.other_branches.as_ref().map_or_else(Vec::new, |others| others.running());
        servers.push((self.config.branch.clone(), self.server.clone()));
        servers
    }

    /// Counts the silence of gateways, and keeps the records of the rosters stored. It never returns if the port serves gateways.
    pub(crate) async fn tend_rosters(&self) {
        if self.config.gateways.is_none() {
            return;
        }
        let mut pause_ticks: u32 = 0;
        loop {
            pause_ticks = pause_ticks.saturating_sub(1);
            let may_synchronize = pause_ticks == 0;
            for (branch, server) in self.servers() {
                let gateways = server.activity.roster().tick();
                if gateways > 0 {
                    tracing::info!(branch, gateways, "gave up silent gateways and their parked sessions");
                    metrics::counter!("alluvium_gateways_given_up_total").increment(gateways);
                }
                let is_unread = server.activity.roster().is_unread();
                let has_changes = server.activity.roster().has_changes();
                if (is_unread || has_changes)
                    && may_synchronize
                    && let Err(error) = tokio::task::block_in_place(|| server.synchronize_roster())
                {
                    tracing::debug!(branch, %error, "cannot read or store the record of gateways");
                    pause_ticks = RETRY_TICKS;
                }
                // A hosted server may have stopped meanwhile, and dropping it can join threads.
                if let Some(last) = Arc::into_inner(server) {
                    tokio::task::block_in_place(|| drop(last));
                }
            }
            sleep(TICK).await;
        }
    }

    /// Serves the link of a gateway until it fails. `input` has been read from it already.
    pub(crate) async fn serve_link(&self, gateway: u64, stream: Stream, input: BytesMut) {
        let config = self.config.gateways.as_ref().expect("the gateway's token has been accepted");
        let link = Link {
            front: self,
            config,
            gateway,
            id: random_id(),
            has_orders: Arc::default(),
            servers: Mutex::default(),
        };
        let (reader, writer) = tokio::io::split(stream);
        // Both directions run at once, because each side may have much to write.
        let ended = tokio::select! {
            biased;
            ended = link.write(writer) => ended,
            ended = link.read(reader, input) => ended,
        };
        if let Err(error) = ended {
            tracing::debug!(gateway, %error, "the link of a gateway has ended");
        }
    }
}

impl Link<'_> {
    async fn write(&self, mut writer: impl AsyncWrite + Unpin) -> io::Result<()> {
        let mut out = Vec::new();
        Query::Welcome { port: self.front.id, is_replica: self.front.server.store.is_standby() }.encode(&mut out);
        let mut calls = 0;
        loop {
            self.collect(&mut calls, &mut out);
            if out.is_empty() {
                // The timeout finds the servers that have started meanwhile.
                let _ = timeout(TICK, self.has_orders.notified()).await;
                continue;
            }
            writer.write_all(&out).await?;
            writer.flush().await?;
            out.clear();
        }
    }

    /// Gives the link to the rosters that lack it, and appends their calls and some of their orders.
    fn collect(&self, calls: &mut u64, out: &mut Vec<u8>) {
        let running = self.front.servers();
        let mut servers = self.servers.lock();
        servers.retain(|_, linked| linked.server.strong_count() > 0);
        for (branch, server) in running {
            let mut roster = server.activity.roster();
            if roster.is_unread() {
                continue;
            }
            // A new link replaces an older one of its gateway. It takes the place back only if that has become free.
            let is_known = servers.get(&branch).is_some_and(|linked| linked.server.as_ptr() == Arc::as_ptr(&server));
            if !is_known || !roster.has_link(self.gateway) {
                let has_orders = self.has_orders.clone();
                let wake: Wake = Arc::new(move || has_orders.notify_one());
                *calls += 1;
                if roster.link(self.gateway, self.id, wake) {
                    Query::Call { call: *calls, branch: &branch }.encode(out);
                }
                servers.insert(branch, Linked { server: Arc::downgrade(&server), call: *calls });
            }
            while out.len() < BATCH_BYTES {
                match roster.next_order(self.gateway, self.id) {
                    Some(Order::Watch(number)) => Query::Watch(number).encode(out),
                    Some(Order::End(number)) => Query::End(number).encode(out),
                    None => break,
                }
            }
        }
    }

    async fn read(&self, mut reader: impl AsyncRead + Unpin, mut input: BytesMut) -> io::Result<()> {
        loop {
            let (frame_type, body) = timeout(TICK * SILENT_TICKS, read_frame(&mut reader, &mut input)).await??;
            self.apply(Notice::decode(frame_type, &body).ok_or_else(malformed)?);
        }
    }

    fn apply(&self, notice: Notice<'_>) {
        for (name, linked) in self.servers.lock().iter() {
            let Some(server) = linked.server.upgrade() else { continue };
            match notice {
                // A card that is not valid gets no entry, so its session cannot resume on a primary.
                Notice::Present { branch, card } if branch == name => {
                    let unsealed = card::unseal(&(self.config.keys)(), &server.store.branch(), card);
                    if let Some((ticket, summary)) = unsealed.filter(|(ticket, _)| ticket.gateway == self.gateway) {
                        server.activity.supply(ticket, summary, (server.clock)());
                    }
                }
                Notice::Complete(call) if call == linked.call => server.activity.roster().complete(self.gateway),
                Notice::Present { .. } | Notice::Complete(_) => {}
                Notice::Gone { number, has_ended } => {
                    server.activity.roster().note_gone(self.gateway, number, has_ended)
                }
                Notice::Heartbeat => server.activity.roster().hear(self.gateway),
            }
        }
    }
}

impl Drop for Link<'_> {
    fn drop(&mut self) {
        for server in self.servers.get_mut().values().filter_map(|linked| linked.server.upgrade()) {
            server.activity.roster().unlink(self.gateway, self.id);
        }
    }
}
