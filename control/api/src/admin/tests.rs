//! Tests of tokens and parameters, without a cluster. The API itself is tried on processes, in the program's tests.

use axum::http::{HeaderMap, HeaderValue, header};

use super::query::Query;
use super::*;

fn headers(name: header::HeaderName, value: &str) -> HeaderMap {
    HeaderMap::from_iter([(name, HeaderValue::from_bytes(value.as_bytes()).expect("a header"))])
}

#[test]
fn tokens_are_known_by_their_hashes() {
    use sha2::{Digest, Sha256};
    let line = |scope: &str, token: &str| {
        let digits: String = Sha256::digest(token).iter().map(|byte| format!("{byte:02x}")).collect();
        format!("{scope} {digits} somebody\n")
    };
    let text = format!("# people\n\n{}{}", line("read", "look"), line("operate", "work"));
    let access = Access::parse(&text).expect("two tokens");
    let code =
        |value: &str, needed| access.check(&headers(header::AUTHORIZATION, value), needed).map_err(|error| error.code);
    assert_eq!(code("Bearer look", Scope::Read), Ok(()));
    assert_eq!(code("bearer work", Scope::Operate), Ok(()));
    assert_eq!(code("Bearer look", Scope::Operate), Err(403));
    let actor = access.actor(&headers(header::AUTHORIZATION, "Bearer work"), [10, 0, 0, 7].into());
    assert_eq!(actor.to_string(), "10.0.0.7 with the token somebody");
    for wrong in ["Bearer other", "Basic work", "work", ""] {
        assert_eq!(code(wrong, Scope::Read), Err(401), "{wrong:?}");
    }
    assert_eq!(access.check(&HeaderMap::new(), Scope::Read).map_err(|error| error.code), Err(401));
    for wrong in ["", "write abc", "read abc", &format!("read {}", "x".repeat(64))] {
        assert!(Access::parse(wrong).is_err(), "{wrong:?}");
    }
}

#[test]
fn without_tokens_other_sites_may_not_call() {
    let check = |host: &str, origin: Option<&str>| {
        let mut headers = headers(header::HOST, host);
        if let Some(origin) = origin {
            headers.insert(header::ORIGIN, HeaderValue::from_bytes(origin.as_bytes()).expect("a header"));
        }
        Access::Open.check(&headers, Scope::Operate).is_ok()
    };
    assert!(check("127.0.0.1:8432", None) && check("localhost:8432", Some("http://localhost:8432")));
    assert!(check("[::1]:8432", None) && check("localhost", None));
    assert!(!check("127.0.0.1:8432", Some("http://example.com")));
    assert!(!check("example.com:8432", Some("http://example.com:8432")));
    assert!(!check("é.example.com", None) && !check("localhost", Some("http://é.example.com")));
    for (site, is_served) in [("same-origin", true), ("none", true), ("same-site", false), ("cross-site", false)] {
        let headers = headers(header::HeaderName::from_static("sec-fetch-site"), site);
        assert_eq!(Access::Open.check(&headers, Scope::Read).is_ok(), is_served, "{site}");
    }
}

#[test]
fn parameters_that_a_request_does_not_have_are_refused() {
    let parsed = Query::parse(Some("requestId=a%2Db&validateOnly=true&instanceId=x+y"), &["instanceId"]);
    let parsed = parsed.expect("all are known");
    assert_eq!((parsed.request_id.as_deref(), parsed.instance_id.as_deref()), (Some("a-b"), Some("x y")));
    assert!(parsed.validate_only);
    for wrong in ["validateonly=true", "validateOnly=yes", "instanceId=x", "etag=%2", "etag=%zz", "etag=%FF"] {
        assert_eq!(Query::parse(Some(wrong), &[]).map_err(|error| error.code), Err(400), "{wrong}");
    }
}

#[test]
fn the_document_names_every_route() {
    let document = serde_json::to_value(document()).expect("it is JSON");
    let paths = document["paths"].as_object().expect("paths");
    let found: usize = paths.values().map(|verbs| verbs.as_object().map_or(0, |verbs| verbs.len())).sum();
    assert_eq!(found, 91);
    let scaling = &paths["/v1/clusters/{cluster}/instances/{instance}"]["patch"];
    assert!(scaling["parameters"].to_string().contains("updateMask"), "{scaling}");
}
