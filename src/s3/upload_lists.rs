//! ListParts and ListMultipartUploads.

use std::collections::BTreeMap;
use std::time::SystemTime;

use super::answer::{Answer, document, owner, time_text};
use super::call::Call;
use super::list::Selection;
use super::upload_id::{beginning_of, name_of, upload_id};
use super::wire::error::Result;
use super::wire::head::number;
use super::wire::names::{beyond, successor};
use super::wire::xml::Xml;
use super::{buckets, uploads};
use crate::base::ids::SegmentId;
use crate::handles::shard::Shard;
use crate::handles::uploads::Uploads;

const PAGE_MAX: usize = 1000;
/// Uploads of one question to the shard. A common prefix may make all but the first one useless.
const ASKED_MAX: usize = 64;

/// Key, id and beginning of an upload.
type Row = (String, String, SystemTime);
/// Key and name of an upload, by which a list is sorted. A common prefix has an empty name.
type Position = (String, String);

/// Items of a list of uploads: the uploads, and common prefixes without a row.
struct UploadsPage<'a> {
    selection: &'a Selection<'a>,
    from: Position,
    items: BTreeMap<Position, Option<Row>>,
}

impl UploadsPage<'_> {
    /// Adds the uploads of a bucket, until there is an item more than fits.
    async fn read(&mut self, shard: &Shard, bucket: SegmentId) -> Result<()> {
        let selection = self.selection;
        let mut next = Some(self.from.clone().max((selection.prefix.to_owned(), String::new())));
        while let Some((key, name)) = next.filter(|_| self.items.len() <= selection.most) {
            let found = Uploads(shard).list(bucket, key, name, ASKED_MAX).await?;
            let last = found.get(ASKED_MAX - 1).filter(|last| last.key.starts_with(selection.prefix));
            next = last.and_then(|last| match selection.joined(&last.key) {
                Some(prefix) => Some((beyond(prefix)?, String::new())),
                None => Some((last.key.clone(), successor(&last.name))),
            });
            for upload in &found {
                let id = uploads::id_of(upload);
                self.add((upload.key.clone(), id.to_owned(), beginning_of(id)));
            }
        }
        Ok(())
    }

    fn add(&mut self, row: Row) {
        let (position, row) = match self.selection.joined(&row.0) {
            Some(prefix) => ((prefix.to_owned(), String::new()), None),
            None => ((row.0.clone(), name_of(&row.1)), Some(row)),
        };
        if position >= self.from && position.0.starts_with(self.selection.prefix) {
            self.items.insert(position, row);
        }
    }
}

pub(super) async fn of_parts(call: &Call, shard: &Shard) -> Result<Answer> {
    let head = &call.head;
    let upload = uploads::named(call, shard).await?;
    let marker = head.parameter("part-number-marker").filter(|marker| !marker.is_empty());
    let after: u16 = number("part-number-marker", marker)?.unwrap_or(0);
    let most = head.number("max-parts")?.unwrap_or(PAGE_MAX).min(PAGE_MAX);
    let parts = uploads::parts_of(&shard.stale(), &upload, after, most + 1).await?;
    let page = Vec::from_iter(parts.iter().take(most));
    let mut xml = Xml::new("ListPartsResult");
    xml.leaf("Bucket", &head.bucket).leaf("Key", &head.key).leaf("UploadId", upload_id(head));
    xml.group("Initiator", owner).group("Owner", owner).leaf("StorageClass", "STANDARD");
    xml.leaf("PartNumberMarker", after).maybe("NextPartNumberMarker", page.last().map(|(number, _)| number));
    xml.leaf("MaxParts", most).leaf("IsTruncated", most > 0 && parts.len() > most);
    for (number, (_, part)) in page {
        xml.group("Part", |xml| part.write(xml.leaf("PartNumber", number).leaf("Size", part.bytes)));
    }
    Ok(document(xml))
}

pub(super) async fn of_uploads(call: &Call, shard: &Shard) -> Result<Answer> {
    let head = &call.head;
    let selection = Selection::of(head, "max-uploads")?;
    let after = head.parameter("key-marker").unwrap_or_default();
    let after_id = head.parameter("upload-id-marker").filter(|id| !id.is_empty());
    let from = match after_id {
        Some(id) => (after.to_owned(), successor(&name_of(id))),
        None => (successor(after), String::new()),
    };
    let mut page = UploadsPage { selection: &selection, from, items: BTreeMap::new() };
    // The read of the bucket makes the manifest current.
    let bucket = buckets::id(shard, &head.bucket).await?;
    page.read(&shard.stale(), bucket).await?;
    let mut items = Vec::from_iter(page.items.iter().map(|((text, _), row)| (text, row.as_ref())));
    let is_truncated = items.len() > selection.most && selection.most > 0;
    items.truncate(selection.most);
    let mut xml = Xml::new("ListMultipartUploadsResult");
    selection.write(xml.leaf("Bucket", &head.bucket).leaf("MaxUploads", selection.most), is_truncated);
    xml.leaf("KeyMarker", selection.shown(after)).leaf("UploadIdMarker", after_id.unwrap_or_default());
    if let Some((text, row)) = items.last().filter(|_| is_truncated) {
        xml.leaf("NextKeyMarker", selection.shown(text))
            .leaf("NextUploadIdMarker", row.map_or("", |row| &row.1));
    }
    for (key, id, began) in items.iter().filter_map(|(_, row)| *row) {
        xml.group("Upload", |xml| {
            xml.leaf("Key", selection.shown(key)).leaf("UploadId", id).leaf("Initiated", time_text(*began));
            xml.group("Initiator", owner).group("Owner", owner).leaf("StorageClass", "STANDARD");
        });
    }
    for (prefix, _) in items.iter().filter(|(_, row)| row.is_none()) {
        xml.group("CommonPrefixes", |xml| _ = xml.leaf("Prefix", selection.shown(prefix)));
    }
    Ok(document(xml))
}
