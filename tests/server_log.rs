//! A server whose log and banner cannot be written works as usual.

use std::process::{Command, Stdio};

use crate::harness::cluster::{query, wait_for_answer};
use crate::harness::ports::{free_port, wait_for_listener};
use crate::harness::tier::Tier;

fn closed_pipe() -> Stdio {
    std::io::pipe().expect("a pipe").1.into()
}

fn full_disk() -> Stdio {
    std::fs::File::options().write(true).open("/dev/full").expect("Linux has it").into()
}

#[tokio::test]
async fn output_that_cannot_be_written_fails_no_statement() {
    for output in [closed_pipe, full_disk] {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let [listen, admin] = [free_port(), free_port()].map(|port| format!("127.0.0.1:{port}"));
        let mut command = Command::new(crate::harness::binary());
        command.args(["dev", "--listen", &listen, "--admin-listen", &admin, "--data-dir"]).arg(directory.path());
        command.env("ALLUVIUM_LOG", "debug").stdout(output()).stderr(output());
        let server = Tier::watched_at(command.spawn().expect("the program starts"), &admin);
        wait_for_listener(&admin).await;
        wait_for_answer(&server, "/healthz", "200 OK").await;
        let address = listen.parse().expect("an address");
        query(address, "CREATE TABLE t AS SELECT n FROM generate_series(1, 100) AS n");
        // Building columns is logged.
        assert!(query(address, "SET alluvium.columnar = force; SELECT sum(n) FROM t").ends_with("5050"));
        server.stop();
    }
}
