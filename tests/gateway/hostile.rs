//! Clients that break the protocol, and a gateway without the right token.

use alluvium_protocol::gateway::GATEWAY_REQUEST;

use super::{assert_ended, stranger};
use crate::harness::conversation::frame;
use crate::harness::gateway::{Site, knock, open};
use crate::harness::raw::startup;
use crate::harness::tools::{forget_peak, peak_bytes, resident_bytes};

#[test]
fn a_gateway_with_a_wrong_token_opens_no_session() {
    let site = Site::start(1, "");
    let path = site.directory.path().join("wrong");
    std::fs::write(&path, "the-token-of-another-gateway").unwrap();
    let (_gateway, address) =
        site.another_gateway(&format!("--gateway-token-file {} --hold-timeout 1s", path.display()));
    assert_ended(&stranger(knock(address, "user\0postgres\0")).reply(), "57P03", "a gateway without routes");

    let mut impostor = stranger(open(site.primary().address("psql")));
    impostor.send(&startup(GATEWAY_REQUEST, b"the-token-of-another-gateway"));
    assert_ended(&impostor.reply(), "28000", "the port of a compute");
}

#[test]
fn malformed_frames_end_only_their_connection() {
    let site = Site::start(1, "");
    let mut bystander = site.connect();
    for packet in [&b"\0\0\0\x03"[..], b"\x7f\xff\xff\xff", b"GET / HTTP/1.1\r\n\r\n", &startup(3 << 16, b"user")] {
        let mut client = stranger(open(site.writes));
        client.send(packet);
        assert_ended(&client.reply(), "08P01", &packet.escape_ascii().to_string());
    }
    // These types include all that only a gateway or a compute may send.
    let foreign = (0..=u8::MAX).filter(|kind| !b"BCDEFHPQSXcdf".contains(kind)).map(|kind| frame(kind, &[0; 16]));
    for message in foreign.chain([b"Q\0\0\0\x03".to_vec(), b"Q\xff\xff\xff\xff".to_vec()]) {
        let mut session = site.connect();
        session.send(&message);
        assert_ended(&session.reply(), "08P01", &message.escape_ascii().to_string());
    }
    assert_eq!(bystander.text("SELECT 1"), "1");
}

#[test]
fn a_flood_before_authentication_displaces_its_oldest_connections() {
    let site = Site::start(1, "");
    let mut bystander = site.connect();
    bystander.text("CREATE ROLE guarded LOGIN PASSWORD 'right'");
    let before = resident_bytes(site.gateway.id());
    forget_peak(site.gateway.id());
    let mut oldest = stranger(knock(site.writes, "user\0guarded\0"));
    oldest.read_until(b"R");
    let mut silent: Vec<_> = (0..600).map(|_| stranger(open(site.writes))).collect();
    assert!(oldest.reply().is_closed && silent[0].reply().is_closed);

    let mut talkative = stranger(knock(site.writes, "user\0guarded\0"));
    talkative.read_until(b"R");
    talkative.send(&frame(b'p', &vec![b'x'; 100 << 20]));
    assert!(talkative.reply().is_closed);
    assert_eq!(site.connect().text("SELECT 1"), bystander.text("SELECT 1"));
    let growth = peak_bytes(site.gateway.id()).saturating_sub(before);
    assert!(growth < 50 << 20, "the gateway has grown by {growth} bytes");
}
