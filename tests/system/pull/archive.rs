//! Tests `pull --archive`: folders, times, modes and links. Pulls run without privileges, so that modes bind them.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::{Command, Output};
use std::time::{Duration, UNIX_EPOCH};

use serde_json::{Value, json};
use support::binary::{Running, content, errors, pull, refused, write};
use support::seeds::Seeds;
use support::wait::until;

use super::rig::{Rig, sh};
use super::{LARGE, staged};
use support::chance::Chance;

/// Served directory and its copy.
struct Scene {
    rig: Rig,
    address: SocketAddr,
    _server: Running,
}

impl Scene {
    /// Serves the directory that a script creates. It is in memory, where syncfs(2) does not wait for other tests.
    fn new(script: &str) -> Self {
        Self::on(tempfile::tempdir_in("/dev/shm").map_or_else(|_| Rig::new(), Rig::within), script)
    }

    fn on(rig: Rig, script: &str) -> Self {
        sh(&rig.source, script);
        let (_server, address) = rig.serve();
        Self { rig, address, _server }
    }

    fn command(&self, flags: &str) -> Command {
        let flags: Vec<_> = flags.split_whitespace().collect();
        let plain = pull(self.address, &self.rig.dest, &self.rig.secret, &flags);
        let mut bound = Command::new("setpriv");
        let without = "--bounding-set=-dac_override,-dac_read_search,-fowner";
        bound.arg(without).arg(plain.get_program()).args(plain.get_args());
        let can_drop = Command::new("setpriv").args([without, "true"]).output();
        if can_drop.is_ok_and(|done| done.status.success()) { bound } else { plain }
    }

    fn try_pull(&self, flags: &str) -> Output {
        self.command(flags).output().expect("the binary runs")
    }

    /// Pulls, and checks that the pull did not have to hash its own files.
    #[track_caller]
    fn pull(&self, flags: &str) -> Value {
        let done = self.try_pull(&format!("-v {flags}"));
        assert!(done.status.success() && !errors(&done).contains("they are hashed"), "{}", errors(&done));
        support::binary::json(&done)
    }

    /// Pulls, and checks that the copy equals the source and that nothing was taken for foreign.
    #[track_caller]
    fn mirror(&self, flags: &str) -> Value {
        let report = self.pull(&format!("--archive {flags}"));
        let of =
            |dir| (find(dir, "%y %m %T@ %l"), sh(dir, &format!("{FIND} -type f -exec cksum {{}} + | sort")));
        assert_eq!(of(&self.rig.dest), of(&self.rig.source));
        assert_eq!(sh(&self.rig.dest, "ls .ringway/quarantine"), "");
        report
    }

    /// Returns the paths of the copy.
    fn paths(&self) -> String {
        String::from_iter(find(&self.rig.dest, "")).trim().to_owned()
    }
}

impl Drop for Scene {
    fn drop(&mut self) {
        let _removable = Command::new("chmod").args(["-R", "u+w"]).arg(self.rig.dir.path()).status();
    }
}

const FIND: &str = "find . -name .ringway -prune -o";

/// Returns each path of a tree with these fields of find(1).
fn find(dir: &Path, fields: &str) -> BTreeSet<String> {
    sh(dir, &format!("{FIND} -printf '%P {fields}|'")).split('|').map(str::to_owned).collect()
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_tree_arrives_whole_and_new_modes_and_times_move_no_content() {
    let script = "mkdir -p empty/deep locked; echo 1 >locked/old; echo 1 >twin; ln -s ../twin locked/link
        ln -s none dangling; touch -h -d @-86400.25 locked/old locked/link empty
        chmod 400 locked/old; chmod 555 locked; chmod 750 . twin";
    let scene = Scene::on(Rig::new(), script);
    let Rig { source, dest, .. } = &scene.rig;
    let created = json!(["./", "dangling", "empty/", "empty/deep/", "locked/", "locked/link"]);
    assert_eq!(scene.pull("--archive --dry-run")["plan"]["create"], created);
    assert!(!dest.exists());
    assert_eq!(scene.mirror("")["skipped"], 0);
    let stamps = || (find(dest, "%i %C@"), sh(dest, "stat -c %z .ringway/archive"));
    let before = stamps();
    assert_eq!(scene.mirror("--delete")["bytes_fetched"], 0);
    sh(source, "chmod 604 twin; touch -h -d @-5.5 locked/old dangling; chmod 500 empty");
    let plan = json!({"fetch": [], "delete": [], "update": ["dangling", "empty/", "locked/old", "twin"]});
    assert_eq!(scene.pull("--archive --delete --dry-run")["plan"], plan);
    assert_eq!(stamps(), before, "neither a repeated pull nor a dry run touches anything");
    for _ in 0..2 {
        assert_eq!(scene.mirror("")["bytes_fetched"], 0);
    }
    sh(dest, "touch twin");
    assert!(errors(&scene.try_pull("-v --archive --dry-run")).contains("they are hashed"), "hashing shows");
}

#[test]
fn a_plain_copy_has_files_only_and_becomes_an_archive_without_a_transfer() {
    let scene =
        Scene::new("mkdir a e .ringway-cuts; echo 1 | tee a/f g .ringway-cuts/x; ln -s g l; chmod 4755 g");
    let Rig { source, dest, .. } = &scene.rig;
    write(dest, "g", b"1\n");
    assert_eq!(scene.pull("")["left_out"], json!([{"path": "l", "reason": "symlink"}]));
    assert_eq!(scene.paths(), "a a/f g");
    assert!(!dest.join(".ringway/archive").exists());
    sh(source, "rm -r a");
    assert_eq!(scene.pull("--archive --delete")["bytes_fetched"], 0);
    assert_eq!(sh(dest, "stat -c %a g"), "755");
    sh(dest, "rm g");
    assert_eq!(scene.pull("--archive")["bytes_fetched"], 2, "a pin is no copy");
    assert_eq!(scene.pull("--delete")["removed"], 0);
    assert_eq!(scene.paths(), "e g l");
}

/// Regression test: a folder in which everybody may write arrived without the bit that protects its files.
#[test]
fn the_sticky_bit_comes_and_goes_with_that_of_the_source() {
    let scene = Scene::new("mkdir -m 1777 tmp; touch tmp/file");
    scene.mirror("");
    sh(&scene.rig.source, "chmod -t tmp; chmod +t . tmp/file");
    scene.mirror("");
}

#[test]
fn links_that_may_leave_the_tree_are_named_and_keep_earlier_copies() {
    let scene = Scene::new("mkdir moved wal ../disk ../dest; touch f moved/f; ln -s ../disk ../dest/wal");
    scene.pull("--archive");
    let script = "mv moved ..; ln -s ../moved; ln -s . a; ln -s a/.. b; ln -s \"$PWD\" c; ln -s .ringway d
        ln -s ../f wal/up; ln -s x wal/in; chmod 710 wal";
    sh(&scene.rig.source, script);
    let named =
        ["b", "c", "d", "moved", "wal/up"].map(|path| json!({"path": path, "reason": "outside_link"}));
    let report = scene.pull("--archive --delete");
    assert_eq!((&report["left_out"], &report["skipped"]), (&json!(named), &json!(5)));
    assert_eq!(scene.paths(), "a f moved moved/f wal");
    assert_eq!(sh(scene.rig.dir.path(), "ls disk; stat -c %a disk"), "in\n710");
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_no_later_pull_follows_a_link_of_the_source() {
    for (flag, is_recorded) in [("--archive", true), ("", true), ("--archive", false), ("", false)] {
        let scene = Scene::new("mkdir ../private ../dest; ln -s ../private ../dest/mine; ln -s mine sent");
        scene.pull("--archive");
        sh(&scene.rig.source, "rm sent; mkdir sent; echo 1 >sent/file");
        if is_recorded {
            refused(&scene.try_pull(flag), 1, "pull with --delete");
            scene.pull(&format!("{flag} --delete"));
            assert_eq!(scene.paths(), "mine sent sent/file");
        } else {
            write(&scene.rig.dest, ".ringway/archive", b"damaged");
            refused(&scene.try_pull(&format!("{flag} --delete")), 1, "is not followed");
        }
        assert_eq!(sh(scene.rig.dir.path(), "ls -A private"), "");
    }
}

#[test]
fn patterns_and_delete_spare_excluded_and_foreign_entries() {
    let scene = Scene::new("mkdir -p a/b e tmp used; touch a/b/1.sst f; ln -s f l; ln -s f l.sst");
    let Rig { source, dest, .. } = &scene.rig;
    scene.pull("--archive --include *.sst");
    assert_eq!(scene.paths(), "a a/b a/b/1.sst l.sst");
    scene.mirror("");
    sh(dest, "mkdir own; ln -s f used/own");
    sh(source, "rm -r a/b e tmp used l l.sst");
    assert_eq!(scene.pull("--archive")["removed"], 0);
    let plan = scene.pull("--archive --delete --include *.sst --dry-run");
    assert_eq!(plan["plan"]["delete"], json!(["a/b/", "a/b/1.sst", "l.sst"]));
    let emptied = File::open(dest.join("a")).expect("there");
    assert_eq!(scene.pull("--archive --delete --exclude tmp --exclude l")["removed"], 4);
    assert_eq!(scene.paths(), "a f l own tmp used used/own");
    assert_ne!(emptied.metadata().expect("open").nlink(), 0, "a folder of the source is never removed");
}

#[test]
fn foreign_entries_in_the_way_are_kept_and_stop_no_others() {
    let scene = Scene::new("ln -s x a; ln -s x b; mkdir c; ln -s x d; mkdir -p ../dest/a");
    sh(&scene.rig.dest, "echo 1 | tee a/own b c; ln -s own d");
    refused(&scene.try_pull("--archive --delete -q"), 1, "dest/a equal to the source");
    let script = "cat a/own; readlink b d; test -d c; ls .ringway/quarantine | grep -vc why";
    assert_eq!(sh(&scene.rig.dest, script), "1\nx\nx\n3");
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_killed_pull_exposes_nothing_and_the_next_one_completes_it() {
    let scene = Scene::new("mkdir d; touch d/old; ln -s d/old current; chmod 555 d");
    let Rig { source, dest, .. } = &scene.rig;
    scene.mirror("");
    sh(source, "chmod 700 d; ln -sf d/new current");
    write(source, "d/new", &content(1, LARGE / 2));
    sh(source, "chmod 400 d/new; chmod 500 d");
    let mut running = Running::start(scene.command("--archive -q --limit 100K"));
    until("the pull has begun", || staged(dest) > 0);
    running.kill();
    assert_eq!(sh(dest, "stat -c %a d; readlink current"), "700\nd/old");
    scene.mirror("");
}

#[test]
fn a_private_folder_stays_private_while_files_land_in_it() {
    let scene = Scene::new("mkdir -m 700 d; touch d/a");
    let Rig { source, dest, .. } = &scene.rig;
    // The files of another disk are fetched last, and keep the pull from ending.
    sh(scene.rig.dir.path(), "mkdir disk dest; ln -s ../disk dest/slow");
    write(source, "slow/large", &content(1, LARGE / 2));
    let _running = Running::start(scene.command("--archive -q --limit 100K"));
    until("the first file has landed", || dest.join("d/a").exists());
    assert_eq!(sh(dest, "stat -c %a d"), "700");
}

/// Changes kinds, contents, times and modes below a writable folder.
fn change(dir: &Path, depth: usize, chance: &mut Chance) {
    for name in ["a", "a-", "b"] {
        let (path, number) = (dir.join(name), chance.below(3));
        if chance.below(2) == 0 {
            let _is_absent = fs::remove_file(&path).or_else(|_| fs::remove_dir_all(&path));
            match chance.below(5) {
                0 => {}
                1 => std::os::unix::fs::symlink(["a", "b", "."][number], &path).expect("made"),
                2 | 3 if depth < 2 => fs::create_dir(&path).expect("made"),
                _ => write(dir, name, &content(1, number)),
            }
        }
        let Some(facts) = path.symlink_metadata().ok().filter(|facts| !facts.is_symlink()) else { continue };
        if facts.is_dir() {
            change(&path, depth + 1, chance);
        }
        let (file, mode) = (File::open(&path).expect("there"), 0o500 | chance.below(0o1000) as u32);
        let time = Duration::from_nanos(1_000_000_007 * chance.below(1 << 30) as u64);
        file.set_modified([UNIX_EPOCH - time, UNIX_EPOCH, UNIX_EPOCH + time][number]).expect("ours");
        file.set_permissions(std::os::unix::fs::PermissionsExt::from_mode(mode)).expect("ours");
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_copy_follows_random_changes_of_kinds_in_read_only_folders() {
    let seeds = Seeds::one_of(1..=16);
    for seed in seeds.selected() {
        let _replay = seeds.guard(seed);
        let (scene, mut chance) = (Scene::new("touch file"), Chance(seed));
        for _ in 0..8 {
            sh(&scene.rig.source, "chmod -R u+w .");
            change(&scene.rig.source, 0, &mut chance);
            sh(&scene.rig.source, "chmod u-w .");
            if chance.below(3) == 0 {
                let kept = scene.try_pull("--archive");
                assert!(
                    kept.status.success() || errors(&kept).contains("with --delete"),
                    "{}",
                    errors(&kept)
                );
            }
            scene.mirror("--delete");
        }
    }
}
