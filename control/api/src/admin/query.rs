//! Query parameters, of which an unknown one is an error: a mistyped `validateOnly` must not change anything.

use utoipa::IntoParams;

use super::error::ErrorBody;

/// Parameters of requests that change something.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Query {
    pub(super) etag: Option<String>,
    pub(super) request_id: Option<String>,
    pub(super) validate_only: bool,
    pub(super) instance_id: Option<String>,
    pub(super) update_mask: Option<String>,
    pub(super) node: Option<String>,
    pub(super) branch_id: Option<String>,
    pub(super) restore_point_id: Option<String>,
    pub(super) purge: bool,
}

/// The common query parameters, for the OpenAPI document.
#[derive(IntoParams)]
#[into_params(parameter_in = Query)]
#[expect(dead_code, reason = "only the document is made of it")]
pub(super) struct Common {
    /// The instance's expected version. If it has changed, the response is 409.
    #[param(required = false)]
    etag: Option<String>,
    /// An idempotency key: a repeated request with the same key returns the same operation.
    #[param(rename = "requestId", required = false)]
    request_id: Option<String>,
    /// Validate the request without carrying it out.
    #[param(rename = "validateOnly", required = false)]
    validate_only: Option<bool>,
}

impl Query {
    /// Reads the part of an address behind `?`. `also` names parameters that the request has besides [`Common`].
    pub(super) fn parse(text: Option<&str>, also: &[&str]) -> Result<Query, ErrorBody> {
        let mut query = Query::default();
        for part in text.unwrap_or("").split('&').filter(|part| !part.is_empty()) {
            let (name, value) = part.split_once('=').unwrap_or((part, ""));
            let value =
                decoded(value).ok_or_else(|| ErrorBody::invalid(format!("{name}: {value:?} is not valid UTF-8")))?;
            match name {
                "etag" => query.etag = Some(value),
                "requestId" => query.request_id = Some(value),
                "validateOnly" => {
                    let flag = value.parse().map_err(|_| ErrorBody::invalid("validateOnly must be true or false"))?;
                    query.validate_only = flag;
                }
                "instanceId" if also.contains(&name) => query.instance_id = Some(value),
                "updateMask" if also.contains(&name) => query.update_mask = Some(value),
                "branchId" if also.contains(&name) => query.branch_id = Some(value),
                "restorePointId" if also.contains(&name) => query.restore_point_id = Some(value),
                "purge" if also.contains(&name) => {
                    query.purge = value.parse().map_err(|_| ErrorBody::invalid("purge must be true or false"))?;
                }
                "node" if also.contains(&name) => query.node = Some(value),
                _ => return Err(ErrorBody::invalid(format!("this request has no parameter {name:?}"))),
            }
        }
        Ok(query)
    }

    /// Parses the query string of a change that takes effect without an operation. Such a change accepts none of the
    /// [`Common`] parameters, unless `also` names `validateOnly`.
    pub(super) fn parse_immediate(text: Option<&str>, also: &[&str]) -> Result<Query, ErrorBody> {
        let query = Query::parse(text, also)?;
        let validates = query.validate_only && !also.contains(&"validateOnly");
        if query.etag.is_some() || query.request_id.is_some() || validates {
            return Err(ErrorBody::invalid("etag, requestId and validateOnly apply only to changes of instances"));
        }
        Ok(query)
    }
}

/// Text with `%2C` and `+` replaced by what they stand for.
pub(crate) fn decoded(text: &str) -> Option<String> {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.as_bytes();
    while let Some((first, after)) = rest.split_first() {
        rest = after;
        bytes.push(match first {
            b'+' => b' ',
            b'%' => {
                let digits = std::str::from_utf8(rest.get(..2)?).ok()?;
                rest = &rest[2..];
                u8::from_str_radix(digits, 16).ok()?
            }
            other => *other,
        });
    }
    String::from_utf8(bytes).ok()
}
