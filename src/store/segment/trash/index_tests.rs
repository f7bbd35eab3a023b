//! Tests the notes' encoding and the table's decisions.

use std::collections::BTreeSet;

use crate::base::ids::{Digest, LogIndex, Nanos, SegmentId, ShardId, UnixNanos};
use crate::base::wire::chance::Chance;
use crate::uring::{Room, Space};

use super::frames::Stored;
use super::index::{TrashIndex, TrashState, charge};
use super::note::{TrashCause, TrashNote};
use super::rules::TrashRules;
use super::shrink::lack_of;
use super::surplus::Lack;
use crate::store::segment::private_names::SegmentVersion;

const CAUSES: [TrashCause; 3] = [TrashCause::Replaced, TrashCause::GivenUp, TrashCause::Deleted];

/// Returns a source of numbers below a bound.
pub(super) fn numbers(seed: u64) -> impl FnMut(u64) -> u64 {
    let mut chance = Chance(seed);
    move |bound| chance.below(bound)
}

pub(super) fn note(index: u64, below: &mut impl FnMut(u64) -> u64) -> TrashNote {
    let id = SegmentId { index: LogIndex(index), ordinal: below(3) as u32 };
    let version = SegmentVersion { id, root: Digest([below(256) as u8; 32]) };
    let labels = (0..below(3)).map(|label| (format!("RWT1{label}"), "ü".repeat(below(9) as usize))).collect();
    let at = UnixNanos(below(2 * 24 * 3600) * Nanos::SECOND.0);
    let note = TrashNote::unnamed(version, CAUSES[below(3) as usize], at, below(50_000));
    TrashNote { tier: below(256) as u8, path: "p/".repeat(below(20) as usize).into(), labels, ..note }
}

fn notes_in(bytes: &[u8]) -> Vec<TrashNote> {
    Stored::decode(bytes).notes.into_values().collect()
}

#[test]
fn damage_to_the_file_of_notes_costs_only_the_note_that_it_hits() {
    for seed in 0..200 {
        let mut below = numbers(seed);
        let mut notes = Vec::new();
        let mut bytes = Vec::new();
        let mut ends = Vec::new();
        for index in 0..10 {
            notes.push(note(index, &mut below));
            notes[index as usize].encode(&mut bytes);
            ends.push(bytes.len());
        }
        assert_eq!(notes_in(&bytes), notes, "seed {seed}");
        let at = below(bytes.len() as u64) as usize;
        let hit = ends.partition_point(|end| *end <= at);
        assert_eq!(notes_in(&bytes[..at]), notes[..hit], "seed {seed}");
        bytes[at] ^= 1 << below(8);
        notes.remove(hit);
        assert_eq!(notes_in(&bytes), notes, "seed {seed}");
    }
}

#[test]
fn old_files_go_first_then_replaced_ones_and_no_more_than_needed() {
    for seed in 0..200 {
        let mut below = numbers(seed);
        let limit = below(3_000_000);
        let max_files = 1 + below(150) as usize;
        let index = TrashIndex::new(TrashRules { max_bytes: limit, max_files, ..TrashRules::default() });
        let now = UnixNanos(48 * 3600 * Nanos::SECOND.0);
        let notes: Vec<_> = (0..100).map(|at| (ShardId(at as u32 % 2), note(at, &mut below))).collect();
        let asked = below(2) * below(500_000);
        let mut gone = BTreeSet::new();
        let mut table = index.lock();
        [0, now.0].into_iter().for_each(|time| table.clock.advance(UnixNanos(time), Nanos(time)));
        table.add_device(1, "/", None);
        (0..2).for_each(|shard| table.add_bin(ShardId(shard), "/", 1));
        notes.iter().for_each(|(shard, note)| table.put(*shard, note.clone(), TrashState::Kept));
        let mut lack = Lack { for_share: Room::of_bytes(asked), ..Lack::default() };
        while let Some(files) = table.take_surplus(1, &mut lack, now) {
            gone.extend(files.into_iter().map(|(_, version)| version));
        }
        drop(table);

        let is_old = |note: &TrashNote| note.at.0 < 24 * 3600 * Nanos::SECOND.0;
        let size = |notes: &[&TrashNote]| notes.iter().map(|note| charge(note.bytes)).sum::<u64>();
        let all: Vec<_> = notes.iter().map(|(_, note)| note).collect();
        let mut left: Vec<_> = all.iter().copied().filter(|note| !is_old(note)).collect();
        left.sort_by_key(|note| {
            std::cmp::Reverse((note.cause, note.at, note.version.id.index.0 % 2, note.version))
        });
        while (size(&left) > limit || left.len() > max_files || size(&all) - size(&left) < asked)
            && left.pop().is_some()
        {}
        assert!(left.iter().all(|note| !gone.contains(&note.version)), "seed {seed}");
        let status = index.status();
        assert_eq!(
            (gone.len(), status.files, status.bytes),
            (100 - left.len(), left.len() as u64, size(&left))
        );
    }
}

#[test]
fn a_refused_file_takes_its_space_from_the_trash_unless_that_cannot_help() {
    let space =
        |available: u64| Space { total: 1000 << 20, available: available << 20, inodes: 0, free_inodes: 0 };
    assert_eq!(
        [200, 100, 60].map(|free| lack_of(space(free), 10, 80 << 20, None).for_share.bytes >> 20),
        [0, 0, 40]
    );
    let refused = |mib: u64| lack_of(space(200), 10, 80 << 20, Some(mib << 20)).for_writes.bytes >> 20;
    assert_eq!([250, 300, 1].map(refused), [51, 0, 10]);
}
