//! The receiving end of `ringway serve` and `ringway pull`: makes a directory equal to a served one. A pull is
//! verified, resumable and durable.
//!
//! `DEST/.ringway` holds all state. Its inventory has the digest of each file that an earlier pull created, so that no
//! file is fetched twice. A file that no pull created is moved to quarantine if the source serves its path; otherwise
//! it is left alone.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::rc::Rc;

use super::delete::Deletion;
use super::destination::{Destination, open_store, resolve};
use super::endpoint::SOURCE;
use super::fetch::{Fetching, Losses};
use super::helper_cores::PullCores;
use super::listing::Listed;
use super::other_file_systems::{Places, entries_of, place_of, places, split};
use super::remote_listing::{Listing, list};
use super::report::{
    FileFailure, PlannedFile, PullError, PullOutcome, PullPlan, PullProgress, PullReport, PullRequest,
};
use crate::base::config::{Direction, Rates};
use crate::base::ids::ShardId;
use crate::base::stats::TransferStats;
use crate::flows::directory::left_out::{LeftOut, LeftOutReason, Omitted};
use crate::flows::directory::path_filter::PathFilter;
use crate::flows::pull::archive::selection::select;
use crate::flows::pull::endpoint;
use crate::net::auth::SecretSet;
use crate::net::transfer::Limits;
use crate::net::transport::{Peer, Transport};
use crate::store::segment::{PRIVATE_FOLDER, Store};
use crate::uring::Core;

/// Limit on how often the source's list is read, if files change at the source while they are pulled.
const ROUNDS_MAX: usize = 3;
/// Lowest limit of open files with which a pull works.
const DESCRIPTORS_MIN: usize = 32;

/// Pulls on the current core, while the other cores fetch parts of large files. `tell` is called on all progress.
pub(crate) async fn run(
    mut request: PullRequest,
    secrets: SecretSet,
    boot: [u8; 16],
    others: Rc<PullCores>,
    tell: Rc<dyn Fn(PullProgress)>,
) -> Result<PullOutcome, PullError> {
    let begun = Core::current().now();
    let peer = Peer { node: Some(SOURCE), address: request.options.address };
    let transport = endpoint::transport(secrets, None);
    let stats = Rc::default();
    let stores = BTreeMap::new();
    let filter = PathFilter::of_pull(&request.include, &request.exclude).map_err(PullError::Pattern)?;
    let limit = Core::current().descriptors_max();
    if limit < DESCRIPTORS_MIN {
        let why = format!(
            "the limit of open files is {limit}, and a pull needs {DESCRIPTORS_MIN}; raise `ulimit -n`"
        );
        return Err(PullError::Dest { why });
    }
    if request.options.dest.exists() {
        request.options.dest = resolve(&request.options.dest, None)?;
    }
    let rates = Rates { receive: request.bytes_per_second, ..Rates::default() };
    let limits = Limits::new(&rates, 1);
    let mut pull = Pull { request, filter, limits, transport, peer, boot, others, tell, stats, stores };
    if pull.request.dry_run {
        return pull.plan().await;
    }
    let mut removed = 0;
    let mut round = 1;
    let mut outcome = loop {
        let (outcome, has_changed) = pull.round(round == ROUNDS_MAX).await?;
        removed += outcome.report.removed;
        if !has_changed || round == ROUNDS_MAX {
            break outcome;
        }
        round += 1;
    };
    outcome.report.removed = removed;
    count_bytes(&mut outcome.report, &pull.stats);
    #[expect(clippy::as_conversions, reason = "seconds for people")]
    let seconds = Core::current().now().since(begun).0 as f64 / 1e9;
    outcome.report.seconds = seconds;
    Ok(outcome)
}

/// Pull in progress.
struct Pull {
    request: PullRequest,
    filter: PathFilter,
    limits: Limits,
    transport: Transport,
    peer: Peer,
    boot: [u8; 16],
    others: Rc<PullCores>,
    tell: Rc<dyn Fn(PullProgress)>,
    stats: Rc<TransferStats>,
    /// Open stores, by the folder of each.
    stores: BTreeMap<PathBuf, Rc<Store>>,
}

impl Pull {
    /// Makes the destination equal to the source as it is listed now. Returns whether files changed meanwhile. Such
    /// files are left out if this is the last round; otherwise nothing is deleted yet.
    async fn round(&mut self, is_last: bool) -> Result<(PullOutcome, bool), PullError> {
        let mut listing = self.list().await?;
        self.request.options.dest = resolve(&self.request.options.dest, listing.root_mode())?;
        let (mut dests, refused) = self.compare(&mut listing).await?;
        let mut done = self.change(&listing, &mut dests, refused, is_last).await;
        // Folders get their modes back after a failure too.
        for tree in dests.iter_mut().filter_map(|dest| dest.tree.as_mut()) {
            let finished = tree.finish().await;
            done = done.and_then(|done| finished.map(|()| done));
        }
        done
    }

    /// Reads the source's list, without the links that may leave the destination.
    async fn list(&self) -> Result<Listing, PullError> {
        let mut listing = list(&self.transport, self.peer, self.request.archive, &*self.tell).await?;
        listing.leave_out_links(|_| 0);
        listing.keep_readable();
        Ok(listing)
    }

    /// Returns the left-out entries that the patterns may choose.
    fn left_out(&self, listing: &Listing) -> Vec<LeftOut> {
        let is_wanted = |one: &&Omitted| {
            let path = String::from_utf8_lossy(&one.path);
            // Any other entry may be a folder with included files. People know an odd name only as it is shown.
            (one.reason != LeftOutReason::Changing || self.filter.selects(&path))
                && !self.filter.excludes(&path)
                && !(one.reason == LeftOutReason::Name && self.request.exclude.contains(&one.shown()))
        };
        listing.left_out.iter().filter(is_wanted).map(LeftOut::from).collect()
    }

    /// Creates, fetches and deletes for one round.
    async fn change(
        &self,
        listing: &Listing,
        dests: &mut [Destination],
        refused: Option<String>,
        is_last: bool,
    ) -> Result<(PullOutcome, bool), PullError> {
        let deletes = self.request.options.delete || self.request.delete_all;
        let deletion = deletes.then(|| Deletion::new(&self.transport, self.peer, listing));
        let mut left_out = self.left_out(listing);
        let skipped = left_out.len() as u64;
        let mut report = PullReport { skipped, ..PullReport::default() };
        for dest in &mut *dests {
            report.removed += dest.make_way(deletion.as_ref()).await?;
        }
        let lost = self.fetch(dests, &mut report, listing).await?;
        for tree in dests.iter_mut().filter_map(|dest| dest.tree.as_mut()) {
            tree.make_links().await;
        }
        let blocked: Vec<String> = dests.iter().flat_map(|dest| dest.blocked.clone()).collect();
        let changed = only_changed(&blocked, lost)?;
        if let Some(why) = refused {
            return Err(PullError::Dest { why });
        }
        if is_last {
            for (file, _) in &changed {
                left_out.push(LeftOut { path: file.path.clone(), reason: LeftOutReason::Changing });
                report.skipped += 1;
                report.segments -= 1;
                report.bytes -= file.bytes;
            }
            left_out.sort_by(|one, other| one.path.cmp(&other.path));
        }
        if let Some(deletion) = deletion.filter(|_| is_last || changed.is_empty()) {
            for dest in dests {
                report.removed +=
                    deletion.delete(&dest.store, dest.tree.as_mut(), &dest.prefix, &dest.gone).await?;
            }
        }
        Ok((PullOutcome { report, left_out, plan: None }, !changed.is_empty()))
    }

    /// Returns what the pull would do, and changes no file.
    async fn plan(&mut self) -> Result<PullOutcome, PullError> {
        let mut listing = self.list().await?;
        let mut outcome = PullOutcome::default();
        let mut plan = PullPlan::default();
        let planned = |prefix: &str, file: &Listed| PlannedFile {
            path: format!("{prefix}{}", file.path),
            bytes: file.bytes,
        };
        if self.request.options.dest.join(PRIVATE_FOLDER).is_dir() {
            let (dests, refused) = self.compare(&mut listing).await?;
            if let Some(why) = refused {
                return Err(PullError::Dest { why });
            }
            for Destination { prefix, have_count, have_bytes, want, gone, tree, .. } in &dests {
                if let Some(tree) = tree {
                    plan.create.extend(tree.to_create().map(|path| format!("{prefix}{path}")));
                    plan.update.extend(tree.to_update().map(|path| format!("{prefix}{path}")));
                }
                plan.fetch.extend(want.values().map(|file| planned(prefix, file)));
                plan.delete.extend(gone.keys().map(|path| format!("{prefix}{path}")));
                outcome.report.segments += have_count + want.len() as u64;
                outcome.report.bytes_reused += have_bytes;
            }
        } else {
            // No pull was ever made here, and a dry run creates no state.
            listing.files.retain(|file| self.filter.selects(&file.path));
            plan.fetch.extend(listing.files.iter().map(|file| planned("", file)));
            let entries = select(&listing.entries, &listing.files, &self.filter);
            plan.create.extend(entries.iter().map(|(path, entry)| entry.marked(path)));
            outcome.report.segments = plan.fetch.len() as u64;
        }
        if !(self.request.options.delete || self.request.delete_all) {
            plan.delete.clear();
        }
        plan.fetch.sort_by(|one, other| one.path.cmp(&other.path));
        plan.delete.sort();
        plan.create.sort();
        plan.update.sort();
        outcome.left_out = self.left_out(&listing);
        outcome.report.skipped = outcome.left_out.len() as u64;
        let missing: u64 = plan.fetch.iter().map(|file| file.bytes).sum();
        outcome.report.bytes = outcome.report.bytes_reused + missing;
        outcome.plan = Some(plan);
        Ok(outcome)
    }

    /// Compares every place of the destination with the list, whose files it takes. Also returns why files are not
    /// pulled, if a link in the destination cannot be used.
    async fn compare(
        &mut self,
        listing: &mut Listing,
    ) -> Result<(Vec<Destination>, Option<String>), PullError> {
        let mut files = std::mem::take(&mut listing.files);
        let is_empty = files.is_empty();
        files.retain(|file| self.filter.selects(&file.path));
        let root = &self.request.options.dest;
        let mut entries = select(&listing.entries, &files, &self.filter);
        let Places { found: places, refused } = places(root, &files, &entries);
        // In a folder that a link of the user leads to, `..` is outside of the destination.
        listing.leave_out_links(|path| match place_of(&places, path) {
            place if place.root.starts_with(root) => 0,
            place => place.prefix.len(),
        });
        let is_refused = |path: &str| refused.iter().any(|(prefix, _)| path.starts_with(prefix));
        files.retain(|file| !is_refused(&file.path));
        entries.retain(|path, entry| listing.entries.contains_key(path) && !is_refused(&entry.marked(path)));
        let mut dests = Vec::new();
        for (place, files) in split(&places, files) {
            let store = match self.stores.get(&place.root) {
                Some(store) => Rc::clone(store),
                None => open_store(&place, self.boot).await?,
            };
            self.stores.insert(place.root.clone(), Rc::clone(&store));
            let entries = entries_of(&place, &places, &entries);
            let dest = Destination::compare(&store, place, files, entries, listing, &self.filter).await?;
            if !self.request.dry_run {
                dest.discard_unwanted().await?;
            }
            dests.push(dest);
        }
        let count: usize = dests.iter().map(|dest| dest.gone.len()).sum();
        if is_empty && self.request.options.delete && !self.request.delete_all && count > 0 {
            return Err(PullError::EmptySource { count: count as u64 });
        }
        Ok((dests, refused.into_iter().next().map(|(_, why)| why)))
    }

    /// Fetches all wanted files, one place after the other.
    async fn fetch(
        &self,
        dests: &mut [Destination],
        report: &mut PullReport,
        listing: &Listing,
    ) -> Result<Losses, PullError> {
        let mut progress = PullProgress::default();
        for dest in &*dests {
            progress.segments_done += dest.have_count;
            progress.bytes_done += dest.have_bytes;
            progress.segments += dest.have_count + dest.want.len() as u64;
            progress.bytes += dest.have_bytes + dest.want.values().map(|file| file.bytes).sum::<u64>();
        }
        (report.segments, report.bytes) = (progress.segments, progress.bytes);
        let mut lost = Losses::new();
        for dest in dests {
            let want = std::mem::take(&mut dest.want);
            let missing = want.values().map(|file| file.bytes).sum();
            let helpers = Rc::clone(&self.others).helpers(missing);
            let options = &self.request.options;
            let pacer = self.limits.pacer(ShardId(0), Direction::Receive);
            let fetching = Fetching::new(options, &dest.store, want, progress, &self.stats, pacer);
            if self.request.archive {
                fetching.give_attributes();
            } else {
                let modes = Rc::clone(&listing.folder_modes);
                let prefix = dest.prefix.clone();
                fetching.give_modes(move |folder| modes.get(&format!("{prefix}{folder}")).copied());
            }
            let transport = self.transport.clone();
            let tell = Rc::clone(&self.tell);
            let given_up = Rc::clone(&fetching).run(transport, self.peer, helpers, tell).await?;
            progress = fetching.progress();
            lost.extend(given_up.into_iter().map(|(mut file, why)| {
                file.path.insert_str(0, &dest.prefix);
                (file, why)
            }));
        }
        Ok(lost)
    }
}

/// Returns the files that changed at the source meanwhile.
///
/// # Errors
/// Files are missing for another reason.
fn only_changed(blocked: &[String], lost: Losses) -> Result<Losses, PullError> {
    if let Some(path) = blocked.first() {
        return Err(PullError::Blocked { count: blocked.len() as u64, path: path.clone() });
    }
    let count = lost.len() as u64;
    match lost.iter().find(|(_, why)| *why != FileFailure::Changed) {
        None => Ok(lost),
        Some((file, why)) => Err(PullError::Incomplete { count, path: file.path.clone(), why: *why }),
    }
}

fn count_bytes(report: &mut PullReport, stats: &TransferStats) {
    report.bytes_fetched = stats.bytes_fetched.get().saturating_sub(stats.bytes_refetched.get());
    report.bytes_lent = stats.bytes_lent.get();
    // A chunk whose write was interrupted is received twice, so more bytes may arrive than the source has.
    report.bytes_reused = report.bytes.saturating_sub(report.bytes_fetched);
    report.chunks_refetched = stats.chunks_refetched.get();
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A chunk arrives twice if the connection breaks before its write. `bytes_reused` then fell below zero, and was
    /// reported as a number near 2^64.
    #[test]
    fn chunks_that_arrive_twice_do_not_make_the_reused_bytes_underflow() {
        let stats = TransferStats::default();
        stats.bytes_fetched.add(3_000);
        stats.bytes_refetched.add(500);
        let mut report = PullReport { bytes: 2_000, ..PullReport::default() };
        count_bytes(&mut report, &stats);
        assert_eq!((report.bytes_fetched, report.bytes_reused), (2_500, 0));
        report.bytes = 2_600;
        count_bytes(&mut report, &stats);
        assert_eq!(report.bytes_reused, 100);
    }
}
