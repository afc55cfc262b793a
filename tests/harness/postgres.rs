//! A PostgreSQL of the test's own, as an oracle or a peer: in a temporary directory, on a loopback port.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};

use super::tools::{POSTGRES_PROGRAMS, psql, succeeded};

/// A running PostgreSQL; ends with the value.
pub struct Postgres {
    server: Option<Child>,
    /// The address at which the server listens.
    pub address: SocketAddr,
    programs: PathBuf,
    settings: Vec<String>,
    directory: tempfile::TempDir,
}

/// The role that asks for a password; all others are trusted, as in `alluvium dev`.
pub const PASSWORD_ROLE: &str = "driver_login";

fn is_root() -> bool {
    // SAFETY: asks for the caller's user id; touches no memory.
    unsafe { libc::geteuid() == 0 }
}

/// Gives a file to the server's user. PostgreSQL refuses to run as root.
fn hand_over(path: &Path) {
    if is_root() {
        succeeded("chown", Command::new("chown").arg("postgres").arg(path).output().expect("chown"));
    }
}

/// Copies a directory with its owner and its permissions.
fn copy_directory(from: &Path, to: &Path) {
    succeeded("cp", Command::new("cp").arg("--archive").args([from, to]).output().expect("cp starts"));
}

impl Postgres {
    /// Starts version 18. Panics where it is not installed.
    pub fn start() -> Postgres {
        Self::start_with(Path::new(POSTGRES_PROGRAMS), &[])
    }

    /// Starts the version in a folder of programs, with more settings of the form `name=value`.
    pub fn start_with(programs: &Path, settings: &[&str]) -> Postgres {
        assert!(programs.join("initdb").exists(), "this test needs PostgreSQL in {programs:?}: run tests/setup");
        let directory = tempfile::tempdir().expect("a temporary directory");
        hand_over(directory.path());
        // Bound and let go: another process could take the port in between, and the start would then fail loudly.
        let address = SocketAddr::from(([127, 0, 0, 1], super::ports::free_port()));
        let fixed = ["fsync=off", "jit=off", "listen_addresses=127.0.0.1", "timezone=UTC", "log_min_messages=fatal"];
        let settings = fixed.iter().chain(settings).map(|setting| (*setting).to_owned()).collect();
        let mut postgres = Postgres { server: None, address, programs: programs.to_owned(), settings, directory };
        postgres.create_data_directory();
        let access = format!("host all {PASSWORD_ROLE} 127.0.0.1/32 scram-sha-256\nhost all all 127.0.0.1/32 trust\n");
        postgres.write_file("pg_hba.conf", &access);
        postgres.restart();
        postgres
    }

    /// Creates the data directory. Under `tests/run`, one test runs `initdb`, and the other tests copy its result.
    fn create_data_directory(&self) {
        // Copies have the same system identifier, which two servers of one test must not share.
        static HAS_COPIED: AtomicBool = AtomicBool::new(false);
        let may_copy = self.programs == Path::new(POSTGRES_PROGRAMS) && !HAS_COPIED.swap(true, Ordering::Relaxed);
        let Some(scratch) = std::env::var_os("ALLUVIUM_TEST_SCRATCH").filter(|_| may_copy) else {
            return self.run_initdb();
        };
        let template = Path::new(&scratch).join("initdb");
        let data = self.directory.path().join("data");
        if template.exists() {
            return copy_directory(&template, &data);
        }
        self.run_initdb();
        // The rename makes the template appear complete. It fails if another test was first.
        let draft = template.with_extension(std::process::id().to_string());
        copy_directory(&data, &draft);
        let renamed = std::fs::rename(&draft, &template);
        assert!(template.exists(), "the template cannot be stored: {renamed:?}");
    }

    fn run_initdb(&self) {
        let mut initdb = self.command("initdb");
        initdb.args(["-U", "postgres", "-A", "trust", "-E", "UTF8", "--locale=C.UTF-8", "--no-sync"]);
        succeeded("initdb", initdb.output().expect("initdb starts"));
    }

    /// Writes a file of the data directory, which only the server can read.
    pub fn write_file(&self, name: &str, text: &str) {
        use std::os::unix::fs::PermissionsExt;
        let path = self.directory.path().join("data").join(name);
        std::fs::write(&path, text).expect("the directory can be written");
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600)).expect("the file is ours");
        hand_over(&path);
    }

    /// Ends the server without a checkpoint, so that its next start is a crash recovery.
    pub fn kill(&mut self) {
        let Some(mut server) = self.server.take() else { return };
        // SAFETY: sends a signal to a process that this value owns and has not waited for. SIGQUIT is an immediate
        // shutdown: it ends the server's children too, which SIGKILL would leave behind.
        unsafe { libc::kill(server.id() as libc::pid_t, libc::SIGQUIT) };
        let _ = server.wait();
    }

    /// Kills the server if it runs, starts it on the same port, and waits until it answers.
    pub fn restart(&mut self) {
        self.kill();
        let mut server = self.command("postgres");
        server.args(["-p", &self.address.port().to_string(), "-k", ""]);
        for setting in &self.settings {
            server.args(["-c", setting]);
        }
        self.server = Some(server.stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("postgres starts"));
        super::wait_for("PostgreSQL to start", || psql(self.address, &["-c", "SELECT 1"], "").status.success());
    }

    /// A program that works on the data directory.
    fn command(&self, name: &str) -> Command {
        let program = self.programs.join(name);
        let mut command = Command::new(if is_root() { Path::new("setpriv") } else { program.as_path() });
        if is_root() {
            command.args(["--reuid=postgres", "--regid=postgres", "--init-groups"]).arg(&program);
        }
        command.current_dir(self.directory.path()).arg("-D").arg(self.directory.path().join("data"));
        command
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        self.kill();
    }
}
