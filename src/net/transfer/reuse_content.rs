//! Reuse of content that the node holds already, instead of fetching it. This shard's store is asked first, then
//! the node's other shards, on whichever cores they run.

use std::collections::VecDeque;
use std::fmt;

use crate::base::ids::{Digest, GroupId};
use crate::base::limits::LOOK_TIMEOUT;
use crate::base::log_target;
use crate::store::segment::{self, LinkError, Sharing, Spare, Store, WriteError, reuse};
use crate::uring::{MailSender, mailbox, timeout};

use super::failure::{Failure, Fetched};
use super::fetch::Fetcher;
use super::plan::Want;

/// Look-up of content that one shard sends to the other shards on a core.
#[derive(Clone)]
pub struct ContentLookup {
    /// Group of the shard that asks.
    pub group: GroupId,
    contents: Vec<(Digest, u64)>,
    answer: MailSender<Vec<Option<Spare>>>,
}

impl ContentLookup {
    /// Answers for the other shards on a core, without any I/O.
    pub fn answer<'a>(self, stores: impl Iterator<Item = &'a Store> + Clone) {
        let find =
            |(root, len): &(Digest, u64)| stores.clone().find_map(|store| reuse::spare(store, *root, *len));
        let found: Vec<_> = self.contents.iter().map(find).collect();
        // A shard that has stopped waiting fetches the content.
        let _given_up = self.answer.try_send(found);
    }
}

/// Callback that passes an inquiry to a core, or drops it.
type SendLookup = dyn Fn(u16, Box<ContentLookup>);

/// Cores on which the node's other shards run.
#[derive(Default)]
pub struct LocalShards {
    cores: Vec<u16>,
    ask: Option<Box<SendLookup>>,
}

impl LocalShards {
    /// Creates the list of the other shards' cores. `ask` passes an inquiry to one of them, or drops it.
    #[must_use]
    pub fn new(cores: Vec<u16>, ask: impl Fn(u16, Box<ContentLookup>) + 'static) -> Self {
        Self { cores, ask: Some(Box::new(ask)) }
    }

    /// Returns a file for each content, if another shard has one and answers in time.
    async fn find(&self, group: GroupId, contents: Vec<(Digest, u64)>) -> Vec<Option<Spare>> {
        let mut found = vec![None; contents.len()];
        let Some(ask) = self.ask.as_ref().filter(|_| !contents.is_empty()) else { return found };
        let (answer, mut answers) = mailbox(self.cores.len());
        let inquiry = ContentLookup { group, contents, answer };
        self.cores.iter().for_each(|core| ask(*core, Box::new(inquiry.clone())));
        drop(inquiry);
        let gather = async {
            while let Some(spares) = answers.receive().await {
                for (place, spare) in found.iter_mut().zip(spares) {
                    *place = place.take().or(spare);
                }
            }
        };
        if timeout(LOOK_TIMEOUT, gather).await.is_err() {
            tracing::debug!(
                target: log_target::TRANSFER,
                %group,
                "another core takes too long to say what its shards hold"
            );
        }
        found
    }
}

impl fmt::Debug for LocalShards {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Neighbours(on cores {:?})", self.cores)
    }
}

/// Place on this node that holds some content.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Place {
    /// The shard's own store.
    Own,
    /// Another shard's store.
    Other(Spare),
}

impl Fetched {
    /// Returns this outcome for a segment of this length whose content the node had already.
    pub(crate) fn without_transfer(self, bytes: u64) -> Self {
        if self == Self::Landed { Self::Linked(bytes) } else { self }
    }
}

impl Fetcher {
    /// Links content that the node holds already, in this shard or another one, instead of fetching it.
    #[must_use]
    pub fn that_links(mut self, neighbours: LocalShards) -> Self {
        self.neighbours = Some(neighbours);
        self
    }

    /// Returns the place on this node that holds the content of each segment.
    pub(super) async fn find(&self, wants: &[Want]) -> Vec<Option<Place>> {
        let Some(neighbours) = &self.neighbours else { return vec![None; wants.len()] };
        let is_own = |want: &Want| self.stands_here(want);
        let others = wants.iter().filter(|want| !is_own(want));
        let contents = others.map(|want| (want.root, want.bytes)).collect();
        let own: Vec<bool> = wants.iter().map(is_own).collect();
        let mut spares: VecDeque<_> = neighbours.find(self.group, contents).await.into();
        let place = |is_own| match is_own {
            true => Some(Place::Own),
            false => spares.pop_front().flatten().map(Place::Other),
        };
        own.into_iter().map(place).collect()
    }

    /// Whether this shard holds the content.
    pub(super) fn stands_here(&self, want: &Want) -> bool {
        self.store.inventory.has_content(want.root, want.bytes)
    }

    /// Whether a look-up is worth it: other shards can be asked, or this shard holds the content.
    pub(super) fn may_find(&self, want: &Want) -> bool {
        let asks = |neighbours: &LocalShards| !neighbours.cores.is_empty();
        self.neighbours.as_ref().is_some_and(asks) || self.stands_here(want)
    }

    /// Lands a segment with content that the node holds. Returns `None` if the segment has to be fetched after all.
    pub(super) async fn link(&self, want: segment::Want, place: Place) -> Option<Fetched> {
        if self.stands(&want).await.ok()? {
            return Some(Fetched::Held);
        }
        let id = want.id;
        let bytes = want.len;
        let sharing = match &place {
            Place::Own => reuse::link_existing(&self.store, &want).await.transpose()?,
            Place::Other(spare) => reuse::link_spare(&self.store, &want, spare).await,
        };
        let landed = match sharing {
            Ok(Sharing::Renamed(_)) => Fetched::Linked(bytes),
            Ok(Sharing::Staged(landing, shared)) => {
                tracing::debug!(
                    target: log_target::TRANSFER,
                    segment = %id,
                    ?shared,
                    "content that is held already is shared"
                );
                match self.lander.land(vec![landing]).await.pop().expect("one answer for one landing") {
                    Ok(Fetched::Landed) => Fetched::Linked(bytes),
                    Ok(other) => other,
                    Err(_) => return None, // The fetch meets the same error and reports it.
                }
            }
            Err(error) => {
                self.tell_unlinked(&want, &error);
                return None;
            }
        };
        Some(landed)
    }

    /// Lands an object from any file of the shard with its content. Returns `None` if there is none. A landing from a
    /// draft awaits `is_wanted`, and is given up if that is false.
    ///
    /// # Errors
    /// The disk is full or refuses an operation, or a fetch is staging the object.
    pub async fn land_from_content(
        &self,
        want: &segment::Want,
        is_wanted: impl Future<Output = bool>,
    ) -> Result<Option<Fetched>, Failure> {
        if self.stands(want).await? {
            return Ok(Some(Fetched::Held));
        }
        let staged = async {
            self.store.removal.clear_way(want).await?;
            reuse::stage_from_content(&self.store, want).await
        };
        match staged.await {
            Ok(Some(landing)) if landing.is_drafted() => match is_wanted.await {
                true => self.lander.land(vec![landing]).await.pop().transpose(),
                false => Ok(None),
            },
            Ok(Some(landing)) => {
                let landed = self.lander.land(vec![landing]).await.pop().transpose()?;
                Ok(landed.map(|fetched| fetched.without_transfer(want.len)))
            }
            Ok(None) => Ok(None),
            Err(LinkError::Write(WriteError::DiskFull(_))) => Err(Failure::DiskFull),
            Err(LinkError::Begin(error)) if error.is_disk_full() => Err(Failure::DiskFull),
            Err(LinkError::Disk(error)) if error.is_disk_full() => Err(Failure::DiskFull),
            Err(error) => {
                tracing::debug!(
                    target: log_target::TRANSFER,
                    %error,
                    segment = %want.id,
                    "an object has not got its local content yet"
                );
                self.lander.refusals.borrow_mut().insert(want.id, error.to_string());
                Err(Failure::Disk)
            }
        }
    }

    fn tell_unlinked(&self, want: &segment::Want, error: &LinkError) {
        let segment = want.id;
        tracing::warn!(
            target: log_target::TRANSFER, %error, %segment, "local content could not be reused; it is fetched"
        );
    }
}
