//! Logins that are under way when their compute stops.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

use crate::harness::gateway::{Site, open};
use crate::harness::{config, connect, wait_for};

/// A proxy for one client, which holds back one of the client's messages.
struct Delay {
    address: SocketAddr,
    is_holding: Receiver<()>,
    release: SyncSender<()>,
}

fn delay(server: SocketAddr, held_message: usize) -> Delay {
    let listener = TcpListener::bind("127.0.0.1:0").expect("the proxy works");
    let address = listener.local_addr().expect("the proxy works");
    let (hold, is_holding) = sync_channel(1);
    let (release, released) = sync_channel(1);
    std::thread::spawn(move || {
        let (mut client, _) = listener.accept().expect("the proxy works");
        let mut server = open(server);
        let mut answers = server.try_clone().expect("the proxy works");
        let mut to_client = client.try_clone().expect("the proxy works");
        std::thread::spawn(move || std::io::copy(&mut answers, &mut to_client));
        let mut buffer = [0; 4096];
        let mut messages = 0;
        while let Ok(length @ 1..) = client.read(&mut buffer) {
            // The start-up packet begins with its length, and the messages of SCRAM with their type.
            messages += usize::from(buffer[0] == b'p');
            if buffer[0] == b'p' && messages == held_message {
                hold.send(()).expect("the proxy works");
                released.recv().expect("the proxy works");
            }
            _ = server.write_all(&buffer[..length]);
        }
    });
    Delay { address, is_holding, release }
}

#[test]
fn a_login_survives_the_loss_of_its_compute_at_each_step() {
    let mut site = Site::start(2, "");
    site.await_standby();
    site.connect().text("CREATE ROLE guarded LOGIN PASSWORD 'right'");
    for fault in [|site: &mut Site| site.switch_over(), Site::crash] {
        let on_standby = config(site.reads).user("guarded").password("right").clone();
        wait_for("the role", || site.runtime.block_on(on_standby.connect(tokio_postgres::NoTls)).is_ok());
        let logins = [(site.writes, 1), (site.writes, 2), (site.reads, 2)].map(|(server, message)| {
            let delay = delay(server, message);
            let config = config(delay.address).user("guarded").password("right").clone();
            let login = site.runtime.spawn(async move { connect(&config).await.batch_execute("SELECT 1").await });
            delay.is_holding.recv().unwrap();
            (delay, login)
        });
        let wrong = delay(site.writes, 2);
        let guess = config(wrong.address).user("guarded").password("wrong").clone();
        let guess = site.runtime.spawn(async move { guess.connect(tokio_postgres::NoTls).await.map(drop) });
        wrong.is_holding.recv().unwrap();
        fault(&mut site);
        for (delay, login) in logins {
            delay.release.send(()).unwrap();
            site.runtime.block_on(login).unwrap().unwrap();
        }
        wrong.release.send(()).unwrap();
        assert_eq!(crate::harness::state(site.runtime.block_on(guess).unwrap()), "28P01");
    }
}
