//! The S3 server's objects, and the operations on them.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::{Bytes, BytesMut};
use parking_lot::Mutex;

use super::http::{Answer, Request};

/// Whether conditions on a PUT mean anything.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Honesty {
    /// One of several racers wins.
    Honest,
    /// `If-None-Match` and `If-Match` are ignored.
    IgnoresConditions,
    /// `If-Match` is ignored.
    IgnoresMatch,
    /// Conditions are looked at a moment before the write: several racers may win.
    Racy,
    /// The same of `If-Match` only.
    RacyMatch,
    /// Honest; ETags of conditions are compared without quotes, as Ceph's gateway does.
    BareETags,
}

/// Entries of one page of a LIST: few, so that paging is met.
const LIST_PAGE: usize = 3;
/// LIST can lag behind by so many changes.
const REMEMBERED_LISTS: usize = 64;

/// The only entry of metadata that is kept.
const SIGNATURE: &str = "x-amz-meta-alluviumbranch";

#[derive(Clone)]
struct Object {
    bytes: Bytes,
    e_tag: String,
    /// The value of [`SIGNATURE`] in the PUT.
    signature: Option<String>,
}

#[derive(Default)]
struct Inner {
    objects: BTreeMap<String, Object>,
    uploads: HashMap<String, BTreeMap<u32, Bytes>>,
    /// Keys with their sizes after each of the last changes, oldest first.
    lists: VecDeque<BTreeMap<String, usize>>,
    lag: usize,
    next: u64,
}

impl Inner {
    fn number(&mut self) -> u64 {
        self.next += 1;
        self.next
    }

    fn changed(&mut self) {
        let list = self.objects.iter().map(|(key, object)| (key.clone(), object.bytes.len())).collect();
        self.lists.push_back(list);
        if self.lists.len() > REMEMBERED_LISTS {
            self.lists.pop_front();
        }
    }

    fn put(&mut self, key: &str, bytes: Bytes) -> String {
        let e_tag = format!("\"{:032x}\"", self.number());
        self.objects.insert(key.to_owned(), Object { bytes, e_tag: e_tag.clone(), signature: None });
        self.changed();
        e_tag
    }
}

/// Google's number of a version, which is never zero.
fn generation(e_tag: &str) -> String {
    u64::from_str_radix(e_tag.trim_matches('"'), 16).expect("our ETags are numbers").to_string()
}

/// An answer that names the version of an object.
fn versioned(status: u16, e_tag: String) -> Answer {
    Answer::new(status).header("x-goog-generation", generation(&e_tag)).header("ETag", e_tag)
}

/// All objects of all buckets, by `bucket/key`.
pub struct Contents {
    honesty: Honesty,
    /// Without it, every request but the one that makes it fails.
    has_bucket: AtomicBool,
    inner: Mutex<Inner>,
}

impl Contents {
    pub fn new(honesty: Honesty) -> Contents {
        Contents { honesty, has_bucket: AtomicBool::new(true), inner: Mutex::default() }
    }

    pub fn remove_bucket(&self) {
        self.has_bucket.store(false, Ordering::Relaxed);
    }

    pub fn let_lists_lag(&self, changes: usize) {
        assert!(changes < REMEMBERED_LISTS);
        self.inner.lock().lag = changes;
    }

    pub fn keys(&self) -> Vec<String> {
        self.inner.lock().objects.keys().cloned().collect()
    }

    pub fn put(&self, key: &str, bytes: Bytes) {
        self.inner.lock().put(key, bytes);
    }

    pub fn flip_bit(&self, key: &str, bit: usize) {
        let mut inner = self.inner.lock();
        let object = inner.objects.get_mut(key).expect("an object to damage");
        let mut bytes = object.bytes.to_vec();
        let place = bit / 8 % bytes.len();
        bytes[place] ^= 1 << (bit % 8);
        object.bytes = Bytes::from(bytes);
    }

    /// Whether a PUT's conditions hold.
    fn holds(&self, inner: &Inner, request: &Request) -> bool {
        let found = inner.objects.get(&request.path);
        let absent = !request.headers.contains_key("if-none-match") || found.is_none();
        let wanted = request.headers.get("if-match");
        let is_current = |found: &Object, wanted: &str| match self.honesty {
            Honesty::BareETags => found.e_tag.trim_matches('"') == wanted,
            _ => found.e_tag == wanted,
        };
        let matches = wanted.is_none_or(|wanted| found.is_some_and(|found| is_current(found, wanted)));
        let (absent, matches) = match request.headers.get("x-goog-if-generation-match").map(String::as_str) {
            None => (absent, matches),
            Some("0") => (found.is_none(), true),
            Some(wanted) => (true, found.is_some_and(|found| generation(&found.e_tag) == wanted)),
        };
        match self.honesty {
            Honesty::Honest | Honesty::BareETags | Honesty::Racy | Honesty::RacyMatch => absent && matches,
            Honesty::IgnoresMatch => absent,
            Honesty::IgnoresConditions => true,
        }
    }
}

/// Does what a request asks for.
pub async fn serve(contents: &Contents, request: &Request) -> Answer {
    let asks = |name: &str| request.query.contains_key(name);
    if !contents.has_bucket.load(Ordering::Relaxed) {
        let is_of_bucket = !request.path.trim_end_matches('/').contains('/');
        if request.method != "PUT" || !is_of_bucket {
            return Answer::error(404, "NoSuchBucket");
        }
        contents.has_bucket.store(true, Ordering::Relaxed);
        return Answer::new(200);
    }
    match request.method.as_str() {
        "PUT" if asks("uploadId") => put_part(contents, request),
        "PUT" => put(contents, request).await,
        "GET" if asks("list-type") => list(contents, request),
        "GET" if asks("restype") => list_blobs(contents, request),
        "GET" | "HEAD" => get(contents, request),
        "POST" if asks("delete") => delete_many(contents, request),
        "POST" if asks("uploads") => {
            let upload = format!("upload-{}", contents.inner.lock().number());
            contents.inner.lock().uploads.insert(upload.clone(), BTreeMap::new());
            Answer::new(200).xml(&format!(
                "<InitiateMultipartUploadResult><UploadId>{upload}</UploadId></InitiateMultipartUploadResult>"
            ))
        }
        "POST" if asks("uploadId") => complete(contents, request),
        "DELETE" if asks("uploadId") => {
            contents.inner.lock().uploads.remove(&request.query["uploadId"]);
            Answer::new(204)
        }
        "DELETE" => {
            let mut inner = contents.inner.lock();
            inner.objects.remove(&request.path);
            inner.changed();
            Answer::new(204)
        }
        _ => Answer::error(405, "MethodNotAllowed"),
    }
}

async fn put(contents: &Contents, request: &Request) -> Answer {
    let refused = Answer::error(412, "PreconditionFailed");
    let is_racy = match contents.honesty {
        Honesty::Racy => true,
        Honesty::RacyMatch => request.headers.contains_key("if-match"),
        _ => false,
    };
    if is_racy {
        if !contents.holds(&contents.inner.lock(), request) {
            return refused;
        }
        // Long enough for a second racer to arrive on a busy machine.
        tokio::time::sleep(std::time::Duration::from_millis(200)).await;
        let e_tag = contents.inner.lock().put(&request.path, request.body.clone());
        return versioned(200, e_tag);
    }
    let mut inner = contents.inner.lock();
    if !contents.holds(&inner, request) {
        return refused;
    }
    let e_tag = inner.put(&request.path, request.body.clone());
    inner.objects.get_mut(&request.path).expect("it was just put").signature = request.headers.get(SIGNATURE).cloned();
    versioned(200, e_tag)
}

fn get(contents: &Contents, request: &Request) -> Answer {
    let inner = contents.inner.lock();
    let Some(object) = inner.objects.get(&request.path) else { return Answer::error(404, "NoSuchKey") };
    let described = |status| {
        let mut answer = versioned(status, object.e_tag.clone());
        answer.headers.extend(object.signature.clone().map(|signature| (SIGNATURE, signature)));
        answer.header("Last-Modified", "Fri, 01 Jan 2027 00:00:00 GMT")
    };
    let total = object.bytes.len();
    let range = request.headers.get("range").and_then(|range| range.strip_prefix("bytes=")?.split_once('-'));
    let Some((from, to)) = range else { return described(200).body(object.bytes.clone()) };
    let from: usize = from.parse().expect("a number");
    let end = if to.is_empty() { total } else { to.parse::<usize>().expect("a number").saturating_add(1).min(total) };
    if from >= end {
        return Answer::error(416, "InvalidRange");
    }
    let told = format!("bytes {from}-{}/{total}", end - 1);
    described(206).header("Content-Range", told).body(object.bytes.slice(from..end))
}

fn list(contents: &Contents, request: &Request) -> Answer {
    let inner = contents.inner.lock();
    let bucket = format!("{}/", request.path.trim_end_matches('/'));
    let prefix = format!("{bucket}{}", request.query.get("prefix").map_or("", String::as_str));
    let seen = inner.lists.len().checked_sub(1 + inner.lag).map(|at| &inner.lists[at]);
    let after = request.query.get("continuation-token").cloned().unwrap_or_default();
    let found: Vec<_> = seen
        .into_iter()
        .flatten()
        .filter(|(key, _)| key.starts_with(&prefix) && **key > after)
        .take(LIST_PAGE + 1)
        .collect();
    let mut text = String::from("<ListBucketResult>");
    for (key, size) in found.iter().take(LIST_PAGE) {
        text += &format!(
            "<Contents><Key>{}</Key><Size>{size}</Size><LastModified>2027-01-01T00:00:00.000Z</LastModified></Contents>",
            &key[bucket.len()..]
        );
    }
    if found.len() > LIST_PAGE {
        text += &format!("<NextContinuationToken>{}</NextContinuationToken>", found[LIST_PAGE - 1].0);
    }
    Answer::new(200).xml(&(text + "</ListBucketResult>"))
}

/// Azure's form of LIST, in one page.
fn list_blobs(contents: &Contents, request: &Request) -> Answer {
    let container = format!("{}/", request.path.trim_end_matches('/'));
    let prefix = format!("{container}{}", request.query.get("prefix").map_or("", String::as_str));
    let mut text = String::from("<EnumerationResults><Blobs>");
    for (key, object) in contents.inner.lock().objects.iter().filter(|(key, _)| key.starts_with(&prefix)) {
        text += &format!(
            "<Blob><Name>{}</Name><Properties><Last-Modified>Fri, 01 Jan 2027 00:00:00 GMT</Last-Modified>
             <Content-Length>{}</Content-Length><Content-Type>text/plain</Content-Type></Properties></Blob>",
            &key[container.len()..],
            object.bytes.len()
        );
    }
    Answer::new(200).xml(&(text + "</Blobs></EnumerationResults>"))
}

fn delete_many(contents: &Contents, request: &Request) -> Answer {
    let bucket = request.path.trim_end_matches('/');
    let body = String::from_utf8_lossy(&request.body).into_owned();
    let mut inner = contents.inner.lock();
    let mut text = String::from("<DeleteResult>");
    for key in body.split("<Key>").skip(1).filter_map(|rest| rest.split("</Key>").next()) {
        inner.objects.remove(&format!("{bucket}/{key}"));
        text += &format!("<Deleted><Key>{key}</Key></Deleted>");
    }
    inner.changed();
    Answer::new(200).xml(&(text + "</DeleteResult>"))
}

fn put_part(contents: &Contents, request: &Request) -> Answer {
    let mut inner = contents.inner.lock();
    let part = request.query["partNumber"].parse().expect("a number");
    let Some(upload) = inner.uploads.get_mut(&request.query["uploadId"]) else {
        return Answer::error(404, "NoSuchUpload");
    };
    upload.insert(part, request.body.clone());
    Answer::new(200).header("ETag", format!("\"part-{part}\""))
}

fn complete(contents: &Contents, request: &Request) -> Answer {
    let mut inner = contents.inner.lock();
    let Some(parts) = inner.uploads.remove(&request.query["uploadId"]) else {
        return Answer::error(404, "NoSuchUpload");
    };
    let mut bytes = BytesMut::new();
    parts.values().for_each(|part| bytes.extend_from_slice(part));
    let e_tag = inner.put(&request.path, bytes.freeze());
    Answer::new(200)
        .xml(&format!("<CompleteMultipartUploadResult><ETag>{e_tag}</ETag></CompleteMultipartUploadResult>"))
}
