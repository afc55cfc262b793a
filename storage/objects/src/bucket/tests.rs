//! Addresses and credentials of buckets.

use super::*;

const AMAZON: &str = "[default]\naws_access_key_id = id\naws_secret_access_key = hush";
const GOOGLE: &str = r#"{"private_key": "hush", "private_key_id": "", "client_email": "", "disable_oauth": true}"#;
const AZURE: &str = "DefaultEndpointsProtocol=https;AccountName=shop;AccountKey=hushAA==\n";

fn bucket(url: &str, credentials: Option<&str>) -> Bucket {
    let endpoint = Some("http://127.0.0.1:1".to_owned());
    Bucket { url: url.to_owned(), endpoint, region: None, credentials: credentials.map(str::to_owned) }
}

#[test]
fn a_foreign_bucket_opens_only_with_its_own_credentials() {
    for (url, good) in [("s3://b/in/", AMAZON), ("gs://b/in", GOOGLE), ("az://b/in", AZURE)] {
        let store = bucket(url, Some(good)).open_foreign(RetryPolicy::none()).unwrap();
        assert_eq!(store.path("a").unwrap().to_string(), "in/a");
        assert!(store.path("../a").is_err());
        assert!(!format!("{:?}", bucket(url, Some(good))).contains("hush"));
        for bad in [None, Some(""), Some("\"hush\""), Some("{}"), Some("AccountName=a;AccountKey=hush!")] {
            let reason = bucket(url, bad).open_foreign(RetryPolicy::none()).unwrap_err().to_string();
            assert!(!reason.contains("hush"), "{reason}");
        }
    }
}

#[test]
fn a_url_names_a_bucket_and_holds_no_secret() {
    for url in ["file:///etc", "memory://", "s3://", "s3://a b", "s3://b/../c", "s3://id:hush@b", "s3://b/c?sig=hush"] {
        let reason = bucket(url, Some(AMAZON)).open_foreign(RetryPolicy::none()).unwrap_err().to_string();
        assert!(!reason.contains("hush"), "{reason}");
    }
}

#[test]
fn only_the_invalid_parts_of_listed_names_are_replaced() {
    let document = |name: &str| format!("<Prefix>//</Prefix><Key>{name}</Key>\n<Key>b</Key>");
    for (name, valid) in
        [("a/é &amp;#1;&#39;/", "a/é &amp;#1;&#39;/"), ("/a//../b//", "?/a/?/?../b/?/"), ("a\t&#x1F;&#10;b", "a???b")]
    {
        assert_eq!(listing::with_valid_names(&document(name), "<Key>").replace('\u{fffd}', "?"), document(valid));
    }
}
