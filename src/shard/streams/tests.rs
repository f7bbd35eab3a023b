//! Properties of the pure parts of a stream.

use std::collections::BTreeSet;

use super::message::{Answer, Step};
use super::script::{Cursor, Digested, Ending, Script};
use super::tally::{Phase, Tally};
use crate::base::ids::{Digest, LogIndex, NodeId, SegmentId};
use crate::base::wire::chance::Chance;
use crate::base::wire::{Put, PutStep};
use crate::uring::Buffer;

#[test]
fn steps_and_answers_return_from_their_frames_and_no_other_frame_is_a_step() {
    for seed in 0..200 {
        let mut chance = Chance(seed);
        let number = 1 + chance.below(u64::MAX - 1);
        let index = LogIndex(number);
        let content = Digested { bytes: number, root: Digest([chance.below(256) as u8; 32]) };
        let parts = (0..chance.below(4) as u32).map(|ordinal| SegmentId { index, ordinal });
        for step in [
            Step::Ask(number),
            Step::Begin { expected_bytes: (seed % 2 == 0).then_some(number) },
            Step::Join(parts.collect()),
            Step::Data { offset: number },
            Step::End(content),
            Step::Confirm(index),
            Step::Release(index),
        ] {
            assert_eq!(Step::decode(&step.encode(&mut Vec::new()).into()), Some(step));
        }
        let failed = Answer::Failed("é".repeat(chance.below(9) as usize));
        for answer in [
            Answer::Fits,
            Answer::Written(number),
            Answer::Joined(content),
            Answer::Confirmed(index),
            Answer::Behind,
            Answer::Full,
            failed,
        ] {
            assert_eq!(Answer::decode(&answer.encode().into()).as_ref(), Some(&answer));
        }
        for step in PutStep::ALL {
            let frame =
                Put { step: *step, number: chance.below(4), bytes: &[7; 40][..chance.below(40) as usize] };
            if let Some(step) = Step::decode(&frame.clone().into()) {
                assert_eq!(step.encode(&mut Vec::new()), frame);
            }
        }
    }
}

/// Holder that follows a script. It takes a piece that has left the memory from the contents themselves.
#[derive(Default)]
struct Follower {
    cursor: Cursor,
    contents: Vec<Vec<u8>>,
    last_steps: Vec<Step>,
}

impl Follower {
    fn follow(&mut self, script: &mut Script, fed: &[Vec<u8>], steps: u64) {
        for _ in 0..steps {
            match script.next(&mut self.cursor).flatten() {
                None => return,
                Some(Step::Begin { .. }) => self.contents.push(Vec::new()),
                Some(Step::Data { offset }) => {
                    let bytes = script.piece_bytes(&self.cursor);
                    let stored = &fed[self.cursor.content][offset as usize..][..bytes];
                    let piece = script.piece(self.cursor.position);
                    assert_eq!(piece.is_some(), self.cursor.position >= script.first_in_memory());
                    self.contents.last_mut().unwrap().extend(piece.as_ref().map_or(stored, Buffer::filled));
                    self.cursor.position += bytes as u64;
                }
                Some(Step::End(content)) => {
                    assert_eq!(content.bytes, self.contents.last().unwrap().len() as u64)
                }
                Some(step) => self.last_steps.push(step),
            }
        }
    }
}

#[test]
fn a_lane_of_any_pace_gets_each_byte_once_and_no_release_in_doubt() {
    for seed in 0..300 {
        let mut chance = Chance(seed);
        let mut script = Script::default();
        let mut follower = Follower::default();
        let mut fed = Vec::<Vec<u8>>::new();
        for content in 0..=chance.below(4) as usize {
            script.begin(Step::Begin { expected_bytes: None });
            fed.push(Vec::new());
            for _ in 0..chance.below(6) {
                let piece = vec![chance.below(256) as u8; 1 + chance.below(9) as usize];
                script.push(Buffer::from_bytes(&piece));
                fed[content].extend(piece);
                script.free_to(chance.below(script.bytes() + 1));
                follower.follow(&mut script, &fed, chance.below(1 + seed % 5));
            }
            script.end(Digested { bytes: fed[content].len() as u64, root: Digest::default() });
        }
        let is_decided = seed % 2 == 0;
        script.since = Some(LogIndex(3));
        script.ending = Some(if is_decided { Ending::Committed(LogIndex(5)) } else { Ending::InDoubt });
        follower.follow(&mut script, &fed, u64::MAX);

        assert_eq!(follower.contents, fed);
        let expected = [Step::Confirm(LogIndex(3)), Step::Release(LogIndex(5))];
        assert_eq!(follower.last_steps, expected[..=usize::from(is_decided)]);
        assert_eq!(script.next(&mut follower.cursor), Some(None));
    }
}

#[test]
fn a_tally_counts_a_majority_of_each_set_of_voters_and_no_lane_that_has_ended() {
    for seed in 0..500 {
        let mut chance = Chance(seed);
        let mut tally = Tally::default();
        for _ in 0..=chance.below(2) {
            tally.voters.push(BTreeSet::from_iter((0..5).map(|_| NodeId(chance.below(6)))));
        }
        let mut reached = [0; 6];
        for (node, reached) in (0..).map(NodeId).zip(&mut reached) {
            *reached = chance.below(5);
            tally.lane_mut(node).written = *reached;
            tally.lane_mut(node).confirmed = Some(LogIndex(*reached));
            if chance.below(5) == 0 {
                tally.end_lane(node, Phase::Idle);
                *reached = 0;
            }
        }
        let median = |set: &BTreeSet<NodeId>| {
            let mut all = Vec::from_iter(set.iter().map(|node| reached[node.0 as usize]));
            all.sort_unstable();
            all[(all.len() - 1) / 2]
        };
        let expected = tally.voters.iter().map(median).min().unwrap();

        assert_eq!(tally.written_by_majority(), expected);
        assert!((1..6).all(|since| tally.is_confirmed(LogIndex(since)) == (since <= expected)));
    }
}
