//! An object store in memory as one process reaches it: requests take time, fail now and then, and wait while the process is frozen.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use alluvium_objects::RetryPolicy;
use alluvium_storage::encryption::MasterKeys;
use alluvium_storage::testing::{insecure_random, master_key_text};
use async_trait::async_trait;
use futures::StreamExt;
use futures::stream::BoxStream;
use object_store::memory::InMemory;
use object_store::path::Path;
use object_store::{
    CopyOptions, Error, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta, ObjectStore,
    PutMultipartOptions, PutOptions, PutPayload, PutResult, Result,
};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::{Dice, sleep};

/// Percent of the requests that are refused, and again of those whose answer is lost.
const FAILING_PERCENT: u64 = 2;

/// Open while its processes run.
#[derive(Clone)]
pub struct Gate(Arc<watch::Sender<bool>>);

impl Gate {
    pub fn open() -> Gate {
        Gate(Arc::new(watch::Sender::new(true)))
    }

    pub fn set(&self, is_open: bool) {
        self.0.send_replace(is_open);
    }

    pub async fn pass(&self) {
        // The sender lives in `self`.
        let _ = self.0.subscribe().wait_for(|is_open| *is_open).await;
    }
}

/// The objects.
#[derive(Clone, Default)]
pub struct Bucket(Arc<InMemory>, Option<KeyFile>);

/// The master keys of an encrypted bucket, the newest first.
type KeyFile = Arc<Mutex<Vec<u8>>>;

/// Requests that a process makes before it is killed; `None`: it is not.
pub type Budget = Arc<Mutex<Option<u64>>>;

impl Bucket {
    /// An empty one, which is encrypted if the seed is.
    pub fn of_seed() -> Bucket {
        Bucket(Arc::default(), crate::encryption::is_on().then(|| Arc::new(Mutex::new(vec![1]))))
    }

    /// Rotates the keys of an encrypted bucket twice within the next seconds. A rotation may be killed at any request.
    pub fn rotate_meanwhile(&self, dice: &Dice) {
        let (bucket, dice, Some(file)) = (self.clone(), dice.clone(), self.1.clone()) else { return };
        tokio::spawn(async move {
            for _ in 0..2 {
                sleep(dice.between(1_000, 8_000)).await;
                let next = file.lock()[0] + 1;
                file.lock().insert(0, next);
                let budget = Arc::new(Mutex::new(dice.percent(40).then(|| dice.between(1, 7))));
                let store = bucket.client(&dice, &Gate::open(), budget);
                if store.key_ring().expect("it has keys").rotate().await.is_ok() {
                    file.lock().retain(|key| *key >= next);
                }
            }
        });
    }

    /// Keys and sizes of all objects, without a request.
    pub async fn objects(&self) -> Vec<(String, u64)> {
        let listed = self.0.list(None).map(|found| found.expect("memory does not fail"));
        listed.map(|found| (found.location.to_string(), found.size)).collect().await
    }

    /// Flips a bit of an object, if that exists. A second call undoes it.
    pub async fn flip(&self, key: &str, bit: u64) {
        let Ok(found) = self.0.get_opts(&Path::from(key), GetOptions::default()).await else { return };
        let mut bytes = found.bytes().await.expect("memory does not fail").to_vec();
        bytes[bit as usize / 8] ^= 1 << (bit % 8);
        self.0.put_opts(&Path::from(key), bytes.into(), PutOptions::default()).await.expect("memory does not fail");
    }

    /// A client whose requests pass `gate`. Once `budget` is used up, no request has an effect.
    pub fn client(&self, dice: &Dice, gate: &Gate, budget: Budget) -> alluvium_objects::ObjectStore {
        let handle = Handle { inner: self.0.clone(), dice: dice.clone(), gate: gate.clone(), budget };
        let retry = RetryPolicy::exponential(6, Duration::from_millis(10), Duration::from_millis(100), || 0.5);
        let store = alluvium_objects::ObjectStore::new(Arc::new(handle), Path::default(), retry);
        let Some(file) = self.1.clone() else { return store };
        let masters = MasterKeys::load(move || Ok(master_key_text(&file.lock())), insecure_random);
        store.with_master_keys("simulated", Some(masters.expect("the keys are well-formed")))
    }
}

#[derive(Clone)]
struct Handle {
    inner: Arc<InMemory>,
    dice: Dice,
    gate: Gate,
    budget: Budget,
}

fn outage(reason: &'static str) -> Error {
    Error::Generic { store: "simulated", source: reason.into() }
}

impl Handle {
    /// A frozen process may have sent a request that arrives when it wakes up.
    async fn request<T>(&self, may_fail: bool, effect: impl Future<Output = Result<T>>) -> Result<T> {
        sleep(self.dice.between(1, 15)).await;
        self.gate.pass().await;
        if let Some(left) = &mut *self.budget.lock() {
            *left = left.checked_sub(1).ok_or_else(|| outage("the process was killed"))?;
        }
        if may_fail && self.dice.percent(FAILING_PERCENT) {
            return Err(outage("refused"));
        }
        let done = effect.await;
        sleep(self.dice.between(1, 15)).await;
        self.gate.pass().await;
        if may_fail && self.dice.percent(FAILING_PERCENT) { Err(outage("the answer was lost")) } else { done }
    }
}

impl fmt::Debug for Handle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("simulated object store")
    }
}

impl fmt::Display for Handle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

#[async_trait]
impl ObjectStore for Handle {
    async fn put_opts(&self, location: &Path, payload: PutPayload, options: PutOptions) -> Result<PutResult> {
        self.request(true, self.inner.put_opts(location, payload, options)).await
    }

    async fn put_multipart_opts(&self, _: &Path, _: PutMultipartOptions) -> Result<Box<dyn MultipartUpload>> {
        panic!("the objects of this scenario are smaller than a part")
    }

    async fn get_opts(&self, location: &Path, options: GetOptions) -> Result<GetResult> {
        self.request(true, self.inner.get_opts(location, options)).await
    }

    fn delete_stream(&self, locations: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        let handle = self.clone();
        let delete = move |location: Result<Path>| {
            let handle = handle.clone();
            async move {
                let mut deleted = handle.inner.delete_stream(futures::stream::iter([location]).boxed());
                handle.request(true, async { deleted.next().await.expect("one answer for one object") }).await
            }
        };
        locations.then(delete).boxed()
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        let handle = self.clone();
        let prefix = prefix.cloned();
        let listing = async move {
            let listed = async { Ok(handle.inner.list(prefix.as_ref()).collect::<Vec<_>>().await) };
            // The wrapper does not repeat a listing.
            handle.request(false, listed).await.unwrap_or_else(|error| vec![Err(error)])
        };
        futures::stream::once(listing).flat_map(futures::stream::iter).boxed()
    }

    async fn list_with_delimiter(&self, _: Option<&Path>) -> Result<ListResult> {
        Err(outage("lists with a delimiter are not simulated"))
    }

    async fn copy_opts(&self, _: &Path, _: &Path, _: CopyOptions) -> Result<()> {
        Err(outage("copies are not simulated"))
    }
}
