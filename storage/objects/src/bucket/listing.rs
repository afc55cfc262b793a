//! Listings of buckets in which other programs choose the names.
//!
//! `object_store` fails a whole listing for one name that is no valid path, such as `a//b`, and cannot read such an object. This layer
//! of its HTTP client puts U+FFFD in place of the offending parts. The object is then listed, and a read does not find it.

use async_trait::async_trait;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService, ReqwestConnector,
};

const REPLACEMENT: &str = "\u{fffd}";

/// An HTTP client layer that replaces the invalid parts of object names in listings with U+FFFD. `object_store` would
/// otherwise fail the whole listing.
#[derive(Debug)]
pub(crate) struct LenientListings;

impl HttpConnector for LenientListings {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(Service(ReqwestConnector::default().connect(options)?)))
    }
}

#[derive(Debug)]
struct Service(HttpClient);

#[async_trait]
impl HttpService for Service {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let tag: Option<&'static str> =
            request.uri().query().unwrap_or_default().split('&').find_map(|pair| match pair {
                "list-type=2" => Some("<Key>"),
                "comp=list" => Some("<Name>"),
                _ => None,
            });
        let response = self.0.execute(request).await?;
        let Some(tag) = tag else { return Ok(response) };
        let (head, body) = response.into_parts();
        let body = body.bytes().await?;
        Ok(HttpResponse::from_parts(head, with_valid_names(&String::from_utf8_lossy(&body), tag).into()))
    }
}

/// An XML document in which the text after each `tag` is a valid path.
pub(super) fn with_valid_names(document: &str, tag: &str) -> String {
    let mut pieces = document.split(tag);
    let mut valid = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let (name, rest) = piece.split_at(piece.find('<').unwrap_or(piece.len()));
        // A final slash marks a directory.
        let (name, slash) = name.strip_suffix('/').map_or((name, ""), |name| (name, "/"));
        let name = name.split('/').map(valid_part).collect::<Vec<_>>().join("/");
        valid.extend([tag, name.as_str(), slash, rest]);
    }
    valid
}

fn valid_part(part: &str) -> String {
    if matches!(part, "" | "." | "..") {
        return format!("{REPLACEMENT}{part}");
    }
    let is_control = |number: &str| {
        let (digits, radix) = number.strip_prefix('x').map_or((number, 10), |digits| (digits, 16));
        u8::from_str_radix(digits, radix).is_ok_and(|code| code.is_ascii_control())
    };
    let mut pieces = part.split("&#");
    let mut valid = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        match piece.split_once(';') {
            Some((number, rest)) if is_control(number) => valid.extend([REPLACEMENT, rest]),
            _ => valid.extend(["&#", piece]),
        }
    }
    valid.replace(|character: char| character.is_ascii_control(), REPLACEMENT)
}
