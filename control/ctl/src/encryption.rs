//! `alluvium ctl encryption`: shows and rotates the key rings of stores and logs.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use alluvium_cluster::health::processes;
use alluvium_cluster::key_hosts::HostKeys;
use alluvium_cluster::log_keys::{LogKeys, Rotation};
use alluvium_cluster::{check_address, key_hosts, log_keys};
use alluvium_objects::KeyRing;
use alluvium_process::cluster::Cluster;
use alluvium_process::{CommandError, Context, command_error, shell, size};
use clap::{Args, Subcommand};
use serde::Serialize;
use serde_json::json;
use tokio::time::{Instant, sleep};

use crate::options::archive::StoreOptions;
use crate::options::backup::BackupS3Arguments;
use crate::options::encryption::has_log;
use crate::options::log::SecretOptions;
use crate::options::remote::ClusterArguments;
use crate::options::store::S3Arguments;
use crate::output::{Output, row, table};

/// The time that `status` gives the running processes to answer. A key command may take half of it.
const HOSTS_ANSWER_WITHIN: Duration = Duration::from_secs(60);
/// The interval at which the log nodes are polled.
const LOOK_EVERY: Duration = Duration::from_millis(200);

/// Settings of `alluvium ctl encryption`.
#[derive(Args)]
pub struct EncryptionCommandArguments {
    #[command(flatten)]
    stores: StoreOptions,

    /// Backup store whose key ring is included.
    #[arg(long, env = "ALLUVIUM_BACKUP_TO", global = true)]
    backup_to: Option<String>,

    #[command(flatten)]
    backup_s3: BackupS3Arguments,

    /// Log nodes (host:port,host:port) of a running cluster. The key rings of all its log nodes are included.
    #[arg(long, env = "ALLUVIUM_LOG_SERVICE", value_delimiter = ',', value_parser = check_address, global = true)]
    log: Vec<String>,

    #[command(flatten)]
    secret: SecretOptions,

    /// Data directory of `alluvium dev` or of a log node, running or not, whose key rings are included.
    #[arg(long, value_name = "DIRECTORY", global = true)]
    data_dir: Option<PathBuf>,

    #[command(subcommand)]
    command: EncryptionCommand,
}

#[derive(Subcommand)]
enum EncryptionCommand {
    /// Shows the master key and the data key of each key ring.
    Status,
    /// Adds a data key to each key ring, and wraps the ring under the first master key.
    ///
    /// To replace the master key, first give every process the new one, followed by the old one. Existing data is not rewritten.
    Rotate {
        /// How long to wait for the running processes, and again for the log nodes.
        #[arg(long, default_value = "60s", value_parser = size::parse_duration)]
        wait: Duration,
    },
}

/// One key ring in the command's result.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct RingReport {
    place: String,
    master_key: Option<String>,
    data_key: Option<u32>,
    problem: Option<String>,
}

/// One running process in the command's result.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct HostReport {
    process: String,
    /// The fingerprints of its master keys, with spaces between them.
    master_keys: String,
    /// The master key of each ring that it uses, by the ring's place.
    rings: BTreeMap<String, String>,
    problem: Option<String>,
}

/// Opens the key rings that this process can reach directly, and returns them with their locations. All are opened
/// before any is changed.
async fn open_rings(arguments: &EncryptionCommandArguments) -> Result<Vec<(String, Arc<KeyRing>)>, CommandError> {
    let s3 = &arguments.stores.s3;
    let mut rings = Vec::new();
    let mut stores: Vec<(String, S3Arguments)> = arguments.stores.urls().map(|url| (url.clone(), s3.clone())).collect();
    stores
        .extend(arguments.backup_to.clone().filter(|url| !url.is_empty()).map(|url| (url, arguments.backup_s3.or(s3))));
    if let Some(directory) = &arguments.data_dir {
        let directory = std::path::absolute(directory)?;
        let log = directory.join("log");
        let objects = directory.join("objects");
        if !has_log(&log) {
            return Err(command_error!("{} is not a data directory with a log", directory.display()));
        }
        rings.extend(s3.encryption.ring_of_log(&log).await?.map(|ring| (log.display().to_string(), ring)));
        stores.extend(objects.is_dir().then(|| (format!("file://{}", objects.display()), s3.clone())));
    }
    for (url, s3) in stores {
        let ring = s3.open(&url)?.key_ring().cloned().expect("there is a key");
        if !ring.check().await? {
            return Err(command_error!("the object store {url} is empty: it has no key ring"));
        }
        rings.push((url, ring));
    }
    Ok(rings)
}

/// Every member of the log, with its record if it has one.
async fn log_nodes(cluster: &Cluster) -> Result<BTreeMap<u64, Option<LogKeys>>, CommandError> {
    let members = cluster.log_operator("").status().await?.nodes;
    let records = log_keys::load(&*cluster.log()?).await?;
    Ok(members.iter().map(|node| (node.node_id, records.get(&node.node_id).cloned())).collect())
}

/// Why a log node's ring is not as it should be.
fn problem(record: Option<&LogKeys>, rotation: Option<&Rotation>) -> Option<String> {
    let Some(record) = record else { return Some("it is not encrypted, or has not started".to_owned()) };
    let is_behind = |wanted: &Rotation| record.rotation != Some(wanted.id) || record.master != wanted.master;
    record.problem.clone().or_else(|| rotation.is_some_and(is_behind).then(|| "it has not rotated its ring".to_owned()))
}

/// Asks every running process to reread its key text, and waits until all have responded or `wait` has passed. Returns
/// the keys of each process, with any reason why it could not start with them. `next_master` is a further key that the
/// processes must have.
async fn ask_hosts(
    cluster: &Cluster,
    next_master: Option<&String>,
    wait: Duration,
) -> Result<Vec<HostReport>, CommandError> {
    let log = cluster.log()?;
    let question = key_hosts::ask(&*log).await?;
    let begun = Instant::now();
    // A process that has been seen once must answer: the reports are gone for a moment when the log elects a leader.
    let mut running = Vec::new();
    let hosts = loop {
        running.extend(processes::reported(&*log).await?);
        running.sort();
        running.dedup();
        let hosts = key_hosts::load(&*log, &running).await?;
        let has_all_reports = begun.elapsed() >= processes::REPORT_EVERY;
        if has_all_reports && (begun.elapsed() >= wait || hosts.values().all(|keys| keys.question >= question)) {
            break hosts;
        }
        sleep(LOOK_EVERY).await;
    };
    let log_masters = key_hosts::log_masters(&*log).await?;
    let problem = |keys: &HostKeys| match next_master {
        _ if keys.question < question => Some("has not answered".to_owned()),
        Some(master) if keys.failure.is_none() && !keys.masters.contains(master) => {
            Some(format!("lacks the encryption key {master}"))
        }
        // A rotation is the remedy for a ring under a key that some host lacks.
        Some(_) if keys.failure.is_none() => None,
        _ => keys.fault(&log_masters),
    };
    let row = |(host, keys): (&String, &HostKeys)| HostReport {
        process: host.clone(),
        master_keys: keys.masters.join(" "),
        rings: keys.rings.clone(),
        problem: problem(keys),
    };
    Ok(hosts.iter().map(row).collect())
}

/// The places of the rings that running processes use, and that are not wrapped by `master`.
fn left_out(hosts: &[HostReport], master: &str) -> BTreeSet<String> {
    let rings = hosts.iter().flat_map(|host| &host.rings);
    rings.filter(|(_, wrapped_by)| *wrapped_by != master).map(|(place, _)| place.clone()).collect()
}

/// Shows or rotates the key rings. Fails if a running process lacks a key, or if a log node is not encrypted or has not
/// carried out the rotation.
pub async fn run(arguments: EncryptionCommandArguments, output: Output) -> Result<(), CommandError> {
    let masters = arguments.stores.s3.encryption.masters()?;
    let master =
        masters.context("--encryption-key-file or --encryption-key-command is required")?.first().0.to_string();
    let rings = open_rings(&arguments).await?;
    let cluster = (!arguments.log.is_empty()).then(|| ClusterArguments::new(arguments.log, arguments.secret).cluster());
    let cluster = cluster.transpose()?;
    let mut nodes = BTreeMap::new();
    let mut rotation = None;
    match &cluster {
        Some(cluster) => nodes = log_nodes(cluster).await?,
        None if rings.is_empty() => {
            return Err(command_error!("name the key rings with --store, --backup-to, --log or --data-dir"));
        }
        None => {}
    }
    if let EncryptionCommand::Rotate { wait } = arguments.command {
        if let Some(cluster) = &cluster {
            let hosts = ask_hosts(cluster, Some(&master), wait).await?;
            let unready = hosts.iter().filter_map(|host| Some(format!("{} {}", host.process, host.problem.as_ref()?)));
            let unready: Vec<String> = unready.collect();
            if !unready.is_empty() {
                return Err(command_error!(
                    "not all processes have the new key, and nothing was changed: {}",
                    unready.join("; ")
                ));
            }
            // The log nodes come before the stores, because one may be down.
            let wanted = rotation.insert(Rotation { id: shell::clock_since_1970(), master: master.clone() });
            let begun = Instant::now();
            log_keys::request(&*cluster.log()?, wanted).await?;
            while begun.elapsed() < wait && nodes.values().any(|node| problem(node.as_ref(), Some(wanted)).is_some()) {
                sleep(LOOK_EVERY).await;
                nodes = log_nodes(cluster).await?;
            }
        }
        if nodes.values().all(|node| problem(node.as_ref(), rotation.as_ref()).is_none()) {
            for (_, ring) in &rings {
                ring.rotate()
                    .await
                    .map_err(|error| command_error!("{error}. Keep all keys, and run the command again."))?;
            }
        }
    }

    let of_ring = |(place, ring): &(String, Arc<KeyRing>)| {
        let status = ring.status().expect("it has been read");
        RingReport {
            place: place.clone(),
            master_key: Some(status.master.to_string()),
            data_key: Some(status.data_key),
            problem: None,
        }
    };
    let of_node = |(node, record): (&u64, &Option<LogKeys>)| {
        let (master, data_key) = record.as_ref().map(|record| (&record.master, record.data_key)).unzip();
        let problem = problem(record.as_ref(), rotation.as_ref());
        RingReport { place: format!("log node {node}"), master_key: master.cloned(), data_key, problem }
    };
    let rows: Vec<RingReport> = rings.iter().map(of_ring).chain(nodes.iter().map(of_node)).collect();
    let is_sound = rows.iter().all(|row| row.problem.is_none());
    let hosts = match &cluster {
        Some(cluster) if is_sound => ask_hosts(cluster, None, HOSTS_ANSWER_WITHIN).await?,
        _ => Vec::new(),
    };
    output.show(&json!({ "keyRings": rows, "hosts": hosts }), |_| {
        let lines = rows.iter().map(|ring| row![ring.place, ring.master_key, ring.data_key, ring.problem]);
        table(&["place", "masterKey", "dataKey", "problem"], lines);
        if !hosts.is_empty() {
            println!();
            let lines = hosts.iter().map(|host| row![host.process, host.master_keys, host.problem]);
            table(&["process", "masterKeys", "problem"], lines);
        }
    });
    if hosts.iter().any(|host| host.problem.is_some()) {
        return Err(command_error!("a process could not start again with the keys that it has now"));
    }
    let left_out = left_out(&hosts, &master);
    match (is_sound, arguments.command) {
        (true, EncryptionCommand::Status) => Ok(()),
        (true, EncryptionCommand::Rotate { .. }) if !left_out.is_empty() => Err(command_error!(
            "the rotation is not complete, because the cluster also uses {}. Keep all keys, and run the command again with every store.",
            Vec::from_iter(left_out).join(" and ")
        )),
        (true, EncryptionCommand::Rotate { .. }) => {
            output.note(
                "These key rings need only the first master key now. Any that is not listed still needs its old one.",
            );
            Ok(())
        }
        (false, EncryptionCommand::Status) => Err(command_error!("a log node has a problem")),
        (false, EncryptionCommand::Rotate { .. }) => Err(command_error!(
            "not all log nodes have followed, and no store was changed. Keep all keys, and run the command again."
        )),
    }
}
