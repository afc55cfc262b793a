//! Reads return the last write, with direct and with buffered I/O.

use alluvium_storage::testing::Random;

use super::*;

const FILE_BYTES: u64 = 300_000;

#[test]
fn writes_through_and_others_mix() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    for seed in 0..8 {
        let mut random = Random(seed);
        let mut end = 0;
        let disk = LocalDisk::open(directory.path()).expect("opens");
        let file = disk.create("file", FILE_BYTES).expect("there is room");
        let mut expected = vec![0u8; FILE_BYTES as usize];
        for round in 0..400 {
            // Mostly on from the last end, as a log; sometimes elsewhere; sometimes up to the very end of the file.
            let longest = if random.below(20) == 0 { 100_000 } else { 3_000 };
            let offset = if random.below(10) == 0 { random.below(FILE_BYTES) } else { end % FILE_BYTES };
            let length = random.below(longest).min(FILE_BYTES - offset);
            let bytes: Vec<u8> = (0..length).map(|at| (at + round) as u8 | 1).collect();
            if random.below(4) == 0 {
                file.write_at(offset, &bytes).expect("written");
            } else {
                file.write_through(offset, &bytes).expect("written");
            }
            end = offset + length;
            expected[offset as usize..end as usize].copy_from_slice(&bytes);
            let from = offset.saturating_sub(5_000);
            let mut found = vec![0; (FILE_BYTES.min(end + 5_000) - from) as usize];
            file.read_at(from, &mut found).expect("read");
            assert!(found == expected[from as usize..][..found.len()], "seed {seed}, round {round}: around {offset}");
        }
        assert_eq!(file.length_bytes().expect("known"), FILE_BYTES);
        drop((file, disk));
        let found = std::fs::read(directory.path().join("file")).expect("read");
        assert!(found == expected, "seed {seed}: the whole file");
    }
}

#[test]
fn long_writes_keep_the_bytes_around_them() {
    const PART: u64 = crate::disk::direct::PART_BYTES as u64;
    const LONG: u64 = LONG_WRITE_BYTES as u64;
    let directory = tempfile::tempdir().expect("a temporary directory");
    let disk = LocalDisk::open(directory.path()).expect("opens");
    let file = disk.create("file", 3 * PART + 100).expect("there is room");
    let mut expected = vec![0u8; 3 * PART as usize + 100];
    let mut random = Random(1);
    let writes = [0, 1, 4095, 4096]
        .into_iter()
        .flat_map(|offset| [LONG, PART - 1, PART, 2 * PART + 1].map(|length| (offset, length)));
    for (offset, length) in writes.chain([(2 * PART, PART + 100)]) {
        let mut write = |offset: u64, length: u64, is_through: bool| {
            let first = random.below(256) as usize;
            let bytes: Vec<u8> = (0..length as usize).map(|at| (first + at % 251) as u8).collect();
            if is_through { file.write_through(offset, &bytes) } else { file.write_at(offset, &bytes) }
                .expect("written");
            expected[offset as usize..][..bytes.len()].copy_from_slice(&bytes);
        };
        // Short writes leave dirty pages and a mirrored window in the blocks at both ends.
        write(offset.saturating_sub(1), 50, true);
        write(offset + length - 20, 20, false);
        write(offset, length, false);
        write(offset + 60, 5, true);
        assert!(std::fs::read(directory.path().join("file")).expect("read") == expected, "{length} bytes at {offset}");
    }
}

#[test]
fn only_a_file_without_a_name_is_released() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let disk = LocalDisk::open(directory.path()).expect("opens");
    let file = disk.create("file", RELEASE_STEP_BYTES + 4096).expect("there is room");
    std::fs::hard_link(directory.path().join("file"), directory.path().join("link")).expect("a link");
    for (name, left_bytes) in [("file", RELEASE_STEP_BYTES + 4096), ("link", 0)] {
        assert_eq!(file.has_other_names(), name == "file");
        disk.remove(name).expect("it is there");
        file.release();
        assert_eq!(file.length_bytes().expect("it is open"), left_bytes);
    }
}
