//! Hosts and their processes: boot, kill, power cut, restart, freeze, and the descriptors that outlive a process.

use ringway::{Nanos, NodeId};

use super::disk::Loss;
use super::job::{CoreKey, Job, Request};
use super::node::{Descriptor, Node, State, Target};
use super::world::{CoreSide, Event, World};

impl World {
    /// Boots a new host with an empty directory `/data`.
    pub fn boot(&mut self, id: NodeId) {
        let mut node = Node::new(id, &self.options.disk, &mut self.rng);
        node.disk.plant_dir("/data");
        let before = self.nodes.insert(id, node);
        assert!(before.is_none(), "node {id} is there already");
        self.note(id, "boot", &[]);
    }

    /// Starts a core of a host's process.
    pub fn start_core(&mut self, node: NodeId, core: u16) -> CoreKey {
        let host = self.node(node);
        assert_eq!(host.state, State::Up, "node {node} has to be restarted first");
        let key = CoreKey { node, core, life: host.life };
        self.cores.insert(key, CoreSide::default());
        self.note(node, "core", &[u64::from(core), u64::from(key.life)]);
        key
    }

    /// Kills a host's process (SIGKILL).
    pub fn kill(&mut self, id: NodeId) {
        self.note(id, "kill", &[]);
        let life = self.node(id).life;
        self.end_process(id, State::Killed);
        let linger = if self.rng.coin() { Nanos(0) } else { self.rng.time((Nanos(0), self.options.linger)) };
        let descriptors = std::mem::take(&mut self.node(id).descriptors);
        for (raw, descriptor) in descriptors {
            if let Target::Socket(..) = descriptor.target {
                self.abandon_socket(id, &descriptor);
            } else {
                self.node(id).ghosts.push((life, raw, descriptor));
            }
        }
        if linger.0 == 0 {
            self.lay_ghosts(id, life);
        } else {
            self.after(linger, Event::Ghosts(id, life));
        }
    }

    /// Closes the last descriptors of a killed process.
    pub(super) fn lay_ghosts(&mut self, id: NodeId, life: u32) {
        let ghosts = std::mem::take(&mut self.node(id).ghosts);
        for (owner, raw, descriptor) in ghosts {
            if owner == life {
                self.drop_descriptor(id, owner, raw, &descriptor);
            } else {
                self.node(id).ghosts.push((owner, raw, descriptor));
            }
        }
    }

    /// Closes a descriptor.
    pub(super) fn drop_descriptor(&mut self, id: NodeId, life: u32, raw: i32, descriptor: &Descriptor) {
        match descriptor.target {
            Target::Inode { inode, .. } => self.node(id).disk.closed(inode, (life, raw)),
            Target::Listener(listener) => self.close_listener(listener),
            Target::Socket(conn, side) => self.close_socket(conn, side),
        }
    }

    /// Cuts a host's power.
    pub fn power_cut(&mut self, id: NodeId, loss: Loss) {
        self.note(id, "power cut", &[loss as u64]);
        self.end_process(id, State::Off);
        let Self { nodes, rng, .. } = self;
        let Some(node) = nodes.get_mut(&id) else { return };
        node.descriptors.clear();
        node.ghosts.clear();
        node.power_cuts += 1;
        (node.frozen, node.slowness) = (false, 1);
        node.disk.power_cut(loss, rng);
        self.unplug(id);
    }

    /// Restarts a killed process or a host without power. Its cores have to be started anew.
    pub fn restart(&mut self, id: NodeId) {
        self.note(id, "restart", &[]);
        let clock = self.rng.below(1 << 50);
        let node = self.node(id);
        assert_ne!(node.state, State::Up, "node {id} is up already");
        if node.state == State::Off {
            node.clock = clock;
        }
        node.state = State::Up;
        self.replug(id);
    }

    /// Freezes the disk: no operation completes until it thaws.
    pub fn freeze(&mut self, id: NodeId) {
        self.note(id, "freeze", &[]);
        self.node(id).frozen = true;
    }

    /// Thaws the disk. The waiting operations complete soon.
    pub fn thaw(&mut self, id: NodeId) {
        self.note(id, "thaw", &[]);
        let node = self.node(id);
        node.frozen = false;
        for job in std::mem::take(&mut node.stuck) {
            self.after(Nanos::MILLISECOND, Event::Disk(job, None));
        }
    }
}

impl Node {
    /// Returns the path that an operation concerns.
    #[must_use]
    pub fn path_of(&self, job: &Job) -> String {
        let base = |raw: &i32| self.descriptors.get(raw).map_or("?", |descriptor| descriptor.path.as_str());
        let below = |dir: &i32, name: &[u8]| format!("{}/{}", base(dir), String::from_utf8_lossy(name));
        match &job.request {
            Request::OpenRoot { path } => String::from_utf8_lossy(path).into_owned(),
            Request::Open { dir, path, .. } if path == b"." => base(dir).to_owned(),
            Request::Open { dir, path, .. } => below(dir, path),
            Request::CreateWhole { dir, name } => below(dir, name.as_deref().unwrap_or_default()),
            Request::StatName { dir, name }
            | Request::Unlink { dir, name }
            | Request::RemoveDir { dir, name }
            | Request::MakeDir { dir, name } => below(dir, name),
            Request::Rename { from_dir, from, to_dir, to, .. }
            | Request::Link { from_dir, from, to_dir, to } => {
                format!("{} {}", below(from_dir, from), below(to_dir, to))
            }
            Request::Reflink { to, .. } => base(to).to_owned(),
            Request::Close { raw } => base(raw).to_owned(),
            Request::Read { file, .. }
            | Request::Write { file, .. }
            | Request::Sync { file, .. }
            | Request::Allocate { file, .. }
            | Request::Truncate { file, .. }
            | Request::SetAttributes { file, .. }
            | Request::Stat { file }
            | Request::Lock { file }
            | Request::Resident { file, .. }
            | Request::Unwritten { file }
            | Request::SendFile { file, .. }
            | Request::Map { file, .. } => base(file).to_owned(),
            Request::StatNames { dir, .. } | Request::List { dir, .. } | Request::Space { dir, .. } => {
                base(dir).to_owned()
            }
            Request::Listen { .. }
            | Request::Accept { .. }
            | Request::Connect { .. }
            | Request::Receive { .. }
            | Request::Send { .. }
            | Request::SendZeroCopy { .. }
            | Request::Room { .. }
            | Request::Shutdown { .. } => String::new(),
        }
    }
}
