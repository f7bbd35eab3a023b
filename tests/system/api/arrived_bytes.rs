//! Tests that an object has the bytes that were written. Its digest was once taken from whatever the disk returned.

use std::fs::{self, File};
use std::io::{Cursor, IoSlice, Seek, SeekFrom, Write};
use std::os::unix::fs::FileExt;

use ringway::testing::TestCluster;
use ringway::{ChangeError, Content, Shard, Upload};

use support::chance::Chance;
use support::seeds::Seeds;
use support::wait::PATIENCE;

/// Puts a content, and returns the bytes of its object. Returns `None` if the put blames the disk.
fn stored(shard: &Shard, content: Result<Content, ChangeError>) -> Option<Vec<u8>> {
    match content.and_then(|content| shard.put("a", content).wait()) {
        Err(ChangeError::Disk { .. }) => return None,
        done => done.expect("committed"),
    };
    Some(shard.get("a").wait().expect("there").read(..).wait().expect("read"))
}

#[test]
fn any_ranges_of_an_upload_make_their_object_unless_one_of_their_bits_has_changed() {
    let cluster = TestCluster::new(1);
    let shard = cluster.shard(1).within(PATIENCE);
    for seed in Seeds::all_of(0..18) {
        let mut chance = Chance(seed);
        let size = if seed < 3 { 400_000 } else { chance.one_of(&[3, 9_000]) };
        let bytes = chance.bytes(1009).repeat(3 * size / 1009 + 1);
        let upload = Upload::begin(&shard).wait().expect("created");
        let mut parts = [0, 1, 2].map(|at| at * size..(at + 1) * size);
        for part in parts.clone() {
            let place = upload.reserve(size as u64).expect("open");
            let pieces = bytes[part].chunks(1 + chance.below(size)).map(<[u8]>::to_vec);
            upload.write(place.start, pieces).wait().expect("written");
        }
        match seed % 3 {
            0 => {}
            1 => parts.reverse(),
            _ => parts.fill_with(|| {
                let start = chance.below(3 * size);
                start..start + 1 + chance.below(3 * size - start)
            }),
        }
        let places = parts.clone().map(|part| part.start as u64..part.end as u64);
        let part = &parts[chance.below(3)];
        let at = part.start + chance.below(part.len());
        upload.as_file().write_all_at(&[bytes[at] ^ 1], at as u64).expect("written");
        assert!(stored(&shard, upload.content(&places).wait()).is_none());
        upload.as_file().write_all_at(&[bytes[at]], at as u64).expect("written");
        assert!(
            stored(&shard, upload.content(&places).wait()) == Some(parts.map(|part| &bytes[part]).concat())
        );
    }
}

#[test]
fn a_new_file_may_be_changed_by_its_writer_only() {
    let cluster = TestCluster::new(1);
    let shard = cluster.shard(1).within(PATIENCE);
    let written = || {
        let mut file = shard.create().wait().expect("created");
        file.write_all(b"a").expect("written");
        assert_eq!(file.write_vectored(&[IoSlice::new(b"b"), IoSlice::new(b"c")]).expect("written"), 2);
        file
    };
    let lost = written();
    for name in fs::read_dir(shard.directory().with_file_name(".ringway/checkpoints")).expect("it exists") {
        File::create(name.expect("listed").path()).expect("emptied");
    }
    assert_eq!(stored(&shard, Ok(lost.into())), None);
    let mut sought = written();
    sought.rewind().and_then(|()| sought.write_all(b"x")).expect("written");
    let lent = written();
    lent.as_file().write_all_at(b"y", 0).expect("written");
    for (file, bytes) in [(written(), b"abc"), (sought, b"xbc"), (lent, b"ybc")] {
        assert_eq!(stored(&shard, Ok(file.into())).expect("sound"), bytes);
    }
}

/// A seek ended the check of a new file, so an engine that patched a header could put rotten bytes on every node.
#[test]
fn a_new_file_with_any_seeks_makes_its_object_unless_one_of_its_bits_has_changed() {
    let cluster = TestCluster::new(1);
    let shard = cluster.shard(1).within(PATIENCE);
    let private = shard.directory().with_file_name(".ringway/checkpoints");
    for seed in Seeds::all_of(0..24) {
        let mut chance = Chance(seed / 2);
        let mut file = shard.create().wait().expect("created");
        let mut model = Cursor::new(Vec::new());
        let size = chance.one_of(&[9, 20_000]);
        for _ in 0..=chance.below(8) {
            // The place may be inside of the file, at its end, or beyond it.
            let to = SeekFrom::Start(chance.below(model.get_ref().len() + size) as u64);
            let count = 1 + chance.below(size);
            let bytes = chance.bytes(count);
            file.seek(to).and_then(|_| file.write_all(&bytes)).expect("written");
            model.seek(to).and_then(|_| model.write_all(&bytes)).expect("written");
        }
        let bytes = model.into_inner();
        let rots = seed % 2 == 1;
        for name in fs::read_dir(&private).expect("it exists").filter(|_| rots) {
            let at = chance.below(bytes.len());
            // The file of an earlier put may go meanwhile.
            let Ok(found) = File::options().write(true).open(name.expect("listed").path()) else { continue };
            found.write_all_at(&[bytes[at] ^ 1], at as u64).expect("written");
        }
        assert!(stored(&shard, Ok(file.into())) == (!rots).then_some(bytes), "seed {seed}");
    }
}
