//! Clients that vanish, clients that flood, statements that ask for too much: whatever one client does, its
//! locks are free within a second, its memory comes back, and the others go on.
//!
//! `ALLUVIUM_FLOOD_CONNECTIONS` sets how many connections flood the server (600).

use std::net::TcpStream;
use std::time::{Duration, Instant};

use tokio_postgres::Client;

use crate::harness::raw::{Raw, frame, startup};
use crate::harness::tools::{peak_bytes, psql_text, resident_bytes, setting};
use crate::harness::{Program, connect, state, wait_for};

/// Waits until a lock on the table can be had at once; asserts that it takes no longer than the limit.
async fn lock_is_free_within(client: &Client, limit: Duration, what: &str) {
    let begun = Instant::now();
    loop {
        let locked = client.batch_execute("BEGIN; LOCK TABLE t IN ACCESS EXCLUSIVE MODE NOWAIT").await;
        client.batch_execute("ROLLBACK").await.expect("the server goes on");
        if locked.is_ok() {
            return;
        }
        assert!(begun.elapsed() < limit, "{what}: the lock is still held after {limit:?}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_that_vanishes_is_noticed_within_a_second() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start(directory.path());
    let client = program.connect().await;
    client.batch_execute("CREATE TABLE t (a int PRIMARY KEY, b text); INSERT INTO t VALUES (1, 'x')").await.expect("t");
    let blocker = program.connect().await;
    blocker.batch_execute("CREATE TABLE held (a int)").await.expect("held");
    blocker.batch_execute("BEGIN; LOCK TABLE held").await.expect("held");
    for statement in [
        // Waits in a function, works, waits for a lock.
        "SELECT pg_sleep(600)",
        "SELECT count(*) FROM generate_series(1, 100000000000) AS g WHERE g % 2 = 3",
        "SELECT * FROM held",
    ] {
        let mut raw = Raw::ready(&program);
        raw.message(b'Q', format!("BEGIN; UPDATE t SET b = 'y'; {statement}\0").as_bytes());
        tokio::time::sleep(Duration::from_millis(300)).await;
        let running = "SELECT count(*) FROM pg_stat_activity WHERE state = 'active' AND query LIKE 'BEGIN; UPDATE%'";
        let running: i64 = client.query_one(running, &[]).await.expect("readable").get(0);
        assert_eq!(running, 1, "{statement}");
        drop(raw);
        lock_is_free_within(&client, Duration::from_secs(1), statement).await;
    }
    let sessions = "SELECT count(*) FROM pg_stat_activity WHERE query LIKE 'BEGIN; UPDATE%'";
    let left: i64 = client.query_one(sessions, &[]).await.expect("readable").get(0);
    assert_eq!(left, 0, "sessions of clients that have gone");
    let row = client.query_one("SELECT b FROM t", &[]).await.expect("readable");
    assert_eq!(row.get::<_, &str>(0), "x", "what was not committed is gone");
    assert_eq!(program.check(), "");
    program.stop();
}

#[test]
fn a_client_that_leaves_loses_no_write_that_could_commit() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start(directory.path());
    let ask = |sql: &str| psql_text(program.address, &["-Atq", "-c", sql], "").trim().to_owned();
    ask("CREATE TABLE t (n int); CREATE FUNCTION put(n int) RETURNS void LANGUAGE sql AS 'INSERT INTO t VALUES (n)'");
    let holder = {
        let mut raw = Raw::ready(&program);
        raw.message(b'Q', b"SELECT pg_advisory_lock(1)\0");
        raw.read_until(b'Z');
        raw
    };
    const WAIT: &str = "pg_advisory_xact_lock_shared(1)";
    let query = |text: String| frame(b'Q', format!("{text}\0").as_bytes());
    let insert = |n: u32| format!("INSERT INTO t SELECT {n} FROM {WAIT}");
    let execute = |n: u32| {
        [frame(b'P', format!("\0{}\0\0\0", insert(n)).as_bytes()), frame(b'B', &[0; 8]), frame(b'E', &[0; 5])].concat()
    };
    let waiting = |count: usize| {
        let sessions = "SELECT count(*) FROM pg_stat_activity WHERE wait_event_type = 'Lock'";
        wait_for("the sessions that wait", || ask(sessions) == count.to_string());
    };
    let terminate = frame(b'X', b"");
    let large = query("SELECT repeat('x', 100) FROM generate_series(1, 20000)".to_owned());
    // Each client sends its second part while the first one waits. The last four are cancelled.
    let clients = [
        (query(insert(1)), terminate.clone()),
        (query(insert(2)), Vec::new()),
        (execute(3), frame(b'S', b"")),
        (query(format!("BEGIN; {}", insert(4))), query("COMMIT".to_owned())),
        (query(format!("BEGIN; {}; COMMIT", insert(5))), Vec::new()),
        (query(format!("SELECT put(6) FROM {WAIT}")), Vec::new()),
        (query(format!("SELECT put(7); SELECT {WAIT}")), Vec::new()),
        (query(format!("SELECT {WAIT}")), [large, query(insert(8)), terminate.clone()].concat()),
        (query(format!("SELECT {WAIT}")), terminate),
        (query(format!("SELECT {WAIT}")), Vec::new()),
        (query(format!("BEGIN; {}", insert(0))), Vec::new()),
        (execute(0), frame(b'H', b"")),
        (query(format!("SET client_connection_check_interval = 100; {}", insert(0))), Vec::new()),
    ];
    let count = clients.len();
    let clients = clients.map(|(first, second)| {
        let mut raw = Raw::ready(&program);
        raw.send(&first);
        (raw, second)
    });
    waiting(count);
    for (mut raw, second) in clients {
        raw.send(&second);
    }
    waiting(count - 4);
    drop(holder);
    wait_for("the writes", || ask("SELECT array_agg(n ORDER BY n) FROM t") == "{1,2,3,4,5,6,7,8}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_cut_off_at_any_byte_of_a_copy_or_commit_leaves_all_or_nothing() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start(directory.path());
    let client = program.connect().await;
    client.batch_execute("CREATE TABLE t (a int PRIMARY KEY, b text UNIQUE)").await.expect("t");
    let frames = [
        frame(b'Q', b"BEGIN\0"),
        frame(b'Q', b"INSERT INTO t VALUES (0, 'zero')\0"),
        frame(b'Q', b"COPY t FROM STDIN\0"),
        frame(b'd', b"1\tone\n2\t"),
        frame(b'd', b"two\n"),
        frame(b'c', b""),
        frame(b'Q', b"COMMIT\0"),
    ];
    let stream = frames.concat();
    let mut whole = 0;
    let mut none = 0;
    for cut in 0..=stream.len() {
        let mut raw = Raw::ready(&program);
        raw.send(&stream[..cut]);
        drop(raw);
        lock_is_free_within(&client, Duration::from_secs(1), &format!("cut at byte {cut}")).await;
        let rows: i64 = client.query_one("SELECT count(*) FROM t", &[]).await.expect("readable").get(0);
        match rows {
            0 => none += 1,
            // The commit was sent in full, and may have been carried out before the end of the stream was seen.
            3 if cut == stream.len() => whole += 1,
            _ => panic!("{rows} rows after a cut at byte {cut} of {}", stream.len()),
        }
        client.execute("DELETE FROM t", &[]).await.expect("writable");
    }
    assert!(none >= stream.len(), "{none} of {} cuts left nothing, {whole} everything", stream.len());
    assert_eq!(program.check(), "");
    program.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flood_of_connections_is_bounded_and_superusers_get_in() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start_with(directory.path(), &["--max-connections", "20"]);
    let client = program.connect().await;
    client.batch_execute("CREATE ROLE plain LOGIN").await.expect("the role is made");
    let mut plain = program.config();
    plain.user("plain");
    // Sessions: the last three places are for superusers.
    let mut sessions = vec![client];
    while sessions.len() < 17 {
        sessions.push(connect(&plain).await);
    }
    assert_eq!(state(plain.connect(tokio_postgres::NoTls).await.map(|_| ())), "53300");
    for _ in 0..3 {
        sessions.push(program.connect().await);
    }
    assert_eq!(state(program.config().connect(tokio_postgres::NoTls).await.map(|_| ())), "53300");
    assert_eq!(sessions[0].query_one("SELECT 1", &[]).await.expect("it answers").get::<_, i32>(0), 1);
    sessions.truncate(1);
    tokio::time::sleep(Duration::from_millis(200)).await;

    // Connections that say nothing, or half a packet: they cost little, and do not keep others out.
    let flood: usize = setting("ALLUVIUM_FLOOD_CONNECTIONS", 600);
    let before = resident_bytes(program.id());
    let packet = startup(196_608, b"user\0plain\0database\0postgres\0\0");
    let mut silent: Vec<TcpStream> = Vec::new();
    for number in 0..flood {
        let Ok(stream) = TcpStream::connect(program.address) else { continue };
        if number % 2 == 0 {
            let mut raw = Raw(stream.try_clone().expect("a descriptor"));
            raw.send(&packet[..packet.len() / 2]);
        }
        silent.push(stream);
    }
    let begun = Instant::now();
    let newcomer = program.connect().await;
    assert_eq!(newcomer.query_one("SELECT 1", &[]).await.expect("it answers").get::<_, i32>(0), 1);
    let waited = begun.elapsed();
    let grown = peak_bytes(program.id()).saturating_sub(before);
    println!("{} silent connections: a newcomer waited {waited:?}; memory grew by {} MiB", silent.len(), grown >> 20);
    assert!(waited < Duration::from_secs(2), "a newcomer waited {waited:?}");
    assert!(grown < 64 << 20, "memory grew by {grown} bytes");
    drop(silent);
    program.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn statements_beyond_their_memory_spill() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start(directory.path());
    let client = program.connect().await;
    let other = program.connect().await;
    let wide = |rows: u32| format!("SELECT g, repeat('x', 20000) || g AS t FROM generate_series(1, {rows}) AS g");
    // Twice what all hash tables together may take: rows are set aside.
    let many = wide(6000);
    let more = wide(6500);
    for (statement, expected) in [
        (format!("SELECT count(*) FROM (SELECT DISTINCT t FROM ({many}) AS w) AS d"), 6000),
        (
            format!("SELECT count(*) FROM (SELECT t, count(*) FROM ({many}) AS w GROUP BY t HAVING count(*) = 1) AS g"),
            6000,
        ),
        (format!("SELECT count(*) FROM ({more}) AS v JOIN ({many}) AS w ON w.t = v.t"), 6000),
        (format!("SELECT count(*) FROM ({more}) AS v LEFT JOIN ({many}) AS w ON w.t = v.t WHERE w.t IS NULL"), 500),
        (format!("SELECT count(*) FROM (SELECT t FROM ({many}) AS v UNION SELECT t FROM ({more}) AS w) AS u"), 6500),
        (format!("SELECT count(DISTINCT t) FROM ({many}) AS w"), 6000),
        (
            format!("SELECT count(*) FROM (SELECT t FROM ({many}) AS v INTERSECT SELECT t FROM ({more}) AS w) AS i"),
            6000,
        ),
        (format!("SELECT count(*) FROM ({more}) AS v WHERE t NOT IN (SELECT t FROM ({many}) AS w)"), 500),
        (format!("SELECT max(n) FROM (SELECT count(t) OVER () AS n FROM ({more}) AS w) AS c"), 6500),
    ] {
        let rows: i64 = client.query_one(&statement, &[]).await.expect(&statement).get(0);
        assert_eq!(rows, expected, "{statement}");
        assert_eq!(other.query_one("SELECT 1", &[]).await.expect("it lives").get::<_, i32>(0), 1);
    }
    // A sort spills.
    let sorted = format!("SELECT count(*) FROM (SELECT g FROM ({}) AS w ORDER BY t OFFSET 10) AS s", wide(20_000));
    let rows: i64 = client.query_one(&sorted, &[]).await.expect("it spills").get(0);
    assert_eq!(rows, 19_990);
    let peak = peak_bytes(program.id());
    println!("{} MiB resident at most", peak >> 20);
    assert!(peak < (256 + 256) << 20, "{} MiB resident at most", peak >> 20);
    program.stop();
}

/// A value of a sequence is reserved while the sequence is locked and the log is waited for: a session that waits for that lock
/// must not do so on a thread that the log's answer needs.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_sessions_draw_from_one_sequence_and_nobody_waits_for_ever() {
    const SESSIONS: usize = 24;
    const ROWS: usize = 25;
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start(directory.path());
    let client = program.connect().await;
    client.batch_execute("CREATE TABLE t (id serial PRIMARY KEY, a int); CREATE SEQUENCE q").await.expect("t and q");
    let sessions = (0..SESSIONS).map(|_| {
        let config = program.config();
        tokio::spawn(async move {
            let client = connect(&config).await;
            for row in 0..ROWS as i32 {
                client.execute("INSERT INTO t (a) VALUES ($1)", &[&row]).await.expect("inserted");
                client.batch_execute("SELECT nextval('q'); SELECT setval('q', 7)").await.expect("drawn and set");
            }
        })
    });
    let all = futures::future::try_join_all(sessions);
    tokio::time::timeout(Duration::from_secs(60), all).await.expect("nobody waits for ever").expect("all sessions end");
    let row = client.query_one("SELECT count(*), count(DISTINCT id) FROM t", &[]).await.expect("readable");
    assert_eq!((row.get(0), row.get(1)), ((SESSIONS * ROWS) as i64, (SESSIONS * ROWS) as i64));
    program.stop();
}

/// Behind a proxy every connection comes from the proxy's machine. Trusting that address trusts every client.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_proxy_says_whose_connection_it_is() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start_with(directory.path(), &["--proxy-protocol"]);
    // A client on loopback is trusted only if its connection to the proxy exists, and belongs to the server's user.
    let proxy = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let to_proxy = std::net::TcpStream::connect(proxy.local_addr().unwrap()).unwrap();
    let ports = [to_proxy.local_addr(), to_proxy.peer_addr()].map(|address| address.unwrap().port());
    let open = |client: [u8; 4]| {
        let mut raw = Raw::open(&program);
        let addresses = [&client[..], &[127, 0, 0, 1], ports.map(u16::to_be_bytes).as_flattened()].concat();
        raw.send(&[b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0c", &addresses[..]].concat());
        raw.send(&startup(196_608, b"user\0postgres\0database\0postgres\0\0"));
        raw
    };
    // AuthenticationSASL, AuthenticationOk, and an error for a client without a proxy.
    assert_eq!(open([203, 0, 113, 7]).read().map(|(kind, body)| (kind, body[3])), Some((b'R', 10)));
    let mut trusted = open([127, 0, 0, 1]);
    assert_eq!(trusted.read().map(|(kind, body)| (kind, body[3])), Some((b'R', 0)));
    trusted.message(b'Q', b"SELECT client_port FROM pg_stat_activity WHERE pid = pg_backend_pid()\0");
    assert_eq!(&trusted.read_until(b'D')[6..], ports[0].to_string().as_bytes());
    // psql asks for encryption first, in fewer bytes than a header has.
    let mut direct = Raw::open(&program);
    direct.send(&startup(80_877_103, b""));
    assert_eq!(direct.read().map(|(kind, _)| kind), Some(b'E'));
    let mut direct = Raw::open(&program);
    direct.send(&startup(196_608, b"user\0postgres\0database\0postgres\0\0"));
    assert_eq!(direct.read().map(|(kind, _)| kind), Some(b'E'));
    program.stop();
}

/// Certificates that `openssl` makes: a self-signed one for localhost.
fn certificate(directory: &std::path::Path, name: &str) -> [String; 2] {
    let path = |kind: &str| directory.join(format!("{name}.{kind}")).display().to_string();
    let certificate = path("crt");
    let key = path("key");
    let output = std::process::Command::new("openssl")
        .args(["req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-days", "2"])
        .args([
            "-subj",
            "/CN=localhost",
            "-addext",
            "subjectAltName=DNS:localhost",
            "-keyout",
            &key,
            "-out",
            &certificate,
        ])
        .output();
    crate::harness::tools::succeeded("openssl", output.expect("openssl is there, with PostgreSQL"));
    [certificate, key]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn connections_are_encrypted_and_servers_prove_who_they_are() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = directory.path();
    let [first, first_key] = certificate(path, "first");
    let [second, second_key] = certificate(path, "second");
    let password = path.join("password").display().to_string();
    std::fs::write(&password, crate::harness::PASSWORD).expect("the directory can be written");
    let tls = ["--tls-certificate", &first, "--tls-key", &first_key, "--require-tls"];
    let options = [&tls[..], &["--require-password", "--initial-password-file", &password]].concat();
    let program = Program::start_with(&path.join("data"), &options);
    let ask = |mode: &str, root: &str, binding: &str| {
        let connection =
            format!("host=localhost hostaddr=127.0.0.1 sslmode={mode} sslrootcert={root} channel_binding={binding}");
        crate::harness::tools::client_program("psql", program.address)
            .env_remove("PGHOST")
            .args(["-X", "-At", "-c", "SELECT length(repeat('x', 1000000))", &connection])
            .output()
            .expect("psql starts")
    };
    let told = |output: std::process::Output| {
        (output.status.success(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
    };
    assert_eq!(told(ask("verify-full", &first, "require")), (true, "1000000\n".to_owned()));
    assert_eq!(told(ask("require", "", "disable")), (true, "1000000\n".to_owned()));
    let (_, encrypted) = told(
        crate::harness::tools::client_program("psql", program.address)
            .env("PGSSLMODE", "require")
            .args(["-X", "-At", "-c", "SELECT ssl, version FROM pg_stat_ssl WHERE pid = pg_backend_pid()"])
            .output()
            .expect("psql starts"),
    );
    assert_eq!(encrypted, "t|TLSv1.3\n");
    let (entered, text) = told(ask("disable", "", "disable"));
    assert!(!entered && text.contains("must connect with TLS"), "{text}");
    let (entered, text) = told(ask("verify-full", &second, "prefer"));
    assert!(!entered && text.contains("certificate verify failed"), "{text}");

    // A new certificate, without a restart.
    std::fs::copy(&second, &first).expect("a copy");
    std::fs::copy(&second_key, &first_key).expect("a copy");
    crate::harness::cluster::signal(program.id(), libc::SIGHUP);
    let begun = Instant::now();
    while !ask("verify-full", &second, "require").status.success() {
        assert!(begun.elapsed() < Duration::from_secs(20), "the new certificate is not shown");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    program.stop();
}

#[test]
fn the_server_does_not_start_without_threads_for_all_connections() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let output = std::process::Command::new("timeout")
        .args([
            "60",
            "prlimit",
            "--nproc=4000",
            &crate::harness::binary(),
            "dev",
            "--max-connections=1800",
            "--data-dir",
        ])
        .arg(directory.path())
        .output()
        .expect("it runs");
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success());
    assert!(
        ["RLIMIT_NPROC", "pids.max"].iter().any(|limit| error.contains(limit)) && error.contains("--max-connections"),
        "{error}"
    );
}
