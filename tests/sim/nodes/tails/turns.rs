//! Campaign in which the file is also cut right after an opening, sealed during faults, deleted and begun again.

use ringway::engine::{ChangeOptions, NewSegment};
use ringway::ids::NodeId;
use support::seeds::Seeds;

use crate::nodes::checks::Found;
use crate::nodes::{millis, secs, seeds};

use super::{PATH, Tails, file, found, whole};

impl Tails {
    fn any(&self) -> NodeId {
        let nodes = self.cluster.nodes();
        nodes[self.cluster.sim.draw(nodes.len() as u64) as usize]
    }

    /// Waits until all nodes run, and no engine opens the file.
    fn calm(&mut self) -> Result<(), Found> {
        self.may_open = false;
        self.cluster.sim.heal();
        self.work(millis(50))?;
        while self.opening.is_some() || self.cluster.hosts.iter().any(|host| host.engine().is_none()) {
            self.work(millis(50))?;
        }
        Ok(())
    }

    /// Appends a record and waits for it. Returns the file if the record is acknowledged.
    fn append_durably(&mut self) -> Result<Option<Vec<u8>>, Found> {
        self.append();
        let majority = self.majority();
        let Some(appender) = self.appender.take() else { return Ok(None) };
        let log = self.cluster.sim.host(appender.node).disk.file(&file()).expect("the tail's file");
        let answer = self.cluster.answer_of(appender.tail.wait_durable(majority, secs(2)))?;
        if answer.is_ok() {
            self.acknowledged = whole(&log).0;
        }
        Ok(answer.ok().map(|_| log))
    }

    /// Uses the file again from its beginning, and fails right after the first acknowledgement.
    fn reuse(&mut self) -> Result<(), Found> {
        self.calm()?;
        let node = self.any();
        let tail = self.opened_by(node)?;
        self.opened(node, tail)?;
        self.acknowledged.clear();
        self.cluster.sim.host(node).disk.cut(&file(), 0);
        let appender = self.appender.as_mut().expect("it has opened");
        (appender.len, appender.acknowledged_to) = (0, 0);
        if self.cluster.answer_of(appender.tail.cut(0))?.is_ok() {
            self.append_durably()?;
        }
        self.appender = None;
        self.cluster.power_cut(node, secs(2));
        Ok(())
    }

    /// Seals the file during a fault, while another node takes it over. Deletes the file if it is registered then.
    /// Returns false if it stays sealed: the checker `applied_once` allows one deletion of a path.
    fn seal_during_fault(&mut self) -> Result<bool, Found> {
        self.calm()?;
        let Some(old) = self.appender.take() else { return Ok(true) };
        drop(old.tail.seal(NewSegment::at(PATH), ChangeOptions::default().within(secs(3))));
        let (wait, any) = (millis(self.cluster.sim.draw(16)), self.any());
        self.cluster.go_on(wait)?;
        let others: Vec<NodeId> = self.cluster.nodes().into_iter().filter(|node| *node != old.node).collect();
        match self.cluster.sim.draw(4) {
            0 => self.cluster.sim.partition(&[old.node], &others),
            1 => self.cluster.sim.pause(old.node, secs(1)),
            2 => self.cluster.power_cut(old.node, secs(1)),
            _ => self.cluster.power_cut(any, secs(1)),
        }
        let next = others.into_iter().find(|node| *node != any).expect("three nodes");
        self.open(next);
        let (_, opening) = self.opening.take().expect("the node runs");
        let mut later = None;
        if let Ok(tail) = self.cluster.answer_of(opening)? {
            self.opened(next, tail)?;
            later = self.append_durably()?;
        }
        self.cluster.sim.heal();
        self.cluster.go_on(secs(9))?;
        let asked = self.shard(next).are_registered(vec![PATH.to_owned()], secs(10));
        if self.cluster.answer_of(asked)?.expect("all nodes run") == [false] {
            return Ok(true);
        }
        let sealed = self.cluster.sim.host(next).disk.file(&file()).expect("the sealed file");
        match later {
            None => self.has_acknowledged(&whole(&sealed).0, next)?,
            Some(log)
                if self.has_in(next, "/quarantine/", &log)
                    && self.reports(next, "appends_set_aside", PATH) => {}
            Some(_) => return Err(found("acknowledged_records", format!("{next} has dropped its appends"))),
        }
        if self.first > 1 {
            return Ok(false);
        }
        self.delete(old.node)?;
        self.cluster.go_on(secs(2)).map(|()| true)
    }
}

#[test]
fn w1_acknowledged_records_outlive_cuts_after_openings_seals_during_faults_and_deletions() {
    seeds::campaign(Seeds::two_of(1..=24), |seed| {
        let mut tails = Tails::begin(seed)?;
        for _ in 0..6 {
            tails.may_open = true;
            tails.work(millis(400))?;
            match tails.cluster.sim.draw(3) {
                0 => tails.reuse()?,
                1 if !tails.seal_during_fault()? => return Ok(()),
                1 => {}
                _ => tails.event()?,
            }
        }
        tails.may_open = true;
        tails.end(seed)
    });
}
