//! The bytes of each message, and the rejection of damaged ones.

use alluvium_base::error::Result;
use alluvium_storage::ids::Lsn;

use super::*;

/// Checks that `bytes` survive a round trip, and that damaged copies either do so too or fail with 08P01.
#[track_caller]
fn check(bytes: &[u8], recode: impl Fn(&[u8], &mut Vec<u8>) -> Result<()>) {
    let is_accepted = |bytes: &[u8]| {
        let mut out = Vec::new();
        let result = recode(bytes, &mut out);
        match &result {
            Ok(()) => assert_eq!(out, bytes),
            Err(error) => assert_eq!(error.code(), "08P01"),
        }
        result.is_ok()
    };
    assert!(is_accepted(bytes));
    assert!(!is_accepted(&[bytes, b"\0"].concat()));
    for at in 0..bytes.len() {
        assert!(!is_accepted(&bytes[..at]));
        let mut damaged = bytes.to_vec();
        for byte in 0..=u8::MAX {
            damaged[at] = byte;
            is_accepted(&damaged);
        }
    }
}

#[test]
fn messages_have_postgresqls_bytes() {
    let columns = vec![Column { is_key: true, name: "a", type_oid: 23, type_modifier: -1 }];
    let relation = Relation { oid: 7, schema: "s", name: "t", identity: ReplicaIdentity::Default, columns };
    let key = OldRow::Key(vec![Value::Binary(b"x")]);
    let cases: [(&[u8], Message<'_>); 11] = [
        (b"B\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\x02\0\0\0\x03", Message::Begin { commit_lsn: Lsn(1), time_us: 2, xid: 3 }),
        (
            b"C\0\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\x03",
            Message::Commit { commit_lsn: Lsn(1), end_lsn: Lsn(2), time_us: 3 },
        ),
        (b"O\0\0\0\0\0\0\0\x01o\0", Message::Origin { commit_lsn: Lsn(1), name: "o" }),
        (b"R\0\0\0\x07s\0t\0d\0\x01\x01a\0\0\0\0\x17\xff\xff\xff\xff", Message::Relation(relation)),
        (b"Y\0\0\0\x07\0t\0", Message::Type { oid: 7, schema: "", name: "t" }),
        (
            b"I\0\0\0\x07N\0\x02nt\0\0\0\x01x",
            Message::Insert { relation: 7, new: vec![Value::Null, Value::Text(b"x")] },
        ),
        (b"U\0\0\0\x07N\0\x01u", Message::Update { relation: 7, old: None, new: vec![Value::Unchanged] }),
        (b"U\0\0\0\x07K\0\x01b\0\0\0\x01xN\0\0", Message::Update { relation: 7, old: Some(key), new: vec![] }),
        (b"D\0\0\0\x07O\0\x01n", Message::Delete { relation: 7, old: OldRow::Full(vec![Value::Null]) }),
        (
            b"T\0\0\0\x01\x02\0\0\0\x07",
            Message::Truncate { relations: vec![7], cascade: false, restart_identity: true },
        ),
        (
            b"M\x01\0\0\0\0\0\0\0\x01p\0\0\0\0\x01x",
            Message::Logical { transactional: true, lsn: Lsn(1), prefix: "p", content: b"x" },
        ),
    ];
    for (bytes, message) in cases {
        assert_eq!(Message::decode(bytes).unwrap(), message);
        check(bytes, |bytes, out| Message::decode(bytes).map(|message| message.encode(out)));
    }
}

#[test]
fn frames_have_postgresqls_bytes() {
    let frame = |tag: u8, numbers: u64, last: &[u8]| -> Vec<u8> {
        [tag].into_iter().chain((1..=numbers).flat_map(u64::to_be_bytes)).chain(last.iter().copied()).collect()
    };
    let data = SenderFrame::Data { start: Lsn(1), end: Lsn(2), time_us: 3, payload: b"x" };
    let mut encoded = Vec::new();
    data.encode(&mut encoded);
    assert_eq!(encoded, frame(b'w', 3, b"x"));
    assert_eq!(SenderFrame::decode(&encoded).unwrap(), data);

    let keepalive = SenderFrame::Keepalive { end: Lsn(1), time_us: 2, reply_requested: true };
    assert_eq!(SenderFrame::decode(&frame(b'k', 2, &[1])).unwrap(), keepalive);
    check(&frame(b'k', 2, &[1]), |bytes, out| SenderFrame::decode(bytes).map(|frame| frame.encode(out)));

    let status = StatusUpdate { written: Lsn(1), flushed: Lsn(2), applied: Lsn(3), time_us: 4, reply_requested: false };
    assert_eq!(ReceiverFrame::decode(&frame(b'r', 4, &[0])).unwrap(), ReceiverFrame::Status(status));
    for bytes in [frame(b'r', 4, &[0]), frame(b'h', 3, &[])] {
        check(&bytes, |bytes, out| ReceiverFrame::decode(bytes).map(|frame| frame.encode(out)));
    }
}
