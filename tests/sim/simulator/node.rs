//! One simulated host: its disk, its process with its descriptors, and its clocks.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use ringway::uring::Errno;
use ringway::{Nanos, NodeId};

use super::disk::names::Inode;
use super::disk::{Content, Disk};
use super::faults::Rule;
use super::options::DiskOptions;
use super::rng::Rng;

/// Time at which every run begins, in seconds of the Unix epoch: 2026-01-01.
pub const WALL_START_SECONDS: u64 = 1_767_225_600;

/// Object to which a descriptor refers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Target {
    /// An open file, FIFO or directory.
    Inode {
        /// Inode of the object.
        inode: Inode,
        /// Opened for writing.
        write: bool,
        /// Opened with O_DIRECT.
        direct: bool,
    },
    /// A listening socket.
    Listener(u64),
    /// One side of a connection: 0 dialled, 1 accepted.
    Socket(u64, usize),
}

/// An open descriptor.
#[derive(Clone, Debug)]
pub struct Descriptor {
    /// Core that owns the descriptor; none while one core hands it to another.
    pub core: Option<u16>,
    /// Object to which it refers.
    pub target: Target,
    /// Path under which it was opened, for fault plans.
    pub path: String,
}

/// State of a host.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum State {
    /// The process runs.
    Up,
    /// The operating system runs, but the process was killed.
    Killed,
    /// The host has no power.
    Off,
}

/// A host.
#[derive(Debug)]
pub struct Node {
    /// Id of the node.
    pub id: NodeId,
    /// State of the host.
    pub state: State,
    /// Whether a fault plan has ended the process. Operations that the process still submits have no effect.
    pub doomed: bool,
    /// Number of the present process.
    pub life: u32,
    /// Number of power cuts.
    pub power_cuts: u32,
    /// Disk of the host.
    pub disk: Disk,
    /// Open descriptors of the process.
    pub descriptors: BTreeMap<i32, Descriptor>,
    /// Descriptors that outlive their process for a while.
    pub ghosts: Vec<(u32, i32, Descriptor)>,
    /// Offset of the monotonic clock from the world's time.
    pub clock: u64,
    /// Offset of the wall clock from the true time, in nanoseconds.
    pub wall: i64,
    /// Time before which the cores do not run (SIGSTOP).
    pub stopped_until: Nanos,
    /// Whether the disk is frozen and completes no operation.
    pub frozen: bool,
    /// Factor by which the disk is slower.
    pub slowness: u64,
    /// Time until which the page cache answers every operation but a sync within the call.
    pub cached_until: Nanos,
    /// Operations that wait until the disk thaws.
    pub stuck: Vec<u64>,
    /// Fault plan.
    pub rules: Vec<Rule>,
    /// Number of submitted disk operations, and the number of durable steps among them.
    pub asked: (u64, u64),
    /// Files that have lost a name or gone to the trash, each with that name. A test sets this to get them.
    pub deleted: Option<Vec<(String, Content)>>,
    /// Port of the next outgoing connection.
    pub next_port: u16,
}

impl Node {
    /// Returns a host with an empty disk.
    #[must_use]
    pub fn new(id: NodeId, options: &DiskOptions, rng: &mut Rng) -> Self {
        Self {
            id,
            state: State::Up,
            doomed: false,
            life: 1,
            power_cuts: 0,
            disk: Disk::new(options),
            descriptors: BTreeMap::new(),
            ghosts: Vec::new(),
            clock: rng.below(1 << 50),
            wall: 0,
            stopped_until: Nanos(0),
            frozen: false,
            slowness: 1,
            cached_until: Nanos(0),
            stuck: Vec::new(),
            rules: Vec::new(),
            asked: (0, 0),
            deleted: None,
            next_port: 32_768,
        }
    }

    /// Returns the host's address, 10.0.x.y, with x and y from its id.
    #[must_use]
    pub fn address(id: NodeId) -> IpAddr {
        IpAddr::V4(Ipv4Addr::new(10, 0, (id.0 >> 8) as u8, id.0 as u8))
    }

    /// Returns the host of an address. All addresses 10.*.x.y belong to the same host on different networks.
    #[must_use]
    pub fn of_address(address: SocketAddr, asking: NodeId) -> Option<NodeId> {
        let IpAddr::V4(ip) = address.ip() else { return None };
        match ip.octets() {
            [127, ..] => Some(asking),
            [10, _, high, low] => Some(NodeId(u64::from(high) << 8 | u64::from(low))),
            _ => None,
        }
    }

    /// Opens a descriptor with the lowest free number, so that numbers are reused at once.
    pub fn open(&mut self, core: u16, target: Target, path: String) -> i32 {
        let mut raw = 3;
        while self.descriptors.contains_key(&raw) {
            raw += 1;
        }
        if let Target::Inode { inode, .. } = target {
            self.disk.opened(inode);
        }
        self.descriptors.insert(raw, Descriptor { core: Some(core), target, path });
        raw
    }

    /// Returns the object to which a descriptor refers.
    ///
    /// # Errors
    /// `BAD_DESCRIPTOR`.
    pub fn target(&self, raw: i32) -> Result<Target, Errno> {
        self.descriptors.get(&raw).map(|descriptor| descriptor.target).ok_or(Errno::BAD_DESCRIPTOR)
    }

    /// Returns the inode of a descriptor.
    ///
    /// # Errors
    /// `BAD_DESCRIPTOR`, `INVALID` for a socket.
    pub fn inode(&self, raw: i32) -> Result<Inode, Errno> {
        match self.target(raw)? {
            Target::Inode { inode, .. } => Ok(inode),
            Target::Listener(_) | Target::Socket(..) => Err(Errno::INVALID),
        }
    }
}
