//! Checks the model after the last fault: a hand-over loses nothing, the directories become equal, and nothing is left.

use std::collections::{BTreeMap, BTreeSet};

use ringway::admin::duties::LeaseKind;
use ringway::internal::cuts::{At, CUTS_FOLDER, CutRequest, Disk, Kind};
use ringway::manifest::Entry;
use ringway::segment::SegmentVersion;
use ringway::status::{Problem, ProblemKind};
use ringway::{Nanos, NodeId};

use crate::nodes::checks::Found;
use crate::nodes::cluster::Cluster;
use crate::nodes::host::poll;
use crate::nodes::secs;
use crate::nodes::tails::found;

use super::model::Markers;

/// Time in which each condition has to hold, and the time for which the manifest keeps the segments of former cuts.
const SOON: Nanos = secs(45);
const RETENTION: Nanos = secs(60);

/// Test that steps a cluster and the model.
pub trait Driver {
    fn parts(&mut self) -> (&Cluster, &mut Markers);
    /// Goes on until `look` finds nothing. Its finding is a violation when the time is over.
    fn until(&mut self, time: Nanos, look: impl FnMut(&mut Self) -> Option<Found>) -> Result<(), Found>;
}

/// Lets the engine work until a new state is confirmed, for as long as one is due.
pub fn confirm<D: Driver>(driver: &mut D, is_due: impl Fn(&D) -> bool) -> Result<(), Found> {
    let last = |driver: &mut D| driver.parts().1.confirmed.iter().map(|(_, state)| *state).max();
    let before = last(driver);
    driver.until(SOON, |driver| {
        let waits = last(driver) == before && is_due(driver);
        driver.parts().1.is_urged = waits;
        waits.then(|| found("takes_writes", "no engine gets a commit confirmed".to_owned()))
    })
}

/// Waits until all holders have the directory of the engine, which rests. An operator confirms held deletions.
pub fn make_equal(driver: &mut impl Driver) -> Result<(), Found> {
    let mut confirmations = Vec::new();
    driver.until(SOON, |driver| {
        let (cluster, markers) = driver.parts();
        let holding = markers.processes.values().filter(|one| !one.control.status().held.is_empty());
        confirmations.extend(holding.map(|one| one.control.ask(CutRequest::Confirm)));
        // A former writer keeps the changes that are in no cut until another node has made one.
        let is_ahead = |node: &NodeId| {
            let status = markers.processes.get(node).map(|one| one.control.status());
            status.is_some_and(|one| !one.is_writer && one.uncut_since.is_some() && one.landed == one.last)
        };
        let difference = markers.difference(cluster);
        markers.is_urged = difference.is_some() && cluster.holders(markers.shard).iter().any(is_ahead);
        difference.map(|what| found("same_directories", what))
    })
}

/// Ends the run of a cluster that is whole.
pub fn finish(driver: &mut impl Driver) -> Result<(), Found> {
    confirm(driver, |_| true)?;
    hand_over(driver)?;
    confirm(driver, |_| true)?;
    make_equal(driver)?;
    check_kept_cuts(driver)?;
    driver.until(SOON, |driver| {
        let (cluster, markers) = driver.parts();
        // A minute of an idle cluster would take longer than the rest of the run.
        markers.sites.values().for_each(|site| site.borrow_mut().skipped.0 += RETENTION.0);
        cluster.holders(markers.shard).into_iter().find_map(|node| {
            Some(found("leftovers", format!("node {node} {}", markers.leftover(cluster, node)?)))
        })
    })
}

/// Checks that the kept cuts have their files when the other former cuts are gone. An operator confirms some of them.
fn check_kept_cuts(driver: &mut impl Driver) -> Result<(), Found> {
    let mut looks = 0..30;
    driver.until(SOON, |driver| {
        let skipped = if looks.next()? < 2 { RETENTION.0 } else { 0 };
        driver.parts().1.sites.values().for_each(|site| site.borrow_mut().skipped.0 += skipped);
        Some(found("kept_cuts", "the time does not pass".to_owned()))
    })?;
    let (cluster, markers) = driver.parts();
    let Some((node, process)) = markers.processes.iter().find(|(_, one)| one.control.status().is_writer)
    else {
        return Ok(());
    };
    let machine = cluster.shard(*node, markers.shard).expect("a writer has the shard").group().machine();
    let kept = process.control.status().kept;
    for (path, _) in kept.iter().flat_map(|cut| cut.files.iter()).filter(|(_, bytes)| **bytes > 0) {
        let name = format!(".{}", path.replace('/', "%2F"));
        if !machine
            .borrow()
            .entries(None)
            .any(|one| one.path().as_str().trim_end_matches(['~', '+']).ends_with(&name))
        {
            return Err(found("kept_cuts", format!("a kept cut has no piece of {path}")));
        }
    }
    if kept.len() > 3 {
        return Err(found("kept_cuts", format!("{} cuts are kept", kept.len())));
    } else if kept.len() == 2 {
        markers.confirmation = Some(process.control.ask(CutRequest::Confirm));
    }
    Ok(())
}

/// Moves the lease while the engine works, and checks that the next engine begins where that one has ended.
fn hand_over(driver: &mut impl Driver) -> Result<(), Found> {
    let (cluster, markers) = driver.parts();
    let (first, shard, mut reply) = (markers.engines.len() - 1, markers.shard, None);
    let from = markers.engines[first].0;
    let Some(to) = cluster.holders(shard).into_iter().find(|node| *node != from) else { return Ok(()) };
    markers.is_urged = true;
    driver.until(SOON, |driver| {
        let (cluster, markers) = driver.parts();
        if markers.engines[first..].iter().any(|(node, ..)| *node != from) {
            return None;
        } else if reply.as_mut().is_none_or(|reply| poll(reply).is_some()) {
            let engine = cluster.host(to).engine();
            reply = engine
                .map(|one| one.admin().hand_shard_lease_over(shard, LeaseKind::Writer, Some(to), secs(10)));
        }
        Some(found("takes_writes", format!("the engine does not move from node {from} to node {to}")))
    })?;
    let markers = driver.parts().1;
    match markers.engines[first..]
        .windows(2)
        .find(|two| !markers.history.borrow().includes(two[1].1, two[0].2))
    {
        Some(two) => Err(found("confirmed", format!("a hand-over has lost commits: {two:?}"))),
        None => Ok(()),
    }
}

impl Markers {
    /// Returns whether a problem waits for an operator: files in the quarantine, or on a node that the shard has left.
    pub fn may_stay(&self, cluster: &Cluster, node: NodeId, problem: &Problem) -> bool {
        problem.kind == ProblemKind::FilesSetAside
            || (problem.kind == ProblemKind::CutNotLanded && !cluster.holders(self.shard).contains(&node))
    }

    /// Returns whether the engine rests, and all holders have its state and the last cut.
    fn is_level(&self, cluster: &Cluster) -> bool {
        let of = |node| {
            let (mut site, status) =
                (self.sites[&node].borrow_mut(), self.processes.get(&node)?.control.status());
            let rests =
                site.engine.as_ref().is_none_or(|engine| engine.is_idle()) && status.landed == status.last;
            Some((status.landed.filter(|_| rests)?, site.read().ok()?))
        };
        let all = Vec::from_iter(cluster.holders(self.shard).into_iter().map(of));
        all.iter().all(|one| one.is_some() && *one == all[0])
    }

    fn difference(&self, cluster: &Cluster) -> Option<String> {
        let Some(writer) = self.writer().filter(|_| self.is_level(cluster)) else {
            return Some("the holders do not have the state of an engine".to_owned());
        };
        let own = self.entries(writer);
        cluster.holders(self.shard).into_iter().find_map(|node| {
            let other = self.entries(node);
            let path = own.keys().chain(other.keys()).find(|path| own.get(*path) != other.get(*path))?;
            Some(format!(
                "{path} differs: node {writer} has {:?}, and node {node} {:?}",
                own.keys(),
                other.keys()
            ))
        })
    }

    /// Returns kind, mode and content of all that a cut has of a node's directory.
    fn entries(&self, node: NodeId) -> BTreeMap<String, (Kind, u32, Vec<u8>)> {
        let files = &mut self.sites[&node].borrow_mut().files;
        let paths = files.paths().into_iter().filter(|path| !path.starts_with("tmp-"));
        let entry = |path: String| {
            let at = At::Directory(path.trim_end_matches('/'));
            let stat = files.stat(at).expect("the path is listed");
            let content = files.host().disk.file(&files.path(at)).unwrap_or_default();
            (path, (stat.kind, stat.mode, content))
        };
        paths.map(entry).collect()
    }

    /// Describes a hidden segment or file of a node that the last cut does not need.
    fn leftover(&self, cluster: &Cluster, node: NodeId) -> Option<String> {
        let Some(shard) = cluster.shard(node, self.shard) else { return Some("lacks the shard".to_owned()) };
        let (machine, bytes) =
            (shard.group().machine(), self.entries(node).values().map(|one| one.2.len() as u64).sum::<u64>());
        let (state, files) = (machine.borrow(), &self.sites[&node].borrow().files);
        let listed = BTreeSet::from_iter(
            state.entries(None).map(|one| files.path(At::Directory(one.path().as_str()))),
        );
        let pieces =
            Vec::from_iter(state.entries(None).filter(|one| one.path().as_str().ends_with(['~', '+'])));
        if pieces.iter().map(|one| one.bytes).sum::<u64>() != bytes {
            let pieces = Vec::from_iter(pieces.iter().map(|one| (one.path().as_str(), one.bytes)));
            return Some(format!("has {pieces:?} for {bytes} bytes in {:?}", files.paths()));
        }
        let folders = [At::Directory(CUTS_FOLDER), At::Private("cuts/staging"), At::Private("cuts/captured")];
        let mut stored = folders.into_iter().flat_map(|at| files.host().disk.paths(&files.path(at)));
        if let Some(path) = stored.find(|path| !path.ends_with('/') && !listed.contains(path)) {
            return Some(format!("has {path}, which is no segment"));
        } else if let Some(one) = state.entries(None).find(|one| !shard.store().is_held(one.id, one.root)) {
            return Some(format!("lacks {}", one.path().as_str()));
        }
        // After a power cut, the origin of a segment may have only its pin.
        let read = |one: &Entry| {
            let pin = format!("pins/{}", SegmentVersion { id: one.id, root: one.root });
            [At::Directory(one.path().as_str()), At::Private(&pin)]
                .into_iter()
                .find_map(|at| files.host().disk.file(&files.path(at)))
        };
        // The head names the last record, and each other record is named in the bytes of its successor.
        let heads = Vec::from_iter(listed.iter().filter(|path| path.contains("/head-")));
        let records = Vec::from_iter(
            state
                .entries(None)
                .filter_map(|one| Some((one.path().as_str().split_once("/record-")?.1, read(one)?))),
        );
        let words = BTreeSet::from_iter(records.iter().flat_map(|(_, bytes)| bytes.windows(8)));
        let is_named = |id: &str| {
            let serial = u64::from_str_radix(&id[17..], 16).expect("an id has two numbers");
            heads.iter().any(|head| head.contains(id)) || words.contains(&serial.to_le_bytes()[..])
        };
        let orphan = records.iter().map(|(id, _)| *id).find(|id| !is_named(id));
        (heads.len() != 1 || orphan.is_some())
            .then(|| format!("has {heads:?}, and the unused record {orphan:?}"))
    }
}
