//! Tests the commands that replace a file: a repeated import, and `fetch --to`.

use std::fs::{self, File};
use std::os::unix::fs::{MetadataExt, symlink};
use std::process::Command;
use std::time::UNIX_EPOCH;

use crate::processes::{Cluster, Place, setting, up};
use support::binary::{chmod, content, errors, program, succeeded, write};

/// Regression test: an import took an equal size and time for equal content.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_repeated_import_notices_new_content_under_an_equal_size_and_time() {
    let Place { root, source, .. } = &Place::new();
    let put = |name: &str, content: &[u8]| {
        write(source, name, content);
        File::open(source.join(name)).and_then(|file| file.set_modified(UNIX_EPOCH)).expect("ours");
    };
    let import = || {
        succeeded(&up(root, &["--nodes", "2", "--shards", "1", "--import", source.to_str().expect("utf-8")]));
        fs::metadata(root.join("node-1/shard-0000/segments/same")).expect("there").ino()
    };
    put("same", b"same");
    put("changed", b"one");
    let inode = import();
    for (content, has_list) in [(b"two", true), (b"six", false)] {
        if !has_list {
            fs::remove_file(root.join("compared")).expect("an import has left it");
        }
        put("changed", content);
        assert_eq!(import(), inode, "an unchanged file is not copied again");
        assert_eq!(fs::read(root.join("node-2/shard-0000/segments/changed")).expect("there"), content);
    }
}

/// Regression test: an interrupted fetch had destroyed the former file, and left a part under its name.
#[test]
fn a_fetch_replaces_its_target_in_one_step_and_keeps_its_mode() {
    let Place { root, source, .. } = &Place::new();
    let new = content(1, 100_000);
    write(source, "file", &new);
    let import = ["--nodes", "1", "--shards", "1", "--import", source.to_str().expect("utf-8")];
    let mut cluster = Cluster::start(root, &import);
    cluster.report();
    let folder = root.join("fetched");
    let fetch = |blocks: &str, to: &str| {
        let mut command = Command::new("sh");
        command.args(["-c", &format!("ulimit -c 0; ulimit -f {blocks}; exec \"$0\" \"$@\"")]).arg(program());
        command.args([
            "fetch",
            "file",
            "--to",
            to,
            "--endpoint",
            &setting(root, 1, "admin"),
            "--secret-file",
        ]);
        command.arg(root.join("secret")).current_dir(&folder).output().expect("a shell")
    };
    write(&folder, "target", b"former");
    chmod(folder.join("target"), 0o640);
    symlink("target", folder.join("link")).expect("made");
    for to in ["link", "absent"] {
        assert_eq!(fetch("8", to).status.code(), None, "the limit kills it in the middle");
    }
    assert_eq!(fs::read(folder.join("target")).expect("there"), b"former");
    assert_eq!(fs::read_dir(&folder).expect("there").count(), 2, "no part is left");
    assert!(fetch("unlimited", "link").status.success());
    assert_eq!(fs::read(folder.join("target")).expect("there"), new);
    assert_eq!(fs::metadata(folder.join("target")).expect("there").mode() & 0o777, 0o640);
    let piped = fetch("unlimited", "/dev/stdout");
    assert!(piped.status.success() && piped.stdout == new, "{}", errors(&piped));
}
