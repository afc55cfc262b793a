//! The files that end with their process, before and after their encryption is switched on. The switch is global, so this test has a
//! binary of its own.

use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use alluvium_objects::Scratch;
use alluvium_storage::encryption::local;
use alluvium_storage::spill::{BlockFile, SpillError, SpillSpace};
use alluvium_storage::testing::insecure_random;
use bytes::Bytes;

const MARKER: &[u8] = b"a row of a table";

/// The one file that is open in a directory.
fn open_file(directory: &Path) -> PathBuf {
    let mut open = std::fs::read_dir("/proc/self/fd").expect("Linux").flatten().map(|entry| entry.path());
    open.find(|path| path.read_link().is_ok_and(|name| name.starts_with(directory))).expect("a file is open")
}

fn has_marker(directory: &Path) -> bool {
    std::fs::read(open_file(directory)).expect("it is open").windows(MARKER.len()).any(|bytes| bytes == MARKER)
}

#[tokio::test]
async fn spills_and_scratch_objects_are_encrypted_once_that_is_enabled() {
    for is_encrypted in [false, true] {
        if is_encrypted {
            local::enable(insecure_random);
        }
        let spills = tempfile::tempdir().unwrap();
        let objects = tempfile::tempdir().unwrap();
        let file = BlockFile::new(&SpillSpace::unlimited(spills.path())).unwrap();
        let mut read = Vec::new();
        let blocks = [MARKER, b"", MARKER].map(|block| (block, file.append(block).unwrap()));
        for (block, place) in blocks {
            file.read(place, &mut read).unwrap();
            assert_eq!(read, block);
        }
        assert_eq!(has_marker(spills.path()), !is_encrypted);
        std::fs::File::options().write(true).open(open_file(spills.path())).unwrap().write_all_at(b"xx", 0).unwrap();
        assert!(matches!(file.read(blocks[0].1, &mut read), Err(SpillError::Damaged)));

        let scratch = Scratch::new(objects.path());
        scratch.store().put("layer", Bytes::from_static(MARKER)).await.unwrap();
        assert_eq!(scratch.store().get_range("layer", 2..5).await.unwrap(), "row");
        assert_eq!(has_marker(objects.path()), !is_encrypted);
    }
}
