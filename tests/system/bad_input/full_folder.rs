//! Tests a folder of pins whose index is full. A node with five million files on ext4 committed further registrations,
//! and then tried for ever to pin their files.

use std::fs::{self, File};
use std::io::{ErrorKind, Read};

use ringway::internal::BOOTSTRAP_TIMEOUT;
use ringway::{Change, ChangeOptions, ClusterId, Durability, Engine, NodeId, ShardId};

use crate::disk::Disk;
use support::ports;
use support::wait::PATIENCE;

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_whose_pins_fill_their_folder_keeps_what_it_took_and_refuses_more_with_the_reason() {
    let dir = tempfile::tempdir().expect("a directory");
    // A small disk has blocks of 1 KiB, and so a small index.
    let Some(_disk) = Disk::mount(dir.path(), 400) else { return };
    let address = ports::address();
    let open = || {
        ports::until_free(address);
        let builder = Engine::builder().cluster(ClusterId([7; 16])).root(dir.path().join("node")).shards(1);
        let builder = builder.node(NodeId(1), address).member(NodeId(1), address);
        builder
            .secret("00112233445566778899aabbccddeeff00112233445566778899aabbccddeeff")
            .open()
            .expect("it opens")
    };
    let engine = open();
    engine.admin().bootstrap_within(BOOTSTRAP_TIMEOUT).wait().expect("it is founded");
    let shard = engine.shard(ShardId(0)).expect("there is one");
    let register = |path: &str| {
        fs::write(shard.directory().join(path), path).expect("written");
        File::open(shard.directory().join(path)).and_then(|file| file.sync_data()).expect("flushed");
        let options = ChangeOptions::durable(Durability::Landed(1)).within(PATIENCE);
        shard.batch(vec![Change::register(path)], options).wait()
    };
    register("first").expect("there is room");

    let (pins, filler) = (shard.directory().with_file_name(".ringway/pins"), dir.path().join("filler"));
    let mut refusals = 0;
    for number in 0..300_000 {
        if number % 50_000 == 0 {
            // A file has at most 65,000 names.
            let _none_yet = fs::remove_file(&filler);
            fs::write(&filler, "").expect("written");
        }
        match fs::hard_link(&filler, pins.join(format!("{number:090}"))) {
            Err(error) if error.kind() == ErrorKind::StorageFull => refusals += 1,
            done => done.expect("linked"),
        }
        if refusals == 10_000 {
            break;
        }
    }
    if refusals == 0 {
        return support::skip("an ext4 whose folders have a small index");
    }

    let mut taken = vec!["first".to_owned()];
    let refused = (0..2000).map(|number| number.to_string()).find_map(|path| match register(&path) {
        Ok(done) => {
            assert!(done.reached, "{path} is committed and not pinned");
            taken.push(path);
            None
        }
        Err(error) => Some(error.to_string()),
    });
    assert!(refused.as_ref().is_some_and(|why| why.contains("large_dir")), "{refused:?}");
    engine.shut_down();
    let engine = open();
    let shard = engine.shard(ShardId(0)).expect("there is one");
    shard.admin().sync(PATIENCE).wait().expect("nothing is missing");
    for path in taken {
        let mut content = String::new();
        let mut opened = shard.open_file(path.as_str()).wait().expect("it opens");
        opened.file.read_to_string(&mut content).expect("it is readable");
        assert_eq!(content, path);
    }
    engine.shut_down();
}
