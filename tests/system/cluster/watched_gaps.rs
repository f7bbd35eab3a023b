//! Tests that a watcher names what it cannot replicate, keeps private folders private, and leaves a later engine alone.

use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::thread;
use std::time::Duration;

use ringway::internal::FolderModes;

use super::attributes::{cluster, put};
use super::fleet::{Fleet, loopback};
use super::mass_deletion::{listed, problems, steer};
use super::watched_changes::named;
use crate::processes::{
    Place, add_config, has_segment, is_ready, reconfigure, run_at, segments, start, watcher_knows,
};
use support::binary::{chmod, content, errors, write};
use support::seeds::Seeds;
use support::wait::until;

const PLAIN: &str = "[register.0]\nquiet_seconds = 1\n";

fn mode(path: &Path) -> Option<u32> {
    fs::metadata(path).ok().map(|found| found.mode() & 0o777)
}

/// A folder of mode 0700 arrived as 0755, and every user of the other hosts read its files.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_folder_has_its_mode_before_its_files_and_after_each_change_also_at_level_19() {
    let Place { root, .. } = &Place::new();
    let mut fleet = Fleet::new(root, &loopback(3)).at_level(19);
    add_config(root, 1, PLAIN);
    fleet.found();
    let [ours, second, third] = [1, 2, 3].map(|node| fleet.segments(node));
    let modes = |top: &Path| ["outer", "outer/inner"].map(|folder| mode(&top.join(folder)));
    let set = |outer, inner| {
        chmod(ours.join("outer"), outer);
        chmod(ours.join("outer/inner"), inner);
    };
    fs::create_dir_all(ours.join("outer/inner")).expect("made");
    set(0o751, 0o700);
    put(&ours, "outer/inner/small", b"private", 0o644);
    put(&ours, "outer/inner/large", &content(1, 200_000), 0o644);
    fleet.wait("a file has come", |_| second.join("outer/inner/small").exists());
    assert_eq!(modes(&second), modes(&ours));
    fleet.wait("all have the files", |_| {
        [&second, &third].iter().all(|top| top.join("outer/inner/large").exists())
    });

    set(0o755, 0o755);
    fleet.wait("the folders are open", |_| modes(&second) == modes(&ours) && modes(&third) == modes(&ours));
    [1, 3].into_iter().for_each(|node| fleet.stop(node));
    set(0o710, 0o750);
    fleet.start(1);
    fleet.wait("a change during a stop has come", |_| modes(&second) == modes(&ours));

    // A node without the files has to fetch them, as a new holder does.
    fs::remove_dir_all(third.join("outer")).expect("removed");
    fleet.start(3);
    fleet.wait("it has the modes", |_| {
        modes(&third) == modes(&ours) && third.join("outer/inner/small").exists()
    });

    // An older build has landed the files into open folders.
    fleet.at_rest();
    fleet.stop(2);
    chmod(second.join("outer"), 0o755);
    fleet.start(2);
    fleet.wait("a start closes the folder", |_| modes(&second) == modes(&ours));
    assert!(has_segment(root, 2, "outer/inner/large", &content(1, 200_000)));
}

#[test]
fn the_label_of_the_folders_reads_back_fits_and_opens_none() {
    let seeds = Seeds::all_of(0..200);
    for seed in seeds.selected() {
        let (_replay, random) = (seeds.guard(seed), content(seed, 201));
        let modes = Vec::from_iter(
            random[1..=1 + usize::from(random[0]) % 200].iter().map(|byte| u32::from(*byte) | 0o700),
        );
        let label = FolderModes::new(modes.clone()).expect("there is a folder").to_string();
        let read = FolderModes::parse(&label).expect("it reads back");
        assert!(label.len() <= 256);
        for (depth, mode) in modes.into_iter().enumerate() {
            assert!(
                read.mode_of_copy(depth) & !mode == 0 && (depth >= 63 || read.mode_of_copy(depth) == mode)
            );
        }
    }
    assert!(["", "755 ", "1000", "8"].into_iter().all(|label| FolderModes::parse(label).is_none()));
}

/// A file that was never quiet had no copy and no problem, and a drain agreed to the node's stop.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_file_that_is_never_quiet_is_a_problem_and_fails_a_drain() {
    let Place { root, .. } = &Place::new();
    let _nodes = cluster(root, &["[register.0]\nquiet_seconds = 2\n", "", ""]);
    until("the nodes are ready", || (1..=3).all(|node| is_ready(root, node)));
    let mut log = File::create(segments(root, 1).join("orders")).expect("made");
    thread::scope(|scope| {
        let checks = scope.spawn(|| {
            until("the file is named", || named(root) == ["orders"]);
            let done = run_at(root, 1, &["drain", "--within", "10"]);
            assert!(!done.status.success() && errors(&done).contains("\"orders\""), "{}", errors(&done));
        });
        while !checks.is_finished() {
            log.write_all(b"an order\n").expect("written");
            thread::sleep(Duration::from_millis(50));
        }
    });
    let all = fs::read(segments(root, 1).join("orders")).expect("there");
    until("the quiet file is replicated", || has_segment(root, 2, "orders", &all) && named(root).is_empty());
}

/// The files of an engine travelled one by one, and only a line in the log told that the replicas might not open.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_watcher_registers_nothing_of_a_known_engine() {
    let Place { root, .. } = &Place::new();
    let _nodes = cluster(root, &["[register.0]\nquiet_seconds = 2\n"]);
    until("the node is ready", || is_ready(root, 1));
    let ours = segments(root, 1);
    ["CURRENT", "MANIFEST-1", "1.sst"].iter().for_each(|name| write(&ours, name, b"x"));
    until("a problem names the engine", || {
        problems(root, "not_registered").iter().any(|one| one.to_string().contains("rocksdb"))
    });
    assert!(listed(root).is_empty());
    fs::remove_file(ours.join("CURRENT")).expect("removed");
    until("other files are registered", || listed(root).len() == 2);
}

/// A node that had once watched the directory removed the files of an engine that had only deleted their paths.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_former_watcher_leaves_the_files_of_an_engine_that_registers_them() {
    let Place { root, .. } = &Place::new();
    let mut nodes = cluster(root, &[PLAIN, ""]);
    let ours = segments(root, 1);
    put(&ours, "watched", b"x", 0o644);
    until("the node knows its file", || watcher_knows(root, 1, "watched"));
    nodes[0].end(libc::SIGTERM);
    reconfigure(root, 1, |text| text.replace(PLAIN, ""));
    nodes[0] = start(root, 1);
    until("the node is ready", || is_ready(root, 1));
    write(&ours, "table", b"the engine's");
    steer(root, &["register", "table"]);
    assert!(!root.join("node-1/registered-0000.json").exists());
    until("node 2 has the file", || has_segment(root, 2, "table", b"the engine's"));
    steer(root, &["delete", "table", "--yes"]);
    until("the node has removed its copy", || {
        steer(root, &["trash", "list"]).to_string().contains("table")
            && !segments(root, 2).join("table").exists()
    });
    nodes[0].end(libc::SIGTERM);
    assert!(has_segment(root, 1, "table", b"the engine's"));
}

/// A registration before the shard was open took the record away. The store, which opened later, was never told.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_former_watcher_keeps_its_record_while_its_shard_is_not_open() {
    let mut fleet = Fleet::temporary(3);
    fleet.set_shards("2");
    add_config(&fleet.root, 3, PLAIN);
    fleet.found();
    write(&fleet.segments(3), "watched", b"x");
    until("the node knows its file", || watcher_knows(&fleet.root, 3, "watched"));
    fleet.stop(3);
    reconfigure(&fleet.root, 3, |text| text.replace(PLAIN, ""));
    fs::write(fleet.root.join("node-3/log-mark.shard-0000"), [0x55; 100]).expect("written");
    write(&fleet.segments(3), "table", b"the engine's");
    fleet.start(3);
    until("the registration is refused", || {
        errors(&fleet.run(3, &["register", "table"])).contains("cannot open the shard")
    });
    assert!(fleet.root.join("node-3/registered-0000.json").exists());
}
