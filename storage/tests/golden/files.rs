//! Golden files, and the pages in them. The golden tests of `storage/layers` use this module too.

use alluvium_storage::Lsn;
use alluvium_storage::page::Page;
use alluvium_storage::record::RedoOp;
use alluvium_storage::record::redo::redo;

/// The bytes of a golden file, which are those written today. Thirty-two bytes a line; `* n` stands for n lines of zeros.
pub fn golden(name: &str, written: &[u8]) -> Vec<u8> {
    let path = path(name);
    if std::env::var_os("BLESS").is_some() && !path.exists() {
        std::fs::write(&path, to_hex(written)).expect("the file can be written");
    }
    let stored = stored(name);
    assert!(stored == written, "{name}: what is written today differs from the golden file");
    stored
}

/// The bytes of a golden file that is not written any more.
pub fn stored(name: &str) -> Vec<u8> {
    let path = path(name);
    let text = std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    from_hex(&text)
}

fn path(name: &str) -> std::path::PathBuf {
    std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden").join(format!("{name}.hex"))
}

fn to_hex(bytes: &[u8]) -> String {
    let mut text = String::new();
    let mut zeros = 0;
    for line in bytes.chunks(32) {
        if line == [0; 32] {
            zeros += 1;
            continue;
        }
        if zeros > 0 {
            text.push_str(&format!("* {zeros}\n"));
            zeros = 0;
        }
        text.extend(line.iter().map(|byte| format!("{byte:02x}")));
        text.push('\n');
    }
    if zeros > 0 {
        text.push_str(&format!("* {zeros}\n"));
    }
    text
}

fn from_hex(text: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    for line in text.lines() {
        match line.strip_prefix("* ") {
            Some(lines) => bytes.resize(bytes.len() + 32 * lines.parse::<usize>().expect("a number of lines"), 0),
            None => bytes.extend(
                (0..line.len()).step_by(2).map(|at| u8::from_str_radix(&line[at..at + 2], 16).expect("hexadecimal")),
            ),
        }
    }
    bytes
}

/// Asserts that `accepts` refuses every truncation and every single flipped bit of `bytes`.
pub fn refuses_damage(name: &str, bytes: &[u8], accepts: impl Fn(&[u8]) -> bool) {
    assert!(accepts(bytes), "{name}: the golden file itself");
    for length in 0..bytes.len() {
        assert!(!accepts(&bytes[..length]), "{name}: cut to {length} bytes");
    }
    let mut damaged = bytes.to_vec();
    for bit in 0..8 * bytes.len() {
        damaged[bit / 8] ^= 1 << (bit % 8);
        assert!(!accepts(&damaged), "{name}: bit {} of byte {} flipped", bit % 8, bit / 8);
        damaged[bit / 8] ^= 1 << (bit % 8);
    }
}

/// Returns the page that these operations make.
pub fn page(ops: &[RedoOp<'_>]) -> Box<Page> {
    let mut page = Page::unused();
    for op in ops {
        redo(&mut page, op).expect("the operation suits the page");
    }
    page.set_lsn(Lsn(0x0102_0304_0506));
    page
}
