//! Checks that a write through a mapping arrives, also on file systems that do not keep their pages themselves.

use std::fs::{self, File};

use super::rig::Rig;
use crate::disk::Disk;
use support::binary::{same, succeeded, write};

/// Writes to a page that was dirty when its file was hashed. Without a flush, such a write changes no time.
fn a_second_write_arrives(rig: &Rig) {
    write(&rig.source, "data", &[0; 65536]);
    let file = File::options().read(true).write(true).open(rig.source.join("data")).expect("it exists");
    #[expect(unsafe_code, reason = "the test is about a mapping")]
    // SAFETY: nothing else changes the file.
    let mut mapping = unsafe { memmap2::MmapMut::map_mut(&file) }.expect("mapped");
    mapping[40_000] = 1;
    let (_server, address) = rig.serve();
    // A pull that gets the file flushes it by its direct read. One that finds the same content only has it hashed.
    for value in [1, 1, 2, 2, 3] {
        mapping[40_000] = value;
        succeeded(&rig.pull(address, &[]));
        assert_eq!(fs::read(rig.dest.join("data")).expect("pulled")[40_000], value);
    }
    same(&rig.source, &rig.dest);
}

/// Regression test: the flush did not reach the pages, and the pull succeeded with the old content.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_write_through_a_mapping_arrives_from_an_overlayfs() {
    for options in ["", ",volatile"] {
        let rig = Rig::new();
        let Some(_overlay) = Disk::overlay(&rig.source, &rig.dir.path().join("layers"), options) else {
            return;
        };
        a_second_write_arrives(&rig);
        let cache = fs::read(rig.dir.path().join("cache/digests")).expect("written");
        assert!(cache.starts_with(b"RWYDGST3"), "the digests of earlier builds are not used here");
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_write_through_a_mapping_arrives_from_an_overlayfs_in_memory() {
    let rig = Rig::new();
    let layers = rig.dir.path().join("layers");
    let Some(_memory) = Disk::in_memory(&layers, 1024, 100) else { return };
    let Some(_overlay) = Disk::overlay(&rig.source, &layers, "") else { return };
    a_second_write_arrives(&rig);
}

#[test]
fn a_write_through_a_mapping_arrives_from_fuse() {
    let rig = Rig::new();
    let Some(_fuse) = Disk::through_fuse(&rig.source, &rig.dir.path().join("below")) else { return };
    a_second_write_arrives(&rig);
    let cache = fs::read(rig.dir.path().join("cache/digests")).expect("written");
    assert_eq!(cache.len(), 12, "the cache has its magic and its checksum, and no digest");
}
