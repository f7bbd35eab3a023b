//! Reads the contents of a restore from their shard, from the trashes or from the command, and verifies them.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::thread;
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::apply::stop_for;
use super::job::RestoreJob;
use super::members::{self, PIECE_BYTES, Question, ask_for_bytes};
use super::messages::{FedPiece, Phase, Stop, WantedPiece};
use super::sources::Sources;
use crate::base::ids::{NodeId, ShardId};
use crate::flows::restore::migrate::Place;
use crate::flows::restore::{Incoming, Payload};
use crate::flows::undelete::TrashSource;
use crate::handles::engine::Engine;
use crate::handles::shard::Shard;
use crate::shard::types::buckets::{BucketVersion, segment_id};
use crate::uring::block_on;

/// Time for which a content may be on its way to a trash. A reader keeps it from there, and so does a newer version
/// that has not landed yet.
const PENDING_TIME: Duration = Duration::from_secs(30);
const PENDING_INTERVAL: Duration = Duration::from_millis(200);
/// Time after which a failed read tells of its node, and not of its content.
const SILENT_TIME: Duration = Duration::from_secs(1);
/// Most pieces that the command is asked for at a time.
const PIECES_MAX: usize = 512;
const DAMAGED: &str = "the content is damaged";

/// Source of the contents of one restore.
pub(super) struct Contents<'a> {
    engine: &'a Engine,
    pub(super) job: &'a RestoreJob,
    /// `None` if the command has a backup.
    pub(super) sources: Option<&'a Sources<'a>>,
    /// Nodes that have not answered. They are asked last.
    silent: RefCell<BTreeSet<NodeId>>,
    /// Whether some content has not come in its time. A partial restore then waits for no further one.
    has_waited: Cell<bool>,
}

/// Content, or the reason why it cannot be had. The outer error ends the restore.
pub(super) type Read<T> = Result<Result<T, String>, Stop>;

/// Way to read pieces of one content.
#[derive(Clone, Copy)]
enum Way {
    Command,
    Live(NodeId, ShardId, (u64, u32)),
    Trash(NodeId, ShardId, (u64, u32)),
}

impl<'a> Contents<'a> {
    pub(super) fn new(engine: &'a Engine, job: &'a RestoreJob, sources: Option<&'a Sources<'a>>) -> Self {
        Self { engine, job, sources, silent: RefCell::default(), has_waited: Cell::default() }
    }

    /// Returns while the command is there, and keeps the sources held.
    pub(super) fn proceed(&self) -> Result<(), Stop> {
        self.job.proceed()?;
        self.sources.map_or(Ok(()), Sources::renew_if_due)
    }

    /// Returns contents of at most one piece each, for puts into a shard.
    pub(super) fn read_small(
        &self,
        target: &Shard,
        versions: &[&BucketVersion],
    ) -> Result<Vec<Result<Payload, String>>, Stop> {
        if self.sources.is_some() {
            return versions.iter().map(|version| self.read(target, version)).collect();
        }
        let mut contents = Vec::new();
        let mut rest = versions;
        while !rest.is_empty() {
            let mut bytes = 0;
            let fitting = rest.iter().take(PIECES_MAX).take_while(|version| {
                bytes += version.bytes;
                bytes <= PIECE_BYTES
            });
            let (round, later) = rest.split_at(fitting.count().max(1));
            let fed = self.job.fetch(round.iter().map(|version| wanted(version, 0)).collect())?;
            for (version, piece) in round.iter().zip(fed) {
                let mut incoming = block_on(Incoming::begin(target, version)).map_err(stop_for)?;
                contents.push(match decode(piece) {
                    Ok(piece) => {
                        block_on(incoming.write(piece)).map(|()| verify(incoming)).map_err(stop_for)?
                    }
                    Err(why) => Err(why),
                });
            }
            rest = later;
        }
        Ok(contents)
    }

    /// Returns a content for a put into a shard, from the first place that has it undamaged.
    pub(super) fn read(&self, target: &Shard, version: &BucketVersion) -> Read<Payload> {
        let begin = || block_on(Incoming::begin(target, version)).map_err(stop_for);
        if version.bytes == 0 {
            return begin().map(verify);
        }
        let began = Instant::now();
        loop {
            let mut reasons = Vec::new();
            let mut may_come = false;
            for way in self.ways(version)? {
                if self.has_waited.get() && self.is_silent(way) {
                    reasons.push(way.explain("it does not answer"));
                    continue;
                }
                match self.copy(version, way, begin()?)? {
                    Ok(payload) => return Ok(Ok(payload)),
                    Err(why) => {
                        may_come |= !matches!(way, Way::Command) && why != DAMAGED;
                        reasons.push(way.explain(&why));
                    }
                }
            }
            if !may_come || self.has_waited.get() {
                return Ok(Err(reasons.join("; ")));
            } else if began.elapsed() > PENDING_TIME {
                self.has_waited.set(true);
                let why = format!("the content of {:?} cannot be read: {}", version.path, reasons.join("; "));
                return if self.job.order.partial {
                    Ok(Err(why))
                } else {
                    Err(Stop(Phase::Unavailable, why))
                };
            }
            thread::sleep(PENDING_INTERVAL);
            self.sources.map_or(Ok(()), Sources::refresh)?;
        }
    }

    fn ways(&self, version: &BucketVersion) -> Result<Vec<Way>, Stop> {
        let Some(sources) = self.sources else { return Ok(vec![Way::Command]) };
        let shard = sources.manifest.shard;
        let own = [Place::Live(version.id)];
        let places = match &sources.places {
            Some(places) => places.get(&version.root).map_or(&[][..], Vec::as_slice),
            None => &own[..],
        };
        let trashed = places.iter().filter_map(|place| match *place {
            Place::Trash(node, id) => Some(Way::Trash(node, shard, id)),
            Place::Live(_) => None,
        });
        let mut ways = Vec::from_iter(trashed);
        // A key may have gone since the plan, also by this restore.
        if let Some(&Place::Live(id)) = places.first() {
            let holders = members::holders(self.engine, shard)?;
            let now = sources.kept_as(id).map_or(id, |kept| kept.id);
            ways.extend(holders.iter().map(|node| Way::Live(*node, shard, now)));
            if sources.places.is_some() {
                ways.extend(holders.iter().map(|node| Way::Trash(*node, shard, id)));
            }
        }
        ways.sort_by_key(|way| self.is_silent(*way));
        Ok(ways)
    }

    fn is_silent(&self, way: Way) -> bool {
        way.node().is_some_and(|node| self.silent.borrow().contains(&node))
    }

    fn copy(&self, version: &BucketVersion, way: Way, mut incoming: Incoming) -> Read<Payload> {
        let mut offset = 0;
        while offset < version.bytes {
            self.proceed()?;
            let asked_at = Instant::now();
            let piece = match self.piece(version, way, offset)? {
                Ok(piece) if piece.is_empty() => break,
                Ok(piece) => piece,
                Err(why) => {
                    self.silent.borrow_mut().extend(way.node().filter(|_| asked_at.elapsed() > SILENT_TIME));
                    return Ok(Err(why));
                }
            };
            offset += piece.len() as u64;
            if version.bytes > PIECE_BYTES {
                self.job.note(|progress| progress.moving_bytes = offset);
            }
            block_on(incoming.write(piece)).map_err(stop_for)?;
        }
        Ok(verify(incoming))
    }

    fn piece(&self, version: &BucketVersion, way: Way, offset: u64) -> Read<Vec<u8>> {
        Ok(match way {
            Way::Command => {
                let fed = self.job.fetch(vec![wanted(version, offset)])?;
                decode(fed.into_iter().next().expect("a round has as many pieces as were wanted"))
            }
            Way::Live(node, shard, id) => {
                ask_for_bytes(self.engine, node, &Question::Read { shard: shard.0, id, offset })
                    .map_err(|refusal| refusal.to_string())
            }
            Way::Trash(node, shard, id) => match version.root.parse() {
                Ok(root) => self
                    .engine
                    .read_trashed(node.0, (shard, segment_id(id), root), offset)
                    .map_err(|error| error.to_string()),
                Err(_) => Err(DAMAGED.to_owned()),
            },
        })
    }
}

impl Way {
    fn node(self) -> Option<NodeId> {
        match self {
            Self::Command => None,
            Self::Live(node, ..) | Self::Trash(node, ..) => Some(node),
        }
    }

    fn explain(self, why: &str) -> String {
        match self {
            Self::Command => format!("the backup: {why}"),
            Self::Live(node, ..) => format!("node {node}: {why}"),
            Self::Trash(node, ..) => format!("the trash of node {node}: {why}"),
        }
    }
}

fn wanted(version: &BucketVersion, offset: u64) -> WantedPiece {
    WantedPiece { root: version.root.clone(), offset, bytes: (version.bytes - offset).min(PIECE_BYTES) }
}

fn decode(piece: FedPiece) -> Result<Vec<u8>, String> {
    let text = piece.content.ok_or_else(|| piece.error.unwrap_or_default())?;
    let mut bytes = vec![0; text.len()];
    let count = STANDARD.decode_slice(text, &mut bytes).map_err(|error| error.to_string())?;
    bytes.truncate(count);
    Ok(bytes)
}

fn verify(incoming: Incoming) -> Result<Payload, String> {
    incoming.finish().ok_or_else(|| DAMAGED.to_owned())
}
