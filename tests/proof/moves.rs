//! Cuts the power while a command moves many files onto a disk, and after its end.

use std::fs;
use std::path::Path;

use support::chance::Chance;
use support::wait::until;

use crate::Options;
use crate::disk::{Disk, Format};
use crate::history::{Evidence, Shared};
use crate::host::{self, tool};
use crate::movers::{Move, Mover, Sources};

/// Number of power cuts before a command may end.
const CUTS: usize = 4;

/// Runs each command on each file system, until the first finding.
pub fn run(options: &Options, dir: &Path, history: &Shared, chance: &mut Chance) {
    if options.pulls == 0 {
        return;
    }
    host::run(&mut tool("ip link set lo up"));
    let sources = Sources::start(dir, chance);
    for format in [Format::Ext4, Format::Ext4WithoutJournal, Format::Xfs] {
        let mut disk = Disk::new(dir, &format!("moves-{format:?}"), format);
        for mover in (0..options.pulls).flat_map(|_| Mover::ALL) {
            let one = Move {
                mover,
                sources: &sources,
                dest: disk.at.join("copy"),
                broken: options.broken.as_deref(),
            };
            one.prepare();
            let outcome = (1..=CUTS)
                .try_for_each(|cut| interrupt(&one, cut == CUTS, &mut disk, history, chance))
                .and_then(|()| complete(&one, &mut disk, history));
            if let Err((evidence, why)) = outcome {
                return history.lock().find(evidence, format!("{} to {format:?}, {why}", mover.name()));
            }
            fs::remove_dir_all(&one.dest).expect("the command has made the folder");
            // The files that e2fsck has collected would fill the disk of a later command.
            host::run(tool("find").arg(&disk.at).args(["-path", "*/lost+found/*", "-delete"]));
            host::run(tool("sync -f").arg(&disk.at));
            if format == Format::Ext4WithoutJournal {
                disk.erase_free_blocks();
            }
        }
    }
}

type Outcome = Result<(), (Evidence, String)>;

/// Cuts the power soon after one of the missing files has got its name. The last cut meets the final steps.
fn interrupt(
    one: &Move<'_>,
    is_last: bool,
    disk: &mut Disk,
    history: &Shared,
    chance: &mut Chance,
) -> Outcome {
    let (before, all) = (one.landed(), one.sources.files.len());
    let due = if is_last { all - 1 } else { before + chance.below(all.saturating_sub(before) / 2 + 1) };
    let mut running = one.start(disk, true);
    until("the command has landed files", || one.landed() > due || running.is_done());
    chance.sleep(20);
    let is_done = running.is_done();
    if !is_done {
        history.lock().event(&format!("{}: power cuts while it runs", one.mover.name()), &[]);
    }
    running.cut_power(disk, chance.below(2) == 0);
    check(one, disk, is_done, "after a power cut")
}

/// Lets the command end, and cuts the power at once.
fn complete(one: &Move<'_>, disk: &mut Disk, history: &Shared) -> Outcome {
    let (flushes, before) = (disk.flushes(), one.landed());
    let mut running = one.start(disk, false);
    until("the repeated command ends", || running.is_done());
    if disk.flushes() == flushes && one.landed() > before {
        return Err((Evidence::Flushes, "no flush".to_owned()));
    }
    running.cut_power(disk, false);
    history.lock().event(&format!("{}: power cuts after its end", one.mover.name()), &[]);
    check(one, disk, true, "after its end and a power cut")
}

fn check(one: &Move<'_>, disk: &Disk, is_done: bool, when: &str) -> Outcome {
    one.check(disk, is_done).map_err(|why| (Evidence::Files, format!("{when}: {why}")))
}
