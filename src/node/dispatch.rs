//! Answers the requests that other threads send to a core. A request that has to wait is answered by a task of its own.

use std::rc::Rc;
use std::sync::Arc;

use super::access::answer_access;
use super::control::cluster_rpc;
use super::generation::log_ends;
use super::observe::{heard, warnings};
use crate::ids::{GroupId, NodeId, ShardId};
use crate::limits::PROPOSE_TIMEOUT;
use crate::node::calls::change::{admitted, change_error, recognition};
use crate::node::calls::events::answer_events;
use crate::node::calls::find::{answer_view, are_registered, chunks, find, locate, segments};
use crate::node::calls::health::answer_health;
use crate::node::calls::tail::answer_tail;
use crate::node::calls::trash::answer_trash;
use crate::node::control::duties::change::change_duties;
use crate::node::control::duties::report::report_cluster;
use crate::node::control::duties::send::{check_member, read_at, send};
use crate::node::control::level::raise_level;
use crate::node::control::membership::change_members::change_members;
use crate::node::control::membership::found::bootstrap;
use crate::node::control::membership::reconcile::confirm;
use crate::node::control::placing::change::answer_placement;
use crate::node::control::placing::leaders::{note_chosen, offer_lead};
use crate::node::control::placing::question::open_shards;
use crate::node::control::recovery::command::answer_request;
use crate::node::control::serve::groups;
use crate::node::state::absent::answer_absent;
use crate::node::state::core_node::CoreNode;
use crate::node::state::request::{
    CheckpointRequest, ClusterRequest, DutyRequest, Preconditions, RegistrarRequest, Request, ShardRequest,
};
use crate::node::status_report;
use crate::raft::TransferError;
use crate::shard::{BatchRequest, Shard};
use crate::types::change::ChangeOptions;
use crate::types::checkpoint::CheckpointError;
use crate::types::error::{TransferLeaderError, WaitError};
use crate::types::reply::NoAnswer;
use crate::uring::{Core, Priority, deadline};

/// Handles a request.
pub(crate) fn answer(node: &Rc<CoreNode>, request: Request) {
    let core = Core::current();
    match request {
        Request::Shard(id, request) => {
            let Some(shard) = node.shards.get(&id).filter(|_| !is_refused(node, id, &request)) else {
                return answer_absent(node, id, request);
            };
            if let ShardRequest::Tail(request) = request {
                let duties = Arc::clone(&node.parts.duties);
                let node = Rc::clone(node);
                let dispatch = move |request| answer(&node, Request::Shard(id, request));
                shard.spawn_call(answer_tail(shard.clone(), duties, request, dispatch));
            } else if let ShardRequest::Log(work) = request {
                work(Ok(shard));
            } else if let Some((request, under_way)) = admitted(&node.parts.duties, id, request) {
                let change = changes(&request).then(|| shard.begin_change());
                shard.clone().spawn_call(async move {
                    let _until_answered = (under_way, change);
                    answer_shard(shard, request).await;
                });
            }
        }
        Request::Cluster(request) => answer_cluster(node, request),
        Request::Status(gathering) => gathering.take(status_report::core(node)),
        Request::HandOver(hand_over) => node.transport.adopt(hand_over),
        Request::Lend(loan) => node.help(*loan),
        Request::Inquire(inquiry) => node.tell(*inquiry),
        Request::Placement(placement) => node.place(&placement),
        Request::Moved(moved) => node.has_moved(moved),
        Request::TransferLeader { group, to, asks_leader, replier } => {
            let node = Rc::clone(node);
            drop(core.spawn(Priority::Urgent, async move {
                let done = match transfer_leader(&node, group, to).await {
                    Err(TransferLeaderError::NotLeader { leader: Some(leader) }) if asks_leader => {
                        cluster_rpc::hand_over(&node, leader, group, to).await
                    }
                    done => done,
                };
                if asks_leader && done.is_ok() {
                    note_chosen(&node, group, to);
                }
                replier.answer(done);
            }));
        }
        Request::OpenShards(replier) => replier.answer(Ok(open_shards(node))),
        Request::OfferLead(id, to, replier) => {
            drop(core.spawn(Priority::Urgent, offer_lead(node.shards.get(&id), to, replier)));
        }
        Request::Rates(rates, replier) => {
            node.parts.limits.set(&rates);
            replier.answer(Ok(()));
        }
        Request::Access(request) => answer_access(node, request),
        Request::Trash(request) => drop(core.spawn(Priority::Urgent, answer_trash(Rc::clone(node), request))),
        Request::Generation(request) => {
            drop(core.spawn(Priority::Urgent, Box::pin(answer_request(Rc::clone(node), request))))
        }
        Request::RootWasEmpty => node.shards.values().for_each(|shard| shard.report_empty_root()),
        Request::LogEnds(replier) => replier.answer(Ok(log_ends(node))),
        Request::Groups(replier) => replier.answer(Ok(groups(node))),
        Request::Warnings(replier) => replier.answer(Ok(warnings(node))),
        Request::Leave => {
            let node = Rc::clone(node);
            drop(core.spawn(Priority::Urgent, async move { node.stop().await }));
        }
        Request::Stop(replier) => replier.answer(Ok(())),
    }
}

/// Handles a request to the cluster group.
fn answer_cluster(node: &Rc<CoreNode>, request: ClusterRequest) {
    let core = Core::current();
    match request {
        ClusterRequest::Bootstrap(within, replier) => {
            let node = Rc::clone(node);
            drop(core.spawn(Priority::Urgent, async move { replier.answer(bootstrap(node, within).await) }));
        }
        ClusterRequest::Placement(replier) => {
            if let Some(seat) = &node.cluster {
                drop(core.spawn(Priority::Urgent, confirm(seat.group().clone(), replier)));
            }
        }
        ClusterRequest::Voters(group, voters) => node.admission.has_voters(group, voters),
        ClusterRequest::Placing(request) => {
            drop(core.spawn(Priority::Urgent, answer_placement(Rc::clone(node), request)));
        }
        ClusterRequest::Duties(request) => {
            drop(core.spawn(Priority::Urgent, answer_duties(Rc::clone(node), request)));
        }
        ClusterRequest::Change(change, within, replier) => {
            let node = Rc::clone(node);
            let changing = async move { replier.answer(change_members(&node, change, within).await) };
            drop(core.spawn(Priority::Urgent, changing));
        }
        ClusterRequest::Heard(replier) => replier.answer(Ok(heard(node))),
        ClusterRequest::Suggest(member, address) => {
            node.told.borrow_mut().insert(member, address);
        }
        ClusterRequest::LeftBehind(replier) => node.generation.wait(replier),
        ClusterRequest::Founding(replier) => {
            replier.answer(Ok(node
                .cluster
                .as_ref()
                .and_then(|seat| seat.group().machine().borrow().founding())));
        }
        ClusterRequest::Level(replier) => {
            if let Some(seat) = &node.cluster {
                replier.answer(Ok(seat.levels().report(seat.group())));
            }
        }
        ClusterRequest::RaiseLevel(within, replier) => {
            let node = Rc::clone(node);
            drop(core.spawn(Priority::Urgent, async move {
                replier.answer(raise_level(&node, within).await);
            }));
        }
    }
}

/// Returns whether this node has to give a shard up, or has one that is placed elsewhere. It still answers reads.
fn leaves(node: &CoreNode, shard: ShardId) -> bool {
    node.admission.placement().is_some_and(|now| now.refuses_changes(node.parts.config.node, shard))
}

/// Returns whether a request begins a change.
fn changes(request: &ShardRequest) -> bool {
    matches!(
        request,
        ShardRequest::Change(..)
            | ShardRequest::Compact(..)
            | ShardRequest::Checkpoint(..)
            | ShardRequest::Registrar(RegistrarRequest::Enqueue(..))
    ) || matches!(request, ShardRequest::Tail(request) if request.is_change())
}

/// Returns whether this node refuses a request to an open shard, because it gives the shard up.
fn is_refused(node: &CoreNode, shard: ShardId, request: &ShardRequest) -> bool {
    (changes(request) && leaves(node, shard))
        || (matches!(request, ShardRequest::Pin(..)) && node.is_deleting(shard))
}

/// Answers a request about duties and leases.
async fn answer_duties(node: Rc<CoreNode>, request: DutyRequest) {
    let Some(seat) = &node.cluster else { return };
    match request {
        DutyRequest::Change(change, within, replier) => {
            replier.answer(Box::pin(change_duties(&node, change, within)).await);
        }
        DutyRequest::Report(replier) => replier.answer(Ok(Box::pin(report_cluster(&node)).await)),
        DutyRequest::Check(member, within, replier) => {
            replier.answer(Ok(check_member(&node, member, within).await));
        }
        DutyRequest::Event(after, replier) => replier.answer(Ok(seat.duties().event_after(after).await)),
        DutyRequest::Next(replier) => seat.duties().next_request(replier),
        DutyRequest::NextRead(replier) => seat.duties().next_read(replier),
        DutyRequest::ReadAt(member, bytes, within, replier) => {
            replier.answer(Box::pin(read_at(&node, member, bytes, within)).await);
        }
        DutyRequest::Send(work, targets, bytes, within, replier) => {
            replier.answer(Box::pin(send(&node, work, (targets, bytes), within)).await);
        }
    }
}

/// Answers a request to a shard. Many changes run at the same time, so their futures should be small. Rarer requests
/// with larger futures are boxed.
async fn answer_shard(shard: Shard, request: ShardRequest) {
    let compacts = matches!(request, ShardRequest::Compact(..));
    match request {
        ShardRequest::Change(Preconditions { conditions, token }, changes, ask, replier)
        | ShardRequest::Compact(Preconditions { conditions, token }, changes, ask, replier) => {
            let recognition = recognition(token, &conditions, &replier);
            let ChangeOptions { durability, timeout } = ask;
            let request =
                BatchRequest { conditions, changes, captured: Vec::new(), durability, timeout, compacts };
            replier.answer(shard.perform_once(request, recognition).await.map_err(change_error));
        }
        ShardRequest::AreRegistered(paths, within, replier) => {
            replier.answer(are_registered(&shard, &paths, within).await);
        }
        ShardRequest::WaitInstalled(index, timeout, replier) => {
            let until = Core::current().now().plus(timeout);
            let installed = || shard.watermarks().installed;
            let reached = async {
                while installed() < index {
                    shard.changed().await;
                }
            };
            let reached = deadline(until, reached).await;
            replier.answer(match reached {
                Ok(()) => Ok(installed()),
                Err(_) => Err(WaitError::TimedOut { installed: installed() }),
            });
        }
        ShardRequest::Sync(within, replier) => {
            replier.answer(Box::pin(shard.sync(within)).await);
        }
        ShardRequest::SyncMember(node, within, replier) => {
            replier.answer(Box::pin(shard.sync_member(node, within)).await);
        }
        ShardRequest::Segments(after, limit, replier) => {
            replier.answer(Ok(segments(&shard, after.as_deref(), limit)))
        }
        ShardRequest::Copies(asked, to) => to.answer(Ok(Box::pin(shard.ask_about_copy(&asked)).await)),
        ShardRequest::Find(filter, after, replier) => replier.answer(Ok(find(&shard, &filter, after))),
        ShardRequest::Pin(which, replier) => {
            let found = locate(&shard, &which);
            replier.answer(found.map(|located| {
                let pin = shard.pin(located.id);
                (located, pin)
            }));
        }
        ShardRequest::Locate(which, replier) => replier.answer(locate(&shard, &which)),
        ShardRequest::Chunks(which, replier) => replier.answer(Box::pin(chunks(&shard, &which)).await),
        ShardRequest::Events(after, within, replier) => answer_events(&shard, after, within, replier).await,
        ShardRequest::EventsNow(replier) => replier.answer(shard.events_end().await.ok_or(NoAnswer::Stopped)),
        ShardRequest::Health(request) => Box::pin(answer_health(&shard, request)).await,
        ShardRequest::View(request) => Box::pin(answer_view(&shard, request)).await,
        ShardRequest::Tail(_) | ShardRequest::Log(_) => {
            unreachable!("requests about growing files have a task of their own")
        }
        ShardRequest::Registrar(request) => {
            Box::pin(crate::node::calls::change::answer(&shard, request)).await
        }
        ShardRequest::Checkpoint(CheckpointRequest::Begin(replier)) => {
            replier.answer(shard.begin_checkpoint().ok_or(CheckpointError::Busy));
        }
        ShardRequest::Checkpoint(CheckpointRequest::Register(files, deleted, ask, replier)) => {
            let done = Box::pin(shard.checkpoint(files, deleted, ask.durability, ask.timeout)).await;
            replier.answer(done.map_err(change_error));
        }
    }
}

async fn transfer_leader(node: &CoreNode, group: GroupId, to: NodeId) -> Result<(), TransferLeaderError> {
    let done = match (group.shard(), &node.cluster) {
        (None, Some(seat)) => Some(seat.group().transfer_leader(to, PROPOSE_TIMEOUT).await),
        (None, None) => None,
        (Some(id), _) => match node.shards.get(&id) {
            Some(shard) => Some(shard.group().transfer_leader(to, PROPOSE_TIMEOUT).await),
            None if id.0 < node.parts.config.shards => {
                return Err(TransferLeaderError::Elsewhere(node.holders_of(id)));
            }
            None => None,
        },
    };
    done.ok_or(TransferLeaderError::NoSuchGroup)?.map_err(|error| match error {
        TransferError::NotLeader { leader, .. } => TransferLeaderError::NotLeader { leader },
        TransferError::NotAVoter { .. } => TransferLeaderError::NotAVoter { node: to },
        TransferError::TimedOut { .. } => TransferLeaderError::TimedOut,
        TransferError::Stopped { .. } => TransferLeaderError::Stopped,
    })
}
