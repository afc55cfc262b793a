//! [`RoutedPages`]: page servers found through the directory, each asked for what it serves.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use alluvium_directory::{Directory, Snapshot};
use alluvium_layers::layer::LayerDescriptor;
use alluvium_pageserver_api::client::{CommitAt, GetPage, PageClient, PageError, PageImage, PageServerStatus};
use alluvium_pageserver_api::damage::Damage;
use alluvium_pageserver_api::scrub::ScrubReport;
use alluvium_pageserver_api::usage::ShardUsage;
use alluvium_storage::commit::Moment;
use alluvium_storage::layout::ShardLayout;
use alluvium_storage::{BranchId, Lsn, ShardId};
use async_trait::async_trait;
use bytes::Bytes;
use futures::future::join_all;
use parking_lot::RwLock;
use tokio::time::Instant;

use super::hedging::{self, Connection};
use crate::damage::LayerCopies;
use crate::demand::WAKES_WITHIN;
use crate::host::scatter;

/// The time after which the route of an unanswered request is checked again, because its shard may have moved.
const PATIENCE: Duration = Duration::from_secs(1);
/// The directory is read at most this often.
const REFRESH_DISTANCE: Duration = Duration::from_millis(50);
/// The number of attempts at a batch before its failure is returned. The caller then waits and retries.
const TRIALS: usize = 3;

/// The timeout of a read from a server's local disk, after which that server is skipped.
const LOCAL_COPY_WITHIN: Duration = Duration::from_secs(2);

/// Makes a client of the page server at an address.
pub type Connect = dyn Fn(&str) -> Arc<dyn PageClient> + Send + Sync;

#[derive(Clone, Debug)]
struct Route {
    layout: ShardLayout,
    /// Server of each shard; empty: none.
    addresses: Vec<String>,
    /// The secondary of each shard, and whether it is nearer than the owner.
    secondaries: Vec<Option<(String, bool)>>,
}

impl Route {
    fn secondary(&self, shard: ShardId) -> Option<&(String, bool)> {
        self.secondaries.get(usize::try_from(shard.0).ok()?)?.as_ref()
    }

    fn address(&self, shard: ShardId) -> &str {
        usize::try_from(shard.0).ok().and_then(|shard| self.addresses.get(shard)).map_or("", String::as_str)
    }
}

/// The result of the last refresh.
#[derive(Default)]
struct Known {
    snapshot: Arc<Snapshot>,
    /// The routes of the branches that have been requested since the last refresh.
    routes: HashMap<BranchId, Arc<Route>>,
}

/// A client of the page servers of any number of branches, which it finds through the directory.
pub struct RoutedPages {
    directory: Directory,
    connect: Box<Connect>,
    /// The zone of this process; empty: none.
    zone: String,
    known: RwLock<Known>,
    /// The clients by address. A refresh removes the addresses that the directory no longer lists.
    clients: RwLock<HashMap<String, Arc<Connection>>>,
    refreshed: tokio::sync::Mutex<Option<Instant>>,
}

fn unavailable(reason: impl std::fmt::Display) -> PageError {
    PageError::Unavailable { reason: reason.to_string() }
}

fn wants_elsewhere(answer: &Result<PageImage, PageError>) -> bool {
    matches!(answer, Err(PageError::NotServed { .. } | PageError::Unavailable { .. }))
}

impl RoutedPages {
    /// Creates a routing client. `connect` should return lazy clients, because it is called for any address in the
    /// directory.
    pub fn new(
        directory: Directory,
        connect: impl Fn(&str) -> Arc<dyn PageClient> + Send + Sync + 'static,
    ) -> RoutedPages {
        RoutedPages {
            directory,
            connect: Box::new(connect),
            zone: String::new(),
            known: RwLock::default(),
            clients: RwLock::default(),
            refreshed: tokio::sync::Mutex::default(),
        }
    }

    /// Prefers the servers of a zone.
    #[must_use]
    pub fn in_zone(self, zone: &str) -> RoutedPages {
        RoutedPages { zone: zone.to_owned(), ..self }
    }

    /// Reads the directory, unless another request just did.
    async fn refresh(&self) -> Result<(), PageError> {
        let asked = Instant::now();
        let mut refreshed = self.refreshed.lock().await;
        if let Some(last) = *refreshed {
            if last >= asked {
                return Ok(());
            }
            tokio::time::sleep_until(last + REFRESH_DISTANCE).await;
        }
        let snapshot = self.directory.load().await.map_err(unavailable)?;
        self.clients.write().retain(|address, _| snapshot.servers.values().any(|server| server.address == *address));
        *self.known.write() = Known { snapshot: Arc::new(snapshot), routes: HashMap::new() };
        *refreshed = Some(Instant::now());
        Ok(())
    }

    /// Refreshes the routes for a request to a branch. If the branch's shards are dormant, wakes them and waits for
    /// them. Their owners would do the same, but may have left the cluster.
    async fn refresh_and_wake(&self, branch: BranchId) -> Result<(), PageError> {
        self.refresh().await?;
        let snapshot = self.known.read().snapshot.clone();
        if !self.directory.wake_branch(&snapshot, branch).await.map_err(unavailable)? {
            return Ok(());
        }
        let served = async {
            while !matches!(tokio::time::timeout(PATIENCE, self.status_of_owners(branch)).await, Ok(Ok(_))) {
                self.refresh().await?;
                tokio::time::sleep(REFRESH_DISTANCE).await;
            }
            Ok(())
        };
        // After that time, the request itself finds out what is wrong.
        tokio::time::timeout(WAKES_WITHIN, served).await.unwrap_or(Ok(()))
    }

    fn find_route(&self, snapshot: &Snapshot, branch: BranchId) -> Option<Route> {
        let address = |id: &str| snapshot.servers.get(id).map_or_else(String::new, |server| server.address.clone());
        let is_near = |id: &str| snapshot.zone_of(id).is_some_and(|record| record.zone == self.zone);
        // The record of a dead server stays in the directory. Of several secondaries, the one with the latest heartbeat is used.
        let secondary = |key, owner: &str| {
            let others = snapshot.secondaries_of(key).filter(|id| *id != owner);
            let id = others.max_by_key(|id| snapshot.heartbeat_versions.get(*id))?;
            Some((address(id), is_near(id) && !is_near(owner)))
        };
        let route = |record: &alluvium_directory::record::BranchRecord| Route {
            secondaries: record
                .shards()
                .map(|(shard, placed)| secondary((record.branch, shard), &placed.owner))
                .collect(),
            layout: record.layout,
            addresses: record.shards().map(|(_, placement)| address(&placement.owner)).collect(),
        };
        snapshot.branches.get(&branch).map(route)
    }

    fn known_route(&self, branch: BranchId) -> Option<Arc<Route>> {
        if let Some(route) = self.known.read().routes.get(&branch) {
            return Some(route.clone());
        }
        let mut known = self.known.write();
        let route = Arc::new(self.find_route(&known.snapshot, branch)?);
        known.routes.insert(branch, route.clone());
        Some(route)
    }

    async fn route(&self, branch: BranchId) -> Result<Arc<Route>, PageError> {
        if let Some(route) = self.known_route(branch) {
            return Ok(route);
        }
        self.refresh().await?;
        self.known_route(branch).ok_or_else(|| unavailable(format!("no page server knows branch {branch}")))
    }

    /// The status of a branch, from its owners as of the last refresh.
    async fn status_of_owners(&self, branch: BranchId) -> Result<PageServerStatus, PageError> {
        if let Some(reason) = &self.known.read().snapshot.refusal {
            return Err(unavailable(reason));
        }
        let route = self.route(branch).await?;
        let mut addresses: Vec<_> = route.addresses.clone();
        addresses.sort_unstable();
        addresses.dedup();
        let mut status: Option<PageServerStatus> = None;
        for address in addresses {
            if address.is_empty() {
                return Err(unavailable(format!("branch {branch} has shards without a page server")));
            }
            let one = self.client(&address).status(branch).await?;
            status = Some(status.map_or(one, |all| all.beside(one)));
        }
        status.ok_or_else(|| unavailable(format!("branch {branch} has no shards")))
    }

    fn connection(&self, address: &str) -> Arc<Connection> {
        if let Some(connection) = self.clients.read().get(address) {
            return connection.clone();
        }
        let connect = || Arc::new(Connection::new((self.connect)(address)));
        self.clients.write().entry(address.to_owned()).or_insert_with(connect).clone()
    }

    fn client(&self, address: &str) -> Arc<dyn PageClient> {
        self.connection(address).client.clone()
    }

    /// The server that owns a shard now.
    async fn owner(&self, branch: BranchId, shard: ShardId) -> Result<Arc<dyn PageClient>, PageError> {
        self.refresh().await?;
        match self.route(branch).await?.address(shard) {
            "" => Err(PageError::NotServed { branch, shard }),
            address => Ok(self.client(address)),
        }
    }

    /// Requests each page from its shard according to the current layout, which a split may have changed.
    async fn ask_all(&self, branch: BranchId, requests: &[GetPage]) -> Vec<Result<PageImage, PageError>> {
        let layout = match self.route(branch).await {
            Ok(route) => route.layout,
            Err(error) => return vec![Err(error); requests.len()],
        };
        scatter(requests, |request| layout.shard_of(request.page), |shard, part| self.ask(branch, shard, part)).await
    }

    /// Requests pages from the servers of one shard. Gives up when the shard moves to other servers.
    async fn ask(&self, branch: BranchId, shard: ShardId, part: Vec<GetPage>) -> Vec<Result<PageImage, PageError>> {
        let failed = |error: PageError| vec![Err(error); part.len()];
        let route = match self.route(branch).await {
            Ok(route) => route,
            Err(error) => return failed(error),
        };
        let address = route.address(shard);
        let secondary = route.secondary(shard);
        let answers = async {
            match (address, secondary) {
                ("", None) => failed(PageError::NotServed { branch, shard }),
                ("", Some((only, _))) => self.client(only).get_pages(branch, &part).await,
                (only, None) => self.client(only).get_pages(branch, &part).await,
                (owner, Some((secondary, is_nearer))) => {
                    let owner = self.connection(owner);
                    let secondary = self.connection(secondary);
                    hedging::read(&owner, &secondary, *is_nearer, branch, &part).await
                }
            }
        };
        tokio::pin!(answers);
        loop {
            match tokio::time::timeout(PATIENCE, &mut answers).await {
                Ok(answers) => return answers,
                Err(_) => {
                    // Without the directory there is nothing better than to wait on.
                    let _ = self.refresh_and_wake(branch).await;
                    let has_moved =
                        |now: Arc<Route>| now.address(shard) != address || now.secondary(shard) != secondary;
                    if self.route(branch).await.is_ok_and(has_moved) {
                        return failed(PageError::NotServed { branch, shard });
                    }
                }
            }
        }
    }
}

/// The local disks of all page servers: a secondary or an earlier owner may have a layer.
#[async_trait]
impl LayerCopies for RoutedPages {
    async fn ranges(&self, layer: &LayerDescriptor, range: Range<u64>) -> Vec<Bytes> {
        let (Ok(snapshot), key) = (self.directory.load().await, layer.key()) else { return Vec::new() };
        let clients: Vec<_> = snapshot.servers.values().map(|server| self.client(&server.address)).collect();
        let asked = clients.iter().map(|client| {
            tokio::time::timeout(LOCAL_COPY_WITHIN, client.read_local_copy(&key, layer.size_bytes, range.clone()))
        });
        join_all(asked).await.into_iter().flatten().flatten().collect()
    }
}

#[async_trait]
impl PageClient for RoutedPages {
    async fn get_pages(&self, branch: BranchId, requests: &[GetPage]) -> Vec<Result<PageImage, PageError>> {
        let mut answers = self.ask_all(branch, requests).await;
        for _ in 1..TRIALS {
            let again: Vec<_> = (0..answers.len()).filter(|&number| wants_elsewhere(&answers[number])).collect();
            if again.is_empty() {
                break;
            }
            if let Err(error) = self.refresh_and_wake(branch).await {
                tracing::warn!(%error, "cannot read the list of page servers");
                break;
            }
            let part: Vec<_> = again.iter().map(|&number| requests[number]).collect();
            for (number, answer) in again.into_iter().zip(self.ask_all(branch, &part).await) {
                answers[number] = answer;
            }
        }
        // Clients need not know of shards: they are told to wait and ask again.
        let told = |answer| match answer {
            Err(error @ PageError::NotServed { .. }) => Err(unavailable(error)),
            answer => answer,
        };
        answers.into_iter().map(told).collect()
    }

    async fn refresh_routes(&self) {
        // The routes stay as they are while the log is away.
        let _ = self.refresh().await;
    }

    async fn scrub(&self, branch: BranchId, shard: ShardId, pace: u64) -> Result<ScrubReport, PageError> {
        self.refresh_and_wake(branch).await?;
        self.owner(branch, shard).await?.scrub(branch, shard, pace).await
    }

    async fn probe(&self, branch: BranchId, shard: ShardId) -> Result<Lsn, PageError> {
        self.owner(branch, shard).await?.probe(branch, shard).await
    }

    async fn usage(&self, branch: BranchId, shard: ShardId) -> Result<ShardUsage, PageError> {
        self.owner(branch, shard).await?.usage(branch, shard).await
    }

    async fn repair(&self, branch: BranchId, shard: ShardId) -> Result<Vec<Damage>, PageError> {
        self.refresh_and_wake(branch).await?;
        self.owner(branch, shard).await?.repair(branch, shard).await
    }

    async fn commit_at(&self, branch: BranchId, moment: Moment) -> Result<CommitAt, PageError> {
        self.refresh_and_wake(branch).await?;
        let route = self.route(branch).await?;
        let mut addresses: Vec<_> = route.addresses.iter().filter(|address| !address.is_empty()).collect();
        addresses.sort_unstable();
        addresses.dedup();
        let asked = addresses.into_iter().map(|address| {
            let client = self.client(address);
            async move { client.commit_at(branch, moment).await }
        });
        let known = join_all(asked).await.into_iter().reduce(CommitAt::better);
        known.unwrap_or_else(|| Err(unavailable(format!("no page server serves branch {branch}"))))
    }

    async fn status(&self, branch: BranchId) -> Result<PageServerStatus, PageError> {
        self.refresh_and_wake(branch).await?;
        self.status_of_owners(branch).await
    }
}
