//! A client whose encoding is SJIS. The second byte of `表` is that of a backslash.

use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};

use super::client::message;
use super::connect;

/// The text in SJIS.
fn sjis(text: &str) -> Vec<u8> {
    text.split('表').map(str::as_bytes).collect::<Vec<_>>().join(&b"\x95\x5C"[..])
}

fn query(text: &str) -> Vec<u8> {
    message(b'Q', &[&sjis(text), b"\0"])
}

/// Sends messages, and checks that the answers up to ReadyForQuery have each text in a message of the given type.
async fn check(client: &mut DuplexStream, messages: &[Vec<u8>], expected: &[(u8, &str)]) {
    client.write_all(&messages.concat()).await.expect("it is sent");
    let mut answers: Vec<(u8, Vec<u8>)> = Vec::new();
    while answers.last().is_none_or(|(kind, _)| *kind != b'Z') {
        let kind = client.read_u8().await.expect("a type");
        let mut body = vec![0; client.read_u32().await.expect("a length") as usize - 4];
        client.read_exact(&mut body).await.expect("a body");
        answers.push((kind, body));
    }
    let shown: Vec<_> =
        answers.iter().map(|(kind, body)| format!("{} {}", *kind as char, body.escape_ascii())).collect();
    for (kind, text) in expected {
        let text = sjis(text);
        let has = |(own, body): &(u8, Vec<u8>)| own == kind && body.windows(text.len()).any(|part| part == text);
        assert!(answers.iter().any(has), "no {} in {shown:#?}", text.escape_ascii());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn text_is_converted_wherever_it_crosses_the_wire() {
    let (mut client, _, _temporary) = connect().await;
    let client = &mut client;
    check(client, &[query("SET client_encoding = 'Shift_JIS'")], &[(b'S', "SJIS")]).await;
    let select = r#"SELECT E'表' || ascii('表') AS "表""#;
    check(client, &[query(select)], &[(b'T', "表\0"), (b'D', "表34920")]).await;
    check(client, &[query("SELECT '表'::int")], &[(b'E', "\"表\"")]).await;
    check(client, &[query("LISTEN \"表\"; NOTIFY \"表\", 'a表'")], &[(b'A', "表\0a表\0")]).await;
    check(client, &[query("SELECT chr(233)")], &[(b'E', "22P05")]).await;
    check(client, &[query(r#"SELECT 1 AS U&"\00e9""#)], &[(b'E', "22P05")]).await;
    check(client, &[message(b'Q', &[b"SELECT '\x95'\0"])], &[(b'E', "22021")]).await;

    let define = "CREATE EXTENSION hstore; CREATE EXTENSION ltree; CREATE TYPE e AS ENUM ('表'); CREATE TABLE t (a text, b text)";
    check(client, &[query(define)], &[(b'C', "CREATE TABLE")]).await;
    let hstore = "\0\0\0\x01\0\0\0\x02表\0\0\0\x02表";
    for (data_type, value, shown, answer) in [
        ("e", "表", "表", (b'D', "\x02表")),
        ("jsonb", "\x01[\"表\"]", "[\"表\"]", (b'D', "\x01[\"表\"]")),
        ("jsonpath", "\x01$.\"表\"", "$.\"表\"", (b'D', "\x01$.\"表\"")),
        ("hstore", hstore, "表=>表", (b'D', hstore)),
        ("ltree", "\x01a.表", "a.表", (b'D', "\x01a.表")),
    ] {
        let text = format!("SELECT $1::{data_type} WHERE $1::{data_type}::text = '{shown}'::{data_type}::text");
        let value = sjis(value);
        let bind =
            message(b'B', &[b"\0\0\0\x01\0\x01\0\x01", &(value.len() as u32).to_be_bytes(), &value, b"\0\x01\0\x01"]);
        let parse = message(b'P', &[b"\0", &sjis(&text), b"\0\0\0"]);
        check(client, &[parse, bind, message(b'E', &[&[0; 5]]), message(b'S', &[])], &[answer]).await;
    }
    for (value, answer) in
        [("ARRAY[('表'::e, '表'::text)]", (b'D', "\x02表\0\0\0\x19\0\0\0\x02表")), ("'表'::tsvector", (b'E', "0A000"))]
    {
        check(
            client,
            &[query(&format!("DECLARE c BINARY CURSOR WITH HOLD FOR SELECT {value}; FETCH c; CLOSE c"))],
            &[answer],
        )
        .await;
    }

    // A message ends within a character.
    let data = |bytes: &[u8]| message(b'd', &[bytes]);
    let copy = |parts: [&[u8]; 2]| [query("COPY t FROM STDIN"), data(parts[0]), data(parts[1]), message(b'c', &[])];
    check(client, &copy([b"\x95", b"\x5C\tn\x95\x5C\n"]), &[(b'C', "COPY 1")]).await;
    check(client, &[query("COPY (SELECT *, ascii(a) FROM t) TO STDOUT")], &[(b'd', "表\tn表\t34920\n")]).await;
    check(client, &copy([b"a\tb\nc\t\x95", b"\n"]), &[(b'E', "22021"), (b'E', "line 2")]).await;
    check(client, &copy([b"a\tb\n", b"c\t\x95"]), &[(b'E', "22021"), (b'E', "line 2")]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pipeline_follows_every_change_of_the_encoding() {
    let (mut client, _, _temporary) = connect().await;
    let run = |text: &[u8]| {
        [message(b'P', &[b"\0", text, b"\0\0\0"]), message(b'B', &[&[0; 8]]), message(b'E', &[&[0; 5]])].concat()
    };
    let select = "SELECT ascii('表')";
    let sync = message(b'S', &[]);
    let to_sjis = run(b"SELECT set_config('client_encoding', 'SJIS', false)");
    check(&mut client, &[to_sjis, run(&sjis(select)), sync.clone()], &[(b'D', "34920")]).await;
    check(&mut client, &[run(b"DISCARD ALL"), run(select.as_bytes()), sync], &[(b'D', "34920")]).await;
}
