//! The records of the hosts' keys, and the problems that follow from them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use alluvium_logstore::{LogStore, LogStoreConfig};
use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;

use crate::Refusal;
use crate::health::processes::Process;
use crate::key_hosts::{self, HostKeys, KeyHost, Publisher};

struct Host {
    text: Mutex<Vec<String>>,
    ring_reads: AtomicUsize,
}

#[async_trait]
impl KeyHost for Host {
    fn read_every(&self) -> Duration {
        Duration::from_millis(5)
    }

    async fn masters(&self) -> Result<Vec<String>, Refusal> {
        Ok(self.text.lock().clone())
    }

    async fn rings(&self, must_read: bool) -> Result<BTreeMap<String, String>, Refusal> {
        self.ring_reads.fetch_add(must_read.into(), Ordering::Relaxed);
        Ok(BTreeMap::from([("s3://backups".to_owned(), "old".to_owned())]))
    }
}

async fn until(mut holds: impl AsyncFnMut() -> bool) {
    let waiting = async {
        while !holds().await {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), waiting).await.expect("the record follows");
}

#[tokio::test]
async fn a_host_that_loses_a_key_is_a_problem_and_an_unchanged_one_reads_no_store() {
    let directory = tempfile::tempdir().unwrap();
    let config = LogStoreConfig::new(directory.path());
    let store = LogStore::open(LogStoreConfig { segment_bytes: 1 << 20, max_append_bytes: 1 << 10, ..config }).unwrap();
    let log = store.client();
    let metadata = store.metadata();
    for number in 0..70 {
        let record = Bytes::from(serde_json::to_vec(&HostKeys::default()).unwrap());
        metadata
            .compare_and_swap(&format!("volatile/keys/hosts/compactor/{number}"), None, Some(record))
            .await
            .unwrap();
    }
    let host = Host { text: Mutex::new(vec!["new".to_owned(), "old".to_owned()]), ring_reads: AtomicUsize::new(0) };
    let running = [Process { tier: "pages".to_owned(), name: "a".to_owned(), ..Process::default() }];
    let publisher = Publisher { log: &*log, metadata: &*metadata, process: running[0].clone(), host: &host };
    let problems = async || key_hosts::problems(&*metadata, &running).await.unwrap();
    let checks = async {
        until(async || metadata.list("volatile/keys/hosts/").await.unwrap().len() == 1).await;
        assert_eq!(problems().await, []);
        assert_eq!(host.ring_reads.load(Ordering::Relaxed), 0);

        let question = key_hosts::ask(&*metadata).await.unwrap();
        until(async || key_hosts::load(&*metadata, &running).await.unwrap()["pages/a"].question == question).await;
        assert_eq!(host.ring_reads.load(Ordering::Relaxed), 1);

        host.text.lock().pop();
        until(async || !problems().await.is_empty()).await;
        let message = "pages/a lacks the encryption key old, which wraps the key ring of s3://backups";
        assert_eq!(problems().await[0].message, message);
        assert_eq!(key_hosts::problems(&*metadata, &[]).await.unwrap(), []);
    };
    tokio::select! {
        () = publisher.run() => unreachable!("it runs without end"),
        () = checks => {}
    }
}

#[test]
fn a_host_needs_one_key_of_the_log() {
    let keys = HostKeys { masters: vec!["old".to_owned()], ..HostKeys::default() };
    let of_log = |masters: &[&str]| masters.iter().map(|master| (*master).to_owned()).collect::<BTreeSet<_>>();
    assert_eq!(keys.fault(&of_log(&["new", "old"])), None);
    assert!(keys.fault(&of_log(&["new"])).is_some_and(|fault| fault.ends_with("of the log")));
}
