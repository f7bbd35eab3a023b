//! Snapshot of the cluster's state, as one archive with a checksum. `NODES_MAX` nodes take far less than an archive's
//! size limit.
//!
//! Installing a snapshot checks every rule again, and returns a state or an error.

use rkyv::rancor;
use rkyv::util::AlignedVec;
use rkyv::{Archive, Deserialize, Serialize};

use super::access_keys::{AccessKey, AccessKeys};
use super::assignments::Assignment;
use super::command::{Limit, Replicas};
use super::duties::{CutShard, Duties, DutiesRecord, ShardLease};
use super::lease::LeaseId;
use super::level::Level;
use super::node_record::{Node, NodeReason, NodeRecord, Role};
use super::replicas::{Placements, PlacementsRecord};
use super::shard_generation::ShardGeneration;
use super::state::{ClusterState, Founded, Retired};
use crate::base::ids::{ClusterId, Incarnation, LogIndex, NodeId, ShardId};
use crate::base::limits::{INCARNATIONS_RETIRED_MAX, NODES_MAX, SHARDS_MAX, SNAPSHOT_ARCHIVE_BYTES_MAX};
use crate::base::wire::aligned;
use crate::base::wire::archive::{
    ARCHIVE_ALIGNMENT, ArchiveError, ArchiveHeader, ArchiveKind, archive_buffer, open_archive, seal_archive,
};

/// Format version of a snapshot at level 1, named in its header.
pub const SNAPSHOT_VERSION: u16 = 1;
/// Format version of a snapshot from level 2 on. A build of level 1 refuses it.
const SNAPSHOT_VERSION_2: u16 = 2;
/// Format version of a snapshot with plans or leases, which exist from level 5 on.
const SNAPSHOT_VERSION_3: u16 = 3;
/// Format version of a snapshot with rules of placement, which exist from level 6 on.
const SNAPSHOT_VERSION_4: u16 = 4;
/// Format version of a snapshot with the id of the founding, which exists from level 9 on.
const SNAPSHOT_VERSION_5: u16 = 5;
/// Format version of a snapshot from level 11 on.
const SNAPSHOT_VERSION_6: u16 = 6;
/// Format version of a snapshot with sections, which exist from level 12 on.
const SNAPSHOT_VERSION_7: u16 = 7;
/// Format version of a snapshot with shards for buckets, which exist from level 15 on.
const SNAPSHOT_VERSION_8: u16 = 8;
/// Format version of a snapshot of a cluster that has had access keys, which exist from level 19 on.
const SNAPSHOT_VERSION_9: u16 = 9;

/// Reason why a snapshot is refused.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum SnapshotError {
    /// The bytes are not a complete archive of a cluster's state.
    #[error(transparent)]
    Archive(ArchiveError),
    /// The archive is complete, but its payload is not of this format.
    #[error("the cluster's snapshot is not of its format: {why}")]
    Payload {
        /// Error of the payload's validation.
        why: String,
    },
    /// The record of a node breaks a rule.
    #[error("node {node} of the cluster's snapshot: {reason}")]
    Node {
        /// Node with the record.
        node: NodeId,
        /// Rule that the record breaks.
        reason: NodeReason,
    },
    /// The snapshot breaks another rule.
    #[error("the cluster's snapshot breaks a rule: {rule}")]
    Rule {
        /// Rule that the snapshot breaks.
        rule: &'static str,
    },
}

#[derive(Debug, Archive, Serialize, Deserialize)]
pub(super) struct StateRecord {
    founded: Option<FoundedRecord>,
    nodes: Vec<(NodeRecord, LogIndex, LogIndex)>,
    nodes_changed: LogIndex,
    retired: Vec<(Incarnation, NodeId, LogIndex)>,
    limits: Vec<(Limit, u64)>,
}

/// State from level 2 on.
#[derive(Debug, Archive, Serialize, Deserialize)]
pub(super) struct StateRecordV2 {
    state: StateRecord,
    level: u32,
}

/// State with plans or leases.
#[derive(Debug, Archive, Serialize, Deserialize)]
pub(super) struct StateRecordV3 {
    state: StateRecord,
    level: u32,
    duties: DutiesRecord,
}

/// State with rules of placement.
#[derive(Debug, Archive, Serialize, Deserialize)]
pub(super) struct StateRecordV4 {
    state: StateRecord,
    level: u32,
    duties: DutiesRecord,
    placements: PlacementsRecord,
}

/// State with the id of the founding.
#[derive(Debug, Archive, Serialize, Deserialize)]
pub(super) struct StateRecordV5 {
    rest: StateRecordV4,
    founding: ClusterId,
}

/// State from level 11 on.
#[derive(Debug, Archive, Serialize, Deserialize)]
pub(super) struct StateRecordV6 {
    rest: StateRecordV4,
    founding: Option<ClusterId>,
    shards: ShardsRecord,
}

/// State with sections.
#[derive(Debug, Archive, Serialize, Deserialize)]
pub(super) struct StateRecordV7 {
    rest: StateRecordV6,
    cuts: CutsRecord,
}

/// State with shards for buckets.
#[derive(Debug, Archive, Serialize, Deserialize)]
pub(super) struct StateRecordV8 {
    rest: StateRecordV7,
    bucket_shards: Vec<ShardId>,
}

/// State with access keys.
#[derive(Debug, Archive, Serialize, Deserialize)]
pub(super) struct StateRecordV9 {
    rest: StateRecordV8,
    keys_changed: LogIndex,
    keys: Vec<AccessKey>,
}

type Buffer = AlignedVec<ARCHIVE_ALIGNMENT>;
type KeysRecord = (LogIndex, Vec<AccessKey>);
type CutsRecord = Vec<(ShardId, CutShard)>;

/// State of single shards.
#[derive(Debug, Archive, Serialize, Deserialize)]
struct ShardsRecord {
    leases: Vec<(LeaseId, ShardLease)>,
    generations: Vec<(ShardId, ShardGeneration)>,
    assignments: Vec<Assignment>,
}

#[derive(Debug, Archive, Serialize, Deserialize)]
struct FoundedRecord {
    cluster: ClusterId,
    shard_count: u32,
    replicas: Replicas,
}

impl ClusterState {
    /// Returns the bytes of the state. They are the same on every replica at the same index.
    #[must_use]
    pub fn snapshot(&self) -> AlignedVec<ARCHIVE_ALIGNMENT> {
        let record = StateRecord {
            founded: self.founded.map(|founded| FoundedRecord {
                cluster: founded.cluster,
                shard_count: founded.shard_count,
                replicas: founded.replicas,
            }),
            nodes: self.nodes.values().map(|node| (node.record.clone(), node.joined, node.changed)).collect(),
            nodes_changed: self.nodes_changed,
            retired: self.retired.iter().map(|(life, retired)| (*life, retired.node, retired.at)).collect(),
            limits: self.limits.iter().map(|(limit, value)| (*limit, *value)).collect(),
        };
        let level = self.level.0;
        let buffer = archive_buffer(0);
        // A replay goes through earlier levels, and version 0.1.19 reads their snapshots only in their own formats.
        let (version, bytes) = if self.level >= Level::SHARDS {
            let duties = self.duties.record();
            let placements = self.placements.record();
            let rest = StateRecordV4 { state: record, level, duties, placements };
            let record = StateRecordV6 { rest, founding: self.founding, shards: self.shards_record() };
            self.archive_from_v6(record, buffer)
        } else if let Some(founding) = self.founding {
            let duties = self.duties.record();
            let placements = self.placements.record();
            let record =
                StateRecordV5 { rest: StateRecordV4 { state: record, level, duties, placements }, founding };
            (SNAPSHOT_VERSION_5, rkyv::api::high::to_bytes_in::<_, rancor::Error>(&record, buffer))
        } else if self.placements != Placements::default() {
            let duties = self.duties.record();
            let placements = self.placements.record();
            let record = StateRecordV4 { state: record, level, duties, placements };
            (SNAPSHOT_VERSION_4, rkyv::api::high::to_bytes_in::<_, rancor::Error>(&record, buffer))
        } else if self.duties != Duties::default() {
            let record = StateRecordV3 { state: record, level, duties: self.duties.record() };
            (SNAPSHOT_VERSION_3, rkyv::api::high::to_bytes_in::<_, rancor::Error>(&record, buffer))
        } else if self.level == Level::FIRST {
            (SNAPSHOT_VERSION, rkyv::api::high::to_bytes_in::<_, rancor::Error>(&record, buffer))
        } else {
            let record = StateRecordV2 { state: record, level };
            (SNAPSHOT_VERSION_2, rkyv::api::high::to_bytes_in::<_, rancor::Error>(&record, buffer))
        };
        let mut bytes = bytes.expect("serialising plain values into memory has no way to fail");
        let kind = ArchiveKind::Cluster;
        let header = ArchiveHeader { kind, version, ordinal: 0, index: self.applied.0, last: true };
        seal_archive(&mut bytes, &header);
        bytes
    }

    /// Returns the state that a snapshot holds.
    ///
    /// # Errors
    /// The snapshot is damaged or breaks a rule. The first violation is returned.
    pub fn install(bytes: &[u8]) -> Result<Self, SnapshotError> {
        let open = |version| open_archive(bytes, ArchiveKind::Cluster, version, SNAPSHOT_ARCHIVE_BYTES_MAX);
        let opened = match open(SNAPSHOT_VERSION) {
            Err(ArchiveError::Version { found: found @ SNAPSHOT_VERSION_3..=SNAPSHOT_VERSION_9, .. }) => {
                open(found)
            }
            Err(ArchiveError::Version { .. }) => open(SNAPSHOT_VERSION_2),
            opened => opened,
        };
        let (header, payload) = opened.map_err(SnapshotError::Archive)?;
        let mut scratch = AlignedVec::new();
        let (Parts { state, level, duties, placements, founding, shards }, keys) =
            Parts::read_with_keys(header.version, aligned(payload, &mut scratch))
                .map_err(|error| SnapshotError::Payload { why: error.to_string() })?;
        check(header.ordinal == 0 && header.last, "a cluster's snapshot has one part")?;
        let is_first = header.version == SNAPSHOT_VERSION;
        check((level == Level::FIRST.0) == is_first, "the format follows from the level")?;
        check(Level(level) <= Level::BUILD, "the cluster's level is one that this program knows")?;
        check(founding.is_none() || Level(level) >= Level::FOUNDING, "a founding has an id from level 9 on")?;
        let state = Self { level: Level(level), founding, ..restore(LogIndex(header.index), state)? };
        let broken = |rule| SnapshotError::Rule { rule };
        let Some(duties) = duties else { return Ok(state) };
        let state = Self { duties: Duties::restore(duties, &state).map_err(broken)?, ..state };
        let Some(placements) = placements else { return Ok(state) };
        let state = Self { placements: Placements::restore(placements, &state).map_err(broken)?, ..state };
        let Some((shards, cuts, buckets)) = shards else { return Ok(state) };
        check(state.level >= Level::SHARDS, "the format follows from the level")?;
        let mut state = state.with_shards(shards, cuts).map_err(broken)?;
        state.restore_bucket_shards(buckets).map_err(broken)?;
        if let Some((changed, keys)) = keys {
            check(state.level >= Level::TEAMS, "the format follows from the level")?;
            state.access_keys = AccessKeys::restore(changed, keys, state.applied).map_err(broken)?;
        }
        Ok(state)
    }

    /// Returns the first version from 6 on that has the whole state, and the bytes in that version.
    fn archive_from_v6(&self, record: StateRecordV6, buffer: Buffer) -> (u16, Result<Buffer, rancor::Error>) {
        let has_had_keys = self.access_keys != AccessKeys::default();
        if !has_had_keys && self.bucket_shards.is_empty() && self.cuts.is_empty() {
            return (SNAPSHOT_VERSION_6, rkyv::api::high::to_bytes_in(&record, buffer));
        }
        let record = StateRecordV7 { rest: record, cuts: self.cuts.clone().into_iter().collect() };
        if !has_had_keys && self.bucket_shards.is_empty() {
            return (SNAPSHOT_VERSION_7, rkyv::api::high::to_bytes_in(&record, buffer));
        }
        let record = StateRecordV8 { rest: record, bucket_shards: self.bucket_shards.clone() };
        if !has_had_keys {
            return (SNAPSHOT_VERSION_8, rkyv::api::high::to_bytes_in(&record, buffer));
        }
        let keys = self.access_keys.by_id.values().cloned().collect();
        let record = StateRecordV9 { rest: record, keys_changed: self.access_keys.changed, keys };
        (SNAPSHOT_VERSION_9, rkyv::api::high::to_bytes_in(&record, buffer))
    }

    fn shards_record(&self) -> ShardsRecord {
        let generations = self.generations.iter().map(|(shard, one)| (*shard, one.clone())).collect();
        let leases = self.duties.shards.iter().map(|(id, own)| (*id, *own)).collect();
        ShardsRecord { leases, generations, assignments: self.assignments.clone() }
    }

    fn with_shards(mut self, record: ShardsRecord, cuts: CutsRecord) -> Result<Self, &'static str> {
        self.restore_leases(record.leases)?;
        self.generations = self.restore_generations(record.generations)?;
        self.assignments = self.restore_assignments(record.assignments)?;
        self.restore_cuts(cuts)?;
        Ok(self)
    }
}

/// Parts of a state's record. Each version has more of them than the one before.
struct Parts {
    state: StateRecord,
    level: u32,
    duties: Option<DutiesRecord>,
    placements: Option<PlacementsRecord>,
    founding: Option<ClusterId>,
    shards: Option<(ShardsRecord, CutsRecord, Vec<ShardId>)>,
}

impl Parts {
    fn of_v4(
        record: StateRecordV4,
        founding: Option<ClusterId>,
        shards: Option<(ShardsRecord, CutsRecord, Vec<ShardId>)>,
    ) -> Self {
        let StateRecordV4 { state, level, duties, placements } = record;
        Self { state, level, duties: Some(duties), placements: Some(placements), founding, shards }
    }

    fn of_v8(record: StateRecordV8) -> Self {
        let StateRecordV8 { rest: StateRecordV7 { rest, cuts }, bucket_shards } = record;
        Self::of_v4(rest.rest, rest.founding, Some((rest.shards, cuts, bucket_shards)))
    }

    fn read_with_keys(version: u16, payload: &[u8]) -> Result<(Self, Option<KeysRecord>), rancor::Error> {
        if version != SNAPSHOT_VERSION_9 {
            return Ok((Self::read(version, payload)?, None));
        }
        let StateRecordV9 { rest, keys_changed, keys } = rkyv::from_bytes::<_, rancor::Error>(payload)?;
        Ok((Self::of_v8(rest), Some((keys_changed, keys))))
    }

    fn read(version: u16, payload: &[u8]) -> Result<Self, rancor::Error> {
        let duties = None;
        let placements = None;
        let founding = None;
        let shards = None;
        Ok(match version {
            SNAPSHOT_VERSION => {
                let state = rkyv::from_bytes::<_, rancor::Error>(payload)?;
                Self { state, level: Level::FIRST.0, duties, placements, founding, shards }
            }
            SNAPSHOT_VERSION_8 => Self::of_v8(rkyv::from_bytes::<_, rancor::Error>(payload)?),
            SNAPSHOT_VERSION_7 => {
                let StateRecordV7 { rest, cuts } = rkyv::from_bytes::<_, rancor::Error>(payload)?;
                Self::of_v4(rest.rest, rest.founding, Some((rest.shards, cuts, Vec::new())))
            }
            SNAPSHOT_VERSION_6 => {
                let StateRecordV6 { rest, founding, shards } = rkyv::from_bytes::<_, rancor::Error>(payload)?;
                Self::of_v4(rest, founding, Some((shards, Vec::new(), Vec::new())))
            }
            SNAPSHOT_VERSION_5 => {
                let StateRecordV5 { rest, founding } = rkyv::from_bytes::<_, rancor::Error>(payload)?;
                Self::of_v4(rest, Some(founding), None)
            }
            SNAPSHOT_VERSION_4 => Self::of_v4(rkyv::from_bytes::<_, rancor::Error>(payload)?, None, None),
            SNAPSHOT_VERSION_3 => {
                let StateRecordV3 { state, level, duties } = rkyv::from_bytes::<_, rancor::Error>(payload)?;
                Self { state, level, duties: Some(duties), placements, founding, shards }
            }
            _ => {
                let StateRecordV2 { state, level } = rkyv::from_bytes::<_, rancor::Error>(payload)?;
                Self { state, level, duties, placements, founding, shards }
            }
        })
    }
}

fn restore(applied: LogIndex, record: StateRecord) -> Result<ClusterState, SnapshotError> {
    let mut state = ClusterState { applied, nodes_changed: record.nodes_changed, ..ClusterState::new() };
    check(state.nodes_changed <= applied, "nothing changed after the snapshot")?;
    state.founded = record.founded.as_ref().map(|founded| Founded {
        cluster: founded.cluster,
        shard_count: founded.shard_count,
        replicas: founded.replicas,
    });
    check(record.nodes.len() <= NODES_MAX, "a cluster has at most NODES_MAX nodes")?;
    check(record.retired.len() <= INCARNATIONS_RETIRED_MAX, "the list of retired incarnations is bounded")?;
    check_founded(&state, &record)?;
    for (incarnation, node, at) in record.retired {
        check(at <= applied, "nothing was retired after the snapshot")?;
        check(
            state.retired.keys().next_back().is_none_or(|last| *last < incarnation),
            "incarnations ascend",
        )?;
        state.retired.insert(incarnation, Retired { node, at });
    }
    for (said, joined, changed) in record.nodes {
        let node = said.id;
        said.check().map_err(|reason| SnapshotError::Node { node, reason })?;
        state.check_distinct(&said).map_err(|reason| SnapshotError::Node { node, reason })?;
        check(
            joined <= changed && changed <= state.nodes_changed,
            "no node changed after the latest change",
        )?;
        check(state.nodes.keys().next_back().is_none_or(|last| *last < node), "nodes ascend")?;
        state.nodes.insert(node, Node { record: said, joined, changed });
    }
    for (limit, value) in record.limits {
        check(limit.allows(value), "limits have values that a command may set")?;
        check(state.limits.keys().next_back().is_none_or(|last| *last < limit), "limits ascend")?;
        state.limits.insert(limit, value);
    }
    Ok(state)
}

fn check_founded(state: &ClusterState, record: &StateRecord) -> Result<(), SnapshotError> {
    let Some(founded) = state.founded else {
        let nothing = record.nodes.is_empty() && record.retired.is_empty() && record.limits.is_empty();
        return check(nothing, "nothing is agreed before the bootstrap");
    };
    check(founded.cluster != ClusterId::default(), "a cluster has an id")?;
    check(
        (1..=SHARDS_MAX).contains(&(founded.shard_count as usize)),
        "a cluster has 1 to SHARDS_MAX shards",
    )?;
    let voters = record.nodes.iter().any(|(node, _, _)| node.role == Role::Voter);
    check(voters, "a cluster has a voter")
}

fn check(holds: bool, rule: &'static str) -> Result<(), SnapshotError> {
    if holds { Ok(()) } else { Err(SnapshotError::Rule { rule }) }
}
