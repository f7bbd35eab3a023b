//! Readers of the campaign. Each keeps its place over restarts, on other nodes, and when a name is used again.

use ringway::{FollowError, Nanos, NodeId, TailPlace};

use crate::nodes::checks::Found;
use crate::nodes::cluster::poll_call;
use crate::nodes::millis;
use crate::nodes::tails::{Reading, found, whole};

use super::SHARD;
use crate::nodes::campaign::run::{Process, Run};

pub struct Reader {
    pub path: &'static str,
    pub node: NodeId,
    pub content: Vec<u8>,
    pub is_at_end: bool,
    /// Whether the reader takes only bytes that a majority has.
    is_durable: bool,
    pub place: TailPlace,
    /// End of the records whose order is checked, and the last of them.
    checked: (usize, Option<u32>),
    reading: Option<(Process, Reading)>,
    rests_until: Nanos,
}

impl Reader {
    pub fn new(path: &'static str, node: NodeId, is_durable: bool) -> Self {
        let (content, place, rests_until) = (Vec::new(), TailPlace::default(), Nanos(0));
        Self {
            path,
            node,
            content,
            is_at_end: false,
            is_durable,
            place,
            checked: (0, None),
            reading: None,
            rests_until,
        }
    }
}

impl Run {
    pub fn step_readers(&mut self) -> Result<(), Found> {
        let mut readers = std::mem::take(&mut self.readers);
        let stepped = readers.iter_mut().try_for_each(|reader| self.step_reader(reader));
        self.readers = readers;
        stepped
    }

    fn step_reader(&self, reader: &mut Reader) -> Result<(), Found> {
        reader.reading.take_if(|(process, _)| !self.runs(*process));
        let Some((_, reading)) = &mut reader.reading else {
            self.read_on(reader);
            return Ok(());
        };
        let Some((follower, read)) = poll_call(std::pin::Pin::new(reading)) else { return Ok(()) };
        let epoch = reader.place.epoch;
        (reader.reading, reader.place) = (None, follower.place());
        reader.is_at_end = read.as_ref().is_ok_and(|read| read.is_end);
        let is_idle = reader.is_at_end || read.is_err();
        reader.rests_until = self.now().plus(millis(if is_idle { 300 } else { self.draw(60) }));
        match read {
            Ok(read) => reader.content.extend_from_slice(&read.bytes),
            Err(FollowError::Gap { from }) => {
                if let Some(last) = reader.checked.1.filter(|_| reader.is_durable)
                    && self.ledger.borrow().stays(last)
                    && !self.ledger.borrow().may_have_gone_by_recovery(last, epoch)?
                {
                    let what = format!(
                        "the durable reader of {} on {} goes back to {from}",
                        reader.path, reader.node
                    );
                    return Err(found("readers", what));
                }
                reader.content.truncate(from.offset as usize);
                reader.checked = (0, None);
            }
            Err(_) => {}
        }
        let whose = format!("the reader of {} on {} at {}", reader.path, reader.node, reader.place);
        let (records, len) = whole(&reader.content[reader.checked.0..]);
        self.ledger.borrow().check_order(reader.checked.1, &records, &whose)?;
        reader.checked = (reader.checked.0 + len, records.last().copied().or(reader.checked.1));
        // A read may end inside of a record.
        if reader.content.len() - reader.checked.0 > crate::nodes::tails::RECORD_BYTES_MAX {
            return Err(found("readers", format!("{whose} has no record at {}", reader.checked.0)));
        }
        Ok(())
    }

    fn read_on(&self, reader: &mut Reader) {
        if self.now() < reader.rests_until {
            return;
        }
        if !self.is_member(reader.node, SHARD) || self.draw(200) == 0 {
            reader.node = self.any_member(SHARD);
        }
        let Some((process, shard)) = self.handle(reader.node, SHARD) else { return };
        let mut follower = shard.follow_tail(reader.path).from(reader.place);
        if reader.is_durable {
            follower = follower.durable();
        }
        let reading = async move {
            let read = follower.next(millis(500)).await;
            (follower, read)
        };
        reader.reading = Some((process, Box::pin(reading)));
    }
}
