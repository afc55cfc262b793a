//! A process of the binary under test, in a temporary directory.

use std::fs::{File, OpenOptions};
use std::io::{Read, Seek};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep};
use tokio_postgres::Config;

use crate::Error;

/// The time after which a server that has not printed its addresses counts as broken.
const START_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The settings of a connection to a server that trusts its clients.
pub(crate) fn config(address: SocketAddr, role: &str, database: &str) -> Config {
    let mut config = Config::new();
    config.host(address.ip().to_string()).port(address.port()).user(role).dbname(database);
    config
}

/// A running `alluvium dev`. Dropping it kills the process and deletes its data.
pub(crate) struct Server {
    // The process must end before its directory is deleted, so it is the first field.
    process: Process,
    /// The address for PostgreSQL clients.
    pub(crate) address: SocketAddr,
    admin_address: SocketAddr,
    binary: PathBuf,
    options: Vec<String>,
    /// The log, positioned after the last line that [`Server::new_log_lines`] has returned.
    log: File,
    directory: TempDir,
}

struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        // Both calls fail only for a process that has already ended.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Server {
    /// Starts an empty database on free ports of the loopback interface.
    pub(crate) async fn start(binary: &Path, options: &[&str]) -> Result<Server, Error> {
        let options = options.iter().map(|option| (*option).to_owned()).collect();
        Server::start_in(tempfile::tempdir()?, binary.to_owned(), options).await
    }

    /// Kills the process and starts another one on its data, with new addresses and an empty log.
    pub(crate) async fn restart(self) -> Result<Server, Error> {
        drop(self.process);
        Server::start_in(self.directory, self.binary, self.options).await
    }

    async fn start_in(directory: TempDir, binary: PathBuf, options: Vec<String>) -> Result<Server, Error> {
        let log_path = directory.path().join("log");
        let banner_path = directory.path().join("banner");
        File::create(&log_path)?;
        let mut command = Command::new(&binary);
        command.args(["dev", "--listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0", "--data-dir"]);
        command.arg(directory.path().join("data")).args(&options).env("ALLUVIUM_LOG", "info");
        command.stdin(Stdio::null()).stdout(File::create(&banner_path)?);
        let mut process = Process(command.stderr(OpenOptions::new().append(true).open(&log_path)?).spawn()?);
        let begun = Instant::now();
        loop {
            let banner = std::fs::read_to_string(&banner_path)?;
            if let Some((address, admin_address)) = address_after(&banner, '@').zip(admin_address(&banner)) {
                let log = File::open(&log_path)?;
                return Ok(Server { process, address, admin_address, binary, options, log, directory });
            }
            if process.0.try_wait()?.is_some() || begun.elapsed() > START_TIMEOUT {
                let log = std::fs::read_to_string(&log_path)?;
                return Err(Error::Preparation(format!("{} does not start:\n{log}", binary.display())));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// The ID of the process.
    pub(crate) fn id(&self) -> u32 {
        self.process.0.id()
    }

    /// Writes the object that SQL names `store://NAME`.
    pub(crate) fn put_object(&self, name: &str, bytes: &[u8]) -> Result<(), Error> {
        let exports = self.directory.path().join("data/objects/exports");
        std::fs::create_dir_all(&exports)?;
        Ok(std::fs::write(exports.join(name), bytes)?)
    }

    /// The complete lines that the server has logged since the last call.
    pub(crate) fn new_log_lines(&mut self) -> Result<String, Error> {
        let mut bytes = Vec::new();
        self.log.read_to_end(&mut bytes)?;
        let complete = bytes.iter().rposition(|byte| *byte == b'\n').map_or(0, |last| last + 1);
        self.log.seek_relative(complete as i64 - bytes.len() as i64)?;
        Ok(String::from_utf8_lossy(&bytes[..complete]).into_owned())
    }

    /// The lines of the log that tell of a panic or of the end of the process.
    pub(crate) fn fatal_log_lines(&mut self) -> Result<Vec<String>, Error> {
        let marks = ["panicked", "overflowed its stack", "memory allocation of", "fatal runtime error"];
        let log = self.new_log_lines()?;
        let fatal = log.lines().rev().filter(|line| marks.iter().any(|mark| line.contains(mark)));
        Ok(fatal.take(2).map(crate::abridged).collect())
    }

    /// Calls the admin API, with POST if there is a body. Returns whether the call succeeded, and the answer.
    pub(crate) async fn call(&self, path: &str, body: Option<&str>) -> Result<(bool, String), Error> {
        let method = if body.is_some() { "POST" } else { "GET" };
        let body = body.unwrap_or_default();
        let headers = format!("Host: {}\r\nContent-Type: application/json", self.admin_address);
        let request = format!("{method} {path} HTTP/1.0\r\n{headers}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        let mut stream = TcpStream::connect(self.admin_address).await?;
        stream.write_all(request.as_bytes()).await?;
        let mut response = String::new();
        stream.read_to_string(&mut response).await?;
        let malformed = || Error::Preparation(format!("{path} has answered {response:?}"));
        let (head, answer) = response.split_once("\r\n\r\n").ok_or_else(malformed)?;
        Ok((head.split(' ').nth(1).is_some_and(|status| status.starts_with('2')), answer.to_owned()))
    }
}

fn admin_address(banner: &str) -> Option<SocketAddr> {
    address_after(banner.split_once("http:/")?.1, '/')
}

/// The address between a mark and the next slash.
fn address_after(text: &str, mark: char) -> Option<SocketAddr> {
    text.split_once(mark)?.1.split_once('/')?.0.parse().ok()
}
