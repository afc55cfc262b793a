//! Files that people type: access rules, scripts, keys, certificates, tokens and passwords.

use std::io::{Error, ErrorKind, Read, Result};
use std::path::Path;

/// Returns the text of a file. The caller's message must name the file.
pub fn read(path: impl AsRef<Path>) -> Result<String> {
    read_within(std::fs::File::open(path)?, u64::MAX)
}

/// Returns the text of a source of at most `max_bytes`. It is UTF-8, unless a byte order mark declares UTF-16.
pub fn read_within(source: impl Read, max_bytes: u64) -> Result<String> {
    let mut bytes = Vec::new();
    if source.take(max_bytes.saturating_add(1)).read_to_end(&mut bytes)? as u64 > max_bytes {
        return Err(Error::new(ErrorKind::FileTooLarge, format!("it exceeds {max_bytes} bytes")));
    }
    let (text, encoding, is_malformed) = encoding_rs::UTF_8.decode(&bytes);
    if is_malformed {
        let line = text.lines().take_while(|line| !line.contains(char::REPLACEMENT_CHARACTER)).count() + 1;
        let message = format!("line {line} is not valid {}; save the file as plain text in UTF-8", encoding.name());
        return Err(Error::new(ErrorKind::InvalidData, message));
    }
    // Old Mac editors end each line with a carriage return alone.
    Ok(if text.contains('\n') { text.into_owned() } else { text.replace('\r', "\n") })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_gives_its_text_or_names_its_bad_line() {
        for saved in [&b"a\n\xc3\xa9"[..], b"a\r\xc3\xa9", b"\xef\xbb\xbfa\n\xc3\xa9", b"\xff\xfea\0\n\0\xe9\0"] {
            assert_eq!(read_within(saved, 8).unwrap(), "a\né");
        }
        assert!(read_within(&b"a\n\xe9"[..], 8).unwrap_err().to_string().starts_with("line 2 is not valid UTF-8"));
        assert_eq!(read_within(std::io::repeat(b'a'), 8).unwrap_err().kind(), ErrorKind::FileTooLarge);
    }
}
