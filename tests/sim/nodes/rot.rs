//! Damage on the medium of a running node, which the file system does not notice: flipped bits, writes that were lost,
//! and writes that went to another place. Replicas, origins and chunk lists are damaged alike.

use ringway::broken::Broken;
use ringway::limits::INLINE_CHANGES_MAX;
use ringway::status::UnixNanos;
use ringway::uring::Errno;
use ringway::{Change, ChangeOptions, EventKind, Nanos, NewSegment, NodeId, ShardId};
use support::seeds::Seeds;

use crate::calls::ShortCalls;
use crate::simulator::{Fault, Loss, OpKind, Rng, Rule, SimOptions};

use super::broken::found_by;
use super::checks::Found;
use super::cluster::Cluster;
use super::duties::founded;
use super::host::three;
use super::ledger::{Wish, file};
use super::registrar::handle;
use super::workload::content;
use super::{millis, secs, seeds};

/// Unit in which a disk loses or misdirects writes.
const BLOCK: usize = 4096;
/// Number of sound copies on other nodes that allow the damage of one more.
const SOUND_MIN: usize = 2;

/// Content that another program writes to a replica.
pub(super) const OVERWRITTEN: &[u8] = b"not what was verified";

impl Cluster {
    /// Returns a file that exists on a node and was registered by another one.
    fn replica_on(&mut self, node: NodeId) -> Option<(ShardId, String)> {
        let shard = ShardId(self.sim.draw(u64::from(self.shape.shards)) as u32);
        let running = self.shard(node, shard)?;
        let machine = running.group().machine();
        let machine = machine.borrow();
        let held = machine.entries(None).filter(|entry| {
            entry.origin != node && entry.bytes > 0 && running.store().is_held(entry.id, entry.root)
        });
        // A file that the node's engine is about to replace belongs to the engine. Files that have grown have
        // checkers that know of no damage.
        let is_kept = |path: &String| {
            self.ledger.kept.contains_key(&(node, shard, path.clone()))
                || !self.ledger.sealed.contains_key(&(shard, path.clone()))
        };
        let paths: Vec<String> =
            held.map(|entry| entry.path().as_str().to_owned()).filter(|path| !is_kept(path)).collect();
        if paths.is_empty() {
            return None;
        }
        let path = paths[self.sim.draw(paths.len() as u64) as usize].clone();
        let stands = self.sim.host(node).disk.file(&file(shard, &path)).is_some();
        stands.then_some((shard, path))
    }

    /// Removes or overwrites one of a node's replicas while the node is down.
    pub(super) fn spoil(&mut self, node: NodeId, rest: Nanos) -> Option<()> {
        let (shard, path) = self.replica_on(node)?;
        let name = file(shard, &path);
        let shards = self.shards();
        self.kill(node, rest);
        let removes = self.sim.draw(2) == 0;
        let disk = &mut self.sim.host(node).disk;
        disk.file(&name)?;
        if removes {
            disk.remove(&name);
        } else {
            // Open readers of the file read wrong bytes from now on. This is no fault of the product, so they are
            // dropped.
            let inode = disk.absolute(name.as_bytes()).ok()?;
            self.ledger.readings.retain(|reading| !reading.is_of(node, inode));
            disk.overwrite(&name, OVERWRITTEN);
            // Segments with the same content may share one file, also across shards.
            for shard in shards {
                let folder = file(shard, "");
                let all = disk.paths(folder.trim_end_matches('/'));
                let names = all.iter().filter(|name| disk.absolute(name.as_bytes()).ok() == Some(inode));
                let paths = names.filter_map(|name| name.strip_prefix(&folder));
                self.ledger.overwritten.extend(paths.map(|path| (node, shard, path.to_owned())));
            }
        }
        Some(())
    }

    /// Damages one file of a node. Returns the name of the fault.
    pub(super) fn rot(&mut self, node: NodeId) -> Option<&'static str> {
        if self.sim.draw(5) == 0 {
            return self.rot_chunk_list(node);
        }
        let (shard, path) = match self.sim.draw(3) {
            0 => self.own_on(node)?,
            _ => self.replica_on(node)?,
        };
        let name = file(shard, &path);
        let inode = self.sim.host(node).disk.absolute(name.as_bytes()).ok()?;
        let names = self.names_of(node, inode);
        let is_known = |name: &(ShardId, String)| {
            self.ledger.rotten.iter().any(|(_, of, path)| (of, path) == (&name.0, &name.1))
        };
        if names.iter().any(|name| is_known(name) && self.sound_copies(node, name.0, &name.1) < SOUND_MIN) {
            return None;
        }
        let what = self.damage(node, &name)?;
        self.ledger.rotten.extend(names.into_iter().map(|(shard, path)| (node, shard, path)));
        self.note_rotten(node, inode);
        Some(what)
    }

    fn note_rotten(&mut self, node: NodeId, inode: u64) {
        self.ledger.rotten_files.insert((node, self.sim.host(node).disk.serial(inode)));
    }

    /// Damages the first, a middle or the last block of a file.
    pub(super) fn damage(&mut self, node: NodeId, name: &str) -> Option<&'static str> {
        let bytes = self.sim.host(node).disk.file(name)?;
        let last = bytes.len().checked_sub(1)? / BLOCK;
        let block = match self.sim.draw(3) {
            0 => 0,
            1 => last,
            _ => self.sim.draw(last as u64 + 1) as usize,
        };
        let at = block * BLOCK..bytes.len().min((block + 1) * BLOCK);
        let other = (block + 1) % (last + 1) * BLOCK;
        let (what, wanted): (_, Vec<u8>) = match self.sim.draw(5) {
            2 => {
                self.sim.host(node).disk.make_unreadable(name, at.start as u64);
                return Some("unreadable block");
            }
            0 => ("lost write", vec![0; at.len()]),
            1 => ("misdirected write", bytes[other..].iter().copied().cycle().take(at.len()).collect()),
            _ => {
                let mut flipped = bytes[at.clone()].to_vec();
                let place = self.sim.draw(flipped.len() as u64) as usize;
                flipped[place] ^= 0x10;
                ("bit rot", flipped)
            }
        };
        let disk = &mut self.sim.host(node).disk;
        let mut has_changed = false;
        for (offset, wanted) in at.zip(wanted).filter(|(offset, wanted)| bytes[*offset] != *wanted) {
            has_changed |= disk.rot(name, offset as u64, bytes[offset] ^ wanted);
        }
        has_changed.then_some(what)
    }

    /// Damages the list of a segment's chunk digests. It can be computed again, so no copy has to be sound.
    fn rot_chunk_list(&mut self, node: NodeId) -> Option<&'static str> {
        let shard = ShardId(self.sim.draw(u64::from(self.shape.shards)) as u32);
        let segments = file(shard, "");
        let above = segments.trim_end_matches('/').rsplit_once('/')?.0.to_owned();
        let lists = self.sim.host(node).disk.paths(&format!("{above}/.ringway/digests"));
        let list = lists.get(self.sim.draw(lists.len().max(1) as u64) as usize)?.clone();
        self.damage(node, &list).map(|_| "damaged chunk list")
    }

    /// Returns a file that the node's own engine has registered and that every node holds.
    fn own_on(&mut self, node: NodeId) -> Option<(ShardId, String)> {
        let shard = ShardId(self.sim.draw(u64::from(self.shape.shards)) as u32);
        let paths: Vec<String> = {
            let running = self.shard(node, shard)?;
            let machine = running.group().machine();
            let machine = machine.borrow();
            let own = machine.entries(None).filter(|entry| {
                entry.origin == node && entry.bytes > 0 && running.store().is_held(entry.id, entry.root)
            });
            own.map(|entry| entry.path().as_str().to_owned()).collect()
        };
        // An engine repeats a request without an answer. A file that has rotted meanwhile is rightly refused then.
        let open = self.ledger.tasks.iter().filter(|task| (task.node, task.shard) == (node, shard));
        let wishes: Vec<&Wish> = open.flat_map(|task| &task.wishes).collect();
        let is_safe = |path: &String| {
            !self.ledger.kept.contains_key(&(node, shard, path.clone()))
                && self.ledger.sealed.contains_key(&(shard, path.clone()))
                && !wishes.iter().any(|wish| matches!(wish, Wish::Put { path: put, .. } if put == path))
                && self.sound_copies(node, shard, path) >= SOUND_MIN
        };
        let paths: Vec<String> = paths.into_iter().filter(is_safe).collect();
        let path = paths.get(self.sim.draw(paths.len().max(1) as u64) as usize)?.clone();
        let stands = self.sim.host(node).disk.file(&file(shard, &path)).is_some();
        stands.then_some((shard, path))
    }

    /// Returns the number of other nodes that hold a sound file of a segment.
    fn sound_copies(&self, except: NodeId, id: ShardId, path: &str) -> usize {
        let holds = |node: &NodeId| {
            let Some(shard) = self.shard(*node, id) else { return false };
            let machine = shard.group().machine();
            let machine = machine.borrow();
            let entry = machine.by_path(path);
            entry.is_some_and(|entry| shard.store().is_held(entry.id, entry.root))
                && !self.ledger.rotten.contains(&(*node, id, path.to_owned()))
        };
        self.nodes().into_iter().filter(|node| *node != except).filter(holds).count()
    }

    /// Returns the segments that share one file of a node, because their equal content was linked.
    pub(super) fn names_of(&self, node: NodeId, inode: u64) -> Vec<(ShardId, String)> {
        let mut names = Vec::new();
        for shard in self.shards() {
            let Some(running) = self.shard(node, shard) else { continue };
            let machine = running.group().machine();
            let machine = machine.borrow();
            let host = self.sim.host(node);
            let paths = machine.entries(None).map(|entry| entry.path().as_str().to_owned());
            let is_it =
                |path: &String| host.disk.absolute(file(shard, path).as_bytes()).is_ok_and(|at| at == inode);
            names.extend(paths.filter(is_it).map(|path| (shard, path)));
        }
        names
    }
}

/// Damages several nodes, and runs until all of it is repaired.
fn damaged(seed: u64) -> Result<(), Found> {
    let mut cluster = Cluster::new(seed, SimOptions::default(), three());
    cluster.until(secs(20), |cluster| cluster.is_founded())?;
    cluster.go_on(millis(900))?;
    for node in [1, 2, 3, 2, 1].map(NodeId) {
        cluster.rot(node);
        cluster.go_on(millis(50))?;
    }
    cluster.settle()
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_scrub_that_passes_over_damage_is_found_and_a_sound_one_repairs_it() {
    found_by("no_unverified_byte", Broken::DamagePassedOver, 1, damaged);
    seeds::campaign(Seeds::one_of(1..=20), damaged);
}

/// The checkers would miss a good copy, and would excuse wrong bytes in it.
#[test]
fn a_file_that_gets_the_inode_of_a_rotten_one_counts_as_sound() {
    let (mut cluster, node, shard) = (founded(1).expect("it is founded"), NodeId(1), ShardId(0));
    let inode = cluster.sim.host(node).disk.plant_file(&file(shard, "old"), b"old");
    cluster.note_rotten(node, inode);
    let (disk, mut rng) = (&mut cluster.sim.host(node).disk, Rng::new(1));
    assert!(cluster.ledger.is_rotten(disk, node, shard, "old"));
    disk.remove(&file(shard, "old"));
    let folder = disk.plant_dir(&file(shard, ""));
    let heir = (0..1000).map(|number| format!("new-{number}")).find(|name| {
        disk.create_whole(folder, Some(name.as_bytes()), b"new", UnixNanos(1), &mut rng) == Ok(inode)
    });
    assert!(!cluster.ledger.is_rotten(disk, node, shard, &heir.expect("inodes are reused")));
}

/// Nobody opens the file, and the node still notices that it is gone.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_file_that_is_removed_under_a_running_node_comes_back_by_itself() {
    let mut cluster = Cluster::new(5, SimOptions::default(), three());
    let founded = cluster.until(secs(20), |cluster| cluster.is_founded());
    assert!(founded.is_ok_and(|founded| founded) && cluster.go_on(millis(900)).is_ok());
    cluster.working = false;
    assert!(cluster.go_on(secs(3)).is_ok());
    let (shard, path) = cluster.replica_on(NodeId(2)).expect("one has landed");
    let name = file(shard, &path);
    cluster.sim.host(NodeId(2)).disk.remove(&name);
    let back = cluster.until(secs(90), |cluster| cluster.sim.host(NodeId(2)).disk.file(&name).is_some());
    assert!(back.is_ok_and(|back| back), "{name}");
}

/// The origin read the file again for ever, although the other nodes had it. No move of its shard ended.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_an_origin_fetches_a_file_that_its_disk_cannot_read_before_it_is_recorded() {
    seeds::campaign(Seeds::one_of(1..=3), |seed| {
        let (mut cluster, node, shard) = (founded(seed)?, NodeId(1), ShardId(0));
        let handle = handle(&cluster, node);
        cluster.seal_bytes(node, shard, "a".to_owned(), &content(seed, 30_000), false);
        let slow =
            cluster.sim.fault(node, Rule::new(Fault::Slow(secs(60))).path("inventory").times(u64::MAX));
        let _unanswered = handle.register(NewSegment::at("a"), ChangeOptions::default());
        let holds = |cluster: &Cluster, node| {
            cluster.shard(node, shard).is_some_and(|one| one.store().inventory.held().count() == 1)
        };
        assert!(cluster.until(secs(10), |cluster| holds(cluster, NodeId(2)))?);
        cluster.power_cut_with(node, Loss::All, millis(100));
        cluster.sim.host(node).rules[slow].end();
        cluster.sim.host(node).disk.make_unreadable(&file(shard, "a"), 0);
        assert!(cluster.until(secs(30), |cluster| holds(cluster, node))?, "the origin has no copy");
        Ok(())
    });
}

/// The origin took a small file for one that the log had brought to the others. It then fetched it for ever.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_an_origin_reads_the_only_copy_of_a_small_file_again_when_its_disk_has_recovered() {
    seeds::campaign(Seeds::one_of(1..=3), |seed| {
        let (mut cluster, node, shard) = (founded(seed)?, NodeId(1), ShardId(0));
        let paths: Vec<String> = (0..=INLINE_CHANGES_MAX).map(|number| format!("small-{number}")).collect();
        for (number, path) in (0..).zip(&paths) {
            cluster.seal_bytes(node, shard, path.clone(), &content(number, 3000), false);
        }
        let changes = paths.iter().map(Change::register);
        let _unanswered = handle(&cluster, node).batch(changes, ChangeOptions::default());
        let is_applied = |cluster: &Cluster| cluster.checks.borrow().log.values().flatten().next().is_some();
        while !is_applied(&cluster) {
            cluster.sim.run_for(Nanos(20_000));
        }
        cluster.power_cut_with(node, Loss::All, millis(100));
        let unreadable =
            |place| Rule::new(Fault::Fail(Errno::IO)).on(OpKind::Read).path(place).times(u64::MAX);
        let rules = ["small-", "pins/"].map(|place| cluster.sim.fault(node, unreadable(place)));
        cluster.go_on(secs(10))?;
        rules.into_iter().for_each(|rule| cluster.sim.host(node).rules[rule].end());
        let has_all = |cluster: &mut Cluster| {
            cluster
                .shard(NodeId(2), shard)
                .is_some_and(|one| one.store().inventory.held().count() == paths.len())
        };
        assert!(cluster.until(secs(60), has_all)?, "the files stay with their origin");
        Ok(())
    });
}

/// A start took the rotten file for sound, as its size and times were the same. Only the next scrub read it again.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_repair_that_a_kill_has_ended_goes_on_and_is_reported_only_when_it_is_done() {
    seeds::campaign(Seeds::one_of(1..=3), |seed| {
        let (mut cluster, node, shard) = (founded(seed)?, NodeId(2), ShardId(0));
        cluster.seal_bytes(NodeId(1), shard, "a".to_owned(), &content(seed, 30_000), false);
        let registered = handle(&cluster, NodeId(1)).register(NewSegment::at("a"), ChangeOptions::default());
        cluster.answer_of(registered)?.expect("a majority runs");
        cluster.go_on(secs(3))?;
        let mut cursor = cluster.answer_of(handle(&cluster, node).events_now())?.expect("it runs");
        cluster.sim.partition(&[node], &[NodeId(1), NodeId(3)]);
        assert!(cluster.sim.host(node).disk.rot(&file(shard, "a"), 7, 0x10));
        cluster.ledger.rotten.insert((node, shard, "a".to_owned()));
        let _unanswered = handle(&cluster, node).admin().scrub(secs(1));
        cluster.go_on(secs(1))?;
        cluster.kill(node, millis(100));
        let mut heard = |cluster: &mut Cluster| {
            cluster.go_on(secs(10))?;
            let mut kinds = Vec::new();
            loop {
                let events = handle(cluster, node).admin().events_within(cursor, millis(1));
                let events = cluster.answer_of(events)?.expect("they are kept");
                let Some(last) = events.last() else { return Ok::<_, Found>(kinds) };
                cursor = last.cursor;
                kinds.extend(
                    events.into_iter().filter(|event| event.segment.is_some()).map(|event| event.what),
                );
            }
        };
        assert_eq!(heard(&mut cluster)?, [EventKind::Damaged]);
        cluster.sim.heal();
        assert_eq!(heard(&mut cluster)?, [EventKind::Repaired]);
        assert!(cluster.sim.host(node).disk.file(&file(shard, "a")) == Some(content(seed, 30_000).to_vec()));
        Ok(())
    });
}
