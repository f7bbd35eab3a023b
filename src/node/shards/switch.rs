//! Brings this node's files of a recovered shard into the shard's latest generation. Each step can be repeated, and the
//! root's record of the generation is written last.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::rc::Rc;

use super::delete::{is_elsewhere, may_have_segments};
use super::open::open_placed;
use super::store::store_options;
use crate::base::ids::{LogIndex, Nanos, ShardId, Term};
use crate::base::problems::{Action, Problem, ProblemKind, advice};
use crate::node::control::membership::reconcile::confirmed;
use crate::node::control::placing::progress::tell_progress;
use crate::node::control::recovery::command::begin_generation;
use crate::node::control::recovery::survey::survey;
use crate::node::offline::generation::growing::Plan;
use crate::node::offline::generation::rewrite::{
    finish_rename, forget_segments, mark_drafts, new_name, open_store, read_group, write_group,
};
use crate::node::offline::generation::taken::Extent;
use crate::node::offline::growing::StoppedShard;
use crate::node::offline::stopped_root::{group_aside, open, open_if_there, private_folder, set_aside};
use crate::node::root::layout::group_place;
use crate::node::root::shard_generation::{add_to_list, list_name};
use crate::node::state::core_node::CoreNode;
use crate::node::state::placement::Placement;
use crate::node::state::request::ask_control;
use crate::raft::{LogPosition, StoppedGroup, commands_after, inspect};
use crate::shard::land_logged_files;
use crate::shard::types::reply::Reply;
use crate::state::cluster::{MoveReason, ReplicaChange, ReplicaState, ShardGeneration, TakenLog};
use crate::state::manifest::State;
use crate::store::records::LogMark;
use crate::store::segment::{Store, hold};
use crate::uring::{OpenOptions, sleep};

/// Pause between two attempts to lock the files of a shard that was just closed, and their number.
const LOCK_RETRY: (Nanos, usize) = (Nanos::from_millis(10), 200);
/// Reason for a copy in the quarantine.
const LEFT: &str = "the shard was recovered without appends that this node had, which may be acknowledged";

/// Takes the next step for a shard that was recovered. Returns whether this node's files are of its latest generation.
pub(crate) async fn switch(node: &CoreNode, id: ShardId, placement: &Placement) -> bool {
    let Some(latest) = placement.generations.get(&id) else { return true };
    let waits = Box::pin(step(node, id, latest)).await.err();
    let is_done = waits.is_none();
    let waits = waits.map(|why| {
        let message = format!("the shard was recovered, and this node has not followed: {why}");
        let remedy = advice!(
            "the node tries again; if the chosen node is lost or cannot go on, stop it and run {} again",
            Action::RecoverShard(id)
        );
        Problem::advising(ProblemKind::RecoveryWaits, message, remedy).in_shard(id)
    });
    let only_here = node.root.stat_name(&list_name(id)).await.ok().map(|_| {
        let config = &node.parts.config;
        let list = list_name(id);
        let message = format!(
            "the shard was recovered without changes that this node had; {} lists their files, which are in {} or in \
             the quarantine",
            config.root.join(list).display(),
            config.segments_dir(id).display()
        );
        let remedy = "register the files that are still needed, and remove the list";
        Problem::new(ProblemKind::FilesOnlyHere, message, remedy).in_shard(id)
    });
    let mut reporters = node.shards.guard.reporters.borrow_mut();
    reporters
        .entry(id)
        .or_insert_with(|| node.parts.problems.reporter())
        .set(waits.into_iter().chain(only_here));
    is_done
}

async fn step(node: &CoreNode, id: ShardId, known: &ShardGeneration) -> Result<(), String> {
    let own = node.shards.guard.own(id).await.map_err(text)?;
    let is_source = |of: &ShardGeneration| {
        (of.source.node, of.source.incarnation) == (node.parts.config.node, node.identity.incarnation)
    };
    if own > known.id || (own == known.id && (known.is_begun || !is_source(known))) {
        return Ok(());
    }
    let has_files = may_have_segments(&node.root, id).await || !is_elsewhere(&node.root, id).await;
    // While this node waits, its log stays open and silent, so that the next recovery finds it.
    if own < known.id && has_files && !is_source(known) {
        // Streams and writers from before would go on in the old generation.
        if node.shards.get(&id).is_some_and(|shard| shard.replica.transport.has_spoken()) {
            let _reported_by_the_opening = close(node, id).await;
        }
        if node.shards.get(&id).is_none() {
            open_placed(node, id).await;
        }
    }
    // A node that starts goes through earlier states of the cluster.
    let now = confirmed(&node.parts.cores[0]).await.ok_or("the cluster's leader does not answer")?;
    let Some(latest) = now.generations.get(&id) else { return Ok(()) };
    let founds = is_source(latest) && !latest.is_begun;
    if !founds && !latest.is_begun {
        return Err(format!("node {} has not continued it yet", latest.source.node));
    }
    if own < latest.id {
        if has_reached(node, id, latest).await {
            close(node, id).await?;
        } else if founds {
            found(node, id, &now, latest).await?;
        } else if has_files {
            let present = present_copies(node, id, &now, latest).await?;
            offer_files(node, id, &now)?;
            leave(node, id, latest.kept_of(own), latest.start.1, &present).await?;
        }
        node.shards.guard.enter(id, latest.id).await.map_err(text)?;
        tracing::info!(shard = %id, generation = %latest.id, "this node follows the recovery of the shard");
        // Only an open shard asks the holders before its files are deleted.
        if has_files && !founds {
            open_placed(node, id).await;
        }
    }
    if founds {
        let generation = latest.id;
        let begun = ask_control(&node.parts.cores[0], async move |control| {
            begin_generation(control, id, generation).await
        });
        begun.await.map_err(text)?;
    }
    Ok(())
}

/// Returns whether the log is of the latest generation, although the root's record does not say so.
async fn has_reached(node: &CoreNode, id: ShardId, latest: &ShardGeneration) -> bool {
    if let Some(shard) = node.shards.get(&id) {
        return shard.group().figures().last.index >= latest.start.1;
    }
    let (above, name) = group_place(&node.parts.config, id.group());
    let Ok(Some(dir)) = open_if_there(&above.join(name)).await else { return false };
    inspect::<State>(&dir, id.group()).await.is_ok_and(|found| found.committed >= latest.start.1)
}

/// Stops the shard, and waits until its files are free.
async fn close(node: &CoreNode, id: ShardId) -> Result<(), String> {
    drop(node.close_shard(id).await);
    let private = open_if_there(&private_folder(&node.parts.config, id)).await.map_err(text)?;
    let Some(private) = private else { return Ok(()) };
    for _ in 0..LOCK_RETRY.1 {
        if hold(&private).await.map_err(text)?.is_some() {
            return Ok(());
        }
        sleep(LOCK_RETRY.0).await;
    }
    Err("its files are still in use".to_owned())
}

async fn open_closed(node: &CoreNode, id: ShardId) -> Result<Rc<Store>, String> {
    close(node, id).await?;
    let options = store_options(&node.parts, id, &node.hooks).map_err(text)?;
    open_store(&node.parts.config, &node.root, id, options, node.trash.as_ref()).await.map_err(text)
}

/// Writes the new group from this node's log, or empty.
async fn found(
    node: &CoreNode,
    id: ShardId,
    now: &Placement,
    latest: &ShardGeneration,
) -> Result<(), String> {
    let config = &node.parts.config;
    let group = id.group();
    let incarnation = node.identity.incarnation;
    let at = position(latest.start);
    let end = position(latest.taken().end);
    let own = now.nodes.get(&config.node).ok_or("this node is no member")?.member();
    let (above, name) = group_place(config, group);
    let mut state = State::new();
    // The old mark would call the new log incomplete.
    let mark = LogMark { incarnation, ..LogMark::default() };
    if end.index == LogIndex(0) {
        leave(node, id, TakenLog::default(), at.index, &[]).await?;
    } else {
        let store = open_closed(node, id).await?;
        let stopped = read_group::<State>(&above.join(name), group).await.map_err(text)?;
        let last = stopped.last();
        if last < end {
            // An earlier process has set the old group aside, and the next start has made an empty folder.
            let written = read_group::<State>(&above.join(new_name(name)), group).await;
            written.ok().filter(|new| new.last() == at).ok_or("its log has lost entries since")?;
            mark.store(&node.root, group).await.map_err(text)?;
            set_aside(&above, name).await.map_err(text)?;
            return finish_rename(&above, name).await.map_err(text);
        }
        state = stopped.into_machine();
        let log = open_if_there(&above.join(name)).await.map_err(text)?.ok_or("its log is gone")?;
        land_logged_files(id, config.node, &store, &node.transport, &log, LogPosition::START, &state).await?;
        let plan = Plan::new(config, &[], id, last.index, &mut state, &[]).await.map_err(text)?;
        plan.carry_out().await.map_err(text)?;
        state.recover_growing(config.node, incarnation);
    }
    mark.store(&node.root, group).await.map_err(text)?;
    write_group(config, group, at, state, &own).await.map_err(text)
}

/// Returns the copies of growing files that the latest generation has. Fails unless one of its holders answers: this
/// node's log may be the last one.
async fn present_copies(
    node: &CoreNode,
    id: ShardId,
    now: &Placement,
    latest: &ShardGeneration,
) -> Result<Vec<Extent>, String> {
    let holders = now.holders(id).into_iter().chain([latest.source.node]);
    let holders = holders.filter(|holder| *holder != node.parts.config.node).collect();
    let asked: Reply<_> =
        ask_control(&node.parts.cores[0], async move |control| Ok(survey(control, id, Some(&holders)).await));
    let mut answers = asked.await.map_err(text)?;
    answers.retain(|_, log| log.generation == latest.id && log.exists());
    if answers.is_empty() {
        return Err("no holder of the recovered shard answers, so this node keeps its log".to_owned());
    }
    Ok(answers.values().flat_map(|log| log.growing()).collect())
}

/// Makes this node a holder again, if the recovery has ended its replica. It may have the only copy of a listed file.
fn offer_files(node: &CoreNode, shard: ShardId, now: &Placement) -> Result<(), String> {
    let own = node.parts.config.node;
    let replica = now.replica(own, shard);
    // A node that has returned with another incarnation has no replica any more.
    let has_none = replica.is_none()
        && node.shards.get(&shard).is_some_and(|open| {
            open.store().inventory.next_held(None).is_none() && open.store().drafts.draft_count() == 0
        });
    if now.runs(own, shard) || has_none {
        return Ok(());
    }
    let seen = replica.map_or(LogIndex(0), |replica| replica.since);
    let to = Some(ReplicaState::Copying);
    let change = ReplicaChange { shard, node: own, seen, to, reason: MoveReason::Rules };
    // If the mailbox is full, the next step asks again.
    let _is_told = tell_progress(&node.parts.cores[0], vec![change]);
    Err("the node has asked to become a holder again".to_owned())
}

/// Sets the old log aside. The files of its entries beyond `kept` stay, without a registration, and are listed. The
/// new log goes on after `start`, and has the growing files `present`.
async fn leave(
    node: &CoreNode,
    id: ShardId,
    kept: TakenLog,
    start: LogIndex,
    present: &[Extent],
) -> Result<(), String> {
    let config = &node.parts.config;
    let group = id.group();
    let store = open_closed(node, id).await?;
    let (first, mut paths) = later_files(node, id, &store, kept).await?;
    let later = store.inventory.held_after(None).filter(|held| (first..start).contains(&held.id.index));
    paths.extend(later.filter_map(|held| Some(store.record(held.id)?.path.as_str().to_owned())));
    drop(store);
    let mut copies = StoppedShard::own(config, id).copies().await.map_err(text)?;
    copies.retain(|copy| {
        let own = Extent::of(id, copy);
        let has_all = |other: &Extent| {
            other.path == own.path
                && other.is_same_file(&own)
                && own.history.common(&other.history) >= own.history.len()
        };
        !own.history.is_empty() && !present.iter().any(has_all)
    });
    paths.extend(copies.iter().map(|copy| copy.record.path.clone()));
    add_to_list(&node.root, id, paths).await.map_err(text)?;
    close(node, id).await?;
    forget_segments(config, id, first..start).await.map_err(text)?;
    mark_drafts(config, group).await.map_err(text)?;
    for copy in copies {
        copy.set_aside(LEFT).await.map_err(text)?;
    }
    // This root may be an older copy of one that has voted in the new group. The leader admits the new log (D15).
    let mark = LogMark { incarnation: node.identity.incarnation, is_lost: true, ..LogMark::default() };
    if LogMark::load(&node.root, group).await != Ok(None) {
        mark.store(&node.root, group).await.map_err(text)?;
    }
    group_aside(config, group).await.map(drop).map_err(text)
}

/// Lands the small files of the entries that the new generation lacks. Returns the index of the first such entry, and
/// the paths of their files on this disk. The inventory may lack these after a power cut.
async fn later_files(
    node: &CoreNode,
    id: ShardId,
    store: &Rc<Store>,
    kept: TakenLog,
) -> Result<(LogIndex, BTreeSet<String>), String> {
    let config = &node.parts.config;
    let (above, name) = group_place(config, id.group());
    let beyond_agreed = |kept: TakenLog| LogIndex(kept.agreed.0 + 1);
    let unknown = Ok((beyond_agreed(kept), BTreeSet::new()));
    let Some(log) = open_if_there(&above.join(name)).await.map_err(text)? else { return unknown };
    let stopped = match StoppedGroup::<State>::read(&log, id.group()).await {
        Ok(stopped) if stopped.last() > LogPosition::START => stopped,
        Err(error) if !error.is_damage() => return Err(text(error)),
        Ok(_) | Err(_) => return unknown,
    };
    let kept = Some(kept).filter(|kept| kept.is_comparable(stopped.last().term)).unwrap_or_default();
    let end = position(kept.end);
    let state = stopped.into_machine();
    land_logged_files(id, config.node, store, &node.transport, &log, end, &state).await?;
    let (later, is_complete) = commands_after(&log, id.group(), end, &|_, _| Some(())).await.map_err(text)?;
    let first = later.first().map_or(LogIndex(u64::MAX), |(index, ())| *index).min(LogIndex(end.index.0 + 1));
    let first = if is_complete { first } else { beyond_agreed(kept) };
    let segments = open(&config.segments_dir(id)).await.map_err(text)?;
    let mut paths = BTreeSet::new();
    for entry in state.entries(None).filter(|entry| entry.id.index >= first) {
        let path = entry.path().as_str();
        let is_here = store.is_held(entry.id, entry.root)
            || match segments.open(path, OpenOptions::default()).await {
                Err(errno) if errno.is_shortage() => return Err(text(errno)),
                opened => opened.is_ok(),
            };
        if is_here {
            paths.insert(path.to_owned());
        }
    }
    Ok((first, paths))
}

fn position(entry: (Term, LogIndex)) -> LogPosition {
    LogPosition { term: entry.0, index: entry.1 }
}

fn text(error: impl Display) -> String {
    error.to_string()
}
