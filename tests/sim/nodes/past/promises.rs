//! Versions under a promise or a hold never give way. Their own bucket is refused, before any other.

use ringway::Batch;
use ringway::broken::Broken;
use ringway::internal::buckets::bucket_use;
use ringway::status::{ProblemKind, Severity};
use support::seeds::Seeds;

use crate::nodes::checks::{BUCKET, Found};
use crate::nodes::{secs, seeds};

use super::calls::restore_batch;
use super::stage::{HOUR, KEY, MIB, PLACE, Stage, passes_and_finds};

const BYTES: usize = 256 << 10;
/// Free space of each disk at the beginning. The reserve is 4 MiB of it.
const FREE: u64 = 10 * MIB;

impl Stage {
    /// Returns whether the endpoint for S3 would take a put.
    fn admits(&mut self, bucket: &str) -> Result<bool, Found> {
        let handle = self.handle();
        let room = self.cluster.answer_of(bucket_use(&handle, bucket, &format!("{bucket}/key")))?;
        let past = room.expect("a majority runs").expect("the bucket exists").past;
        Ok(past.is_none_or(|past| past.refusal.is_none()))
    }

    /// Returns the severities with which the nodes report a full past.
    fn alarms(&self) -> Vec<Severity> {
        let problems = self.cluster.hosts.iter().filter_map(|host| Some(host.engine()?.problems())).flatten();
        problems.filter(|one| one.kind == ProblemKind::PastFull).map(|one| one.severity).collect()
    }

    /// Overwrites the key until its bucket is refused, and checks that the other bucket goes on.
    fn grow_until_refused(&mut self) -> Result<(), Found> {
        self.make_bucket("other")?;
        self.cluster.nodes().into_iter().for_each(|node| self.fill(node, FREE));
        let mut had_notice = false;
        while self.admits(BUCKET)? {
            had_notice |= self.alarms().contains(&Severity::Notice);
            self.put(KEY, BYTES)?;
            self.cluster.go_on(secs(2))?;
        }
        assert!(had_notice && self.versions() >= 8, "{had_notice}, {}", self.versions());
        self.until("problems", secs(5), |stage| stage.alarms().contains(&Severity::Degraded))?;
        assert!(self.admits("other")?);
        self.put("other/key", 2 * MIB as usize).map(drop)
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_promise_outlasts_full_disks_and_refuses_its_own_bucket_first() {
    passes_and_finds("takes_writes", Broken::FirmPastUnlimited, |seed| {
        let mut stage = Stage::on_small_disks(seed, false)?;
        stage.keep(Some(HOUR))?;
        let first = stage.put(KEY, BYTES)?;
        stage.grow_until_refused()?;
        let versions = stage.versions();
        stage.cluster.nodes().into_iter().for_each(|node| stage.fill(node, 3 * MIB));
        stage.keeps(versions, secs(5))?;
        // Neither a deletion nor a restore is refused, and a start changes nothing.
        stage.commit(Batch::new().delete(KEY))?;
        let restored = stage.commit(stage.look(|state| restore_batch(state, BUCKET, &[KEY], first)))?;
        assert_eq!(stage.contents(restored), stage.contents(first));
        stage.cluster.nodes().into_iter().for_each(|node| stage.cluster.power_cut(node, secs(1)));
        stage.cluster.go_on(secs(8))?;
        stage.keeps(versions + 1, secs(3))?;
        // The problem names both remedies.
        match seed % 2 {
            0 => stage.keep(Some(1))?,
            _ => stage.ask(|cluster| cluster.erase_past(PLACE))?,
        };
        // The power cut has lost the running time since the last tick.
        stage.until("problems", secs(90), |stage| stage.versions() == 0 && stage.alarms().is_empty())?;
        stage.cluster.go_on(secs(3))?;
        assert!(stage.admits(BUCKET)?);
        stage.put(KEY, BYTES).map(drop)
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_hold_outlasts_a_budget_of_nothing_and_refuses_its_own_bucket_first() {
    seeds::campaign(Seeds::one_of(1..=8), |seed| {
        let mut stage = Stage::on_small_disks(seed, false)?;
        let first = stage.put(KEY, BYTES)?;
        assert!(stage.ask(|cluster| cluster.hold_past(PLACE, "restore".into(), first))?);
        stage.grow_until_refused()?;
        let restored = stage.commit(stage.look(|state| restore_batch(state, BUCKET, &[KEY], first)))?;
        assert_eq!(stage.contents(restored), stage.contents(first));
        stage.ask(|cluster| cluster.release_past(PLACE, "restore".into()))?;
        stage.until("gives_way", secs(10), |stage| stage.versions() == 0 && stage.alarms().is_empty())?;
        assert!(stage.admits(BUCKET)?);
        Ok(())
    });
}
