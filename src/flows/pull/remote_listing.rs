//! The source as a pull sees it. This module connects to the source, reads its list, and measures for how long it is
//! busy.

use std::collections::BTreeMap;
use std::fmt;
use std::rc::Rc;

use futures_util::future::try_join;

use super::listing::{Answer, Boxed, ListRequest, ListingError, Row};
use super::report::{PullError, PullProgress};
use crate::base::ids::{GroupId, Nanos};
use crate::base::limits::{
    ANSWER_TIMEOUT, BACKOFF, BACKOFF_FIRST, ENTRIES_MAX, PAGE_ENTRIES_MAX, SOURCE_BUSY_MAX,
};
use crate::base::wire::{Body, Class, Cursor, ListPage, Purpose};
use crate::flows::directory::entry::{Entries, Entry, ROOT};
use crate::flows::directory::left_out::{LeftOutReason, Omitted};
use crate::flows::pull::listing;
use crate::net::transport::{Peer, RefusedCode, Stream, Transport};
use crate::store::segment::is_inside_link;
use crate::uring::{Core, sleep, timeout};

/// Time for which a source has answered only that it is busy.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Busy {
    since: Option<Nanos>,
    /// Number of bytes that the source had sent at `since`.
    bytes: u64,
    pub(crate) length: Nanos,
}

impl Busy {
    /// Records another busy answer; `bytes` is the number of bytes that the source has sent so far.
    pub(crate) fn again(self, bytes: u64, now: Nanos) -> Self {
        let since = self.since.filter(|_| self.bytes == bytes).unwrap_or(now);
        Self { since: Some(since), bytes, length: now.since(since) }
    }
}

/// Opens the first stream. A busy source is dialled again for `SOURCE_BUSY_MAX`.
async fn open(transport: &Transport, peer: Peer, tell: &dyn Fn(PullProgress)) -> Result<Stream, PullError> {
    let begun = Core::current().now();
    for refusals in 0.. {
        let opened = transport.open_stream(peer, GroupId::CLUSTER, Class::Control, Purpose::Transfer).await;
        let error = match opened {
            Ok(stream) => return Ok(stream),
            Err(error) => error,
        };
        let why = match error.refusal() {
            Some(RefusedCode::Cluster) => {
                format!("{}: this is a node of a cluster, and not `ringway serve`", peer.address)
            }
            _ if error.is_authentication() => {
                format!(
                    "{}: authentication failed: the secrets differ; copy the secret's file of that host",
                    peer.address
                )
            }
            _ => format!("{}: {error}", peer.address),
        };
        match error.refusal() {
            Some(RefusedCode::Busy) if Core::current().now().since(begun) < SOURCE_BUSY_MAX => {
                tell(PullProgress { waits_for_source: true, ..PullProgress::default() });
                sleep(BACKOFF.nth_delay(refusals)).await;
            }
            Some(RefusedCode::Busy) => break,
            _ if error.is_refusal() => return Err(PullError::Refused { why }),
            _ => return Err(PullError::Unreachable { why }),
        }
    }
    Err(PullError::Busy { address: peer.address })
}

/// List of a source.
#[derive(Debug, Default)]
pub(crate) struct Listing {
    /// Files, in the order of their paths.
    pub(crate) files: Vec<Boxed>,
    /// Folders and links, for a pull with `archive`.
    pub(crate) entries: Entries,
    /// Modes of the folders, for a pull without `archive`.
    pub(crate) folder_modes: Rc<BTreeMap<String, u32>>,
    /// Entries that the source does not replicate, in the order of their paths.
    pub(crate) left_out: Vec<Omitted>,
}

/// Reads the source's list.
pub(crate) async fn list(
    transport: &Transport,
    peer: Peer,
    archive: bool,
    tell: &dyn Fn(PullProgress),
) -> Result<Listing, PullError> {
    let mut stream = open(transport, peer, tell).await?;
    let broken =
        |error: &dyn fmt::Display| PullError::Unreachable { why: format!("{}: {error}", peer.address) };
    let bad = |why: &dyn fmt::Display| PullError::List { why: why.to_string() };
    let mut list = Listing::default();
    let mut after = ListRequest::Rows(b"").encode();
    let mut busy = Busy::default();
    loop {
        let limit = u32::try_from(PAGE_ENTRIES_MAX).expect("a small constant");
        let request = ListPage { request: 0, limit, after: Cursor(&after) };
        let answer = timeout(ANSWER_TIMEOUT, async {
            stream.send(request).await?; // a source that gives no credit may still answer pings
            stream.receive().await
        });
        let answer = answer.await.map_err(|error| broken(&error))?;
        let message = answer.map_err(|error| broken(&error))?;
        let Ok(Body::ListReply(page)) = message.decode() else {
            return Err(bad(&"it answers with something else"));
        };
        let more = match listing::decode(page.entries).map_err(|error| bad(&error))? {
            Answer::Rows(more) => more,
            Answer::TooOld => return Err(PullError::OldSource { address: peer.address }),
            Answer::Wait(bytes_done) => {
                busy = busy.again(bytes_done, Core::current().now());
                if busy.length >= SOURCE_BUSY_MAX {
                    return Err(PullError::Busy { address: peer.address });
                }
                tell(PullProgress { waits_for_source: true, ..PullProgress::default() });
                sleep(BACKOFF_FIRST).await;
                continue;
            }
            Answer::Name(_) => return Err(bad(&"it answers another question")),
        };
        extend(&mut list, more, page.end, ENTRIES_MAX).map_err(|error| bad(&error))?;
        if page.end {
            return list.fit(archive).map_err(|error| bad(&error));
        }
        if page.next.0 <= &after[..] {
            return Err(bad(&"it goes round"));
        }
        after = page.next.0.to_vec();
    }
}

impl Listing {
    /// Leaves out the links that may lead out of the tree. `start` returns the offset in a link's path at which the
    /// link's tree begins.
    pub(crate) fn leave_out_links(&mut self, start: impl Fn(&str) -> usize) {
        self.entries.retain(|path, entry| {
            let stays =
                entry.target.as_ref().is_none_or(|target| is_inside_link(&path[start(path)..], target));
            if !stays {
                let path = path.clone().into_bytes();
                let reason = LeftOutReason::OutsideLink;
                self.left_out.push(Omitted { path, reason });
            }
            stays
        });
        self.left_out.sort_by(|one, other| one.path.cmp(&other.path));
    }

    /// Lets the owner read every file and folder, because the next pull has to.
    pub(crate) fn keep_readable(&mut self) {
        self.files.iter_mut().for_each(|file| file.attributes.mode = file.attributes.mode_of_copy());
        self.entries.values_mut().for_each(|entry| entry.attributes.mode |= 0o500);
    }

    /// Returns the mode of the served directory, if the source tells it.
    pub(crate) fn root_mode(&self) -> Option<u32> {
        self.entries.get(ROOT).map(|root| root.attributes.mode).or(self.folder_modes.get(ROOT).copied())
    }

    /// Returns the path of the last row.
    fn last_path(&self) -> Option<&[u8]> {
        let file = self.files.last().map(|file| file.path.as_bytes());
        let entry = self.entries.last_key_value().map(|(path, _)| path.as_bytes());
        file.max(entry).max(self.left_out.last().map(|omitted| &omitted.path[..]))
    }

    /// Returns the list in the form that a pull with or without `archive` uses.
    fn fit(self, archive: bool) -> Result<Self, ListingError> {
        if archive { self.checked() } else { Ok(self.plain()) }
    }

    /// Leaves out all links, and keeps of the folders only their modes.
    fn plain(mut self) -> Self {
        let mut modes = BTreeMap::new();
        for (path, entry) in std::mem::take(&mut self.entries) {
            if entry.is_folder() {
                modes.insert(path, entry.attributes.mode);
            } else {
                self.left_out.push(Omitted { path: path.into_bytes(), reason: LeftOutReason::Symlink });
            }
        }
        self.left_out.sort_by(|one, other| one.path.cmp(&other.path));
        Self { folder_modes: Rc::new(modes), ..self }
    }

    /// Checks that each path is in a listed folder, and so not below a link.
    fn checked(self) -> Result<Self, ListingError> {
        for path in self.files.iter().map(|file| &file.path).chain(self.entries.keys()) {
            let folder = path.rsplit_once('/').map_or(ROOT, |(folder, _)| folder);
            if !self.entries.get(folder).is_some_and(Entry::is_folder) {
                return Err(ListingError::Path {
                    path: path.clone(),
                    why: "it is in no listed folder".to_owned(),
                });
            }
        }
        Ok(self)
    }
}

/// Asks the source which of these names exist there now.
pub(crate) async fn names_exist(
    transport: &Transport,
    peer: Peer,
    paths: &[String],
) -> Result<Vec<bool>, PullError> {
    let broken =
        |error: &dyn fmt::Display| PullError::Unreachable { why: format!("{}: {error}", peer.address) };
    let (sender, mut receiver) = open(transport, peer, &|_| {}).await?.split();
    let request = async {
        for path in paths {
            let cursor = ListRequest::Name(path.as_bytes()).encode();
            let request = ListPage { request: 0, limit: 1, after: Cursor(&cursor) };
            let sent = timeout(ANSWER_TIMEOUT, sender.send(request)).await.map_err(|error| broken(&error))?;
            sent.map_err(|error| broken(&error))?;
        }
        Ok(())
    };
    let take = async {
        let mut exist = Vec::with_capacity(paths.len());
        for _ in paths {
            let answer = timeout(ANSWER_TIMEOUT, receiver.receive()).await.map_err(|error| broken(&error))?;
            let message = answer.map_err(|error| broken(&error))?;
            let page = match message.decode() {
                Ok(Body::ListReply(page)) => listing::decode(page.entries).ok(),
                _ => None,
            };
            let Some(Answer::Name(exists)) = page else {
                return Err(PullError::List {
                    why: "the source does not say whether a name exists".to_owned(),
                });
            };
            exist.push(exists);
        }
        Ok(exist)
    };
    try_join(request, take).await.map(|((), exist)| exist)
}

/// Appends a page to the list. Paths must be in ascending order, so that no path comes twice and the list ends.
fn extend(list: &mut Listing, page: Vec<Row>, is_last: bool, most: usize) -> Result<(), ListingError> {
    if page.is_empty() && !is_last {
        return Err(ListingError::NoEnd);
    }
    for row in page {
        if list.last_path().is_some_and(|last| last >= row.path()) {
            return Err(ListingError::Order { path: row.path().escape_ascii().to_string() });
        }
        if list.files.len() + list.entries.len() + list.left_out.len() >= most {
            return Err(ListingError::TooMany { most });
        }
        match row {
            Row::File(file) => list.files.push(Box::new(file)),
            Row::LeftOut(omitted) => list.left_out.push(omitted),
            Row::Entry(path, entry) => drop(list.entries.insert(path, entry)),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::ids::Digest;
    use crate::flows::pull::listing::Listed;

    fn listing_of(rows: Vec<Row>) -> Listing {
        let mut list = Listing::default();
        extend(&mut list, rows, true, 9).expect("the rows ascend");
        list
    }

    fn files(paths: &[&str]) -> Vec<Row> {
        let attributes = crate::store::segment::Attributes { mode: 0o600, modified: 0 };
        let file = |path: &&str| {
            Row::File(Listed { path: (*path).to_owned(), bytes: 1, root: Digest([1; 32]), attributes })
        };
        paths.iter().map(file).collect()
    }

    #[test]
    fn a_path_below_a_link_is_refused_and_unrequested_links_are_left_out() {
        let attributes = crate::store::segment::Attributes { mode: 0o777, modified: 0 };
        let listing = |target: Option<&str>| {
            let row = |(path, target): (&str, Option<&str>)| {
                Row::Entry(path.to_owned(), Entry { target: target.map(str::to_owned), attributes })
            };
            listing_of([(".", None), ("a", target), ("a/b", Some(".."))].map(row).into())
        };
        assert!(listing(None).checked().is_ok());
        assert!(listing(Some(".")).checked().is_err());
        let plain = listing(None).plain();
        assert_eq!((plain.entries.len(), plain.folder_modes.len(), plain.left_out.len()), (0, 2, 1));
    }

    #[test]
    fn a_list_without_order_or_end_is_refused() {
        let mut listed = listing_of(files(&["a", "b"]));
        let order = |path: &str| Err(ListingError::Order { path: path.to_owned() });
        assert_eq!(extend(&mut listed, files(&["b"]), false, 9), order("b"), "twice");
        assert_eq!(extend(&mut listed, files(&["d", "c"]), false, 9), order("c"));
        assert_eq!(extend(&mut listed, files(&["e", "f"]), false, 4), Err(ListingError::TooMany { most: 4 }));
        assert_eq!(extend(&mut listed, files(&["g"]), false, 9), Ok(()));
        assert_eq!(extend(&mut listed, files(&[]), false, 9), Err(ListingError::NoEnd));
        assert_eq!(extend(&mut listed, files(&[]), true, 9), Ok(()), "an empty one may be the last");
    }

    #[test]
    fn a_source_is_busy_for_as_long_as_it_gives_nothing() {
        let at = |seconds| Nanos::from_secs(seconds);
        let busy = Busy::default().again(5, at(10)).again(5, at(12));
        assert_eq!(busy.length, at(2));
        assert_eq!(busy.again(6, at(20)).length, at(0), "something came meanwhile");
        let long = busy.again(5, at(10).plus(SOURCE_BUSY_MAX));
        assert!(long.length >= SOURCE_BUSY_MAX);
    }

    #[test]
    fn rows_of_all_kinds_share_one_order_and_one_limit() {
        let attributes = crate::store::segment::Attributes { mode: 0o777, modified: 0 };
        let row = |kind: usize, path: &str| match kind {
            0 => files(&[path]).remove(0),
            1 => Row::Entry(path.to_owned(), Entry { target: None, attributes }),
            _ => Row::LeftOut(Omitted { path: path.into(), reason: LeftOutReason::Symlink }),
        };
        for case in 0..27 {
            let mut list = listing_of(vec![row(case / 9, "a"), row(case / 3 % 3, "c")]);
            let mut add = |path: &str, most| extend(&mut list, vec![row(case % 3, path)], false, most);
            assert_eq!(add("c", 9), Err(ListingError::Order { path: "c".to_owned() }), "case {case}");
            assert_eq!(add("d", 2), Err(ListingError::TooMany { most: 2 }), "case {case}");
            assert_eq!(add("d", 3), Ok(()), "case {case}");
        }
    }
}
