//! Tests pulls with few descriptors, and into folders with quotas.

use support::binary::{content, refused, same, succeeded, write};

use super::rig::{Rig, sh};
use crate::disk::Disk;

/// Regression test: a pull kept 256 files and their folders open, whatever the limit was, and blamed the disk.
#[test]
fn many_small_files_arrive_and_are_updated_with_few_descriptors() {
    let rig = tempfile::tempdir_in("/dev/shm").map_or_else(|_| Rig::new(), Rig::within);
    let (_server, address) = rig.serve();
    for round in 0..2 {
        for number in 0..100 {
            write(&rig.source, &format!("{number}/deep/file"), format!("{round} {number}").as_bytes());
        }
        succeeded(&rig.pull_after("ulimit -n 32; exec", address, &[]));
        same(&rig.source, &rig.dest);
    }
    refused(&rig.pull_after("ulimit -n 31; exec", address, &[]), 1, "the limit of open files is 31");
}

/// Regression test: the kernel refused every rename from `.ringway` into a folder of another project.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_files_count_for_the_project_quota_of_their_folder() {
    let mut rig = Rig::new();
    let at = rig.dir.path().join("disk");
    let Some(_disk) = Disk::with_projects(&at) else { return };
    let (_server, address) = rig.serve();
    for (name, outer, inner) in [("without", 0, 7), ("within", 8, 9)] {
        rig.dest = at.join(name);
        sh(&at, &format!("mkdir -p {name}/sub; echo foreign >{name}/sub/small"));
        for (folder, project) in
            [(".", outer), ("sub", inner)].into_iter().filter(|(_, project)| *project > 0)
        {
            sh(&rig.dest, &format!("xfs_io -c 'chproj -R {project}' -c 'chattr +P' {folder}"));
        }
        for round in 0..2 {
            for (path, bytes) in [("top", 9), ("sub/small", 9), ("sub/new/large", 100_000)] {
                write(&rig.source, path, &content(round, bytes));
            }
            sh(&rig.source, &format!("ln -sfn {round} sub/link; rm -f sub/old0; touch sub/old{round}"));
            succeeded(&rig.pull(address, &["--archive", "--delete"]));
            sh(&rig.dest, &format!("diff -r --no-dereference -x .ringway . {}", rig.source.display()));
        }
        assert_eq!(sh(&rig.dest, "xfs_io -r -c lsproj sub/new/large"), format!("projid = {inner}"));
        sh(&rig.source, "rm -r sub");
    }
}
