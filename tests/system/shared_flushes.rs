//! Flushes that many small files share, on a real ext4.

use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;

use ringway::Batch;
use ringway::admin::backup::{BackupOptions, Backups};
use ringway::internal::sync_together;
use ringway::testing::TestCluster;
use support::binary::{content, errors, files, program, pull, same, secret, serve, succeeded, write};
use support::wait::{PATIENCE, until};

use crate::disk::Disk;

fn flushes(at: &Path) -> u64 {
    let device = fs::metadata(at).expect("a mount point").dev();
    let stat = format!("/sys/dev/block/{}:{}/stat", libc::major(device), libc::minor(device));
    let stat = fs::read_to_string(stat).expect("a block device");
    stat.split_whitespace().nth(15).and_then(|count| count.parse().ok()).expect("a count of flushes")
}

/// Writes out what other programs have left in the page cache, because too much of that prevents a shared flush.
fn write_out() {
    assert!(
        Command::new("sync").args(["-f", env!("CARGO_TARGET_TMPDIR")]).status().expect("sync runs").success()
    );
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_pull_of_small_files_in_many_folders_needs_few_flushes_and_at_most_1024_descriptors() {
    const FILES: u64 = 1500;
    let dir = tempfile::tempdir().expect("a directory");
    let (source, at) = (dir.path().join("source"), dir.path().join("disk"));
    let Some(_disk) = Disk::mount(&at, 64) else { return };
    for number in 0..FILES {
        write(
            &source,
            &format!("{}/{}/{number}", number % 9, number % 500),
            &content(number, 11 * number as usize),
        );
    }
    let (secret, dest) = (secret(dir.path(), "secret"), at.join("copy"));
    let (_server, address) = serve(&source, &secret, &dir.path().join("cache"));
    until("a pull shares its flushes", || {
        write_out();
        let (before, pull) = (flushes(&at), pull(address, &dest, &secret, &[]));
        let mut limited = Command::new("sh");
        limited
            .args(["-c", r#"ulimit -n 1024 && exec "$0" "$@""#])
            .arg(pull.get_program())
            .args(pull.get_args());
        let done = limited.output().expect("sh runs");
        assert!(done.status.success() && !errors(&done).contains("open files"), "{}", errors(&done));
        let count = flushes(&at) - before;
        same(&source, &dest);
        fs::remove_dir_all(&dest).expect("the copy");
        (1..FILES / 5).contains(&count)
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_restore_of_small_files_in_many_folders_needs_few_flushes_and_at_most_1024_descriptors() {
    const FILES: u64 = 1200;
    let dir = tempfile::tempdir().expect("a directory");
    let (backups, at) = (dir.path().join("backups"), dir.path().join("disk"));
    let Some(_disk) = Disk::mount(&at, 64) else { return };
    let (nodes, dest) = (TestCluster::new(1), at.join("copy"));
    let put =
        |batch: Batch, number: u64| batch.put(format!("{}/{number}", number % 200), content(number, 100));
    for first in (0..FILES).step_by(100) {
        let batch = (first..first + 100).fold(Batch::new(), put);
        nodes.shard(1).within(PATIENCE).commit(batch).wait().expect("committed");
    }
    Backups::create(&backups, nodes.engine(1), &BackupOptions::default()).expect("backed up");
    until("a restore shares its flushes", || {
        write_out();
        let (before, mut limited) = (flushes(&at), Command::new("sh"));
        limited.args(["-c", r#"ulimit -n 1024 && exec "$0" "$@""#]).arg(program());
        limited.args(["backup", "restore"]).arg(&backups).arg("--to").arg(&dest);
        succeeded(&limited.output().expect("sh runs"));
        let count = flushes(&at) - before;
        assert_eq!(files(&dest.join("shard-0000")).len() as u64, FILES);
        fs::remove_dir_all(&dest).expect("the copy");
        (1..=FILES / 10).contains(&count)
    });
}

/// Another program's syncfs has taken the error of the file system, so only the file itself still has it.
#[test]
fn a_shared_flush_reports_the_failed_write_of_one_file() {
    let dir = tempfile::tempdir().expect("a directory");
    let (below, at) = (dir.path().join("below"), dir.path().join("disk"));
    let Some(thin) = Disk::in_memory(&below, 8192, 8) else { return };
    let Some(_disk) = Disk::mount_from(&below, &at, 32) else { return };
    let create = |name: usize| File::create(at.join(name.to_string())).expect("a new file");
    let mut lost = create(0);
    lost.write_all(b"its blocks of metadata exist").and_then(|()| lost.sync_all()).expect("a flush");
    let sync = || Command::new("sync").arg("-f").arg(&at).output().expect("sync runs").status.success();
    assert!(sync());
    thin.fill_to_the_last_block();
    lost.write_all(&content(1, 40_000)).expect("the page cache takes it");
    assert!(!sync(), "the device has no room");
    thin.make_room();
    until("the file system has no new error", sync);
    let mut files = Vec::from_iter((1..200).map(create));
    files.insert(100, lost);
    write_out();
    assert!(sync_together(&files).is_err());
    files.remove(100);
    sync_together(&files).expect("the other files are sound");
}
