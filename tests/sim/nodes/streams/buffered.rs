//! The public `PutStream`: its buffer, its repeated puts, and faults while an engine writes.

use ringway::admin::config::Rates;
use ringway::uring::Errno;
use ringway::{Batch, ChangeError, Condition, NodeId, PutStream};
use support::seeds::Seeds;

use super::{DRAFTS, MIB, Scene, handle};
use crate::nodes::checks::Found;
use crate::nodes::cluster::poll_call;
use crate::nodes::{millis, secs, seeds};
use crate::simulator::{Fault, OpKind, Rule};

impl Scene {
    /// Appends bytes in writes of random sizes, which are tiny, end at the buffer's end, or exceed the buffer.
    fn append(&mut self, stream: &mut PutStream, mut bytes: &[u8]) -> Result<(), Found> {
        while !bytes.is_empty() {
            let most =
                [0, 20, self.chance.below(MIB), MIB, MIB + self.chance.below(MIB)][self.chance.below(5)];
            let piece = bytes.split_off(..most.min(bytes.len())).expect("it has them");
            let written = match self.chance.below(2) {
                0 => self.cluster.answer_of(stream.append(piece))?,
                _ => self.cluster.answer_of(stream.append_owned(piece.to_vec()))?,
            };
            written.expect("a majority takes it");
        }
        Ok(())
    }

    /// Returns a stream with so many random bytes, and these.
    fn written(&mut self, bytes: usize) -> Result<(PutStream, Vec<u8>), Found> {
        let content = self.chance.bytes(bytes);
        let mut stream = PutStream::new(&self.shard);
        self.append(&mut stream, &content)?;
        Ok((stream, content))
    }

    /// Returns the number of bytes with which a draft of a node begins like this content.
    fn drafted(&self, node: NodeId, content: &[u8]) -> usize {
        let read = |path: String| self.cluster.sim.host(node).disk.file(&path);
        let drafts = self.drafts(node).into_iter().filter_map(read);
        let common =
            |draft: Vec<u8>| draft.iter().zip(content).take_while(|(one, other)| one == other).count();
        drafts.map(common).max().unwrap_or(0)
    }

    fn refusal(&mut self, stream: &PutStream) -> Result<String, Found> {
        match self.cluster.answer_of(self.shard.put("refused", stream))? {
            Err(ChangeError::Refused { why, .. }) => Ok(why),
            other => panic!("{other:?}"),
        }
    }

    fn restart_others(&mut self) -> Result<(), Found> {
        self.others.into_iter().for_each(|node| self.cluster.kill(node, millis(300)));
        self.cluster.go_on(secs(1))
    }
}

#[test]
fn each_put_of_a_stream_has_exactly_its_bytes_and_the_peers_have_most_of_them_before() {
    seeds::campaign(Seeds::two_of(1..=24), |seed| {
        let mut scene = Scene::new(seed, Rates::default())?;
        let small = [0, 16 << 10, MIB - 1][seed as usize % 3];
        let large = [MIB + 1, 2 * MIB, 2 * MIB + 1 + scene.chance.below(MIB)][seed as usize % 3];
        let (in_memory, few) = scene.written(small)?;
        scene.expect_no_draft(millis(500))?;
        let (mut streamed, many) = scene.written(large)?;
        scene.cluster.go_on(secs(2))?;
        for node in scene.cluster.nodes() {
            // The buffer may have a MiB, and the core keeps the bytes that fill no leaf.
            let drafted = scene.drafted(node, &many);
            assert!(drafted >= large.saturating_sub(MIB + (64 << 10)).max(64 << 10), "{node}: {drafted}");
        }

        let both = |streamed: &PutStream| Batch::new().put("few", &in_memory).put("many", streamed);
        let failing = both(&streamed).require(Condition::not_registered("file"));
        let failed = scene.cluster.answer_of(scene.shard.commit(failing))?;
        assert!(matches!(failed, Err(ChangeError::ConditionFailed { .. })), "{failed:?}");
        let late = scene.cluster.answer_of(streamed.append(b"late"))?;
        assert!(matches!(&late, Err(ChangeError::Refused { why, .. }) if why.contains("a put has ended")));
        let at_once = [
            scene.shard.commit(both(&streamed).put("twin", &streamed)),
            scene.shard.put("beside", &streamed),
        ];
        for reply in at_once {
            scene.cluster.answer_of(reply)?.expect("all nodes run");
        }
        assert!(scene.lands("few", &few)? && scene.lands("many", &many)?);
        scene.cluster.answer_of(scene.shard.put("later", &streamed))?.expect("all nodes run");
        for path in ["twin", "beside", "later"] {
            assert!(scene.lands(path, &many)?, "{path}");
        }
        drop(streamed);
        scene.expect_no_draft(secs(10))
    });
}

#[test]
fn a_stream_is_not_put_after_a_cancelled_write_and_leaves_nothing_behind() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| {
        let mut scene = Scene::new(seed, Rates::default())?;
        let (mut unpolled, _) = scene.written(100)?;
        drop(unpolled.append(b"missing"));
        let (mut halfway, content) = scene.written(MIB + 1)?;
        assert!(poll_call(std::pin::pin!(halfway.append(&content))).is_none());

        for mut stream in [unpolled, halfway] {
            assert!(scene.refusal(&stream)?.contains("cancelled"));
            assert!(matches!(
                scene.cluster.answer_of(stream.append(b"more"))?,
                Err(ChangeError::Refused { .. })
            ));
            assert!(scene.refusal(&stream)?.contains("cancelled"));
        }
        scene.expect_no_draft(secs(2))
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_writes_outlast_the_crash_of_the_leader_and_of_both_peers() {
    seeds::campaign(Seeds::two_of(1..=8), |seed| {
        let mut scene = Scene::new(seed, Rates::default())?;
        let [follower, third] = scene.others;
        let leader = scene.writer;
        scene.shard = handle(&scene.cluster, follower);
        let content = scene.chance.bytes(13 * MIB + 5);
        let mut stream = PutStream::new(&scene.shard);
        // The stream opens during the election.
        scene.cluster.kill(leader, secs(1));
        scene.append(&mut stream, &content[..3 * MIB])?;
        [leader, third].into_iter().for_each(|node| scene.cluster.power_cut(node, secs(3)));
        scene.append(&mut stream, &content[3 * MIB..])?;
        scene.cluster.answer_of(scene.shard.put("table", &stream))?.expect("a majority is back");

        assert!(scene.lands("table", &content)?);
        drop(stream);
        scene.expect_no_draft(secs(30))
    });
}

/// The window is full at the first put, so the rest of the buffer has to wait.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_writer_that_was_cut_off_puts_the_same_stream_after_the_heal() {
    seeds::campaign(Seeds::two_of(1..=8), |seed| {
        let mut scene = Scene::new(seed, Rates::default())?;
        let content = scene.chance.bytes(9 * MIB + 5);
        let mut stream = PutStream::new(&scene.shard);
        scene.cluster.answer_of(stream.append(&content[..=MIB]))?.expect("all nodes run");
        scene.cluster.go_on(secs(1))?;
        scene.cluster.sim.partition(&[scene.writer], &scene.others);
        scene.cluster.answer_of(stream.append(&content[MIB + 1..]))?.expect("the window has room");
        for _ in 0..3 {
            let failed = scene.cluster.answer_of(scene.shard.within(secs(2)).put("table", &stream))?;
            assert!(failed.as_ref().is_err_and(ChangeError::is_retryable), "{failed:?}");
        }
        scene.cluster.sim.heal();
        scene.cluster.answer_of(scene.shard.put("table", &stream))?.expect("all nodes are back");

        assert!(scene.lands("table", &content)?);
        drop(stream);
        scene.expect_no_draft(secs(30))
    });
}

/// Regression test: a stream gave a peer up for good at its third restart, however far apart these were.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_stream_outlasts_any_number_of_restarts_of_its_peers() {
    seeds::campaign(Seeds::two_of(1..=4), |seed| {
        let mut scene = Scene::new(seed, Rates::default())?;
        let (stream, content) = scene.written(MIB + 1)?;
        for _ in 0..7 {
            let refused = scene.cluster.answer_of(scene.shard.put("file/below", &stream))?;
            assert!(matches!(refused, Err(ChangeError::Refused { .. })), "{refused:?}");
            scene.cluster.go_on(secs(1))?;
            scene.restart_others()?;
        }
        scene.cluster.answer_of(scene.shard.put("table", &stream))?.expect("all nodes run");
        assert!(scene.lands("table", &content)?);
        Ok(())
    });
}

/// Regression test: a stream never asked a full peer again.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_full_disks_end_a_stream_at_a_write_but_not_at_a_put() {
    seeds::campaign(Seeds::two_of(1..=4), |seed| {
        let mut scene = Scene::new(seed, Rates::default())?;
        let (kept, content) = scene.written(MIB + 1)?;
        scene.cluster.go_on(secs(1))?;
        for node in scene.others {
            let rule = Rule::new(Fault::Fail(Errno::NO_SPACE)).on(OpKind::Write).path(DRAFTS);
            scene.cluster.sim.fault(node, rule);
        }
        let full = scene.cluster.answer_of(scene.shard.put("table", &kept))?;
        assert!(matches!(full, Err(ChangeError::DiskFull { .. })), "{full:?}");
        scene.cluster.go_on(secs(10))?;
        scene.cluster.answer_of(scene.shard.put("table", &kept))?.expect("the disks have room again");
        assert!(scene.lands("table", &content)?);
        drop(kept);

        for node in scene.others {
            scene.on_drafts(node, OpKind::Write, Fault::Fail(Errno::NO_SPACE));
        }
        let mut failed = PutStream::new(&scene.shard);
        let full = scene.cluster.answer_of(failed.append(&vec![7; 12 * MIB]))?;
        assert!(matches!(full, Err(ChangeError::DiskFull { .. })), "{full:?}");
        assert!(scene.refusal(&failed)?.contains("has failed"));
        // The failed stream still exists.
        scene.expect_no_draft(secs(5))
    });
}

/// Regression test: each put of such a stream said "try again", and a commit that repeats itself never ended.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_stream_whose_last_copy_is_rotten_or_gone_fails_for_good() {
    seeds::campaign(Seeds::two_of(1..=4), |seed| {
        for is_rotten in [true, false] {
            let mut scene = Scene::new(seed, Rates::default())?;
            if !is_rotten {
                scene.on_drafts(scene.writer, OpKind::Write, Fault::Slow(secs(20)));
            }
            let (stream, _) = scene.written(if is_rotten { MIB + 1 } else { 11 * MIB })?;
            scene.cluster.go_on(secs(1))?;
            if is_rotten {
                let draft = scene.drafts(scene.writer).remove(0);
                let mut rotten = scene.cluster.sim.host(scene.writer).disk.file(&draft).expect("it exists");
                rotten[70_000] ^= 1;
                scene.cluster.sim.host(scene.writer).disk.overwrite(&draft, &rotten);
            }
            scene.restart_others()?;
            let mut put = || scene.cluster.answer_of(scene.shard.put("table", &stream));
            assert!(put()?.is_err());
            for _ in 0..2 {
                let lost = put()?;
                assert!(matches!(lost, Err(ChangeError::Disk { .. })), "{is_rotten}: {lost:?}");
            }
        }
        Ok(())
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_hundred_streams_rest_for_minutes_beside_a_sweep_and_share_one_commit() {
    seeds::campaign(Seeds::one_of(1..=2), |seed| {
        let mut scene = Scene::new(seed, Rates::default())?;
        let mut tables = Vec::new();
        for number in 1..=100_u8 {
            let mut stream = PutStream::new(&scene.shard);
            scene.cluster.answer_of(stream.append(&vec![number; MIB + 9]))?.expect("all nodes run");
            tables.push((number, stream));
        }
        // A proposer that dies after a confirmation makes the others sweep.
        let orphan = scene.confirmed(scene.others[0], &[7; 20_000])?;
        scene.cluster.kill(scene.others[0], secs(1));
        drop(orphan);
        scene.cluster.go_on(secs(180))?;
        for node in [scene.writer, scene.others[1]] {
            assert_eq!(scene.drafts(node).len(), 100, "{node}");
        }
        let status = scene.cluster.host(scene.writer).engine().expect("it runs").status();
        for core in scene.cluster.answer_of(status)?.expect("it answers").cores {
            assert!(core.buffers_free > core.buffers / 2, "{} of {}", core.buffers_free, core.buffers);
        }
        let all = tables.iter().fold(Batch::new(), |all, (number, table)| all.put(number.to_string(), table));
        scene.cluster.answer_of(scene.shard.commit(all.delete("file").compaction()))?.expect("all nodes run");

        for (number, _) in tables {
            assert!(scene.lands(&number.to_string(), &vec![number; MIB + 9])?, "{number}");
        }
        scene.expect_no_draft(secs(30))
    });
}
