//! A replica whose disk refuses every step from some point on, while it gets a new copy and removes it again.

use ringway::uring::Errno;
use ringway::{ChangeOptions, NewSegment, TailOptions};
use support::seeds::Seeds;

use crate::nodes::cluster::Cluster;
use crate::nodes::host::ROOT;
use crate::nodes::{millis, secs, seeds};
use crate::simulator::{Fault, How, OpKind, Rule};

use super::{PATH, Tails, file, file_at, tails_folder};

/// A replica that had missed the opening created its copy before the record. Its next start took that for a loss. The
/// node then counted for no file that it lacked, so one lost disk of another node stopped such a file.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_kill_at_any_step_of_a_copy_is_no_loss() {
    each_step(Some(How::Kill));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_power_cut_at_any_step_of_a_copy_is_no_loss() {
    each_step(Some(How::PowerCut));
}

/// The unfinished record stayed for ever.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_full_disk_at_any_step_of_a_copy_leaves_no_file() {
    each_step(None);
}

/// The node applied the seal again while the file waited to be hashed. The segment then counted as missing for ever,
/// without a problem, and the copy stayed.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_touched_segment_that_proves_sound_is_installed_and_ends_its_copy() {
    seeds::campaign(Seeds::one_of(1..=6), |seed| {
        let (mut tails, [writer, replica, other]) = Tails::written(seed)?;
        let tail = tails.appender.take().expect("somebody appends").tail;
        let cluster = &mut tails.cluster;
        assert_eq!(cluster.answer_of(tail.wait_durable(3, secs(5)))?, Ok(3));
        let refusal = Rule::new(Fault::Fail(Errno::NO_SPACE)).on(OpKind::Unlink).path(&tails_folder());
        cluster.sim.fault(replica, refusal.times(u64::MAX));
        let sealing = tail.seal(NewSegment::at(PATH), ChangeOptions::default());
        let index = cluster.answer_of(sealing)?.expect("all nodes run").index;
        cluster.go_on(millis(10))?;
        // The replica keeps the segment, and forgets that the seal is committed.
        cluster.sim.partition(&[replica], &[writer, other]);
        cluster.power_cut(replica, millis(100));
        cluster.sim.clear_faults(replica);
        let sealed = cluster.sim.host(replica).disk.file(&file()).expect("the segment has landed");
        // A node looks at its files once a minute, and hashes none that has just changed.
        for second in 0..70 {
            cluster.go_on(secs(1))?;
            cluster.sim.host(replica).disk.overwrite(&file(), &sealed);
            if second == 64 {
                cluster.sim.heal();
            }
        }
        let installed = tails.shard(replica).wait_installed(index, secs(10));
        tails.cluster.answer_of(installed)?.expect("the segment counts");
        tails.cluster.go_on(secs(1))?;
        let names = tails.cluster.sim.host(replica).disk.paths(&tails_folder());
        assert_eq!(names.iter().find(|name| name.ends_with(".record")), None);
        Ok(())
    });
}

/// Without a journal, the changes of a folder reach the disk in any order. A copy that outlived its record would look
/// like a loss.
#[test]
fn a_record_stays_until_the_removal_of_its_copy_is_durable() {
    seeds::campaign(Seeds::one_of(1..=3), |seed| {
        let (mut tails, [writer, replica, _]) = Tails::written(seed)?;
        tails.closed()?;
        let (shard, mut cluster) = (tails.shard(writer), tails.cluster);
        let has = |cluster: &Cluster, end| {
            cluster.sim.host(replica).disk.paths(&tails_folder()).iter().any(|name| name.ends_with(end))
        };
        assert!(cluster.until(secs(5), |cluster| has(cluster, ".data"))?);
        let slow = Rule::new(Fault::Slow(millis(200))).on(OpKind::Sync).path(&tails_folder());
        cluster.sim.fault(replica, slow.times(u64::MAX));
        let _removal = shard.admin().remove_tail(PATH, secs(5));
        assert!(cluster.until(secs(5), |cluster| !has(cluster, ".data"))?);
        cluster.go_on(millis(100))?;
        assert!(has(&cluster, ".record"), "the folder is not flushed yet");
        assert!(cluster.until(secs(5), |cluster| !has(cluster, ".record"))?);
        Ok(())
    });
}

fn each_step(crash: Option<How>) {
    seeds::campaign(Seeds::one_of(1..=3), |seed| {
        let (mut tails, [writer, other, late]) = Tails::written(seed)?;
        tails.closed()?;
        let (shard, mut cluster) = (tails.shard(writer), tails.cluster);
        cluster.answer_of(shard.admin().remove_tail(PATH, secs(5)))?.expect("all nodes run");
        cluster.go_on(secs(1))?;
        // A node that notes a loss draws a new id.
        let id_path = format!("{ROOT}/shard-0000/tails-id");

        let mut wrong = Vec::new();
        for step in 0.. {
            let path = format!("missed-{step}");
            let id = cluster.sim.host(late).disk.file(&id_path).expect("the node has had a copy");
            cluster.kill(late, secs(1));
            cluster.sim.partition(&[late], &[writer, other]);
            let tail = cluster.answer_of(shard.open_tail(&path, TailOptions::default()))?.expect("two run");
            cluster.sim.host(writer).disk.append(&file_at(&path), b"bytes");
            tail.advance(5);
            cluster.go_on(secs(2))?;
            let full = Rule::new(Fault::Fail(Errno::NO_SPACE)).on_durable_steps().path(&tails_folder());
            let fault = cluster.sim.fault(late, full.skip(step).times(u64::MAX));
            cluster.sim.heal();
            let copies = cluster.answer_of(tail.wait_durable(3, secs(3)))?;
            cluster.answer_of(shard.admin().remove_tail(&path, secs(5)))?.expect("all nodes run");
            cluster.go_on(millis(300))?;
            if cluster.sim.hits(late, fault) == 0 {
                assert_eq!(copies, Ok(3), "step {step} is beyond the last one");
                break;
            }
            match crash {
                Some(How::Kill) => cluster.kill(late, millis(100)),
                Some(How::PowerCut) => cluster.power_cut(late, millis(100)),
                None => {}
            }
            cluster.sim.clear_faults(late);
            cluster.go_on(secs(3))?;
            let host = cluster.sim.host(late);
            let mut left = host.disk.paths(&tails_folder());
            left.retain(|name| !name.ends_with("tails-id") && !name.ends_with('/'));
            let is_lost = host.disk.file(&id_path).as_ref() != Some(&id);
            wrong.extend((is_lost || !left.is_empty()).then_some((step, is_lost, left.len())));
        }
        assert_eq!(wrong, [], "steps, with whether a loss is noted, and the number of files left");
        Ok(())
    });
}
