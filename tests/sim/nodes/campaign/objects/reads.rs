//! Clients that list objects, get them, and read ranges of them. Some read long after their `get`.

use std::ops::Range;
use std::pin::Pin;

use futures_util::TryStreamExt;
use ringway::manifest::is_below_puts;
use ringway::{LocateError, LogIndex, Nanos, NodeId, Object, Reply, SegmentInfo, ShardId};

use crate::nodes::campaign::run::Run;
use crate::nodes::checks::{Found, OBJECTS};
use crate::nodes::cluster::poll_call;
use crate::nodes::host::poll;
use crate::nodes::tails::found;
use crate::nodes::workload::content;
use crate::nodes::{millis, secs};

use super::model::Names;
use super::writes::LABEL;

pub(super) struct Read {
    pub node: NodeId,
    pub shard: ShardId,
    began: LogIndex,
    phase: Phase,
}

enum Phase {
    Lists {
        prefix: String,
        after: Option<String>,
        all: Pin<Box<dyn Future<Output = Option<Vec<SegmentInfo>>>>>,
    },
    Gets(String, Reply<Object, LocateError>),
    /// The client keeps the object until this time.
    Holds(Object, Nanos),
    Reads(Object, Range<u64>, Reply<Vec<u8>, LocateError>),
}

impl Run {
    pub(super) fn begin_read(&mut self, node: NodeId, shard: ShardId) {
        let Some((_, handle)) = self.handle(node, shard) else { return };
        let (handle, path) = (handle.within(secs(2)), self.any_object(shard));
        let phase = if self.draw(3) == 0 {
            let prefix =
                [String::new(), OBJECTS.to_owned(), format!("{OBJECTS}e/")][self.draw(3) as usize].clone();
            let after = (self.draw(3) == 0).then_some(path);
            let listing =
                after.iter().fold(handle.list(prefix.as_str()), |all, path| all.after(path.as_str()));
            Phase::Lists { prefix, after, all: Box::pin(async { listing.try_collect().await.ok() }) }
        } else {
            Phase::Gets(path.clone(), handle.get(path.as_str()))
        };
        let began = self.objects.history(shard).end;
        self.objects.reads.push(Read { node, shard, began, phase });
    }

    pub(super) fn step_reads(&mut self) -> Result<(), Found> {
        for read in std::mem::take(&mut self.objects.reads) {
            let Read { node, shard, began, .. } = read;
            let wrong =
                |what| found("linearizable", format!("node {node}, shard {shard}, after {began}: {what}"));
            let next = self.step_read(read).map_err(wrong)?;
            self.objects.reads.extend(next.map(|phase| Read { node, shard, began, phase }));
        }
        Ok(())
    }

    /// Checks the answer of a phase, if it has one. Returns the phase with which the read goes on.
    fn step_read(&mut self, Read { node, shard, began, phase }: Read) -> Result<Option<Phase>, String> {
        match phase {
            Phase::Lists { prefix, after, mut all } => match poll_call(Pin::new(&mut all)) {
                None => return Ok(Some(Phase::Lists { prefix, after, all })),
                Some(None) => {}
                Some(Some(mut all)) => {
                    all.retain(|one| one.path.starts_with(OBJECTS) || is_below_puts(&one.path));
                    let is_asked = |path: &String| path.starts_with(&prefix) && Some(path) > after.as_ref();
                    self.check_seen(shard, began, is_asked, &all)?;
                }
            },
            Phase::Gets(path, mut reply) => match poll(&mut reply) {
                None => return Ok(Some(Phase::Gets(path, reply))),
                Some(Err(LocateError::NotFound)) => self.check_seen(shard, began, |one| *one == path, &[])?,
                Some(Err(_)) => {}
                Some(Ok(object)) => {
                    self.check_seen(shard, began, |one| *one == path, std::slice::from_ref(object.info()))?;
                    let pause = millis(if self.draw(4) == 0 { self.draw(1500) } else { 0 });
                    return Ok(Some(Phase::Holds(object, self.now().plus(pause))));
                }
            },
            Phase::Holds(object, until) if self.now() < until => {
                return Ok(Some(Phase::Holds(object, until)));
            }
            Phase::Holds(object, _) => {
                let bytes = object.info().bytes;
                let start = self.draw(2) * self.draw(bytes.max(1));
                let range = start..start + 1 + self.draw(2 * bytes + 1);
                let reply = object.read(range.clone());
                return Ok(Some(Phase::Reads(object, range, reply)));
            }
            Phase::Reads(object, range, mut reply) => match poll(&mut reply) {
                None => return Ok(Some(Phase::Reads(object, range, reply))),
                Some(Ok(bytes)) => self.check_range(node, object.info(), range, &bytes)?,
                Some(Err(LocateError::Gone)) if self.copies.is_due(shard, object.info().id) => {
                    return Err(format!("{:?} has its name, and is reported as gone", object.info()));
                }
                Some(Err(error)) => {
                    self.tell(format_args!("node {node} cannot read {:?}: {error}", object.info()));
                    self.objects.count("ranges not read");
                }
            },
        }
        Ok(None)
    }

    /// Checks that one state since `began` has just these objects at the paths that a client has asked for.
    fn check_seen(
        &mut self,
        shard: ShardId,
        began: LogIndex,
        is_asked: impl Fn(&String) -> bool,
        seen: &[SegmentInfo],
    ) -> Result<(), String> {
        let fits = |names: &Names| {
            let asked = names.iter().filter(|(path, _)| is_asked(path)).map(|(path, it)| (path, *it));
            asked.eq(seen.iter().map(|one| (&one.path, (one.id, one.root))))
        };
        self.objects.count("gets and lists");
        self.objects
            .history(shard)
            .place(began, fits)
            .ok_or_else(|| format!("no state has just {seen:?}"))?;
        let is_described = |one: &SegmentInfo| {
            self.objects.bodies.get(&one.root).is_some_and(|(body, _)| {
                let has_label = one.labels == [(LABEL.to_owned(), body.number.to_string())];
                one.bytes == body.bytes as u64 && (has_label || one.bytes == 0)
            })
        };
        seen.iter()
            .find(|one| !is_described(one))
            .map_or(Ok(()), |one| Err(format!("no client has put {one:?}")))
    }

    /// Checks the bytes of a range.
    pub(super) fn check_range(
        &mut self,
        node: NodeId,
        info: &SegmentInfo,
        range: Range<u64>,
        bytes: &[u8],
    ) -> Result<(), String> {
        let (body, _) = self.objects.bodies[&info.root];
        let expected =
            &content(body.number, body.bytes)[range.start as usize..range.end.min(info.bytes) as usize];
        self.objects.count("ranges read");
        match bytes == expected {
            true => Ok(()),
            false => {
                Err(format!("node {node} has read {range:?} of {info:?} as {} other bytes", bytes.len()))
            }
        }
    }
}
