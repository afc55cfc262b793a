//! `alluvium ctl secrets` and `alluvium ctl rotate-tokens`: the passwords and tokens of a cluster, as files in one directory.
//!
//! With `--distribute`, each file is also copied into a directory for its kind of secret, which containers can mount separately.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use clap::{Args, ValueEnum};
use cluster::Storage;
use cluster::events::{self, Event};
use cluster::processes::{Process, REPORT_EVERY};
use tokio::time::{Instant, sleep};

use crate::ctl::health::create;
use crate::options::log::SecretOptions;
use crate::options::remote::{Cluster, ClusterArguments};
use crate::options::tokens::{self, fingerprint, sha256};
use crate::process::shell;

const CLUSTER_TOKEN: &str = "cluster-token";
/// The new cluster token, while a rotation is under way.
const NEXT_TOKEN: &str = "cluster-token.next";
/// The file of `--tokens`.
const API_TOKENS: &str = "tokens";
/// The API tokens that these commands manage, by scope. Other lines of [`API_TOKENS`] stay as they are.
const MANAGED: [(&str, &str); 2] = [("operate", "operator-token"), ("read", "reader-token")];
/// The directories of `--distribute`, and their files.
const AUDIENCES: [(&str, &[&str]); 6] = [
    ("cluster", &[CLUSTER_TOKEN]),
    ("store", &["s3-credentials"]),
    ("postgres", &["postgres-password"]),
    ("api", &[API_TOKENS]),
    ("store-root", &["s3-user", "s3-password"]),
    ("grafana", &["grafana-password"]),
];
/// Limit for all processes to follow one step of a rotation.
const STEP_TIMEOUT: Duration = Duration::from_secs(30);

/// The places of the files.
#[derive(Args)]
struct Files {
    /// Directory with all secrets of the cluster.
    directory: PathBuf,
    /// Also copy the files into subdirectories of this one, one for each kind of secret: cluster, store, postgres, api, store-root, grafana.
    #[arg(long, env = "ALLUVIUM_DISTRIBUTE_SECRETS")]
    distribute: Option<PathBuf>,
}

/// Settings of `alluvium ctl secrets`. Files that exist stay as they are.
#[derive(Args)]
pub struct SecretsArguments {
    #[command(flatten)]
    files: Files,
    /// Access key of an existing S3 store. With --store-secret-key it replaces the stored credentials.
    #[arg(long, env = "ALLUVIUM_STORE_ACCESS_KEY", requires = "store_secret_key")]
    store_access_key: Option<String>,
    /// Secret key of that store.
    #[arg(long, env = "ALLUVIUM_STORE_SECRET_KEY", hide_env_values = true, requires = "store_access_key")]
    store_secret_key: Option<String>,
    /// Print no passwords or tokens.
    #[arg(long)]
    quiet: bool,
}

/// Settings of `alluvium ctl rotate-tokens`.
#[derive(Args)]
pub struct RotateArguments {
    #[command(flatten)]
    files: Files,
    /// Do only this step. Without it: all three.
    #[arg(long, value_enum)]
    step: Option<Step>,
    /// Nodes of the log service. With them, each step waits until all processes have followed the one before.
    #[arg(long, env = "ALLUVIUM_LOG_SERVICE", value_delimiter = ',', required_unless_present = "step")]
    log: Vec<String>,
    #[command(flatten)]
    secret: SecretOptions,
}

/// A step of a rotation. Processes that are one step apart accept each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
enum Step {
    /// Make new tokens, which are accepted besides the old ones.
    Add,
    /// Show the new cluster token.
    Switch,
    /// Stop accepting the old tokens.
    Drop,
}

fn random_text() -> String {
    #[expect(clippy::disallowed_methods, reason = "a secret must not repeat")]
    let bytes: [u8; 24] = rand::random();
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Replaces a file by one that only its owner may read. Readers see the old text or the new one.
fn replace(path: &Path, text: &str) -> Result<(), String> {
    let new = path.with_extension(format!("{}.new", std::process::id()));
    // One may be left from a process that had this number.
    let _ = std::fs::remove_file(&new);
    create(&new, text)?;
    std::fs::rename(&new, path).map_err(|error| format!("{}: {error}", path.display()))
}

fn token_line(scope: &str, name: &str, token: &str) -> String {
    format!("{scope} {} {name}\n", sha256(token))
}

impl Files {
    fn read(&self, name: &str) -> Result<String, String> {
        tokens::read(&self.directory.join(name))
    }

    fn write(&self, name: &str, text: &str) -> Result<(), String> {
        replace(&self.directory.join(name), text)
    }

    /// The text of a file, which is made if it is not there.
    fn kept(&self, name: &str, make: impl FnOnce() -> String) -> Result<String, String> {
        let path = self.directory.join(name);
        if !path.exists() {
            create(&path, &make())?;
        }
        self.read(name)
    }

    fn distribute(&self) -> Result<(), String> {
        let Some(root) = &self.distribute else { return Ok(()) };
        for (audience, names) in AUDIENCES {
            let directory = root.join(audience);
            std::fs::create_dir_all(&directory).map_err(|error| format!("{}: {error}", directory.display()))?;
            for name in names {
                replace(&directory.join(name), &self.read(name)?)?;
            }
        }
        Ok(())
    }

    fn print_api_tokens(&self) -> Result<(), String> {
        println!("admin API, token to operate      {}", self.read("operator-token")?);
        println!("admin API, token to read         {}", self.read("reader-token")?);
        Ok(())
    }

    fn cluster_tokens(&self) -> Result<Vec<String>, String> {
        tokens::cluster_tokens(&self.read(CLUSTER_TOKEN)?, &self.directory.join(CLUSTER_TOKEN))
    }

    /// The last step of a rotation that is under way.
    fn last_step(&self) -> Result<Option<Step>, String> {
        if !self.directory.join(NEXT_TOKEN).exists() {
            return Ok(None);
        }
        let next = self.read(NEXT_TOKEN)?;
        let position = self.cluster_tokens()?.iter().position(|token| *token == next);
        Ok(position.map(|position| if position == 0 { Step::Switch } else { Step::Add }))
    }

    /// Writes the files of a step. The cluster token comes last, so a step that was interrupted can be repeated.
    fn take(&self, step: Step) -> Result<(), String> {
        let (next, mut tokens) = (self.kept(NEXT_TOKEN, random_text)?, self.cluster_tokens()?);
        tokens.retain(|token| *token != next);
        let mut lines: Vec<String> = self.read(API_TOKENS)?.lines().map(|line| format!("{line}\n")).collect();
        match step {
            Step::Add => {
                for (scope, name) in MANAGED {
                    let token = random_text();
                    self.write(name, &token)?;
                    lines.push(token_line(scope, name, &token));
                }
                tokens.push(next);
            }
            Step::Switch => tokens.insert(0, next),
            Step::Drop => {
                for (scope, name) in MANAGED {
                    let current = token_line(scope, name, &self.read(name)?);
                    lines.retain(|line| *line == current || line.split_whitespace().nth(2) != Some(name));
                }
                tokens = vec![next];
            }
        }
        self.write(API_TOKENS, &lines.concat())?;
        self.write(CLUSTER_TOKEN, &tokens::cluster_token_text(&tokens))?;
        self.distribute()?;
        if step == Step::Drop {
            std::fs::remove_file(self.directory.join(NEXT_TOKEN)).map_err(|error| format!("{NEXT_TOKEN}: {error}"))?;
        }
        Ok(())
    }
}

/// Makes the secrets of a cluster that are missing, and prints those that people need.
pub fn secrets(arguments: &SecretsArguments) -> Result<(), String> {
    let files = &arguments.files;
    std::fs::create_dir_all(&files.directory).map_err(|error| format!("{}: {error}", files.directory.display()))?;
    files.kept(CLUSTER_TOKEN, random_text)?;
    let password = files.kept("postgres-password", random_text)?;
    let grafana = files.kept("grafana-password", random_text)?;
    let user = files.kept("s3-user", || "alluvium".to_owned())?;
    let secret = files.kept("s3-password", random_text)?;
    let credentials =
        |key: &str, secret: &str| format!("[default]\naws_access_key_id = {key}\naws_secret_access_key = {secret}\n");
    files.kept("s3-credentials", || credentials(&user, &secret))?;
    if let (Some(key), Some(secret)) = (&arguments.store_access_key, &arguments.store_secret_key) {
        files.write("s3-credentials", &credentials(key, secret))?;
    }
    let mut lines = String::new();
    for (scope, name) in MANAGED {
        lines += &token_line(scope, name, &files.kept(name, random_text)?);
    }
    files.kept(API_TOKENS, || lines)?;
    files.distribute()?;
    if arguments.quiet {
        return Ok(());
    }
    println!("password of the role postgres    {password}");
    files.print_api_tokens()?;
    println!("password of Grafana's admin      {grafana}");
    Ok(())
}

/// Replaces the cluster token and the managed API tokens, or does one step of that. Goes on where an earlier run has ended.
pub async fn rotate(arguments: RotateArguments) -> Result<(), String> {
    let RotateArguments { files, step: only, log, secret } = arguments;
    let last = files.last_step()?;
    let remaining: Vec<Step> =
        [Step::Add, Step::Switch, Step::Drop].into_iter().filter(|step| Some(*step) > last).collect();
    if only.is_some_and(|only| only != remaining[0]) {
        return Err(format!("the next step is {:?}", remaining[0]).to_lowercase());
    }
    let cluster = (!log.is_empty()).then(|| ClusterArguments::new(log, secret).cluster()).transpose()?;
    let mut watcher = cluster.map(Watcher::new).transpose()?;
    files.distribute()?;
    if let Some(watcher) = &mut watcher {
        watcher.wait_for(&files.cluster_tokens()?).await?;
    }
    for step in remaining.into_iter().filter(|step| only.is_none_or(|only| only == *step)) {
        files.take(step)?;
        let (tokens, name) = (files.cluster_tokens()?, format!("{step:?}").to_lowercase());
        let shown = tokens.iter().map(|token| fingerprint(token)).collect::<Vec<_>>().join(" ");
        let Some(watcher) = &mut watcher else {
            println!(
                "{name}: deliver the files, then wait until `alluvium ctl processes` shows the tokens {shown} everywhere"
            );
            continue;
        };
        println!("{name}: all {} processes have the tokens {shown}", watcher.wait_for(&tokens).await?);
        if step == Step::Drop {
            let event = Event::info("tokens.rotated", "cluster", "the cluster token and the API tokens were replaced");
            events::record(&*watcher.cluster.log()?, shell::clock_since_1970(), event).await;
        }
    }
    files.print_api_tokens()
}

/// A cluster's processes during a rotation.
struct Watcher {
    cluster: Cluster,
    storage: Storage,
    /// Each process that has been seen, by tier and name. One that is cut off by a step must not pass for stopped.
    seen: BTreeSet<(String, String)>,
}

impl Watcher {
    fn new(cluster: Cluster) -> Result<Watcher, String> {
        let log = cluster.log()?;
        let storage = Storage::new(log.clone(), log.clone(), Arc::new(cluster.pages(log)), shell::clock_since_1970);
        Ok(Watcher { cluster, storage, seen: BTreeSet::new() })
    }

    /// Waits until all processes have exactly `tokens`, and returns their number.
    async fn wait_for(&mut self, tokens: &[String]) -> Result<usize, String> {
        self.cluster.secret.replace(tokens);
        let wanted: Vec<String> = tokens.iter().map(|token| fingerprint(token)).collect();
        let deadline = Instant::now() + STEP_TIMEOUT;
        loop {
            // A new leader of the log knows all processes after one interval.
            sleep(2 * REPORT_EVERY).await;
            let found = self.storage.processes().await.map_err(|error| error.to_string())?;
            let key = |process: &Process| (process.tier.clone(), process.name.clone());
            self.seen.extend(found.iter().map(key));
            let follows = |seen: &&(String, String)| {
                let mut reports = found.iter().filter(|process| key(process) == **seen).peekable();
                reports.peek().is_some() && reports.all(|process| process.tokens == wanted)
            };
            let late: Vec<String> =
                self.seen.iter().filter(|seen| !follows(seen)).map(|(tier, name)| format!("{tier} {name}")).collect();
            if late.is_empty() && !self.seen.is_empty() {
                return Ok(self.seen.len());
            }
            if Instant::now() >= deadline {
                let advice = "see that they are upgraded and read the same file, then run this command again";
                return Err(format!(
                    "these processes do not report the tokens {}: {}; {advice}",
                    wanted.join(" "),
                    late.join(", ")
                ));
            }
        }
    }
}
