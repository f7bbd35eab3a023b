//! Streams of puts: their pace beside slow, full and failing holders, and what their proposer may conclude.

mod buffered;

use ringway::admin::config::Rates;
use ringway::broken::{self, Broken};
use ringway::internal::PieceStream;
use ringway::uring::Errno;
use ringway::{Batch, ChangeError, Nanos, NodeId, Shard, ShardId};
use support::chance::Chance;
use support::seeds::Seeds;

use super::checks::Found;
use super::cluster::{Cluster, poll_call};
use super::host::{Shape, three};
use super::ledger::file;
use super::{millis, secs, seeds};
use crate::simulator::{Fault, OpKind, Rule, SimOptions};

const SHARD: ShardId = ShardId(0);
const MIB: usize = 1 << 20;
/// Part of the path of every draft.
const DRAFTS: &str = "/drafts/";

/// Three nodes, of which the leader puts.
struct Scene {
    cluster: Cluster,
    shard: Shard,
    writer: NodeId,
    others: [NodeId; 2],
    chance: Chance,
}

impl Scene {
    fn new(seed: u64, rates: Rates) -> Result<Self, Found> {
        let shape = Shape { cores: cores_of(seed), rates, ..three() };
        let mut cluster = Cluster::new(seed, SimOptions::default(), shape);
        cluster.working = false;
        cluster.go_on(secs(5))?;
        let writer = cluster.leader_of(SHARD.group()).expect("a leader is elected");
        let others = [1, 2].map(|step| NodeId((writer.0 - 1 + step) % 3 + 1));
        let shard = handle(&cluster, writer);
        cluster
            .answer_of(shard.put("file", "opens the session, and sets the floor"))?
            .expect("all nodes run");
        Ok(Self { cluster, shard, writer, others, chance: Chance(seed) })
    }

    /// Puts random bytes. Returns them, and the time until the answer.
    fn put(&mut self, path: &str, bytes: usize) -> Result<(Vec<u8>, Nanos), Found> {
        let content = self.chance.bytes(bytes);
        let began = self.cluster.sim.now();
        self.cluster.answer_of(self.shard.put(path, content.clone()))?.expect("a majority takes it");
        Ok((content, self.cluster.sim.now().since(began)))
    }

    /// Writes a content of unknown length, in pieces of random sizes.
    fn stream(&mut self, node: NodeId, mut content: &[u8]) -> Result<PieceStream, Found> {
        let shard = handle(&self.cluster, node);
        let stream = self.cluster.answer_of(PieceStream::begin(&shard, None))?.expect("a majority runs");
        while !content.is_empty() {
            let piece =
                content.split_off(..content.len().min(self.chance.below(200_000))).expect("it has them");
            self.cluster.answer_of(stream.write(vec![piece.to_vec()]))?.expect("a majority takes it");
        }
        Ok(stream)
    }

    /// Returns a stream that the holders have confirmed, and whose entry was refused.
    fn confirmed(&mut self, node: NodeId, content: &[u8]) -> Result<PieceStream, Found> {
        let stream = self.stream(node, content)?;
        let refused =
            self.cluster.answer_of(handle(&self.cluster, node).put("file/below", stream.content()))?;
        assert!(matches!(refused, Err(ChangeError::Refused { .. })), "{refused:?}");
        self.cluster.go_on(secs(1))?;
        Ok(stream)
    }

    /// Returns whether all running nodes get this file.
    fn lands(&mut self, path: &str, content: &[u8]) -> Result<bool, Found> {
        let path = file(SHARD, path);
        for _ in 0..150 {
            let sim = &self.cluster.sim;
            let has = |node| !sim.is_up(node) || sim.host(node).disk.file(&path).as_deref() == Some(content);
            if self.cluster.nodes().into_iter().all(has) {
                return Ok(true);
            }
            self.cluster.go_on(millis(200))?;
        }
        Ok(false)
    }

    fn drafts(&self, node: NodeId) -> Vec<String> {
        self.cluster
            .sim
            .host(node)
            .disk
            .paths("/")
            .into_iter()
            .filter(|path| path.contains(DRAFTS) && !path.ends_with('/'))
            .collect()
    }

    fn expect_no_draft(&mut self, within: Nanos) -> Result<(), Found> {
        self.cluster.go_on(within)?;
        let left = Vec::from_iter(self.cluster.nodes().into_iter().flat_map(|node| self.drafts(node)));
        assert!(left.is_empty(), "{left:?}");
        Ok(())
    }

    fn on_drafts(&mut self, node: NodeId, kind: OpKind, fault: Fault) -> usize {
        self.cluster.sim.fault(node, Rule::new(fault).on(kind).path(DRAFTS).times(u64::MAX))
    }
}

/// Returns the number of cores for a scene of streams. With three, no stream runs on its shard's core.
pub(super) fn cores_of(seed: u64) -> u16 {
    if seed.is_multiple_of(2) { 3 } else { 1 }
}

fn handle(cluster: &Cluster, node: NodeId) -> Shard {
    cluster.host(node).engine().expect("it runs").shard(SHARD).expect("it exists")
}

#[test]
fn the_bytes_of_puts_take_turns_on_the_other_cores() {
    seeds::campaign(Seeds::all_of(1..=1), |seed| {
        let shape = Shape { shards: 1, cores: 3, ..three() };
        let mut cluster = Cluster::new(seed, SimOptions::default(), shape);
        cluster.working = false;
        cluster.go_on(secs(5))?;
        let shard = handle(&cluster, NodeId(1));
        for path in ["a", "b"] {
            cluster.answer_of(shard.put(path, vec![7; MIB]))?.expect("all nodes run");
        }
        cluster.go_on(secs(1))?;
        // The shard runs on the second core.
        let expected = [1, 0, 1];
        for node in cluster.nodes() {
            let status = cluster.host(node).engine().expect("it runs").status();
            let cores = cluster.answer_of(status)?.expect("it answers").cores;
            let moved = cores.iter().map(|core| match node {
                NodeId(1) => core.transport.payload_bytes_out / 2,
                _ => core.transport.payload_bytes_in,
            });
            assert_eq!(Vec::from_iter(moved), expected.map(|puts| puts * MIB as u64), "{node}");
        }
        Ok(())
    });
}

/// The flush of the drafts is the first one, and that of the entry the second.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_put_waits_for_two_flushes_in_series() {
    const FLUSH: Nanos = Nanos::from_millis(40);
    seeds::campaign(Seeds::one_of(1..=3), |seed| {
        let mut scene = Scene::new(seed, Rates::default())?;
        for node in scene.cluster.nodes() {
            scene.cluster.sim.host(node).disk.options.sync_time = (FLUSH, FLUSH);
        }
        for bytes in [128 << 10, MIB] {
            let mut flushes = Vec::new();
            for number in 0..5 {
                flushes.push(scene.put(&format!("{bytes}/{number}"), bytes)?.1.0 / FLUSH.0);
                scene.cluster.go_on(millis(500))?;
            }
            // The first draft creates its folder, and a packet may be lost.
            flushes.sort_unstable();
            assert_eq!(flushes[2], 2, "{bytes} bytes: {flushes:?}");
        }
        Ok(())
    });
}

#[test]
fn a_batch_of_large_puts_takes_one_entry_and_one_flush_of_each_content_and_reads_nothing() {
    seeds::campaign(Seeds::one_of(1..=16), |seed| {
        let mut scene = Scene::new(seed, Rates::default())?;
        let nodes = scene.cluster.nodes();
        let counted = |node| {
            [OpKind::Read, OpKind::Sync].map(|kind| scene.on_drafts(node, kind, Fault::Slow(Nanos(0))))
        };
        let rules = Vec::from_iter(nodes.iter().copied().map(counted));
        let applied = |scene: &Scene| {
            scene.cluster.shard(scene.writer, SHARD).expect("it runs").group().watermarks().applied.0
        };
        let before = applied(&scene);
        let contents = [16_385, 128 << 10, 300_001, 0].map(|bytes| scene.chance.bytes(bytes));
        let batch = Batch::new()
            .put("0", contents[0].clone())
            .put("1", contents[1].clone())
            .put("2", scene.stream(scene.writer, &contents[2])?.content())
            .put("3", scene.stream(scene.writer, &contents[3])?.content());
        scene.cluster.answer_of(scene.shard.commit(batch))?.expect("all nodes run");

        for (at, content) in contents.iter().enumerate() {
            assert!(scene.lands(&at.to_string(), content)?);
        }
        scene.expect_no_draft(secs(2))?;
        assert_eq!(applied(&scene) - before, 1);
        for (node, rules) in nodes.into_iter().zip(rules) {
            assert_eq!(rules.map(|rule| scene.cluster.sim.hits(node, rule)), [0, 3], "node {node}");
        }
        Ok(())
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_holder_that_is_frozen_slow_full_or_dead_delays_no_put_and_gets_it_later() {
    seeds::campaign(Seeds::two_of(1..=24), |seed| {
        let mut scene = Scene::new(seed, Rates::default())?;
        let [_, weak] = scene.others;
        let (_, usual) = scene.put("before", 20 * MIB)?;
        let rate = scene.cluster.sim.link(scene.writer, weak).rate;
        match seed % 6 {
            0 => scene.cluster.sim.pause(weak, secs(8)),
            1 => scene.cluster.sim.link(scene.writer, weak).rate = 1,
            2 => _ = scene.on_drafts(weak, OpKind::Write, Fault::Slow(secs(3))),
            3 => _ = scene.on_drafts(weak, OpKind::Write, Fault::Fail(Errno::NO_SPACE)),
            4 => _ = scene.on_drafts(scene.writer, OpKind::Write, Fault::Fail(Errno::NO_SPACE)),
            _ => scene.cluster.kill(weak, secs(8)),
        }
        let (content, time) = scene.put("during", 20 * MIB)?;

        // The windows of the two peers' connections differ.
        assert!(time < Nanos(3 * usual.0).plus(secs(1)), "{time} instead of {usual}");
        scene.cluster.go_on(secs(9))?;
        scene.cluster.sim.link(scene.writer, weak).rate = rate;
        assert!(scene.lands("during", &content)?);
        scene.expect_no_draft(secs(30))
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_stream_that_loses_both_peers_is_sent_again_from_the_own_draft_unless_that_has_rotted() {
    seeds::campaign(Seeds::two_of(1..=16), |seed| {
        for is_rotten in [false, true] {
            let mut scene = Scene::new(seed, Rates::default())?;
            let content = scene.chance.bytes(2 * MIB + 5);
            let stream = scene.stream(scene.writer, &content)?;
            scene.cluster.go_on(secs(1))?;
            if is_rotten {
                let draft = scene.drafts(scene.writer).remove(0);
                // The draft is not flushed yet, so its bytes may be in the cache alone.
                let mut rotten = scene.cluster.sim.host(scene.writer).disk.file(&draft).expect("it exists");
                rotten[70_000] ^= 1;
                scene.cluster.sim.host(scene.writer).disk.overwrite(&draft, &rotten);
            }
            scene.others.into_iter().for_each(|node| scene.cluster.kill(node, millis(300)));
            let answer =
                scene.cluster.answer_of(scene.shard.within(secs(20)).put("again", stream.content()))?;

            assert_eq!(answer.is_err(), is_rotten, "{answer:?}");
            assert_eq!(scene.lands("again", &content)?, !is_rotten);
            drop(stream);
            scene.expect_no_draft(secs(30))?;
        }
        Ok(())
    });
}

/// Regression test: at 8 MiB/s, a put of 20 kB waited 29 s behind large ones. With seed 8, a large one timed out
/// while the streams of another core had the holders' rate.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_small_put_passes_large_ones_and_these_outlast_their_time_out_while_bytes_move() {
    seeds::campaign(Seeds::two_of(1..=8), |seed| {
        let mut scene = Scene::new(seed, Rates { receive: Some(2 << 20), ..Rates::default() })?;
        let hasty = scene.shard.within(secs(2));
        let large =
            Vec::from_iter((0..12).map(|at| hasty.put(format!("large/{at}"), scene.chance.bytes(2 * MIB))));
        scene.cluster.go_on(secs(2))?;
        let (_, time) = scene.put("small", 20_000)?;

        assert!(time < secs(1), "{time}");
        for reply in large {
            scene.cluster.answer_of(reply)?.expect("bytes have moved all the time");
        }
        Ok(())
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_holder_with_a_low_rate_keeps_no_piece_of_a_stream_that_has_gone_on_without_it() {
    seeds::campaign(Seeds::two_of(1..=8), |seed| {
        let mut scene = Scene::new(seed, Rates::default())?;
        let [_, weak] = scene.others;
        let rates = Rates { receive: Some(1 << 20), ..Rates::default() };
        let limited = scene.cluster.host(weak).engine().expect("it runs").admin().set_rates(rates);
        scene.cluster.answer_of(limited)?.expect("the limit is valid");
        for at in 0..14 {
            scene.put(&at.to_string(), MIB)?;
        }
        scene.expect_no_draft(secs(4))
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_proposer_with_a_slow_disk_goes_on_without_its_own_draft() {
    seeds::campaign(Seeds::two_of(1..=8), |seed| {
        let mut scene = Scene::new(seed, Rates::default())?;
        scene.on_drafts(scene.writer, OpKind::Write, Fault::Slow(secs(20)));
        let (content, time) = scene.put("large", 10 * MIB)?;

        assert!(time < secs(7), "{time}");
        assert!(scene.lands("large", &content)?);
        scene.expect_no_draft(secs(30))
    });
}

/// Regression test: a disk that still took a window in two seconds held a put to its pace, however long that was.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_proposer_whose_disk_crawls_does_not_set_the_pace() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| {
        let mut scene = Scene::new(seed, Rates::default())?;
        let (_, usual) = scene.put("before", 60 * MIB)?;
        scene.on_drafts(scene.writer, OpKind::Write, Fault::Slow(millis(500)));
        let (_, time) = scene.put("large", 60 * MIB)?;

        // That disk would take 15 s. Without it, the put goes at the pace of the slower peer.
        assert!(time < usual.plus(secs(5)), "{time} instead of {usual}");
        Ok(())
    });
}

/// Regression test: answered puts kept their pieces for the slow disk, and later puts waited for that memory.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_answered_puts_leave_no_pieces_behind_for_the_slow_disk_of_their_proposer() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| {
        let mut scene = Scene::new(seed, Rates::default())?;
        let (_, usual) = scene.put("before", 4 * MIB)?;
        scene.on_drafts(scene.writer, OpKind::Write, Fault::Slow(secs(20)));
        for at in 0..36 {
            scene.put(&at.to_string(), MIB)?;
        }
        scene.cluster.go_on(secs(3))?;
        let (_, time) = scene.put("later", 4 * MIB)?;

        assert!(time < usual.plus(secs(1)), "{time} instead of {usual}");
        Ok(())
    });
}

/// Regression test: a long put began a lane to a node that had returned, and cut it at once as too far behind. That
/// node then rested, and all other puts went at the pace of the slow one.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_long_put_keeps_no_returned_holder_out_of_other_puts() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| {
        let mut scene = Scene::new(seed, Rates::default())?;
        let [returning, weak] = scene.others;
        let (_, usual) = scene.put("before", 8 * MIB)?;
        scene.cluster.kill(returning, secs(1000));
        let long = scene.stream(scene.writer, &[])?;
        scene.cluster.answer_of(long.write(vec![vec![7; MIB]; 70]))?.expect("two nodes take it");
        scene.cluster.kill(returning, millis(1));
        scene.cluster.go_on(secs(8))?;
        let rates = Rates { receive: Some(4 << 20), ..Rates::default() };
        let limited = scene.cluster.host(weak).engine().expect("it runs").admin().set_rates(rates);
        scene.cluster.answer_of(limited)?.expect("the limit is valid");
        let mut rest = Box::pin(long.write(vec![vec![7; MIB]; 40]));
        assert!(poll_call(rest.as_mut()).is_none());
        scene.cluster.go_on(secs(1))?;
        let (_, time) = scene.put("beside", 8 * MIB)?;

        assert!(time < Nanos(3 * usual.0).plus(millis(500)), "{time} instead of {usual}");
        Ok(())
    });
}

/// Regression test: the second content of a batch got no time for the flush of the first one.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_batch_outlasts_the_flush_of_its_first_content() {
    seeds::campaign(Seeds::one_of(1..=2), |seed| {
        let mut scene = Scene::new(seed, Rates::default())?;
        for node in scene.cluster.nodes() {
            scene.cluster.sim.fault(node, Rule::new(Fault::Slow(millis(1200))).on(OpKind::Sync).path(DRAFTS));
        }
        let batch = Batch::new().put("first", vec![1; 100 * MIB]).put("second", vec![2; 10 * MIB]);
        scene.cluster.answer_of(scene.shard.within(millis(700)).commit(batch))?.expect("the disks are sound");
        Ok(())
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_holder_whose_log_stands_still_stops_collecting_drafts() {
    seeds::campaign(Seeds::two_of(1..=8), |seed| {
        let mut scene = Scene::new(seed, Rates::default())?;
        let [_, weak] = scene.others;
        scene
            .cluster
            .sim
            .fault(weak, Rule::new(Fault::Slow(secs(50))).on(OpKind::Sync).path("shard-0000/raft"));
        for _ in 0..80 {
            scene.put("overwritten", 20_000)?;
            scene.cluster.go_on(millis(500))?;
        }

        let drafts = scene.drafts(weak).len();
        assert!(drafts < 35, "{drafts}");
        scene.expect_no_draft(secs(40))
    });
}

/// Regression test: a small put waited behind one piece of each of 500 slow clients.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_small_put_passes_the_small_pieces_of_many_large_ones() {
    seeds::campaign(Seeds::two_of(1..=4), |seed| {
        let mut scene = Scene::new(seed, Rates { receive: Some(1 << 20), ..Rates::default() })?;
        let mut streams = Vec::new();
        for _ in 0..24 {
            streams.push(scene.stream(scene.writer, &[])?);
        }
        for stream in &streams {
            scene.cluster.answer_of(stream.write(vec![vec![7; 128 << 10]; 8]))?.expect("the window has room");
        }
        let (_, time) = scene.put("small", 20_000)?;

        assert!(time < secs(1), "{time}");
        Ok(())
    });
}

/// Regression test: no put above 16 KiB succeeded until the second node had fetched all that it had missed.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_that_catches_up_counts_for_the_majority_of_a_put() {
    seeds::campaign(Seeds::two_of(1..=8), |seed| {
        let mut scene = Scene::new(seed, Rates { receive: Some(1 << 20), ..Rates::default() })?;
        let [lost, lagging] = scene.others;
        scene.cluster.kill(lagging, secs(1000));
        for at in 0..120 {
            scene.put(&format!("old/{at}"), 128 << 10)?;
        }
        scene.cluster.kill(lagging, millis(1));
        scene.cluster.go_on(secs(4))?;
        scene.cluster.kill(lost, secs(1000));
        let (_, time) = scene.put("new", 20_000)?;

        assert!(time < secs(2), "{time}");
        assert!(scene.cluster.shard(lagging, SHARD).expect("it runs").stats().landed.get() < 100);
        Ok(())
    });
}

/// Runs a scene with and without an injected fault. The scene returns whether its object has kept its content.
#[cfg(feature = "all-tests")]
fn loses_only_by(fault: Broken, recorded_seed: u64, scene: impl Fn(Scene) -> Result<bool, Found>) {
    seeds::campaign(Seeds::two_of(1..=16), |seed| {
        assert!(scene(Scene::new(seed, Rates::default())?)?, "the content is lost");
        Ok(())
    });
    broken::set(Some(fault));
    support::seeds::search(&format!("{fault:?}"), recorded_seed, 1..=16, |seed| {
        let is_kept = Scene::new(seed, Rates::default()).and_then(&scene);
        (!is_kept.unwrap_or(false)).then_some(())
    });
    broken::set(None);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_an_entry_that_commits_after_the_time_out_of_its_put_finds_the_drafts() {
    loses_only_by(Broken::ReleasedInDoubt, 2, |mut scene| {
        let content = scene.chance.bytes(50_000);
        for node in scene.cluster.nodes() {
            let slow = Rule::new(Fault::Slow(secs(2))).on(OpKind::Sync).path("shard-0000/raft");
            scene.cluster.sim.fault(node, slow);
        }
        let answer = scene.cluster.answer_of(scene.shard.within(millis(500)).put("late", content.clone()))?;
        assert_eq!(answer, Err(ChangeError::OutcomeUnknown));
        scene.lands("late", &content)
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_confirmation_from_before_a_sweep_counts_for_no_entry_after_it() {
    loses_only_by(Broken::OldConfirmationCounted, 9, |mut scene| {
        let [one, other] = scene.others;
        let content = scene.chance.bytes(50_000);
        let stream = scene.confirmed(scene.writer, &content)?;
        let _orphan = scene.confirmed(one, &[7; 20_000])?;
        scene.cluster.sim.cut(one, other);
        scene.cluster.go_on(secs(15))?;
        // The next request for a confirmation waits behind a large put, and the entry does not.
        scene.others.into_iter().for_each(|node| scene.cluster.sim.link(scene.writer, node).rate = 1);
        drop(scene.shard.put("ahead", scene.chance.bytes(4 * MIB)));
        scene.cluster.go_on(millis(300))?;
        scene.cluster.answer_of(scene.shard.put("kept", stream.content()))?.expect("all nodes run");
        scene.cluster.kill(scene.writer, secs(1000));
        scene.others.into_iter().for_each(|node| scene.cluster.sim.cut(scene.writer, node));
        scene.lands("kept", &content)
    });
}
