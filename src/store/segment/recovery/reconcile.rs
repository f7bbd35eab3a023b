//! Applies the table in `decision_table.rs` to all wanted segments and to everything that the store has found.

use std::collections::BTreeSet;

use futures_util::stream::{self, StreamExt};

use crate::base::ids::{LogIndex, SegmentId};
use crate::base::limits::STORE_OPERATIONS_MAX;
use crate::base::log_target;
use crate::store::segment::directory::look::Folders;
use crate::store::segment::disk::identity::Identity;
use crate::store::segment::disk_error::{DiskError, Doing, failed};
use crate::store::segment::files::identify::Hashed;
use crate::store::segment::inventory::record::{Change, Record};
use crate::store::segment::inventory::table::RecordState;
use crate::store::segment::locks::Locked;
use crate::store::segment::options::Ownership;
use crate::store::segment::path::RelativePath;
use crate::store::segment::private_names::SegmentVersion;
use crate::store::segment::removal::remove::Gone;
use crate::store::segment::store::Store;
use crate::store::segment::want::Want;

use super::decision_table::{Action, Final, Staged, Wanted, decide};
use super::verify_found::{keep_adopted, put_away};

/// Result of a reconciliation.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Reconciled {
    /// Segments that are held, either unchanged or after their files were hashed.
    pub adopted: Vec<SegmentId>,
    /// Segments that are partly staged, so that their landings can be resumed.
    pub resumed: Vec<SegmentId>,
    /// Segments that have to be fetched.
    pub refetched: Vec<SegmentId>,
    /// Segments whose staged data was not needed, or whose record had no file. Both were removed.
    pub discarded: Vec<SegmentId>,
    /// Segments whose names belonged to files with other content. Such a file was moved to quarantine, or left in place
    /// if it is an engine's.
    pub quarantined: Vec<SegmentId>,
}

/// One segment in recovery, and the version of it that is wanted, if any.
struct Case {
    id: SegmentId,
    want: Option<Want>,
    record: Option<Record>,
    found: Option<Identity>,
    action: Action,
}

/// Compares the files and records that were found with the whole manifest, and settles every difference by the
/// table of recovery. Missing segments are fetched later, by the caller that asks for the difference. The call may
/// be repeated at any time.
///
/// # Errors
/// A disk operation fails. Differences that were settled before stay settled.
pub async fn reconcile(
    store: &Store,
    wanted: impl IntoIterator<Item = Want>,
) -> Result<Reconciled, DiskError> {
    settle_to(store, wanted, LogIndex(u64::MAX), |_| false).await
}

/// Settles differences like `reconcile`, with a manifest that is known only up to `known_to`. Segments of later
/// entries are not wanted yet, and stay as they are.
///
/// `is_listed` tells which segments are in the manifest all the same. Their pins stay: such a pin was created but
/// not recorded, and may be the only copy.
///
/// # Errors
/// The errors of `reconcile`.
pub async fn settle_to(
    store: &Store,
    wanted: impl IntoIterator<Item = Want>,
    known_to: LogIndex,
    is_listed: impl Fn(SegmentId) -> bool,
) -> Result<Reconciled, DiskError> {
    let mut done = Reconciled::default();
    let mut open: BTreeSet<SegmentId> = unsettled(store, known_to);
    let mut later = Vec::new();
    let folders = Folders::default();
    let cases = stream::iter(wanted).map(|want| case_of(store, want.id, Some(want), &folders));
    let mut cases = cases.buffered(STORE_OPERATIONS_MAX);
    while let Some(case) = cases.next().await {
        let case = case?;
        open.remove(&case.id);
        later.push(case);
        if later.len() >= STORE_OPERATIONS_MAX {
            settle_all(store, &mut later, &mut done).await?;
        }
    }
    drop(cases);
    settle_all(store, &mut later, &mut done).await?;
    for id in open {
        let case = case_of(store, id, None, &folders).await?;
        // The record alone tells that the file of an entry which the log has not reached again was here.
        if store.custody.is_used() && case.found.is_none() && id.index > known_to {
            continue;
        }
        later.push(case);
        settle_all(store, &mut later, &mut done).await?;
    }
    sweep(store, known_to, is_listed).await?;
    Ok(done)
}

/// Returns the segments that are staged or suspect.
fn unsettled(store: &Store, known_to: LogIndex) -> BTreeSet<SegmentId> {
    let staged =
        store.staging.staged().into_iter().map(|version| version.id).filter(|id| id.index <= known_to);
    store.inventory.suspects().into_iter().chain(staged).collect()
}

/// Collects everything that decides about a segment. No content is read.
async fn case_of(
    store: &Store,
    id: SegmentId,
    want: Option<Want>,
    folders: &Folders,
) -> Result<Case, DiskError> {
    let (record, is_held) = {
        let table = store.inventory.table();
        let known = want.as_ref().and_then(|want| table.at_path(&want.path)).or_else(|| table.known(id));
        let is_held = known.is_some_and(|(_, standing)| standing == RecordState::Held);
        (known.map(|(record, _)| record.clone()), is_held)
    };
    let found = match (&record, &want) {
        // A held segment was checked when the store was opened or when the segment landed.
        (Some(record), _) if is_held => Some(record.identity),
        (Some(record), _) => store.files.look(record, folders).await?,
        (None, Some(want)) => store.files.look_at_want(want, folders).await?,
        (None, None) => None,
    };
    let at_name = match (&record, found) {
        (None, None) => Final::Absent,
        (Some(_), None) => Final::Lost,
        (None, Some(_)) => Final::Unknown,
        (Some(record), Some(found)) if found != record.identity => Final::Changed,
        (Some(record), Some(_)) => match &want {
            Some(want) if (want.root, want.len) != (record.root, record.len) => Final::Other,
            // The new version may differ in its attributes alone. Its landing reuses the content.
            Some(want) if want.id != record.id && store.permissions.attributes_of(want.id).is_some() => {
                Final::Other
            }
            Some(_) | None => Final::This,
        },
    };
    let action = decide(
        if want.is_some() { Wanted::Yes } else { Wanted::No },
        at_name,
        staged_of(store, id, want.as_ref()),
    );
    Ok(Case { id, want, record, found, action })
}

fn staged_of(store: &Store, id: SegmentId, want: Option<&Want>) -> Staged {
    if !store.staging.has_any_staged(id) {
        return Staged::None;
    }
    let is_this = want.is_none_or(|want| store.staging.has_staged(&want.version()));
    if is_this { Staged::This } else { Staged::Other }
}

async fn settle_all(store: &Store, cases: &mut Vec<Case>, done: &mut Reconciled) -> Result<(), DiskError> {
    for case in cases.drain(..) {
        match settle(store, case, done).await {
            // A node has to start, so that files can be deleted. The segment is not held, and lands again.
            Err(error) if error.is_disk_full() && store.space.reserve().is_some() => {
                tracing::warn!(
                    target: log_target::SEGMENT, %error, "a file is not recorded until the disk has room"
                );
            }
            settled => settled?,
        }
    }
    Ok(())
}

/// Settles one case. If that changes anything, the case is collected again under the lock of its name, because the
/// segment may have landed since.
async fn settle(store: &Store, mut case: Case, done: &mut Reconciled) -> Result<(), DiskError> {
    let acts = matches!(case.action, Action::Adopt | Action::Hash | Action::Discard);
    let path = case.path().cloned();
    let name = match path.filter(|_| acts) {
        Some(path) => {
            let name = store.directory.lock_name(path).await;
            case = case_of(store, case.id, case.want, &Folders::default()).await?;
            Some(name)
        }
        None => None,
    };
    if case.action == Action::Hash {
        case = hash(store, case, done).await?;
    }
    match case.action {
        Action::Adopt => adopt(store, case, done).await?,
        Action::Hash => unreachable!("what was hashed is not hashed again"),
        Action::Resume => done.resumed.push(case.id),
        Action::Refetch => done.refetched.push(case.id),
        Action::Discard => discard_case(store, case, name, done).await?,
        Action::Leave => {}
    }
    Ok(())
}

/// Accepts the file as the wanted segment. A record of the same content under another id gets the wanted id.
async fn adopt(store: &Store, case: Case, done: &mut Reconciled) -> Result<(), DiskError> {
    let (Some(want), Some(record)) = (case.want, case.record) else {
        unreachable!("only a wanted segment with a record is adopted")
    };
    if record.id == want.id {
        store.inventory.set_standing(want.id, RecordState::Held);
    } else {
        let old = record.version();
        store.pins.rename_private(old, want.version()).await?;
        store.inventory.append(vec![Change::Put(Record { id: want.id, ..record })]).await?;
    }
    store.staging.discard_staged(want.id).await?;
    done.adopted.push(want.id);
    Ok(())
}

async fn discard_case(
    store: &Store,
    case: Case,
    name: Option<Locked<RelativePath>>,
    done: &mut Reconciled,
) -> Result<(), DiskError> {
    let is_lost = case.found.is_none() && case.want.is_none();
    if let Some(record) = case.record.filter(|record| is_lost && record.id == case.id) {
        if let Err(error) = store.directory.keep_name(&record.path).await {
            tracing::warn!(
                target: log_target::SEGMENT,
                %error,
                segment = %case.id,
                "the record of a lost file could not be removed yet"
            );
            return Ok(());
        }
        if record.owner == Ownership::Ours {
            store.removal.release_folders(&record, name, Gone::Record).await;
        }
        if record.owner == Ownership::Ours && store.pins.may_be_pinned(&record.version()) {
            // The pin may keep the content for a rename that the log has not reached again. `sweep` decides.
            store.inventory.forget(record.id);
            store.inventory.append(vec![Change::Drop(record.id)]).await?;
        } else {
            store.pins.forget_record(&record).await?;
        }
    }
    store.staging.discard_staged(case.id).await?;
    done.discarded.push(case.id);
    if case.want.is_some() {
        done.refetched.push(case.id);
    }
    Ok(())
}

/// Hashes the file before anything else is done with it. Returns the case with the action that follows from the
/// content.
async fn hash(store: &Store, case: Case, done: &mut Reconciled) -> Result<Case, DiskError> {
    let path = case.path().cloned().expect("a file is hashed for a want or a record");
    let owner = case.record.as_ref().map_or(store.disk.options.ownership, |record| record.owner);
    let hashed = store.files.hash_file(case.want.as_ref(), case.record.as_ref(), &path).await?;
    let id = case.id;
    let wanted = if case.want.is_some() { Wanted::Yes } else { Wanted::No };
    let staged = staged_of(store, id, case.want.as_ref());
    let next = |at_name, want, record, found| Case {
        id,
        want,
        record,
        found,
        action: decide(wanted, at_name, staged),
    };
    match hashed {
        Hashed::Wanted(tree, identity) => {
            let want = case.want.expect("a file is what is wanted only if something is");
            let Want { id, ref path, len, root } = want;
            // A file that the engine has registered belongs to the engine, whichever file had the name before.
            let is_proposed = store.pins.is_proposed(&identity).await?;
            let owner = if is_proposed { Ownership::Engine } else { owner };
            let record = Record { id, root, len, path: path.clone(), identity, owner };
            keep_adopted(store, &record, tree).await?;
            Ok(next(Final::This, Some(want), Some(record), Some(identity)))
        }
        Hashed::Recorded(identity) => {
            let record = case.record.expect("a file is what its record says only if there is one");
            let record = Record { identity, ..record };
            store.directory.keep_name(&path).await?;
            store.inventory.append(vec![Change::Put(record.clone())]).await?;
            let at_name = if case.want.is_some() { Final::Other } else { Final::This };
            Ok(next(at_name, case.want, Some(record), Some(identity)))
        }
        Hashed::Neither(identity, why) => {
            // A file stays in place if the engine has proposed it as the path's new content, or if it has landed as
            // that. The log may not have reached the commit of that content again yet.
            if !store.inventory.is_landing(&path, &identity) {
                // After a failover, an engine here may have written to a file that another node has registered.
                let is_engine = (case.record.is_some() && store.directory.may_have_engine())
                    || store.pins.is_proposed(&identity).await?;
                let owner = if is_engine { Ownership::Engine } else { owner };
                let record = case.record.as_ref();
                let want = case.want.as_ref();
                put_away(store, record, &path, &identity, owner, &why, want).await?;
                done.quarantined.push(id);
            }
            Ok(next(Final::Absent, case.want, None, None))
        }
        Hashed::Gone => Ok(next(Final::Lost, case.want, case.record, None)),
    }
}

/// Removes private files that belong to no version that is held, suspect or staged. A pin is made only of committed
/// content. So the pin of an entry that the log has not reached again yet stays, because it may be the only copy.
async fn sweep(
    store: &Store,
    known_to: LogIndex,
    is_listed: impl Fn(SegmentId) -> bool,
) -> Result<(), DiskError> {
    let is_of_use = |version: &SegmentVersion| {
        let table = store.inventory.table();
        let is_known = table.known(version.id).is_some_and(|(record, _)| record.root == version.root);
        let is_landing = |intent: &Record| (intent.id, intent.root) == (version.id, version.root);
        is_known || table.intents().any(is_landing) || store.staging.has_staged(version)
    };
    let names = store.digests.folder.list().await.map_err(failed(Doing::List, "digests"))?;
    // The check of a damaged file system may leave a folder under such a name.
    let files = names.iter().filter(|name| !name.is_dir);
    let versions =
        files.filter_map(|name| SegmentVersion::of_digests(std::str::from_utf8(&name.bytes).ok()?));
    for version in versions.filter(|version| !is_of_use(version)).collect::<Vec<_>>() {
        store.digests.unlink_list(version).await?;
        store.digests.unlink_leaves(version).await;
    }
    let loose: Vec<SegmentVersion> = store.inventory.table().loose_pins().copied().collect();
    let is_settled = |version: &SegmentVersion| {
        version.id.index <= known_to
            && !is_listed(version.id)
            && !is_of_use(version)
            && !store.pins.is_awaited(version.root)
    };
    for version in loose.into_iter().filter(is_settled) {
        store.pins.move_pins_to_trash(version.id).await?;
        store.pins.drop_pins(version.id).await?;
    }
    Ok(())
}

impl Case {
    /// Returns the final path. A segment that is only staged and not wanted has none.
    fn path(&self) -> Option<&RelativePath> {
        let recorded = self.record.as_ref().map(|record| &record.path);
        self.want.as_ref().map(|want| &want.path).or(recorded)
    }
}
