//! Products that are broken on purpose, and the checkers of the campaign that find them.

use ringway::broken::Broken;
use ringway::ids::{Nanos, NodeId};
use support::seeds::Seeds;

use crate::nodes::broken::found_by;
use crate::nodes::checks::Found;
use crate::nodes::{secs, seeds};

use super::plan::{Call, Event, Fault, Loss, PATHS, Plan};
use super::run::{Run, run};

fn finds(checker: &str, broken: Broken, recorded: u64, kinds: &[Event]) {
    found_by(checker, broken, recorded, |seed| run(seed, Plan::only(kinds, 6)));
}

/// Returns a run whose file has a writer, with that node and the others.
fn written(seed: u64) -> Result<(Run, NodeId, Vec<NodeId>), Found> {
    let mut run = Run::begin(seed, Plan::only(&[], 0))?;
    run.work(secs(1))?;
    let writer = run.writers[0].id.node;
    let others = run.cluster.nodes().into_iter().filter(|node| *node != writer).collect();
    Ok((run, writer, others))
}

/// Cuts a writer off, and lets another engine take the file over. The writer seals first, if asked to.
fn is_overtaken(seed: u64, seals: bool) -> Result<(), Found> {
    let (mut run, writer, others) = written(seed)?;
    if seals {
        // A seal whose bytes are durable already is proposed at once.
        run.rests_until = run.now().plus(secs(2));
        run.work(secs(2))?;
        run.call(Call::Seal, PATHS[0]);
        run.cluster.sim.run_for(Nanos((seed - 1) * 50_000));
    }
    run.cluster.sim.partition(&[writer], &others);
    for _ in 0..4 {
        run.open(PATHS[0], others[0], false);
        run.work(secs(1))?;
    }
    run.settle()
}

/// Without the writer lease, a seal that was on its way to the log won against a later opening. The acknowledged
/// appends of that opening were then no part of the segment.
#[test]
fn w2_a_seal_that_is_on_its_way_loses_against_a_later_writer() {
    let (seed, _) = found_by("seals", Broken::TailSealUnfenced, 1, |seed| is_overtaken(seed, true));
    seeds::campaign(Seeds::recorded([seed]), |seed| is_overtaken(seed, true));
}

#[test]
fn the_checker_finds_an_acknowledgement_to_an_earlier_writer() {
    found_by("late_acknowledgement", Broken::TailAcknowledgedAlone, 2, |seed| is_overtaken(seed, false));
}

#[test]
fn the_checker_finds_a_writer_that_begins_without_promises() {
    let kinds = [Event::Fault(Fault::Kill), Event::Call(Call::Race)];
    finds("acknowledged_records", Broken::TailUnpromised, 9, &kinds);
}

#[test]
fn the_checker_finds_bytes_of_a_removed_file_in_the_next_one() {
    finds("ended_records", Broken::TailFileLeft, 1, &[Event::Call(Call::Remove)]);
}

#[test]
#[ignore = "CI tier"]
fn slow_the_checkers_find_what_stays_undone_after_the_last_fault() {
    finds("ended_copies", Broken::TailEndIgnored, 6, &[Event::Call(Call::Remove)]);
    let after = |loss: Loss| {
        move |seed| {
            let (mut run, _, others) = written(seed)?;
            run.abandon(PATHS[0], secs(1000));
            run.lose(loss, others[0], PATHS[0])?;
            // The copy that a node sets aside then counts as a problem that stays.
            run.without_records.clear();
            run.settle()
        }
    };
    found_by("copies", Broken::TailUncompleted, 1, after(Loss::Folder));
    found_by("voters", Broken::TailUncompleted, 1, after(Loss::Disk));
    assert_eq!(after(Loss::DamagedRecord)(1).map_err(|found| found.checker), Err("problems"));
}
