//! Opens a node. Each configured core gets an io_uring instance, and runs on a thread of its own or as a guest in the
//! embedder's executor. The shards are then opened on the cores.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use crate::base::config::{CoreConfig, DigestConfig, NodeConfig, RaftConfig, Rates, TlsMode, TransferConfig};
use crate::base::ids::{ClusterId, Nanos, NodeId, ShardId};
use crate::base::limits::{BOOTSTRAP_TIMEOUT, CHUNK_BYTES, RING_ENTRIES, SCRUB_PERIOD, SLEEP_AFTER};
use crate::base::log_target;
use crate::handles::engine::{Engine, Hosts};
use crate::net::auth::{Certificates, PlainRule, Secret, SecretSet, Tls, UnstatedLinks};
use crate::net::transfer::Resolver;
use crate::node::host::file_owners::FileOwners;
use crate::node::open::{self, Opened};
use crate::node::root::boot_id::boot_id;
use crate::node::root::permit::Permit;
use crate::node::root::plain_links;
use crate::node::root::running::Running;
use crate::node::state::core_parts::CoreParts;
use crate::node::state::founding::Founding;
use crate::node::state::request::Request;
use crate::shard::OwnDataHook;
use crate::shard::types::error::OpenError;
use crate::shard::types::health::OwnData;
use crate::shard::types::reply::reply;
use crate::state::cluster::HealthRules;
use crate::store::segment::{TrashIndex, TrashRules};
use crate::uring::{
    Core, CoreThread, KernelOptions, MailReceiver, Priority, Ring, RingError, open_ring, spawn_core,
};

/// Description of a node, from which it is opened. Settings that are not given have the defaults of `NodeConfig`'s
/// parts.
#[derive(Clone, Debug)]
pub struct Builder {
    config: NodeConfig,
    secret: Option<Secret>,
    previous: Option<Secret>,
    bad_secret: Option<String>,
    resolver: Option<Resolver>,
    scrub_period: Option<Nanos>,
    health: HealthRules,
    first_copies: u32,
    assigned: Vec<ShardId>,
    sections: Vec<ShardId>,
    follows_cuts: bool,
    own_data: Option<OwnDataHook>,
    removes_deleted: bool,
    /// Shards in which the node does that in any case.
    formerly_watched: BTreeMap<ShardId, PathBuf>,
    watched: Vec<ShardId>,
    may_have_engine: bool,
    owners: FileOwners,
    founding: Founding,
    trash: TrashRules,
    tls: Option<Tls>,
    plain: PlainRule,
}

impl Engine {
    /// Returns a builder, which describes a node and opens it.
    #[must_use]
    pub fn builder() -> Builder {
        Builder::default()
    }
}

impl Default for Builder {
    fn default() -> Self {
        let nowhere = SocketAddr::from(([127, 0, 0, 1], 0));
        let config = NodeConfig {
            cluster: ClusterId::default(),
            node: NodeId(1),
            root: PathBuf::new(),
            listen: nowhere,
            members: BTreeMap::new(),
            shards: 1,
            segments: BTreeMap::new(),
            cores: CoreConfig::default(),
            raft: RaftConfig::default(),
            transfer: TransferConfig::default(),
            digest: DigestConfig::default(),
        };
        Self {
            config,
            secret: None,
            previous: None,
            bad_secret: None,
            resolver: None,
            scrub_period: Some(SCRUB_PERIOD),
            health: HealthRules::default(),
            first_copies: 0,
            assigned: Vec::new(),
            sections: Vec::new(),
            follows_cuts: false,
            own_data: None,
            removes_deleted: false,
            formerly_watched: BTreeMap::new(),
            watched: Vec::new(),
            may_have_engine: true,
            owners: FileOwners::default(),
            founding: Founding::Together,
            trash: TrashRules::default(),
            tls: None,
            plain: PlainRule::default(),
        }
    }
}

impl Builder {
    /// Sets the whole configuration at once.
    #[must_use]
    pub fn config(mut self, config: NodeConfig) -> Self {
        self.config = config;
        self
    }

    /// Sets the cluster's id. It is drawn at random once, and is the same on every node.
    #[must_use]
    pub fn cluster(mut self, cluster: ClusterId) -> Self {
        self.config.cluster = cluster;
        self
    }

    /// Sets this node's id, from 1, and the address on which it listens. The node is a member under this address unless
    /// `member` gives another one.
    #[must_use]
    pub fn node(mut self, node: NodeId, listen: SocketAddr) -> Self {
        self.config.node = node;
        self.config.listen = listen;
        self.config.members.entry(node).or_insert(listen);
        self
    }

    /// Adds a first member of the cluster, with the address at which the others reach it.
    #[must_use]
    pub fn member(mut self, node: NodeId, address: SocketAddr) -> Self {
        self.config.members.insert(node, address);
        self
    }

    /// Keeps the node from founding a cluster. With an empty root, it then waits until its cluster calls it.
    ///
    /// A node that names no other [`member`](Self::member) founds a cluster whenever its root is empty, also after a
    /// lost disk. So it needs this setting before its cluster gets a second member, and at every start from then on.
    #[must_use]
    pub fn never_found(self) -> Self {
        Self { founding: Founding::Never, ..self }
    }

    /// Lets a sole first member found its cluster only by spending this permit. Its cluster may then grow.
    #[doc(hidden)]
    #[must_use]
    pub fn found_by_permit(self, permit: Permit) -> Self {
        Self { founding: Founding::ByPermit(permit), ..self }
    }

    /// Sets the directory of the node's own files. It is created if it is missing.
    #[must_use]
    pub fn root(mut self, root: impl Into<PathBuf>) -> Self {
        self.config.root = root.into();
        self
    }

    /// Sets the number of shards of the cluster. It is fixed when the root is created.
    #[must_use]
    pub fn shards(mut self, count: u32) -> Self {
        self.config.shards = count;
        self
    }

    /// Sets the directory of a shard's segments, if that is not below the root.
    #[must_use]
    pub fn segments(mut self, shard: ShardId, directory: impl Into<PathBuf>) -> Self {
        self.config.segments.insert(shard, directory.into());
        self
    }

    /// Sets the threads and the memory of the cores.
    #[must_use]
    pub fn cores(mut self, cores: CoreConfig) -> Self {
        self.config.cores = cores;
        self
    }

    /// Sets the times of the Raft groups, and how often they take snapshots.
    #[must_use]
    pub fn raft(mut self, raft: RaftConfig) -> Self {
        self.config.raft = raft;
        self
    }

    /// Sets how segments are moved and stored. This replaces earlier `rates`.
    #[must_use]
    pub fn transfer(mut self, transfer: TransferConfig) -> Self {
        self.config.transfer = transfer;
        self
    }

    /// Sets how segments are digested.
    #[must_use]
    pub fn digest(mut self, digest: DigestConfig) -> Self {
        self.config.digest = digest;
        self
    }

    /// Limits the bytes per second that the node and each of its shards may receive and serve.
    #[must_use]
    pub fn rates(mut self, rates: Rates) -> Self {
        self.config.transfer.rates = rates;
        self
    }

    /// Sets a function that chooses the source nodes of a segment. It gets the segment's origin and its path, and
    /// returns nodes in the order in which to ask them. Ringway calls it before every attempt.
    ///
    /// - Nodes that are not replicas are skipped.
    /// - Once all returned nodes were asked without success, or rest after a failure, Ringway chooses among the other
    ///   nodes.
    /// - An empty answer means that no source is known yet. Ringway then calls the function again, after pauses that
    ///   grow up to 30 seconds.
    /// - The function runs on the threads of the cores and must not block.
    #[must_use]
    pub fn sources(mut self, resolve: impl Fn(NodeId, &str) -> Vec<NodeId> + Send + Sync + 'static) -> Self {
        self.resolver = Some(Resolver::new(resolve));
        self
    }

    /// Sets the cluster's secret, as the text of a secret file.
    #[must_use]
    pub fn secret(mut self, text: &str) -> Self {
        match Secret::parse(text.as_bytes()) {
            Ok(secret) => self.secret = Some(secret),
            Err(error) => self.bad_secret = Some(error.to_string()),
        }
        self
    }

    /// Sets the previous secret, which other nodes may still use while the secret is being changed.
    #[must_use]
    pub fn previous_secret(mut self, text: &str) -> Self {
        match Secret::parse(text.as_bytes()) {
            Ok(secret) => self.previous = Some(secret),
            Err(error) => self.bad_secret = Some(error.to_string()),
        }
        self
    }

    /// Encrypts the connections with other nodes by TLS. The node's certificate must name its number.
    #[must_use]
    pub fn tls(self, mode: TlsMode, certificates: Certificates) -> Self {
        Self { tls: Some(Tls::new(mode, certificates)), ..self }
    }

    /// Permits links without TLS beyond loopback, for a trusted network. They can send files without copying them. A
    /// node with an address beyond loopback needs this or [`tls`](Self::tls), unless its root has level 19.
    #[must_use]
    pub fn plain_beyond_loopback(mut self, is_permitted: bool) -> Self {
        self.plain.is_permitted = Some(is_permitted);
        self
    }

    /// Tells what the configuration file leaves unsaid about its links. A root of level 19 may then hold the level.
    #[doc(hidden)]
    #[must_use]
    pub fn unstated_links(mut self, unstated: UnstatedLinks) -> Self {
        self.plain.unstated = unstated;
        self
    }

    /// Sets the period in which every segment is read again from the disk and compared with its digests. It is 14 days
    /// by default. With `None`, only requested scrubs run.
    #[must_use]
    pub fn scrub_period(self, period: Option<Duration>) -> Self {
        Self { scrub_period: period.map(Nanos::from), ..self }
    }

    /// Sets the silence after which this node, while it leads the cluster, takes a member for unhealthy or dead.
    #[must_use]
    pub fn health_rules(self, rules: HealthRules) -> Self {
        Self { health: rules, ..self }
    }

    /// Sets the number of nodes that hold each shard, for a cluster that has had no such number yet. Every node should
    /// have the same value. Later, [`EngineAdmin::set_placement`](crate::admin::EngineAdmin::set_placement)
    /// changes the number. Without it, every node holds every shard.
    #[must_use]
    pub fn copies(self, copies: u32) -> Self {
        Self { first_copies: copies, ..self }
    }

    /// Asks the cluster to keep these shards on this node, because its engine writes them. The node withdraws the
    /// request when it is opened without them. An [operator's pins](crate::admin::EngineAdmin::pin_shard) are
    /// independent, and come first.
    #[must_use]
    pub fn pin_shards(self, shards: impl IntoIterator<Item = ShardId>) -> Self {
        Self { assigned: shards.into_iter().collect(), ..self }
    }

    /// Tells the cluster that this node can make cuts of these shards' directories. Each of them then has
    /// a writer lease that only such nodes get, and is placed among them. Opening the node without a shard undoes that.
    #[doc(hidden)]
    #[must_use]
    pub fn cut_shards(self, shards: impl IntoIterator<Item = ShardId>) -> Self {
        Self { sections: shards.into_iter().collect(), ..self }
    }

    /// Says that the program looks at the directories for which only other nodes have a section. No node gets the first
    /// lease of such a shard by itself before that look.
    #[doc(hidden)]
    #[must_use]
    pub fn follows_cuts(self) -> Self {
        Self { follows_cuts: true, ..self }
    }

    /// Names the shards whose directories this node watches, and pins them. A repair replaces none of their files
    /// before the watcher has told which ones a user has written to.
    #[doc(hidden)]
    #[must_use]
    pub fn watched(self, shards: impl IntoIterator<Item = ShardId>) -> Self {
        Self { watched: shards.into_iter().collect(), ..self }
    }

    /// Names the shards whose directories this node has watched and no longer watches, each with the watcher's record.
    /// No engine here removes the files that it has registered there, so the node does while that record exists.
    #[doc(hidden)]
    #[must_use]
    pub fn formerly_watched(self, shards: impl IntoIterator<Item = (ShardId, PathBuf)>) -> Self {
        Self { formerly_watched: shards.into_iter().collect(), ..self }
    }

    /// Lets the engine take part in the comparison of replicas, once a minute for each shard: it tells the others about
    /// its own data, and repairs what differs.
    #[must_use]
    pub fn own_data(self, own: impl OwnData + 'static) -> Self {
        Self { own_data: Some(OwnDataHook::new(own)), ..self }
    }

    /// Removes the engine's own file when its segment is deleted, whichever node deletes it. Only the file that was
    /// registered is removed, after the grace time and after the last reader. By default, the engine removes its files.
    #[must_use]
    pub fn remove_deleted_files(self, removes_deleted: bool) -> Self {
        Self { removes_deleted, ..self }
    }

    /// Sets the limits of the trash, in which the node keeps the files that it removes. By default they stay for a day,
    /// and give way when the disk fills. A `keep` of zero switches the trash off.
    /// [`EngineAdmin::restore_trashed`](crate::admin::EngineAdmin::restore_trashed) brings files back. Space that
    /// the engine frees returns only when the trash shrinks.
    #[must_use]
    pub fn trash(self, rules: TrashRules) -> Self {
        Self { trash: rules, ..self }
    }

    /// Tells that no storage engine writes to the segments' directories of this node. A file that somebody has changed
    /// there is then replaced with the registered content. By default, the changed file stays, because an engine may
    /// register it next, and the registered content is kept beside it.
    #[must_use]
    pub fn without_engine(self) -> Self {
        Self { may_have_engine: false, ..self }
    }

    /// Sets the ids of the user and the group that own a shard's directory on this node, its objects, and the files
    /// that arrive [with attributes](crate::NewSegment::with_attributes). `None` stands for the id of the process. The
    /// node does not open if it may not give files to this owner, or if the owner cannot reach the directory.
    #[must_use]
    pub fn file_owner(mut self, shard: ShardId, user: Option<u32>, group: Option<u32>) -> Self {
        self.owners.set(shard, (user, group));
        self
    }

    /// Starts the node: [opens](Self::open) it, founds or finds its cluster, and blocks until it is
    /// [ready](Engine::ready) for every call. Each node makes this call at each start. A node that names no other
    /// member may have other members only with [`never_found`](Self::never_found).
    ///
    /// # Errors
    /// Those of `open`, or [`OpenError::NotReady`] after a minute without the other members. Nothing runs then.
    pub fn start(self) -> Result<Engine, OpenError> {
        loop {
            let engine = self.clone().open()?;
            let left_behind = engine.left_behind();
            let Err(error) = engine.ready(BOOTSTRAP_TIMEOUT).wait() else { return Ok(engine) };
            engine.shut_down();
            // A node that has learnt of a recovery joins it when it is opened again.
            left_behind.wait().map_err(|_| error)?;
        }
    }

    /// Opens the node without waiting for a majority: recovers its files and listens. The call blocks until that is
    /// done. It first asks the other members whether the cluster was recovered, and gives a silent one two seconds.
    /// Use it for a node that has to work without a majority too, and call [`Engine::ready`] beside that work.
    ///
    /// # Errors
    /// The first problem that was found. Nothing runs in that case. A shard that cannot be opened is an error only if
    /// no shard can be. Otherwise it is the problem `shard_unopened`, and the node tries it again.
    pub fn open(self) -> Result<Engine, OpenError> {
        self.open_wrapped(Arc::new(|ring| ring))
    }

    /// Opens the node like `open`, with each core's ring passed through a function.
    pub(crate) fn open_wrapped(self, wrap: Arc<WrapRing>) -> Result<Engine, OpenError> {
        let (parts, mailboxes) = self.prepare()?;
        let mut threads = Vec::new();
        let mut first = None;
        for (mail, index) in mailboxes.into_iter().zip(0..) {
            // The cores start one after the other: the first one creates the root's identity, and the others read it.
            let (thread, opened) = start_core(parts.for_core(index), mail, Arc::clone(&wrap))
                .map_err(|error| Running::explain(&parts.config.root, error))?;
            threads.push(thread);
            first.get_or_insert(opened);
        }
        let first = first.expect("a node has at least one core");
        Ok(Engine::new(parts, first, Hosts::Threads(threads)))
    }

    #[cfg(feature = "testing")]
    pub(crate) fn into_config(self) -> NodeConfig {
        self.config
    }

    /// Checks the configuration and the secret, creates the directories, and returns the arguments of the first core
    /// with the mailbox of each core.
    pub(super) fn prepare(self) -> Result<(CoreParts, Vec<MailReceiver<Request>>), OpenError> {
        self.config.check().map_err(OpenError::Config)?;
        if let Some(why) = self.bad_secret {
            return Err(OpenError::Secret { why });
        }
        let missing = || OpenError::Secret { why: "there is none; no node starts without".to_owned() };
        let secret = self.secret.ok_or_else(missing)?;
        let mut secrets = SecretSet::new(secret, self.previous).with_tls(self.tls);
        secrets.plain.is_permitted = self.plain.is_permitted;
        secrets.plain.unstated = self.plain.unstated;
        plain_links::check(&self.config, &secrets)?;
        if let Some(found) = secrets.tls().map(|tls| tls.certificates.own().node)
            && found != Some(self.config.node)
        {
            return Err(OpenError::Certificate { node: self.config.node, found });
        }
        let (defaults, mailboxes) = CoreParts::new(self.config, secrets, boot_id(), SLEEP_AFTER)?;
        make_directories(&defaults.config, &self.owners)?;
        let mut assigned = self.assigned;
        assigned
            .extend(Vec::from_iter(self.watched.iter().copied().filter(|shard| !assigned.contains(shard))));
        let parts = CoreParts {
            resolver: self.resolver,
            scrub_period: self.scrub_period,
            own_data: self.own_data,
            removes_deleted: self.removes_deleted,
            formerly_watched: self.formerly_watched,
            watched: self.watched,
            may_have_engine: self.may_have_engine,
            has_handles: true,
            owners: self.owners,
            health_rules: self.health,
            first_copies: self.first_copies,
            assigned,
            founding: self.founding.with_members(defaults.config.members.len()),
            trash: Some(TrashIndex::new(self.trash)),
            ..defaults
        };
        parts.duties.add_sections(self.sections);
        if self.follows_cuts {
            parts.duties.look_at_followed();
        }
        Ok((parts, mailboxes))
    }
}

/// Function that may put another ring around the ring of a core.
type WrapRing = dyn Fn(Box<dyn Ring>) -> Box<dyn Ring> + Send + Sync;

/// Creates the ring and the core of the calling thread. `hosted` means that another executor drives the core.
pub(super) fn core_of(cores: CoreConfig, hosted: bool, wrap: &WrapRing) -> Result<Core, RingError> {
    let ring = open_ring(KernelOptions { entries: RING_ENTRIES, hosted, ..KernelOptions::default() })?;
    Ok(Core::new(wrap(ring), cores.slab_buffers, CHUNK_BYTES))
}

/// Starts a core's thread, and waits until the core has recovered its files.
fn start_core(
    parts: CoreParts,
    mail: MailReceiver<Request>,
    wrap: Arc<WrapRing>,
) -> Result<(CoreThread, Opened), OpenError> {
    let (replier, waiting) = reply();
    let index = parts.index;
    let cores = parts.config.cores;
    let cpu = cores.pin.then_some(usize::from(index));
    let make = move || {
        let core = core_of(cores, false, &*wrap)?;
        drop(core.spawn(Priority::Urgent, open::run(parts, mail, replier)));
        Ok(core)
    };
    let started = spawn_core(usize::from(index), cpu, make);
    let thread = started.map_err(|error| OpenError::core(&error))?;
    let opened = waiting.wait()?;
    Ok((thread, opened))
}

fn make_directories(config: &NodeConfig, owners: &FileOwners) -> Result<(), OpenError> {
    let owned = (0..config.shards).map(ShardId).filter(|shard| owners.of(*shard) != (None, None));
    let owned = Vec::from_iter(owned.map(|shard| config.segments_dir(shard)));
    // A configured owner has to get through the folders above its directory.
    let mode_of = |path: &Path| match owned.iter().any(|one| one != path && one.starts_with(path)) {
        true => 0o711,
        false => 0o700,
    };
    let make = |path: &Path| make_durably(path, &mode_of).map_err(|error| OpenError::root(path, error));
    make(&config.root)?;
    let of_shard = |shard| {
        make(&config.shard_dir(shard))?;
        make(&config.segments_dir(shard))
    };
    let mut errors: Vec<OpenError> =
        (0..config.shards).filter_map(|id| of_shard(ShardId(id)).err()).collect();
    if errors.len() == config.shards as usize && !errors.is_empty() {
        return Err(errors.swap_remove(0));
    }
    // The opening of such a shard fails, and reports the problem.
    errors.iter().for_each(|error| {
        tracing::warn!(
            target: log_target::ENGINE, %error, "the directory of a shard cannot be created"
        )
    });
    owners.hand_over(config)
}

/// Creates a directory and its missing parents. Each name is durable in its parent before the next one is created.
fn make_durably(path: &Path, mode_of: &dyn Fn(&Path) -> u32) -> io::Result<()> {
    let above = path.parent().filter(|above| !above.as_os_str().is_empty());
    if path.is_dir() {
        // An earlier start may have created the directory and then been killed, so that its name is in memory only.
        let synced = fs::File::open(above.unwrap_or(Path::new("."))).and_then(|above| above.sync_all());
        // A node has created nothing in a parent that it may not read or that cannot be written to.
        let is_foreign = |error: &io::Error| {
            matches!(error.kind(), io::ErrorKind::PermissionDenied | io::ErrorKind::InvalidInput)
        };
        return synced.or_else(|error| if is_foreign(&error) { Ok(()) } else { Err(error) });
    }
    if let Some(above) = above {
        make_durably(above, mode_of)?;
    }
    match fs::DirBuilder::new().mode(mode_of(path)).create(path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists && path.is_dir() => {}
        done => done?,
    }
    fs::File::open(above.unwrap_or(Path::new(".")))?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_root_is_created_with_its_missing_parents_and_may_exist_already() {
        let dir = tempfile::tempdir().expect("a directory");
        let root = dir.path().join("a/b/c");
        let make_durably = |path: &Path| make_durably(path, &|_| 0o700);
        make_durably(&root).expect("made");
        make_durably(&root).expect("there");
        assert!(root.is_dir());
        fs::write(dir.path().join("file"), "").expect("written");
        assert!(make_durably(&dir.path().join("file/below")).is_err());
        assert!(make_durably(&dir.path().join("file")).is_err());
    }
}
