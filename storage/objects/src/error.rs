//! Conversion of the errors of `object_store` to [`ObjectError`].

use alluvium_storage::object::ObjectError;

/// Converts the error of a read.
pub(crate) fn read_error(key: &str, error: object_store::Error) -> ObjectError {
    match error {
        object_store::Error::NotFound { .. } => ObjectError::NotFound { key: key.to_owned() },
        other => write_error(key, other),
    }
}

/// Converts the error of a listing. A prefix without objects gives an empty listing, so "not found" means that the
/// bucket is missing. The store is then unavailable, and callers must not conclude that an object is absent.
pub(crate) fn list_error(below: &str, error: object_store::Error) -> ObjectError {
    match error {
        object_store::Error::NotFound { .. } => {
            ObjectError::Transient { key: below.to_owned(), reason: without_markup(with_cause(&error)) }
        }
        other => write_error(below, other),
    }
}

/// Converts the error of a write.
pub(crate) fn write_error(key: &str, error: object_store::Error) -> ObjectError {
    use object_store::Error;
    let key = key.to_owned();
    let reason = without_markup(with_cause(&error));
    match error {
        Error::Generic { .. } | Error::JoinError { .. } => ObjectError::Transient { key, reason },
        Error::PermissionDenied { .. } | Error::Unauthenticated { .. } => {
            ObjectError::Permanent { key, is_denied: true, reason }
        }
        // A bucket or directory is missing, or a condition has failed.
        _ => ObjectError::Permanent { key, is_denied: false, reason },
    }
}

/// An error's text with that of its innermost cause, such as an invalid certificate, which the HTTP client leaves out.
pub(super) fn with_cause(error: &dyn std::error::Error) -> String {
    let text = error.to_string();
    match std::iter::successors(error.source(), |cause| (*cause).source()).last().map(ToString::to_string) {
        Some(cause) if !text.contains(&cause) => format!("{text}: {cause}"),
        _ => text,
    }
}

/// An error's text with the code and message of an S3 store in place of the XML or HTML document that it quotes.
fn without_markup(text: String) -> String {
    let Some(begin) = ["<?xml", "<Error", "<!DOCTYPE", "<html"].iter().filter_map(|start| text.find(start)).min()
    else {
        return text;
    };
    let element = |name: &str| Some(text[begin..].split_once(&format!("<{name}>"))?.1.split_once('<')?.0);
    let told = ["Code", "Message"].into_iter().filter_map(element);
    std::iter::once(text[..begin].trim_end_matches([' ', ':', '\n'])).chain(told).collect::<Vec<_>>().join(": ")
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_innermost_cause_is_named_once() {
        #[derive(Debug, thiserror::Error)]
        #[error("{0}")]
        struct Outer(&'static str, #[source] std::io::Error);
        for text in ["failed", "failed: unknown issuer"] {
            assert_eq!(
                super::with_cause(&Outer(text, std::io::Error::other("unknown issuer"))),
                "failed: unknown issuer"
            );
        }
    }

    #[test]
    fn documents_of_the_store_are_left_out() {
        let xml = "<?xml version=\"1.0\"?>\n<Error><Code>SlowDown</Code><Message>Wait.</Message><Key>k</Key></Error>";
        assert_eq!(super::without_markup(format!("status 503: {xml}")), "status 503: SlowDown: Wait.");
        assert_eq!(super::without_markup("status 502: <html><body>no</body></html>".to_owned()), "status 502");
        assert_eq!(super::without_markup("1 < 2".to_owned()), "1 < 2");
    }
}
