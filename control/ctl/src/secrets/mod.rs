//! `alluvium ctl secrets` and `alluvium ctl rotate-tokens`: the passwords and tokens of a cluster, as files in one directory.
//!
//! With `--distribute`, each file is also copied into a directory for its kind of secret, which containers can mount separately.
//! Such a cluster also gets certificates, an encryption key, and store credentials for each tier.

pub(super) mod accounts;
mod certificates;
mod kubernetes;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{File, OpenOptions};
use std::io::Write;
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use alluvium_cluster::health::processes::REPORT_EVERY;
use alluvium_control::admin::{RunningProcess, RunningProcesses};
use alluvium_process::tokens::{fingerprint, sha256};
use alluvium_process::{CommandError, Context, command_error, tokens};
use axum::http::Method;
use clap::{Args, ValueEnum};
use tokio::time::{Instant, sleep};

use crate::api::{Api, ApiArguments, Empty};
use crate::output::Output;
use crate::servers::Servers;

const CLUSTER_TOKEN: &str = "cluster-token";
const GATEWAY_TOKEN: &str = "gateway-token";
/// The new cluster token, while a rotation is under way.
const NEXT_TOKEN: &str = "cluster-token.next";
/// The file of `--tokens`.
const API_TOKENS: &str = "tokens";
/// The API tokens that these commands manage, by scope. Other lines of [`API_TOKENS`] stay as they are.
const MANAGED: [(&str, &str); 2] = [("operate", "operator-token"), ("read", "reader-token")];
/// The credentials with which the store is prepared. A tier without a file of its own uses them too.
const STORE_CREDENTIALS: &str = "s3-credentials";
/// The master key of encryption at rest.
const ENCRYPTION_KEY: &str = "encryption-key";
/// The directories of `--distribute` besides those of [`accounts::TIERS`], and their files: `NAME`, or `COPY=NAME`.
const AUDIENCES: [(&str, &str); 10] = [
    (
        "cluster",
        "cluster-token authority.pem=cluster-authority.pem certificate.pem=cluster-certificate.pem key.pem=cluster-key.pem",
    ),
    ("clients", "authority.pem=clients-authority.pem certificate.pem=clients-certificate.pem key.pem=clients-key.pem"),
    ("store", "s3-credentials authority.pem=store-authority.pem"),
    ("gateway", "gateway-token authority.pem=cluster-authority.pem"),
    ("postgres", "postgres-password"),
    ("api", API_TOKENS),
    ("encryption", ENCRYPTION_KEY),
    (
        "store-root",
        "s3-user s3-password public.crt=store-certificate.pem private.key=store-key.pem CAs/store.crt=store-authority.pem",
    ),
    ("grafana", "grafana-password"),
    ("authorities", "cluster.pem=cluster-authority.pem clients.pem=clients-authority.pem"),
];
/// The secrets that people need: the file, the field of the JSON output, and the label of the text output.
const SHOWN: [(&str, &str, &str); 5] = [
    ("postgres-password", "postgresPassword", "password of the role postgres"),
    ("operator-token", "operatorToken", "admin API, operator token"),
    ("reader-token", "readerToken", "admin API, read-only token"),
    ("grafana-password", "grafanaPassword", "password of Grafana's admin"),
    (ENCRYPTION_KEY, "encryptionKey", "encryption key; keep a copy"),
];
/// Limit for all processes to follow one step of a rotation.
const STEP_TIMEOUT: Duration = Duration::from_secs(30);

/// The places of the files.
#[derive(Args)]
struct Files {
    /// Directory with all secrets of the cluster.
    directory: PathBuf,
    /// Also copy the files into subdirectories of this one, one for each kind of secret. Certificates, an encryption
    /// key, and store credentials for each tier, are then made too.
    #[arg(long, env = "ALLUVIUM_DISTRIBUTE_SECRETS")]
    distribute: Option<PathBuf>,
}

/// Settings of `alluvium ctl secrets`.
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
    #[command(flatten)]
    certificates: certificates::CertificateArguments,
    /// Directory with files that replace generated ones: KIND-authority.pem, KIND-certificate.pem and KIND-key.pem for the kinds
    /// clients, cluster and store, s3-credentials-TIER for the tiers log, pages, compute and control, and encryption-key.
    #[arg(long, requires = "distribute")]
    import: Option<PathBuf>,
    /// Accept an imported encryption-key that lacks the current key. A database that still needs that key can then not start.
    #[arg(long, requires = "import")]
    replace_encryption_key: bool,
    #[command(flatten)]
    kubernetes: kubernetes::KubernetesArguments,
    /// Print no passwords or tokens.
    #[arg(long)]
    quiet: bool,
}

/// Settings of `alluvium ctl rotate-tokens`.
#[derive(Args)]
pub struct RotateArguments {
    #[command(flatten)]
    files: Files,
    /// Run only this step, which waits for the processes only with --api or --log. Default: all three steps.
    #[arg(long, value_enum)]
    step: Option<Step>,
}

/// A step of a rotation. Processes that are one step apart accept each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
enum Step {
    /// Generate new tokens, which are accepted in addition to the old ones.
    Add,
    /// Start sending the new cluster token.
    Switch,
    /// Stop accepting the old tokens.
    Drop,
}

fn random_text() -> String {
    #[expect(clippy::disallowed_methods, reason = "a secret must not repeat")]
    let bytes: [u8; 24] = rand::random();
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Makes a file that only its owner may read, and syncs its content.
pub fn create(path: &Path, text: &str) -> Result<(), CommandError> {
    let new = path.with_extension(format!("{}.staged", std::process::id()));
    // One may be left from a process that had this number.
    let _ = std::fs::remove_file(&new);
    let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&new);
    let written = file.and_then(|mut file| file.write_all(text.as_bytes()).and_then(|()| file.sync_all()));
    // Bytes whose sync has failed stay readable. Under the final name, the next run would take them for a durable key.
    let linked = written.and_then(|()| std::fs::hard_link(&new, path));
    let _ = std::fs::remove_file(&new);
    linked.context(path.display())
}

/// Makes a file's name durable. A crash must not lose a key with which data has been encrypted.
fn sync_name(path: &Path) -> Result<(), CommandError> {
    let synced = File::open(path.with_file_name(".")).and_then(|directory| directory.sync_all());
    synced.context(path.display())
}

/// Replaces a file by one that only its owner may read. Readers see the old text or the new one.
fn replace(path: &Path, text: &str) -> Result<(), CommandError> {
    let new = path.with_extension(format!("{}.new", std::process::id()));
    // One may be left from a process that had this number.
    let _ = std::fs::remove_file(&new);
    create(&new, text)?;
    std::fs::rename(&new, path).context(path.display())?;
    sync_name(path)
}

fn token_line(scope: &str, name: &str, token: &str) -> String {
    format!("{scope} {} {name}\n", sha256(token))
}

impl Files {
    fn read(&self, name: &str) -> Result<String, CommandError> {
        tokens::read(&self.directory.join(name))
    }

    fn write(&self, name: &str, text: &str) -> Result<(), CommandError> {
        replace(&self.directory.join(name), text)
    }

    /// The text of a file, which is made if it is not there.
    fn kept(&self, name: &str, make: impl FnOnce() -> String) -> Result<String, CommandError> {
        let path = self.directory.join(name);
        if !path.exists() {
            create(&path, &make())?;
            sync_name(&path)?;
        }
        self.read(name)
    }

    /// Saves the distributed encryption key before it is overwritten. It is the last copy if the secrets directory was
    /// lost, or restored from an older state. A directory without a key adopts the distributed key.
    fn save_distributed_key(&self) -> Result<(), CommandError> {
        let copy = self.distribute.as_ref().map(|root| root.join("encryption").join(ENCRYPTION_KEY));
        let Some(copy) = copy.filter(|copy| copy.exists()) else { return Ok(()) };
        let distributed = tokens::read(&copy)?;
        if !self.has(ENCRYPTION_KEY) {
            return self.write(ENCRYPTION_KEY, &distributed);
        }
        if self.read(ENCRYPTION_KEY)? == distributed {
            return Ok(());
        }
        self.write(&format!("{ENCRYPTION_KEY}-replaced-{}", fingerprint(&distributed)), &distributed)
    }

    fn distribute(&self) -> Result<(), CommandError> {
        let Some(root) = &self.distribute else { return Ok(()) };
        let copy = |audience: &str, copy: &str, name: &str| {
            let path = root.join(audience).join(copy);
            let failed = |error| command_error!("{}: {error}", path.display());
            let directory = root.join(audience);
            if !directory.exists() {
                std::fs::create_dir_all(&directory).map_err(failed)?;
                // A container of another user may mount it. Each file has its own mode.
                std::fs::set_permissions(&directory, std::fs::Permissions::from_mode(0o755)).map_err(failed)?;
            }
            std::fs::create_dir_all(path.parent().expect("it is below the root")).map_err(failed)?;
            replace(&path, &self.read(name)?)?;
            // Containers of other users verify certificates too.
            let mode = if name.ends_with("authority.pem") { 0o644 } else { 0o600 };
            std::fs::set_permissions(&path, std::fs::Permissions::from_mode(mode)).map_err(failed)
        };
        for (audience, names) in AUDIENCES {
            for name in names.split(' ') {
                let (target, name) = name.split_once('=').unwrap_or((name, name));
                copy(audience, target, name)?;
            }
        }
        for tier in accounts::TIERS {
            let audience = format!("store-{tier}");
            let own = accounts::file_name(tier);
            copy(&audience, STORE_CREDENTIALS, if self.has(&own) { &own } else { STORE_CREDENTIALS })?;
            copy(&audience, "authority.pem", "store-authority.pem")?;
        }
        Ok(())
    }

    fn has(&self, name: &str) -> bool {
        self.directory.join(name).exists()
    }

    fn remove(&self, name: &str) -> Result<(), CommandError> {
        std::fs::remove_file(self.directory.join(name)).context(name)
    }

    /// Takes over the files of a directory. Nothing changes unless all of them are known and can be used.
    fn import(&self, directory: &Path, may_lose_key: bool) -> Result<(), CommandError> {
        let failed = |error| command_error!("{}: {error}", directory.display());
        let mut given = BTreeMap::new();
        for entry in std::fs::read_dir(directory).map_err(failed)? {
            let entry = entry.map_err(failed)?;
            given.insert(entry.file_name().to_string_lossy().into_owned(), tokens::read(&entry.path())?);
        }
        let mut checked = certificates::take_imported(&mut given)?;
        checked.extend(accounts::take_imported(&mut given)?);
        if let Some((name, keys)) = given.remove_entry(ENCRYPTION_KEY) {
            let is_key = |word: &str| word.len() == 64 && word.bytes().all(|byte| byte.is_ascii_hexdigit());
            if keys.trim().is_empty() || !keys.lines().map(str::trim).all(|line| line.is_empty() || is_key(line)) {
                return Err(command_error!("--import: each line of {name} must have 64 hexadecimal digits"));
            }
            // It may be the only copy of a key that is still needed.
            if self.has(&name) {
                let replaced = self.read(&name)?;
                let is_kept = |current: &str| keys.lines().any(|line| line.trim().eq_ignore_ascii_case(current));
                if !may_lose_key && !replaced.lines().map(str::trim).find(|line| is_key(line)).is_none_or(is_kept) {
                    return Err(command_error!(
                        "--import: {name} lacks the current key. For a rotation, put the new key first and keep the current one \
                         below it; for another database, add --replace-encryption-key"
                    ));
                }
                checked.push((format!("{name}-replaced-{}", fingerprint(&replaced)), replaced));
            }
            checked.push((name, keys));
        }
        if let Some(unknown) = given.keys().next() {
            return Err(command_error!("--import: {unknown} is not the name of a secret; see --help"));
        }
        checked.iter().try_for_each(|(name, text)| self.write(name, text))
    }

    /// Prints these files' secrets.
    fn show(&self, names: &[&str], output: Output) -> Result<(), CommandError> {
        let mut secrets = serde_json::Map::new();
        let mut lines = String::new();
        for (name, field, label) in SHOWN.iter().filter(|(name, ..)| names.contains(name) && self.has(name)) {
            let secret = self.read(name)?;
            lines += &format!("{label:<32} {secret}\n");
            secrets.insert((*field).to_owned(), secret.into());
        }
        output.show(&secrets, |_| print!("{lines}"));
        Ok(())
    }

    fn cluster_tokens(&self) -> Result<Vec<String>, CommandError> {
        tokens::cluster_tokens(&self.read(CLUSTER_TOKEN)?, &self.directory.join(CLUSTER_TOKEN))
    }

    /// The last step of a rotation that is under way.
    fn last_step(&self) -> Result<Option<Step>, CommandError> {
        if !self.directory.join(NEXT_TOKEN).exists() {
            return Ok(None);
        }
        let next = self.read(NEXT_TOKEN)?;
        let position = self.cluster_tokens()?.iter().position(|token| *token == next);
        Ok(position.map(|position| if position == 0 { Step::Switch } else { Step::Add }))
    }

    /// Writes the files of a step. The cluster token comes last, so a step that was interrupted can be repeated.
    fn take(&self, step: Step) -> Result<(), CommandError> {
        let next = self.kept(NEXT_TOKEN, random_text)?;
        let mut tokens = self.cluster_tokens()?;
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
            self.remove(NEXT_TOKEN)?;
        }
        Ok(())
    }
}

/// Makes the secrets of a cluster that are missing, and prints those that people need.
pub async fn secrets(arguments: &SecretsArguments, output: Output) -> Result<(), CommandError> {
    let files = &arguments.files;
    std::fs::create_dir_all(&files.directory).context(files.directory.display())?;
    match arguments.kubernetes.secret()? {
        Some(secret) => secret.update(files, || generate(arguments)).await?,
        None => generate(arguments)?,
    }
    let all = SHOWN.map(|(name, ..)| name);
    files.show(if arguments.quiet { &[] } else { &all }, output)
}

fn generate(arguments: &SecretsArguments) -> Result<(), CommandError> {
    let files = &arguments.files;
    files.kept(CLUSTER_TOKEN, random_text)?;
    files.kept(GATEWAY_TOKEN, random_text)?;
    files.kept("postgres-password", random_text)?;
    files.kept("grafana-password", random_text)?;
    let user = files.kept("s3-user", || "alluvium".to_owned())?;
    let secret = files.kept("s3-password", random_text)?;
    let of_root = accounts::credentials_text(&user, &secret);
    files.kept(STORE_CREDENTIALS, || of_root.clone())?;
    if let (Some(key), Some(secret)) = (&arguments.store_access_key, &arguments.store_secret_key) {
        files.write(STORE_CREDENTIALS, &accounts::credentials_text(key, secret))?;
    }
    files.save_distributed_key()?;
    if let Some(directory) = &arguments.import {
        files.import(directory, arguments.replace_encryption_key)?;
    }
    if files.distribute.is_some() {
        arguments.certificates.issue(files)?;
        files.kept(ENCRYPTION_KEY, || sha256(&(random_text() + &random_text())))?;
        accounts::generate(files, files.read(STORE_CREDENTIALS)? == of_root)?;
    }
    let mut lines = String::new();
    for (scope, name) in MANAGED {
        lines += &token_line(scope, name, &files.kept(name, random_text)?);
    }
    files.kept(API_TOKENS, || lines)?;
    files.distribute()
}

/// Replaces the cluster token and the managed API tokens, or does one step of that. Goes on where an earlier run has ended.
pub async fn rotate(
    arguments: RotateArguments,
    mut api: ApiArguments,
    servers: &dyn Servers,
    output: Output,
) -> Result<(), CommandError> {
    let RotateArguments { files, step: only } = arguments;
    if only.is_none() && !api.is_given() {
        // The default address may be that of another database.
        return Err(command_error!("name the cluster with --api or --log, or do one step with --step"));
    }
    let last = files.last_step()?;
    let remaining: Vec<Step> =
        [Step::Add, Step::Switch, Step::Drop].into_iter().filter(|step| Some(*step) > last).collect();
    if only.is_some_and(|only| only != remaining[0]) {
        return Err(CommandError::new(
            format!("the steps of a token rotation run in order: use --step {:?} next", remaining[0]).to_lowercase(),
        ));
    }
    files.distribute()?;
    let operator_token = files.directory.join("operator-token");
    let mut watcher = None;
    if api.is_given() {
        // An interrupted run may have revoked the token of --token-file.
        api.or_token_file(&operator_token, &files.read(API_TOKENS)?)?;
        let watcher = watcher.insert(Watcher { api: api.connect(servers, output).await?, seen: BTreeSet::new() });
        watcher.wait_for(&files.cluster_tokens()?).await?;
        // --token-file may be a copy of the token that the last step revokes.
        watcher.api.set_token_file(operator_token);
    }
    for step in remaining.into_iter().filter(|step| only.is_none_or(|only| only == *step)) {
        files.take(step)?;
        let tokens = files.cluster_tokens()?;
        let name = format!("{step:?}").to_lowercase();
        let shown = tokens.iter().map(|token| fingerprint(token)).collect::<Vec<_>>().join(",");
        let Some(watcher) = &mut watcher else {
            output.note(format!(
                "{name}: deliver the files, then wait until `alluvium ctl processes` shows the tokens {shown} everywhere"
            ));
            continue;
        };
        output.note(format!("{name}: all {} processes have the tokens {shown}", watcher.wait_for(&tokens).await?));
        if step == Step::Drop {
            watcher.api.call::<Empty>(Method::POST, "tokenRotations", &()).await?;
        }
    }
    files.show(&MANAGED.map(|(_, name)| name), output)
}

/// A cluster's processes during a rotation.
struct Watcher {
    api: Api,
    /// Each process that has been seen, by tier and name. A process that a rotation step has locked out must not be
    /// mistaken for a stopped one.
    seen: BTreeSet<String>,
}

impl Watcher {
    /// Waits until all processes have exactly `tokens`, and returns their number.
    async fn wait_for(&mut self, tokens: &[String]) -> Result<usize, CommandError> {
        self.api.in_process().inspect(|secret| secret.replace(tokens));
        let wanted: Vec<String> = tokens.iter().map(|token| fingerprint(token)).collect();
        let deadline = Instant::now() + STEP_TIMEOUT;
        loop {
            // A new leader of the log knows all processes after one interval.
            sleep(2 * REPORT_EVERY).await;
            // The API refuses a new token until it has read its file again.
            let error = match self.api.get("processes").await.map(|found| self.late(&found, &wanted)) {
                Ok(late) if late.is_empty() && !self.seen.is_empty() => return Ok(self.seen.len()),
                Ok(late) => {
                    command_error!(
                        "these processes do not report the expected authentication tokens {}: {}",
                        wanted.join(","),
                        late.join(", ")
                    )
                }
                Err(error) => error,
            };
            if Instant::now() >= deadline {
                return Err(command_error!(
                    "{error}; check that all processes read these files, then run this command again"
                ));
            }
        }
    }

    /// The processes that do not report the `wanted` fingerprints.
    fn late(&mut self, found: &RunningProcesses, wanted: &[String]) -> Vec<String> {
        let key = |process: &RunningProcess| format!("{} {}", process.tier, process.name);
        let found = &found.processes;
        self.seen.extend(found.iter().map(key));
        let follows = |seen: &&String| {
            let mut reports = found.iter().filter(|process| key(process) == **seen).peekable();
            // `alluvium dev` has no cluster token.
            reports.peek().is_some() && reports.all(|process| process.tier == "dev" || process.tokens == wanted)
        };
        self.seen.iter().filter(|seen| !follows(seen)).cloned().collect()
    }
}
