//! Tests a served path that leads to another directory, or to none, after the start of `serve`.

use std::fs;

use support::binary::{refused, same, serve, succeeded};

use super::pulled;
use super::rig::{Rig, sh};

/// Regression test: `serve` followed the links of its path once, and kept its list if it could not read the directory.
/// Pulls succeeded with the old files.
#[test]
fn a_pull_brings_what_the_served_path_has_now_or_fails() {
    let Rig { dir, source, dest, secret } = &Rig::new();
    sh(source, "mkdir -p 1/a 2/a 2/b; echo 1 >1/a/f; echo 2 >2/a/f; echo 3 >2/b/f; ln -s 1 current");
    sh(source, "ln -s a 1/data; ln -s a 2/data");
    let served = source.join("current/data");
    let (_server, address) = serve(&served, secret, &dir.path().join("cache"));
    for switch in ["true", "ln -sfn 2 current", "ln -sfn b 2/data", "mv 2/b old; mv 1/a 2/b"] {
        sh(source, switch);
        succeeded(&pulled(address, dest, secret, &[]));
        same(&served, dest);
    }
    for (damage, why) in [("mv 2/b 2/c", "No such file"), ("mkfifo 2/b", "Not a directory")] {
        sh(source, damage);
        for flag in ["--delete-all", "--archive", "--dry-run"] {
            refused(&pulled(address, dest, secret, &[flag]), 1, &format!("current/data: {why}"));
        }
    }
    assert_eq!(fs::read(dest.join("f")).expect("kept"), b"1\n");
    sh(source, "rm 2/b; mv 2/c 2/b");
    succeeded(&pulled(address, dest, secret, &[]));
}
