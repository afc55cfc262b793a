//! The other users of the machine, who can neither read the files of `dev` nor use its ports without a password.

use std::fs::Permissions;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use super::admin;
use crate::harness::Program;
use crate::harness::log_nodes::LogNodes;
use crate::harness::raw::{Raw, startup};
use crate::harness::tools::succeeded;

const NOBODY: u32 = 65_534;

/// Connects with a socket that belongs to a user. Only root can choose another one.
fn connect_as(user: u32, address: SocketAddr) -> TcpStream {
    // SAFETY: the call takes no pointers, and changes only this thread's user for new files and sockets.
    let set_user = |user: u32| unsafe { libc::setfsuid(user) }.cast_unsigned();
    let own = set_user(user);
    let socket = TcpStream::connect(address);
    assert_eq!(set_user(own), user, "this test needs root");
    socket.expect("the port is open")
}

/// The first answer to a login, after `header`: `trusted`, `password`, or the text of an error.
fn login(socket: TcpStream, header: &[u8], role: &str) -> String {
    let mut raw = Raw(socket);
    raw.send(&[header, &startup(196_608, format!("user\0{role}\0database\0postgres\0\0").as_bytes())].concat());
    match raw.read().expect("the server answers") {
        (b'R', body) if body == [0; 4] => "trusted".to_owned(),
        (b'R', _) => "password".to_owned(),
        (_, body) => String::from_utf8_lossy(&body).into_owned(),
    }
}

/// The PROXY header for an IPv4 connection.
fn proxy_header(connection: &TcpStream) -> Vec<u8> {
    let ports = [connection.local_addr(), connection.peer_addr()]
        .map(|address| address.expect("the connection is open").port().to_be_bytes());
    [b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0c".as_slice(), &[127, 0, 0, 1, 127, 0, 0, 1], ports.as_flattened()].concat()
}

fn request(mut socket: TcpStream, line: &str, body: &str) -> String {
    let length = body.len();
    write!(socket, "{line} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n{body}")
        .expect("the connection is open");
    let mut answer = String::new();
    socket.read_to_string(&mut answer).expect("the connection is open");
    answer
}

#[test]
fn only_the_owner_is_trusted() {
    let directory = tempfile::tempdir().unwrap();
    let program = Program::start_with(directory.path(), &["--trusted-proxies", "127.0.0.1"]);
    let sql = |user: u32| connect_as(user, program.address);
    admin(program.address, "CREATE USER app", "");
    assert_eq!([login(sql(0), b"", "app"), login(sql(NOBODY), b"", "app")], ["trusted", "password"]);
    assert!(login(sql(NOBODY), b"", "postgres").contains("--initial-password-file"));

    // A proxy passes on the trust of its client only if both belong to the owner.
    let proxy = TcpListener::bind("127.0.0.1:0").unwrap();
    for (client, carrier, expected) in [(0, 0, "trusted"), (NOBODY, 0, "password"), (0, NOBODY, "password")] {
        let to_proxy = connect_as(client, proxy.local_addr().unwrap());
        assert_eq!(login(sql(carrier), &proxy_header(&to_proxy), "app"), expected, "{client} through {carrier}");
    }

    let api = |user: u32| connect_as(user, program.address_of("watch"));
    let query = r#"{"user": "postgres", "sql": "SELECT 6 * 7000"}"#;
    assert!(request(api(0), "POST /v1/clusters/dev/branches/main/sql", query).contains("42000"));
    for (line, body) in [
        ("POST /v1/clusters/dev/branches/main/sql", query),
        ("GET /v1/clusters/dev/branches", ""),
        ("GET /metrics", ""),
    ] {
        let answer = request(api(NOBODY), line, body);
        assert!(answer.starts_with("HTTP/1.1 401") && answer.contains("--tokens"), "{answer}");
    }
    assert!(request(api(NOBODY), "GET /healthz", "").starts_with("HTTP/1.1 200"));
}

#[test]
fn a_tier_without_a_token_admits_only_its_owner() {
    let directory = tempfile::tempdir().unwrap();
    let nodes = LogNodes::start(directory.path(), 1);
    let address = nodes.address(1).parse().unwrap();
    let is_answered = |user: u32| {
        let mut socket = connect_as(user, address);
        socket.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").unwrap();
        socket.read_exact(&mut [0]).is_ok()
    };
    assert_eq!([0, NOBODY].map(is_answered), [true, false]);
}

/// The paths at and below a directory on which its group or others have a right.
fn open_paths(directory: &Path) -> String {
    succeeded("find", Command::new("find").arg(directory).args(["-perm", "/077"]).output().expect("it starts"))
}

#[test]
fn files_are_private() {
    let root = tempfile::tempdir().unwrap();
    let [data, store, exports] = ["data", "store", "exports"].map(|name| root.path().join(name));
    for directory in [&data, &store, &exports] {
        std::fs::create_dir(directory).unwrap();
        std::fs::set_permissions(directory, Permissions::from_mode(0o755)).unwrap();
    }
    let url = format!("file://{}", store.display());
    let program = Program::start_with(&data, &["--store", &url, "--export-dir", exports.to_str().unwrap()]);
    admin(program.address, &format!("CREATE TABLE t AS SELECT 1; COPY t TO '{}/t.csv'", exports.display()), "");
    program.stop();
    assert_eq!([&data, &store, &exports].map(|directory| open_paths(directory)), ["", "", ""]);

    // A directory that is shared like /tmp stays as it is, and those in it are closed.
    succeeded("chmod", Command::new("chmod").args(["-R", "go+rX"]).args([&data, &store]).output().unwrap());
    for directory in [&data, &store] {
        std::fs::set_permissions(directory, Permissions::from_mode(0o1777)).unwrap();
    }
    Program::start_with(&data, &["--store", &url]).stop();
    let mode = |path: &Path| path.metadata().unwrap().permissions().mode() & 0o7777;
    assert_eq!([mode(&data), mode(&store)], [0o1777; 2]);
    for entry in [&data, &store].into_iter().flat_map(|directory| directory.read_dir().unwrap()) {
        let path = entry.unwrap().path();
        assert!(!path.is_dir() || mode(&path) == 0o700, "{path:?}");
    }
}
