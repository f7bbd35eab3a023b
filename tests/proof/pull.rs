//! Cuts the power during `ringway pull`, and after its end.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Stdio;

use support::binary::{awkward_tree, content, files, pull, secret, serve, write};
use support::wait::until;

use crate::Options;
use crate::disk::{self, Disk, Format};
use crate::history::{Evidence, Shared};
use crate::host::{self, live, tool};
use support::chance::Chance;

/// Number of power cuts before a pull may end.
const CUTS: usize = 3;

/// Runs the pulls on each file system.
pub fn run(options: &Options, dir: &Path, history: &Shared, chance: &mut Chance) {
    if options.pulls == 0 {
        return;
    }
    let (source, secret) = (live(dir).join("served"), secret(dir, "secret-of-pulls"));
    awkward_tree(&source, 1500);
    (0..30).for_each(|seed| write(&source, &format!("large/{seed}"), &content(seed, chance.below(1 << 20))));
    host::run(&mut tool("ip link set lo up"));
    let (served, (_server, address)) = (files(&source), serve(&source, &secret, &live(dir).join("digests")));
    for format in [Format::Ext4, Format::Ext4WithoutJournal, Format::Xfs] {
        let mut disk = Disk::new(dir, &format!("pull-{format:?}"), format);
        let dest = disk.at.join("copy");
        let command = |disk: &Disk, more: &[&str]| {
            let (pull, mut command) = (pull(address, &dest, &secret, more), disk.command());
            command.arg(pull.get_program()).args(pull.get_args()).arg("-q").stdout(Stdio::null());
            command.envs(options.broken.iter().map(|broken| ("RINGWAY_BROKEN", broken)));
            command
        };
        let check = |when: &str, is_complete| {
            if let Err(why) = compare(&served, &dest, is_complete) {
                history.lock().find(Evidence::Files, format!("pull to {format:?}, {when}: {why}"));
            }
        };
        for _ in 0..options.pulls {
            for _ in 0..CUTS {
                // The cut comes soon after one of the missing files has got its name.
                let missing: Vec<_> =
                    served.keys().map(|path| dest.join(path)).filter(|path| !path.exists()).collect();
                let due = chance.below(missing.len() / 2 + 1);
                let mut process = command(&disk, &["--limit", "8M"]).spawn().expect("unshare runs");
                until("the pull has landed files", || {
                    let landed = missing.iter().filter(|path| path.exists()).count();
                    landed > due || process.try_wait().expect("a child").is_some()
                });
                chance.sleep(20);
                let status = process.try_wait().expect("a child");
                assert!(status.is_none_or(|status| status.success()), "a pull has failed after a power cut");
                if status.is_none() {
                    disk::freeze(&process);
                    history.lock().event("pull: power cuts during a pull", &[]);
                }
                if chance.below(2) == 0 {
                    disk.commit_journal();
                }
                disk.cut_power();
                disk::kill(process);
                disk.reboot();
                check("after a power cut", status.is_some());
            }
            let (flushes, was_complete) = (disk.flushes(), compare(&served, &dest, true).is_ok());
            host::run(&mut command(&disk, &[]));
            check("after its repetition", true);
            if disk.flushes() == flushes && !was_complete {
                history.lock().find(Evidence::Flushes, format!("a pull to {format:?} has caused no flush"));
            }
            disk.cut_power();
            disk.reboot();
            history.lock().event("pull: power cuts after its end", &[]);
            check("after its end and a power cut", true);
            if !history.lock().findings.is_empty() {
                return;
            }
            fs::remove_dir_all(&dest).expect("the pull has made the folder");
            host::run(tool("sync -f").arg(&disk.at));
            if format == Format::Ext4WithoutJournal {
                disk.erase_free_blocks();
            }
        }
    }
}

/// Checks that every file of a copy has the served content, and that a complete copy has every file.
fn compare(served: &BTreeMap<String, Vec<u8>>, dest: &Path, is_complete: bool) -> Result<(), String> {
    let found = if dest.exists() { files(dest) } else { BTreeMap::new() };
    if let Some((path, bytes)) = found.iter().find(|(path, bytes)| served.get(*path) != Some(bytes)) {
        return Err(format!("{path} has other content, of {} bytes", bytes.len()));
    }
    if is_complete && found.len() < served.len() {
        return Err(format!("only {} of {} files exist", found.len(), served.len()));
    }
    Ok(())
}
