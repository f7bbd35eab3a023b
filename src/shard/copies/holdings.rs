//! Tells other nodes which files this one has, and gets the same from them.
//!
//! A node answers file by file, from its inventory.

use std::collections::BTreeSet;
use std::rc::Rc;

use futures_util::future::join_all;
use rkyv::{Archive, Deserialize, Serialize};

use super::state::{ChangeUnderWay, Copies};
use crate::base::broken::{self, Broken};
use crate::base::ids::{LogIndex, Nanos, NodeId, SegmentId};
use crate::base::wire::{decode_value, encode_value};
use crate::raft::{Member, MemberState};
use crate::state::cluster::{Has, Holding, HoldingBuilder};
use crate::state::manifest::Entry;
use crate::store::segment::healing;
use crate::uring::{Core, timeout, yield_now};

/// Longest time for which an answer waits for files that are on their way. Under load there are always some.
const ARRIVAL: Nanos = Nanos::from_secs(1);
/// Time-out of a read barrier.
pub(super) const ROUND_TRIP: Nanos = Nanos::from_secs(2);
/// Longest time for which an answer waits for the verification of the files.
const VERIFIED_WITHIN: Nanos = Nanos::from_millis(1500);
/// Time without a question after which the files are verified anew. A removal waits for the slowest of its shards.
const VERIFIED_FOR: Nanos = Nanos::from_secs(24 * 3600);
/// Time of that kind for a node that has left the group. The questions of a move come then, every few seconds.
const VERIFIED_FOR_FORMER: Nanos = Nanos::from_secs(120);
/// Time-out of an answer about an empty shard.
const ANSWER: Nanos = Nanos::from_secs(4);
/// Additional time for each file of the manifest.
const PER_FILE: Nanos = Nanos(20_000);
/// Additional time for each file if the node looks at the disk. A disk with a cold cache may need a seek.
const PER_FILE_ON_DISK: Nanos = Nanos(2_000_000);

/// Question to a holder. The archived form never changes.
#[derive(Clone, PartialEq, Eq, Debug, Default, Archive, Serialize, Deserialize)]
pub(crate) struct HoldingQuestion {
    /// Index up to which the files are described. With `None` the holder asks its leader for the commit index.
    pub(super) index: Option<LogIndex>,
    /// Whether the holder first compares the metadata of its files with their records.
    pub(super) looks: bool,
    /// Nodes that stay, if the holder is the one that leaves. The holder's own number does not count. If
    /// the list has that number twice and then a leaving node, the holder first verifies the content of its files.
    pub(super) remaining: Vec<NodeId>,
}

/// Answer of a holder. The archived form never changes.
#[derive(Clone, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub(crate) struct HoldingAnswer {
    pub(super) holding: Holding,
    /// Whether the holder may still commit a change.
    pub(super) may_change: bool,
    /// Growing files with bytes that none of the remaining nodes has. For a question without an index, all growing
    /// files of the manifest. An empty path tells that the holder still verifies its files.
    pub(super) growing: Vec<String>,
}

impl HoldingQuestion {
    /// Returns the `remaining` that asks a holder to verify its files.
    pub(super) fn verifying(holder: NodeId, leaving: NodeId) -> Vec<NodeId> {
        vec![holder, holder, leaving]
    }
}

impl HoldingAnswer {
    pub(super) fn is_verifying(&self) -> bool {
        self.growing.iter().any(String::is_empty)
    }
}

impl Copies {
    /// Answers the questions of other nodes from now on. `refuses_changes` returns whether this node refuses new
    /// changes of the shard, and has none queued.
    pub(crate) fn serve(self: &Rc<Self>, refuses_changes: Box<dyn Fn() -> bool>) {
        assert!(self.refuses_changes.set(refuses_changes).is_ok(), "a shard is started once");
        let this = Rc::downgrade(self);
        self.replica.group().serve_questions(Rc::new(move |_, bytes| {
            let this = this.upgrade();
            Box::pin(async move {
                let question = decode_value(&bytes).map_err(|error| error.to_string())?;
                let answer = this.ok_or("the shard has stopped")?.own_holding(&question).await;
                Ok(encode_value(&answer.ok_or("this node does not know its files yet")?).to_vec())
            })
        }));
    }

    /// Notes that this node has taken a change.
    pub(crate) fn begin_change(&self) -> ChangeUnderWay {
        ChangeUnderWay::begin(self)
    }

    /// Returns the files of a node, this one included, or `None` if it does not answer.
    pub(super) async fn holding_of(
        &self,
        node: NodeId,
        member: &Member,
        question: &HoldingQuestion,
    ) -> Option<HoldingAnswer> {
        if (node, member.incarnation) == (self.replica.node, self.replica.incarnation) {
            return self.own_holding(question).await;
        }
        let files = self.replica.manifest().len() as u64;
        let per_file = if question.looks { PER_FILE_ON_DISK } else { PER_FILE };
        let within = ANSWER.plus(Nanos(files.saturating_mul(per_file.0)));
        let asking = self.replica.group().ask((node, member), encode_value(question).to_vec(), within);
        decode_value(&timeout(within, asking).await.ok()?.ok()?).ok()
    }

    /// Asks the members whether a majority of the voters has all of these segments. A deleted one may count as held.
    pub(crate) async fn has_majority(&self, ids: &[SegmentId]) -> bool {
        let question =
            HoldingQuestion { index: ids.iter().map(|id| id.index).max(), ..HoldingQuestion::default() };
        let ask = async |one: MemberState| {
            let holding = self.holding_of(one.node, &one.member, &question).await?.holding;
            ids.iter().all(|id| holding.has(*id) == Has::Good).then_some(one.node)
        };
        let good = join_all(self.replica.group().members().into_iter().map(ask)).await;
        let sets = self.replica.group().voter_sets();
        !sets.is_empty()
            && sets
                .iter()
                .all(|set| good.iter().flatten().filter(|node| set.contains(*node)).count() > set.len() / 2)
    }

    async fn own_holding(&self, question: &HoldingQuestion) -> Option<HoldingAnswer> {
        let is_closed = self.refuses_changes.get().is_some_and(|refuses| refuses());
        let is_idle = self.changes.get() == 0;
        let index = match question.index {
            Some(index) => index,
            None => self.replica.group().read_barrier(ROUND_TRIP).await.ok()?,
        };
        self.replication.end_gathering(index);
        self.replication.hurry_links();
        let has_arrived = || {
            let is_coming = self.replication.lacks_renamed(index) || self.replication.is_linking_to(index);
            (self.replication.watermarks().installed >= index && !is_coming).then_some(())
        };
        let _either = timeout(ARRIVAL, self.replica.changed.until(has_arrived)).await;
        if question.looks {
            self.look_at_all().await?;
        }
        let leaving = question.remaining.last().copied();
        let leaving =
            leaving.filter(|last| question.remaining == HoldingQuestion::verifying(self.replica.node, *last));
        let is_verified = match leaving {
            Some(leaving) => self.has_verified(leaving).await,
            None => true,
        };
        if self.replica.is_stopped() || self.replication.is_deriving() {
            return None;
        }
        let index = index.min(self.replica.manifest().applied());
        let mut builder = HoldingBuilder::default();
        self.replica.each_entry(index, &mut |entry| builder.note(entry.id, self.has(entry))).await;
        if self.replication.lacks_renamed(index) {
            return None; // the answer would leave the file out; the next question has its new name
        }
        let remaining: BTreeSet<NodeId> = question.remaining.iter().copied().collect();
        let growing = match question.index {
            None => self.replica.manifest().all_growing().map(|file| file.path.clone()).collect(),
            Some(_) if !is_verified => vec![String::new()],
            Some(_) if leaving.is_some() || remaining.is_empty() => Vec::new(),
            Some(_) => self.tails.only_here(&remaining).await,
        };
        Some(HoldingAnswer { holding: builder.finish(index), may_change: !(is_closed && is_idle), growing })
    }

    /// Returns whether this node has read all of its files since the first question about a leaving node.
    async fn has_verified(&self, leaving: NodeId) -> bool {
        let members = self.replica.members();
        let now = Core::current().now();
        let unread = || self.health.unread_segments();
        let count = {
            let mut all = self.verifying.borrow_mut();
            let lasts = |node| if members.contains(&node) { VERIFIED_FOR } else { VERIFIED_FOR_FORMER };
            all.retain(|node, (_, asked)| now.since(*asked) < lasts(*node));
            let (count, asked) = all.entry(leaving).or_insert_with(|| (self.health.scrub(None), now));
            if self.health.figures().answered >= *count && !unread().is_empty() {
                *count = self.health.scrub(Some(unread()));
            }
            *asked = now;
            *count
        };
        let is_done = || (self.health.figures().answered >= count).then_some(());
        timeout(VERIFIED_WITHIN, self.replica.changed.until(is_done)).await.is_ok() && unread().is_empty()
    }

    pub(super) fn has(&self, entry: &Entry) -> Has {
        let id = entry.id;
        let is_held = self.replica.store.is_held(id, entry.root) && !self.health.is_damaged(id);
        if is_held
            || (broken::is(Broken::LandingsCounted) && id.index <= self.replication.watermarks().installed)
        {
            return Has::Good;
        }
        if self.replication.is_near(entry)
            || (self.health.is_here(entry) && !self.replication.is_repairing(id))
        {
            Has::Unsure
        } else {
            Has::No
        }
    }

    /// Lets the store notice every file that is gone or has changed. Returns `None` if the disk refuses.
    async fn look_at_all(&self) -> Option<()> {
        let mut after = None;
        let end = self.replica.store.inventory.last_and_count().map(|(last, _)| last);
        while after < end {
            let (Some(last), _) = healing::look_at_files(&self.replica.store, after).await.ok()? else {
                break;
            };
            after = Some(last);
            yield_now().await;
        }
        Some(())
    }
}
