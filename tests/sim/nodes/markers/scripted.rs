//! Scenes in which the test makes the engine's commits, and one fault meets a keeper at a chosen call.

use std::cell::RefMut;
use std::pin::Pin;
use std::sync::{Arc, Mutex, OnceLock};
use std::task::{Context, Wake, Waker};

use ringway::NodeId;
use ringway::internal::cuts::{At, CUTS_FOLDER, CutControl, CutRequest, CutStatus, Disk as _};
use ringway::uring::Errno;
use support::seeds::Seeds;

use crate::nodes::checks::Found;
use crate::nodes::cluster::Cluster;
use crate::nodes::host::{Shape, poll, three};
use crate::nodes::tails::found;
use crate::nodes::{millis, secs, seeds};
use crate::simulator::disk::Disk;
use crate::simulator::disk::names::Inode;
use crate::simulator::{Chance, Crash, DiskOptions, Fault, How, Loss, OpKind, Rng, Rule, SimOptions};

use super::Markers;
use super::history::{Layout, State, record};
use super::site::Site;

/// Three nodes whose disks make no name durable by themselves. The model's engine runs, and never commits.
struct Script {
    cluster: Cluster,
    markers: Markers,
    writer: NodeId,
    replica: NodeId,
}

/// Waker that notes a keeper's status at the moment of an answer. The thread of a request may read it that early.
struct Asker {
    control: Mutex<CutControl>,
    seen: OnceLock<CutStatus>,
}

impl Wake for Asker {
    fn wake(self: Arc<Self>) {
        self.seen.get_or_init(|| self.control.lock().expect("sound").status());
    }
}

impl Script {
    /// Returns a cluster with a writer, and without a cut.
    fn new(seed: u64) -> Result<Self, Found> {
        let shape = Shape { shards: 0, has_cuts: true, ..three() };
        let disk = DiskOptions { commit: Chance::NEVER, ..DiskOptions::default() };
        let mut cluster = Cluster::new(seed, SimOptions { disk, ..SimOptions::default() }, shape);
        cluster.working = false;
        let markers = Markers::new(&cluster, true).expect("the shape has cuts");
        markers.history.borrow_mut().layout = Layout::Replaced;
        let mut script = Self { cluster, markers, writer: NodeId(1), replica: NodeId(2) };
        script.until("an engine runs", |script| {
            script.markers.writer().is_some()
                && script.cluster.nodes().into_iter().all(|node| script.status(node).has_caught_up)
        })?;
        script.writer = script.markers.writer().expect("an engine runs");
        script.replica = NodeId(1 + script.writer.0 % 3);
        Ok(script)
    }

    /// Goes on until a condition holds. Each keeper is polled at most once between two looks.
    fn until(&mut self, what: &str, holds: impl Fn(&Self) -> bool) -> Result<(), Found> {
        let end = self.cluster.sim.now().plus(secs(45));
        while !holds(self) {
            if self.cluster.sim.now() > end {
                return Err(found("script", format!("the scene waits in vain until {what}")));
            }
            self.cluster.go_on(millis(4))?;
            self.markers.step(&mut self.cluster, false)?;
        }
        Ok(())
    }

    /// Waits until the replica's directory opens with a state.
    fn land(&mut self, state: State) -> Result<(), Found> {
        self.until("the replica has the commit", |script| {
            script.open(&script.cluster.sim.host(script.replica).disk) == Ok(state)
        })
    }

    /// Adds folders and files on the writer, and a marker that names all files so far. Returns the new state.
    fn commit(&self, folders: &[&str], paths: &[&str]) -> State {
        let (mut site, mut history) = (self.site(self.writer), self.markers.history.borrow_mut());
        let mut version = history.versions.last().expect("the empty directory has a version").clone();
        for folder in folders {
            site.files.make_folder(At::Directory(folder)).expect("made");
        }
        let mut write = |path: &str, bytes: &[u8]| {
            site.files.append(At::Directory(path), bytes).expect("written");
            site.files.sync(At::Directory(path)).expect("flushed");
        };
        for path in paths.iter().copied() {
            write(path, path.as_bytes());
            version.needs.insert(path.to_owned(), path.as_bytes().into());
        }
        write("tmp-meta", &record(history.versions.len()));
        site.files.rename(At::Directory("tmp-meta"), At::Directory("meta")).expect("renamed");
        let state = history.state_after(version.state);
        version.state = state;
        history.versions.push(version);
        state
    }

    /// Removes a file on the writer.
    fn remove(&self, path: &str) {
        self.site(self.writer).files.remove(At::Directory(path)).expect("removed");
    }

    /// Asks the writer for a list, and returns its status at the moment of the answer.
    fn list(&mut self) -> Result<CutStatus, Found> {
        let control = self.markers.processes[&self.writer].control.clone();
        let mut reply = control.ask(CutRequest::List);
        let asker = Arc::new(Asker { control: Mutex::new(control), seen: OnceLock::new() });
        let waker = Waker::from(Arc::clone(&asker));
        assert!(Future::poll(Pin::new(&mut reply), &mut Context::from_waker(&waker)).is_pending());
        self.until("the writer answers", |_| asker.seen.get().is_some())?;
        assert!(matches!(poll(&mut reply), Some(Ok(Ok(None)))), "the list is refused");
        Ok(asker.seen.get().expect("it has answered").clone())
    }

    /// Changes the mode of a path on the writer.
    fn set_mode(&self, path: &str, mode: u32) {
        let mut site = self.site(self.writer);
        let modified = site.files.stat(At::Directory(path)).expect("there").modified;
        site.files.set_attributes(At::Directory(path), mode, modified).expect("set");
    }

    /// Limits a rule to the calls of a node at and below a path. Returns its number for `Sim::hits`.
    fn fault(&mut self, node: NodeId, at: At<'_>, rule: Rule) -> usize {
        let path = self.site(node).files.path(at);
        self.cluster.sim.fault(node, rule.path(&path))
    }

    fn site(&self, node: NodeId) -> RefMut<'_, Site> {
        self.markers.sites[&node].borrow_mut()
    }

    fn status(&self, node: NodeId) -> CutStatus {
        self.markers.processes.get(&node).map(|one| one.control.status()).unwrap_or_default()
    }

    fn inode(&self, node: NodeId, at: At<'_>) -> Option<Inode> {
        self.site(node).files.inode(at).ok()
    }

    /// Returns a copy of the replica's disk.
    fn disk(&self) -> Disk {
        self.cluster.sim.host(self.replica).disk.clone()
    }

    /// Returns such a copy after a power cut that loses everything unflushed.
    fn flushed_disk(&self) -> Disk {
        let mut disk = self.disk();
        disk.power_cut(Loss::All, &mut Rng::new(0));
        disk
    }

    /// Returns the state of the directory on the replica's disk, or on a copy.
    fn open(&self, disk: &Disk) -> Result<State, String> {
        let directory = self.site(self.replica).files.directory.clone();
        self.markers.history.borrow().open(disk, &directory).map(|(_, state)| state)
    }
}

/// Lets a fault meet a replica at the flush of its new data's name, and cuts the power after the next attempt.
fn interrupt_flush(seed: u64, fault: Fault) -> Result<(), Found> {
    let mut script = Script::new(seed)?;
    let (replica, first) = (script.replica, script.commit(&["data"], &["data/1"]));
    script.land(first)?;
    let flush = script.fault(replica, At::Directory("data"), Rule::new(fault).on(OpKind::Sync));
    let second = script.commit(&[], &["data/2"]);
    script.until("the flush is interrupted", |script| script.cluster.sim.hits(replica, flush) > 0)?;
    let path = script.site(replica).files.path(At::Directory("data/2"));
    assert!(script.disk().file(&path).is_some(), "the data has its name");
    assert!(script.flushed_disk().file(&path).is_none(), "that name is not durable");
    assert_eq!(script.open(&script.disk()), Ok(first), "the marker has not landed");
    script.land(second)?;
    assert_eq!(script.open(&script.flushed_disk()), Ok(second));
    Ok(())
}

/// The flush of a folder failed after the renames of its data. The next attempt found the data equal, and landed only
/// the marker. A power cut then left that marker without its data.
#[test]
fn a_marker_that_lands_after_a_failed_flush_has_its_data_after_a_power_cut() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| interrupt_flush(seed, Fault::Fail(Errno::IO)));
}

/// A replica was killed between the renames of data and their flush. The next process found the data equal, and landed
/// only the marker. A power cut then left that marker without its data.
#[test]
fn a_marker_that_lands_after_a_kill_has_its_data_after_a_power_cut() {
    let kill = Fault::Crash(Crash { how: How::Kill, after: false });
    seeds::campaign(Seeds::one_of(1..=4), |seed| interrupt_flush(seed, kill));
}

/// The first landing of a process flushed every listed folder, also one that the node's user cannot open. That failed
/// in each attempt, so the replica landed no cut.
#[test]
fn a_folder_that_a_replica_cannot_read_does_not_stop_its_first_landing() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| {
        let mut script = Script::new(seed)?;
        let (replica, locked) = (script.replica, At::Directory("locked"));
        script.site(replica).files.make_folder(locked).expect("made");
        let rule = Rule::new(Fault::Fail(Errno(libc::EACCES))).on(OpKind::List).on(OpKind::Sync);
        let denied = script.fault(replica, locked, rule.times(u64::MAX));
        script.until("a look meets the folder", |script| script.cluster.sim.hits(replica, denied) > 0)?;
        let first = script.commit(&["data"], &["data/1"]);
        script.land(first)
    });
}

/// A large first cut took the folder of captures as its hidden one. The next cut had to make another folder, which a
/// full disk refuses. So the cut that would have freed the space never came.
#[test]
fn the_cut_after_a_large_first_one_needs_no_new_folder_for_its_captures() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| {
        let mut script = Script::new(seed)?;
        let (writer, captured) = (script.writer, At::Private("cuts/captured"));
        script.site(writer).is_large = true;
        let _may_exist = script.site(writer).files.make_folder(captured);
        let folder = script.inode(writer, captured).expect("made");
        let first = script.commit(&["data"], &["data/1"]);
        script.land(first)?;
        assert_eq!(script.inode(writer, At::Directory(CUTS_FOLDER)), Some(folder), "the cut has taken it");
        let full = Rule::new(Fault::Fail(Errno::NO_SPACE)).on(OpKind::MakeDir).times(u64::MAX);
        script.fault(writer, captured, full);
        let second = script.commit(&[], &["data/2"]);
        script.land(second)
    });
}

/// An attempt staged a folder for its mode, with new data below it, and failed. In the next cut the folder no longer
/// differed, and was removed with that data, which still counted as staged. The marker then landed without the data.
#[test]
fn staged_data_lands_although_the_folder_above_it_no_longer_differs() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| {
        let mut script = Script::new(seed)?;
        let (replica, first) = (script.replica, script.commit(&["data"], &["data/1"]));
        script.land(first)?;
        // The keeper sleeps until the store has the pieces. It then links the data, and waits for the marker.
        script.site(replica).delay = secs(1);
        script.site(replica).is_large = true;
        script.site(replica).has_notifications = false;
        script.set_mode("data", 0o750);
        script.commit(&["data/new"], &["data/new/a"]);
        let staged = At::Private("cuts/staging/new/data/new/a");
        script.until("the data is staged", |script| script.inode(replica, staged).is_some())?;
        // The look after the staging fails, and so does each later one.
        let rule = Rule::new(Fault::Fail(Errno::IO)).on(OpKind::List).times(u64::MAX);
        let look = script.fault(replica, At::Directory("data"), rule);
        script.until("the attempt fails", |script| script.cluster.sim.hits(replica, look) > 0)?;
        let folder = script.inode(replica, At::Private("cuts/staging/new/data/new")).expect("staged");
        let failed = script.status(replica).last;
        script.set_mode("data", 0o700);
        let third = script.commit(&[], &["data/new/b"]);
        script.until("the replica knows the next cut", |script| script.status(replica).last != failed)?;
        assert!(script.inode(replica, staged).is_some(), "the data is still staged");
        assert_eq!(script.open(&script.disk()), Ok(first), "the second cut has not landed");
        script.cluster.sim.clear_faults(replica);
        script.land(third)?;
        assert_eq!(
            script.inode(replica, At::Directory("data/new")),
            Some(folder),
            "it has come by one rename"
        );
        Ok(())
    });
}

/// A list had the losses of the writer's last look, which had met the beginning of a removal. A confirmation then asked
/// about one file, and deleted all.
#[test]
fn a_list_has_every_file_that_a_directory_without_markers_has_lost_before_the_request() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| {
        let mut script = Script::new(seed)?;
        let (writer, first) = (script.writer, script.commit(&["data"], &["data/1", "data/2"]));
        script.land(first)?;
        script.until("the writer knows its cut", |script| script.status(writer).landed.is_some())?;
        script.remove("meta");
        script.until("the marker is missed", |script| script.status(writer).held.contains_key("meta"))?;
        script.remove("data/1");
        script.remove("data/2");
        let listed = script.list()?;
        assert_eq!(Vec::from_iter(listed.held.keys().map(String::as_str)), ["data/1", "data/2", "meta"]);
        Ok(())
    });
}

/// Deletions without a new marker waited a second for their cut, and a list lacked them until then. A confirmation
/// asked nothing, made that cut, and ended the kept one.
#[test]
fn a_list_follows_the_cut_of_earlier_deletions() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| {
        let mut script = Script::new(seed)?;
        let writer = script.writer;
        script.site(writer).files.append(At::Directory("unnamed"), b"in no marker").expect("written");
        let first = script.commit(&["data"], &["data/1"]);
        script.land(first)?;
        let before = script.list()?.landed.expect("the writer has made a cut");
        script.remove("unnamed");
        let after = script.list()?.landed.expect("the writer has made a cut");
        assert!(after.number > before.number, "{after:?} is the cut before the deletion");
        Ok(())
    });
}

/// The time of an outline began with its registration, after that of its files. A restore in between brought the files
/// back from the trash without their links, and without the modes of their folders.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_deleted_folder_leaves_the_manifest_no_later_than_its_file() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| {
        let mut script = Script::new(seed)?;
        let writer = script.writer;
        let lists = |script: &Script, part: &str| {
            let shard = script.cluster.shard(writer, script.markers.shard).expect("it runs");
            shard.group().machine().borrow().entries(None).any(|entry| entry.path().as_str().contains(part))
        };
        script.site(writer).files.make_folder(At::Directory("old")).expect("made");
        script.site(writer).files.append(At::Directory("old/file"), b"old").expect("written");
        script.commit(&[], &[]);
        script.until("a cut has the file", |script| lists(script, "old%2Ffile"))?;
        let slow = Rule::new(Fault::Slow(secs(2))).on(OpKind::Open).path("/gone-");
        script.cluster.sim.fault(writer, slow);
        script.remove("old/file");
        script.remove("old");
        script.commit(&[], &[]);
        script.until("the outline is registered", |script| lists(script, "/gone-"))?;
        let later = script.cluster.sim.now().plus(secs(30));
        script.until("half a minute has passed", |script| script.cluster.sim.now() > later)?;
        script.until("the file's piece is deleted", |script| !lists(script, "old%2Ffile"))?;
        assert!(!lists(&script, "/gone-"), "the trash gets the file without its folder");
        Ok(())
    });
}
