//! `ringway recover`: the way back after a majority was lost. It works on the data root of one stopped node, which
//! begins the cluster's next generation with everything that its logs have. Until it is told to, it only reports what
//! it would do.
//!
//! Each step can be repeated. The file `generation` is written first, so that no node starts on a root that is changed
//! in part. Each group is written beside the old one and renamed into its place; the old files stay, set aside.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::PathBuf;

use super::growing::{FurtherCopy, LEFT, Plan, RecoveryFile};
use super::join::{OnlyHere, appends_only_here, join, land_objects, only_here};
use super::missing::missing_files;
use super::query::{COPIES, NoStanding, ask, ask_growing, asking_transport};
use super::rewrite::{
    finish_rename, forget_segments, import_drafts, open_store, read_group, stopped_store_options, write_group,
};
use super::taken::{Extent, Taken};
use crate::base::config::NodeConfig;
use crate::base::error::{Classified, ErrorKind, convertible};
use crate::base::ids::{ClusterId, GroupId, Incarnation, LogEnd, LogIndex, Nanos, NodeId, ShardId, Term};
use crate::net::auth::SecretSet;
use crate::net::transport::{Peer, Transport};
use crate::node::offline::stopped_root::{
    RootError, all_groups, disk, find_identity, group_error, lock_all, open, open_if_there,
};
use crate::node::root::generation::{Phase, RootGeneration};
use crate::node::root::identity::{Identity, IdentityError};
use crate::node::root::layout::group_place;
use crate::node::root::other_founding;
use crate::node::root::plain_links::{self, KEEPING_LEVEL};
use crate::raft::{self, LogPosition, Machine, Member, StoppedGroup};
use crate::shard::land_logged_files;
use crate::shard::types::recovery::list;
use crate::state::cluster::{ClusterState, Generation, Lineage, ReplicaState, Standing, next_start};
use crate::state::manifest::State;
use crate::store::records::LogMark;
use crate::uring::{Core, Dir, Errno};

/// Time-out of one question to another node.
const QUERY_TIMEOUT: Nanos = Nanos::from_secs(1);
/// Time-out of the question for another node's growing files. The node reads their records.
const LIST_TIMEOUT: Nanos = Nanos::from_secs(10);

/// Request to recover a cluster on the root of a stopped node.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct RecoverRequest {
    /// Configuration of the node.
    pub config: NodeConfig,
    /// Copies of other nodes' data roots. Of each group, the log that reaches furthest counts, and of each
    /// growing file the furthest copy.
    pub roots: Vec<PathBuf>,
    /// Changes the root. Otherwise the report says what would be done.
    pub confirmed: bool,
    /// Lets a shard go on if no given root has a holder's log of it: from another log, or empty.
    pub accept_loss: bool,
}

impl RecoverRequest {
    /// Returns a request that only reports what a recovery on this node would do.
    #[must_use]
    pub fn new(config: NodeConfig) -> Self {
        Self { config, roots: Vec::new(), confirmed: false, accept_loss: false }
    }
}

/// Report of a recovery.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Recovery {
    /// Number of the generation that the root belongs to afterwards.
    pub generation: u32,
    /// Node on which that generation began.
    pub node: NodeId,
    /// Groups that the generation takes over. Empty if the root joins a generation that began on another node.
    pub groups: Vec<RecoveryGroup>,
    /// Shards of which no given root has a holder's log. They wait for
    /// [`EngineAdmin::recover_shard`](crate::admin::EngineAdmin::recover_shard), and their holders keep their
    /// logs.
    pub waiting: Vec<ShardId>,
    /// Paths with changes that only this root has, by shard, if it joins such a generation. `None` if the log no longer
    /// says which.
    pub only_here: Vec<(ShardId, Option<Vec<String>>)>,
    /// Growing files that the generation takes over, and those of which it lacks bytes. If the root joins, only those
    /// with bytes that this root alone has.
    pub growing: Vec<RecoveryFile>,
    /// Members that answered, with the generation that they told.
    pub answered: Vec<(NodeId, Option<u32>)>,
    /// Other members, which did not answer. They must not run on.
    pub silent: Vec<NodeId>,
    /// Ids of the access keys that the generation keeps. Other nodes may have removed some of them later.
    pub access_keys: Vec<String>,
    /// The root was changed.
    pub is_done: bool,
}

/// Group that a recovery takes over.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct RecoveryGroup {
    /// Id of the group.
    pub group: GroupId,
    /// Last entry that is taken over. Its index is 0 for a shard that goes on empty.
    pub last: LogEnd,
    /// Root with that entry.
    pub root: PathBuf,
    /// Voters before the recovery.
    pub voters: BTreeSet<NodeId>,
    /// Last entries of members that answered.
    pub elsewhere: Vec<(NodeId, LogEnd)>,
    /// Paths that the shard lists and whose content the node will lack, each with a given root that has a copy. The
    /// recovery does not take such a copy over: it comes when the node of that root joins with its disk.
    pub missing: Vec<(String, Option<PathBuf>)>,
}

/// Kind of the disks that a recovery works on.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Disks {
    Real,
    /// Blocking calls do not reach these disks, so the report names no missing files.
    #[cfg(feature = "sim")]
    Simulated,
}

/// Group as it was found on the given roots.
struct Found {
    group: GroupId,
    last: LogPosition,
    /// Root and directory of the log that reaches furthest.
    place: (PathBuf, PathBuf),
    /// Directories of all logs that can be read. A shard that goes on empty has none.
    logs: Vec<PathBuf>,
    voter_sets: Vec<BTreeSet<NodeId>>,
}

/// Recovers the cluster on the root, or reports what that would do.
pub(crate) async fn recover_root(
    request: RecoverRequest,
    secrets: SecretSet,
    disks: Disks,
) -> Result<Recovery, RecoverError> {
    let config = &request.config;
    // The recovery would otherwise go on without the data of a mistyped path.
    let has_no_group = |root: &&PathBuf| all_groups(config).all(|group| !root.join(group.folder()).is_dir());
    if let Some(root) = request.roots.iter().filter(|_| disks == Disks::Real).find(has_no_group) {
        return Err(RootError::NoNode { root: root.clone() }.into());
    }
    let root = open(&config.root).await?;
    let (identity, _) = find_identity(config, &root).await?;
    identity.expect(config.cluster, config.node, config.shards).map_err(RootError::Identity)?;
    if identity.is_sealed {
        let sealed = IdentityError::UnknownVersion { found: identity.version() };
        return Err(RootError::Identity(sealed).into());
    }
    // Members that cannot be asked would count as lost.
    if disks == Disks::Real {
        plain_links::check(config, &secrets)
            .map_err(|error| RecoverError::Plain { why: error.to_string() })?;
    }
    secrets.plain.keep(identity.level == KEEPING_LEVEL);
    let mut locks = lock_all(config).await?;
    let stored = RootGeneration::load(&root).await;
    let stored = stored.map_err(|error| RecoverError::Generation { why: error.to_string() })?;
    if let Some(stored) = stored.clone().filter(|stored| stored.phase == Phase::Next) {
        if request.confirmed {
            Box::pin(land_objects(config, &root, &stored, secrets, &mut locks)).await?;
        }
        return join_late(&request, &root, identity, stored).await;
    }
    let begun = stored.clone().filter(|stored| stored.phase == Phase::Recovering);
    if begun.is_none() {
        refuse_other_founding(&request, &root).await?;
    }
    let groups = survey(&request, begun.as_ref()).await?;
    let (members, access_keys) = members_and_keys(config, &groups[0]).await?;
    let (answers, answered_copies) = ask_all(config, &members, secrets.clone()).await;
    if begun.is_none() {
        refuse_majority(config.node, &groups, &answers)?;
    }
    let begun = begun.unwrap_or_else(|| begin(config, stored.map(|stored| stored.lineage), &groups));
    let silent = members.keys().copied().filter(|member| !answers.contains_key(member)).collect();
    let generation_of = |standing: &Standing| standing.lineage.number();
    let mut report = Recovery {
        generation: begun.lineage.number(),
        node: config.node,
        groups: groups.iter().map(|found| report(found, &answers)).collect(),
        waiting: all_groups(config)
            .filter(|one| groups.iter().all(|found| found.group != *one))
            .filter_map(GroupId::shard)
            .collect(),
        only_here: Vec::new(),
        growing: survey_growing(&request, &begun, &groups, &answered_copies).await?,
        answered: answers.iter().map(|(node, told)| (*node, told.as_ref().map(generation_of))).collect(),
        silent,
        access_keys,
        is_done: request.confirmed,
    };
    if disks == Disks::Real {
        name_missing(&request, &groups, &mut report.groups).await?;
    }
    if request.confirmed {
        begun.store(&root).await.map_err(disk("store the generation in", &config.root))?;
        // From now on no node starts on the root. Each shard's files are locked again while they are written.
        drop(locks);
        let transport = asking_transport(secrets);
        let done = take_over(&request, &transport, &root, identity, begun, &groups).await;
        transport.shut_down();
        done?;
    }
    Ok(report)
}

/// Refuses to mix the roots of two foundings, and to recover a cluster whose members have founded another one.
async fn refuse_other_founding(request: &RecoverRequest, root: &Dir) -> Result<(), RecoverError> {
    let own = &request.config.root;
    let note = other_founding::load(root).await.map_err(disk("read the note of another founding in", own))?;
    if let Some(note) = note.filter(|_| !request.accept_loss) {
        let why = format!(
            "{note}. To join their cluster, start this node with an empty root. To go on with this root's cluster \
             instead, give --accept-loss, and start those nodes with empty roots"
        );
        return Err(RecoverError::OtherFounding { why });
    }
    let mut first = None;
    for path in std::iter::once(own).chain(&request.roots).filter(|_| !request.roots.is_empty()) {
        // `survey` reports a log that cannot be read.
        let Ok(group) =
            read_group::<ClusterState>(&path.join(GroupId::CLUSTER.folder()), GroupId::CLUSTER).await
        else {
            continue;
        };
        let Some(founding) = group.into_machine().founding() else { continue };
        let (known, other) = *first.get_or_insert((founding, path));
        if known != founding {
            let why =
                format!("{} and {} belong to two foundings of the cluster", other.display(), path.display());
            return Err(RecoverError::OtherFounding { why });
        }
    }
    Ok(())
}

/// Reads every group on all given roots. After an interruption, groups that were written already are not read again.
async fn survey(
    request: &RecoverRequest,
    begun: Option<&RootGeneration>,
) -> Result<Vec<Found>, RecoverError> {
    let config = &request.config;
    let mut groups = Vec::new();
    // State of the cluster, if its level lets a shard wait for a recovery of its own.
    let mut placed: Option<ClusterState> = None;
    for group in all_groups(config) {
        let (above, name) = group_place(config, group);
        if begun.is_some() {
            finish_rename(&above, name).await?;
        }
        let mut places = vec![(config.root.clone(), above.join(name))];
        places.extend(request.roots.iter().map(|root| {
            let folder = root.join(group.folder());
            (root.clone(), if group == GroupId::CLUSTER { folder } else { folder.join(name) })
        }));
        let mut best: Option<Found> = None;
        let mut logs = Vec::new();
        let mut roots = Vec::new();
        for place in places {
            let Some(dir) = open_if_there(&place.1).await? else { continue };
            let read = match group.shard() {
                Some(_) => read::<State>(&dir, group).await,
                None => read::<ClusterState>(&dir, group).await,
            };
            let (last, voter_sets) = match read {
                Ok(read) => read,
                // Another root may have the group.
                Err(error) if error.is_damage() => continue,
                Err(error) => return Err(group_error(&place.1, error).into()),
            };
            logs.push(place.1.clone());
            roots.extend((last > LogPosition::START).then(|| place.0.clone()));
            if last > best.as_ref().map_or(LogPosition::START, |best| best.last) {
                best = Some(Found { group, last, place, logs: Vec::new(), voter_sets });
            }
        }
        // An interrupted recovery has decided which shards it takes over.
        let ends = begun.and_then(|begun| begun.lineage.generations.last()).map(|last| &last.ends);
        let decided = ends.map(|ends| ends.iter().find(|end| end.group == group));
        let is_empty = decided.map_or(request.accept_loss, |end| end.is_some_and(|end| end.index.0 == 0));
        let waits = match (group.shard(), &placed) {
            (Some(shard), Some(state)) if decided.is_none() && !is_empty => {
                best.is_none() || is_outdated(shard, &roots, state).await?
            }
            _ => decided == Some(None),
        };
        if let Some(cluster) = best.as_ref().filter(|_| group == GroupId::CLUSTER) {
            let state: ClusterState = read_group(&cluster.place.1, group).await?.into_machine();
            placed = Some(state).filter(|state| state.has_shard_generations());
        }
        match (best, groups.first()) {
            _ if waits => {}
            (Some(best), _) => groups.push(Found { logs, ..best }),
            (None, Some(_)) if is_empty => {
                let last = LogPosition::START;
                let place = (config.root.clone(), above.join(name));
                groups.push(Found { group, last, place, logs: Vec::new(), voter_sets: Vec::new() });
            }
            (None, cluster) => return Err(no_log(group, cluster).await),
        }
    }
    Ok(groups)
}

/// Compares the copies of all growing files with the manifests that are taken over.
async fn survey_growing(
    request: &RecoverRequest,
    begun: &RootGeneration,
    groups: &[Found],
    answered: &[(NodeId, Extent)],
) -> Result<Vec<RecoveryFile>, RecoverError> {
    let mut files = Vec::new();
    for found in groups {
        let Some(shard) = found.group.shard() else { continue };
        let mut state = read_again::<State>(found).await?;
        let end = end_of(begun, found)?;
        let plan = Plan::new(&request.config, &request.roots, shard, end.index, &mut state, answered);
        files.extend(plan.await?.report());
    }
    Ok(files)
}

/// Adds the files that the root will lack to the reports of these groups.
async fn name_missing(
    request: &RecoverRequest,
    groups: &[Found],
    reports: &mut [RecoveryGroup],
) -> Result<(), RootError> {
    for (found, report) in groups.iter().zip(reports) {
        let Some(shard) = found.group.shard() else { continue };
        let state = read_again::<State>(found).await?;
        report.missing = missing_files(&request.config, &request.roots, shard, &found.logs, &state).await?;
    }
    Ok(())
}

/// Returns the last entry of a group that the new generation takes over.
fn end_of(begun: &RootGeneration, found: &Found) -> Result<LogEnd, RecoverError> {
    let mut ends = begun.lineage.generations.last().into_iter().flat_map(|last| &last.ends);
    ends.find(|end| end.group == found.group).copied().ok_or(RecoverError::NoLog { group: found.group })
}

/// Returns the state at the end of the log that reaches furthest.
async fn read_again<M: Machine>(found: &Found) -> Result<M, RootError> {
    match found.logs.is_empty() {
        true => Ok(M::empty()),
        false => Ok(read_group(&found.place.1, found.group).await?.into_machine()),
    }
}

/// Returns whether a shard has to wait although these roots have logs of it. Such a log was left from an earlier
/// placement, or its copy has only begun. It may lack any number of the entries that the holders have.
async fn is_outdated(shard: ShardId, roots: &[PathBuf], state: &ClusterState) -> Result<bool, RootError> {
    let holds = |node| matches!(state.copy(node, shard), Some(ReplicaState::Present | ReplicaState::Leaving));
    if !state.nodes().any(|node| holds(node.record.id)) {
        return Ok(false);
    }
    for root in roots {
        // A copy without its identity may be that of a holder.
        let found = Identity::found(&open(root).await?).await.ok().flatten();
        if found.is_none_or(|(identity, _)| holds(identity.node)) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns the error for a group that no root has. If other nodes hold its shard, the error names them.
async fn no_log(group: GroupId, cluster: Option<&Found>) -> RecoverError {
    let holders = async {
        let shard = group.shard()?;
        let state = read_again::<ClusterState>(cluster?).await.ok()?;
        let replicas = state.placements().shards().get(&shard)?;
        Some(replicas.keys().copied().collect::<Vec<_>>()).filter(|nodes| !nodes.is_empty())
    };
    match holders.await {
        Some(nodes) => RecoverError::Elsewhere { group, nodes },
        None => RecoverError::NoLog { group },
    }
}

async fn read<M: Machine>(
    dir: &Dir,
    group: GroupId,
) -> Result<(LogPosition, Vec<BTreeSet<NodeId>>), raft::OpenError> {
    let stopped = StoppedGroup::<M>::read(dir, group).await?;
    Ok((stopped.last(), stopped.voter_sets()))
}

/// Returns the other members and their addresses, by the cluster's state and the configuration.
async fn members_and_keys(
    config: &NodeConfig,
    cluster: &Found,
) -> Result<(BTreeMap<NodeId, SocketAddr>, Vec<String>), RecoverError> {
    let state = read_again::<ClusterState>(cluster).await?;
    if state.node(config.node).is_none() {
        return Err(RecoverError::NotAMember { node: config.node });
    }
    let agreed = state.nodes().filter_map(|node| Some((node.record.id, node.record.address.parse().ok()?)));
    let mut members: BTreeMap<NodeId, SocketAddr> = agreed.collect();
    let configured = config.members.iter().map(|(member, address)| (*member, *address));
    members.extend(configured.filter(|(member, _)| state.node(*member).is_some()));
    members.remove(&config.node);
    Ok((members, state.access_keys().by_id.keys().cloned().collect()))
}

/// Asks the other members for their generation, and for their copies of growing files. Those that answer and do not
/// tell their generation have `None`.
async fn ask_all(
    config: &NodeConfig,
    members: &BTreeMap<NodeId, SocketAddr>,
    secrets: SecretSet,
) -> (BTreeMap<NodeId, Option<Standing>>, Vec<(NodeId, Extent)>) {
    let transport = asking_transport(secrets);
    let mut answers = BTreeMap::new();
    let mut copies = Vec::new();
    for (member, address) in members {
        let peer = Peer { node: Some(*member), address: *address };
        match ask(&transport, peer, Core::current().now().plus(QUERY_TIMEOUT)).await {
            Ok(standing) if standing.cluster == config.cluster => {
                answers.insert(*member, Some(standing));
                let told =
                    ask_growing(&transport, peer, COPIES, Core::current().now().plus(LIST_TIMEOUT)).await;
                let told = told.unwrap_or_default().0.into_iter().flat_map(|(_, copies)| copies);
                copies.extend(told.map(|copy| (*member, copy)));
            }
            Ok(_) | Err(NoStanding::Silent) => {}
            Err(NoStanding::Untold) => drop(answers.insert(*member, None)),
        }
    }
    transport.shut_down();
    (answers, copies)
}

/// Refuses if the cluster can go on without a recovery, here or elsewhere.
fn refuse_majority(
    own: NodeId,
    groups: &[Found],
    answers: &BTreeMap<NodeId, Option<Standing>>,
) -> Result<(), RecoverError> {
    // A member that has lost its log of a group is no voter of it any more.
    let has_log = |node: &NodeId, group: GroupId| match answers.get(node) {
        Some(Some(standing)) => standing.ends.iter().any(|end| end.group == group && end.term > Term(0)),
        Some(None) => true,
        None => false,
    };
    let is_majority = |found: &Found, with_own: bool| {
        !found.voter_sets.is_empty()
            && found.voter_sets.iter().all(|voters| {
                let there = voters
                    .iter()
                    .filter(|voter| if **voter == own { with_own } else { has_log(voter, found.group) });
                there.count() * 2 > voters.len()
            })
    };
    let answering: Vec<NodeId> = answers.keys().copied().collect();
    if let Some(found) = groups.iter().find(|found| is_majority(found, false)) {
        return Err(RecoverError::GoesOn { group: found.group, nodes: answering });
    }
    if !answering.is_empty() && groups.iter().all(|found| is_majority(found, true)) {
        return Err(RecoverError::NotNeeded { nodes: answering });
    }
    Ok(())
}

fn log_end(group: GroupId, at: LogPosition) -> LogEnd {
    LogEnd { group, term: at.term, index: at.index }
}

fn report(found: &Found, answers: &BTreeMap<NodeId, Option<Standing>>) -> RecoveryGroup {
    let of = |standing: &Standing| standing.ends.iter().copied().find(|end| end.group == found.group);
    RecoveryGroup {
        group: found.group,
        last: log_end(found.group, found.last),
        root: found.place.0.clone(),
        voters: found.voter_sets.iter().flatten().copied().collect(),
        elsewhere: answers.iter().filter_map(|(node, told)| Some((*node, of(told.as_ref()?)?))).collect(),
        missing: Vec::new(),
    }
}

/// Draws the ids of the next generation.
fn begin(config: &NodeConfig, lineage: Option<Lineage>, groups: &[Found]) -> RootGeneration {
    let lineage = lineage.unwrap_or_default();
    let before = lineage.wire_id(config.cluster);
    let core = Core::current();
    let next = Generation {
        before,
        id: ClusterId(core.random()),
        node: config.node,
        ends: groups.iter().map(|found| log_end(found.group, found.last)).collect(),
    };
    RootGeneration {
        phase: Phase::Recovering,
        incarnation: Incarnation(core.random()),
        logs: before,
        lineage: lineage.followed_by(next),
    }
}

/// Writes every group anew, and then the root's identity and generation.
async fn take_over(
    request: &RecoverRequest,
    transport: &Transport,
    root: &Dir,
    identity: Identity,
    begun: RootGeneration,
    groups: &[Found],
) -> Result<(), RecoverError> {
    let config = &request.config;
    let incarnation = begun.incarnation;
    let failed = disk("store the generation in", &config.root);
    // From now on older versions refuse the root.
    let identity = identity.recovered(root, identity.incarnation).await.map_err(RootError::Identity)?;
    let mut cluster = read_again::<ClusterState>(&groups[0]).await?;
    let address = cluster.node(config.node).map(|node| node.record.address.clone());
    let own = Member { address: address.ok_or(RecoverError::NotAMember { node: config.node })?, incarnation };
    let mut growing = Vec::new();
    for found in groups {
        let end = end_of(&begun, found)?;
        let (term, index) =
            next_start(&cluster, found.group, (end.term, end.index), begun.lineage.number() - 1);
        let at = LogPosition { term, index };
        if let Some(shard) = found.group.shard() {
            let mut state = read_again::<State>(found).await?;
            if end.index == LogIndex(0) {
                forget_segments(config, shard, end.index..LogIndex(u64::MAX)).await?;
            }
            let store = open_store(config, root, shard, stopped_store_options(config, shard)?, None).await?;
            import_drafts(&store, shard, &request.roots, &state).await?;
            for path in &found.logs {
                let log = open(path).await?;
                let start = LogPosition::START;
                let landed =
                    land_logged_files(shard, config.node, &store, transport, &log, start, &state).await;
                landed.map_err(|why| RootError::Group { path: path.clone(), why })?;
            }
            let plan = Plan::new(config, &request.roots, shard, end.index, &mut state, &[]).await?;
            growing.extend(plan.carry_out().await?);
            if found.last < at {
                state.recover_growing(config.node, incarnation);
                write_group(config, found.group, at, state, &own).await?;
            }
        } else if found.last < at {
            cluster.begin_anew(at.index, config.node, incarnation);
            write_group(config, found.group, at, cluster.clone(), &own).await?;
        }
        let mark = LogMark { incarnation, ..LogMark::default() };
        mark.store(root, found.group).await.map_err(disk("mark the new log in", &config.root))?;
    }
    let logs = begun.lineage.wire_id(config.cluster);
    let mut taken = Taken::load(root).await.map_err(&failed)?;
    taken.add(logs, growing);
    taken.store(root).await.map_err(&failed)?;
    identity.recovered(root, incarnation).await.map_err(RootError::Identity)?;
    RootGeneration { phase: Phase::Present, logs, ..begun }.store(root).await.map_err(&failed)?;
    Ok(())
}

/// Lets a root join a generation that lacks changes of this root. The files of those changes stay where they are.
/// Growing files with such bytes go to the quarantine.
async fn join_late(
    request: &RecoverRequest,
    root: &Dir,
    identity: Identity,
    stored: RootGeneration,
) -> Result<Recovery, RecoverError> {
    let config = &request.config;
    let only_here = only_here(config, &stored).await?;
    let appends = appends_only_here(config, root, &stored).await?;
    let next = stored.lineage.generations.last().map_or(config.node, |last| last.node);
    let paths = |one: &OnlyHere| (one.shard, one.paths.as_ref().map(|(_, paths)| paths.clone()));
    let mut paths: BTreeMap<_, _> = only_here.iter().map(paths).collect();
    let mut growing = Vec::new();
    for one in &appends {
        let path = one.copy.record.path.clone();
        let bytes = one.copy.history().len();
        if let Some(paths) = paths.entry(one.shard).or_insert_with(|| Some(Vec::new())) {
            paths.push(path.clone());
        }
        let further = vec![FurtherCopy { node: None, root: Some(config.root.clone()), bytes }];
        growing.push(RecoveryFile { shard: one.shard, path, bytes: one.taken, root: None, further });
    }
    let report = Recovery {
        generation: stored.lineage.number(),
        node: next,
        groups: Vec::new(),
        waiting: Vec::new(),
        only_here: paths.into_iter().collect(),
        growing,
        answered: Vec::new(),
        silent: Vec::new(),
        access_keys: Vec::new(),
        is_done: request.confirmed,
    };
    if request.confirmed {
        for one in &appends {
            one.copy.set_aside(LEFT).await?;
        }
        for one in &only_here {
            // If the log no longer says which segments only this node has, all are digested again.
            let first = one.paths.as_ref().map_or(LogIndex(0), |(first, _)| *first);
            forget_segments(config, one.shard, first..LogIndex(u64::MAX)).await?;
        }
        join(config, root, identity, stored).await?;
    }
    Ok(report)
}

/// Error of a recovery.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RecoverError {
    /// The root cannot be used, or belongs to another node.
    #[error(transparent)]
    Root(#[from] RootError),
    /// The members are beyond loopback, and the access has neither TLS nor the permission for plain links.
    #[error("{why}")]
    Plain {
        /// Explanation, with the remedy.
        why: String,
    },
    /// The root's generation cannot be read.
    #[error("{why}")]
    Generation {
        /// Explanation.
        why: String,
    },
    /// None of the given roots has a log of the group.
    #[error(
        "the root has no log of {}; run the command on a node that has one, or name a copy of that node's root with \
         --root, or let a shard go on empty with --accept-loss",
        group.folder()
    )]
    NoLog {
        /// Id of the group.
        group: GroupId,
    },
    /// None of the given roots has a log of the group, because other nodes hold its shard.
    #[error(
        "this node does not hold {}; let it go on empty with --accept-loss, or name a copy of the root of one of \
         these nodes with --root: {}",
        group.folder(),
        list(nodes)
    )]
    Elsewhere {
        /// Id of the group.
        group: GroupId,
        /// Nodes that hold the shard.
        nodes: Vec<NodeId>,
    },
    /// The node is not a member of the cluster.
    #[error("node {node} is not a member of the cluster")]
    NotAMember {
        /// Id of the node.
        node: NodeId,
    },
    /// A majority of a group's voters runs without this node. Two histories would come of a recovery.
    #[error(
        "{} of the cluster still run and can go on with {} by themselves; stop them first",
        list(nodes),
        group.folder()
    )]
    GoesOn {
        /// Id of the group.
        group: GroupId,
        /// Members that answered.
        nodes: Vec<NodeId>,
    },
    /// With this node there is a majority of every group.
    #[error("there is a majority of every group together with {}; start this node as usual", list(nodes))]
    NotNeeded {
        /// Members that answered.
        nodes: Vec<NodeId>,
    },
    /// The secret cannot be used.
    #[error("{why}")]
    Secret {
        /// Explanation.
        why: String,
    },
    /// The cluster was founded again with the same id, which makes it another cluster.
    #[error("{why}")]
    OtherFounding {
        /// Explanation.
        why: String,
    },
}

impl Classified for RecoverError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::Root(error) => error.kind(),
            Self::Plain { .. } | Self::Generation { .. } | Self::Secret { .. } => ErrorKind::Config,
            Self::NoLog { .. } | Self::NotAMember { .. } => ErrorKind::NotFound,
            Self::Elsewhere { .. }
            | Self::GoesOn { .. }
            | Self::NotNeeded { .. }
            | Self::OtherFounding { .. } => ErrorKind::Conflict,
        }
    }

    fn errno(&self) -> Option<i32> {
        Errno::behind(self).map(|errno| errno.0)
    }
}

convertible!(RecoverError);
