//! Tests of the manifest: against a naive model, across snapshots, and case by case.

mod batches;
mod conditions;
mod differences;
mod fences;
mod growing;
mod objects;
mod past;
mod properties;
mod receipts;
mod snapshots;
mod streams;

use super::attempts::AttemptRecord;
use super::format::{
    DatedEntries, HeadWithChange, HeadWithClock, HeadWithFence, HeadWithFloor, HeadWithGrowing,
    HeadWithReceipts, Part,
};
use super::receipt::Receipt;
use super::{
    Command, CommandV3, CommandV5, CommandV9, CommandV10, CommandV13, CommandV16, GrowingFile, Outcome,
};

/// The sizes are part of the format: an archived value is found from the end of its bytes by the size of its type.
#[test]
fn the_archived_types_keep_their_sizes() {
    let sizes = [
        size_of::<rkyv::Archived<Command>>(),
        size_of::<rkyv::Archived<Outcome>>(),
        size_of::<rkyv::Archived<Part>>(),
        size_of::<rkyv::Archived<CommandV3>>(),
        size_of::<rkyv::Archived<HeadWithChange>>(),
        size_of::<rkyv::Archived<CommandV5>>(),
        size_of::<rkyv::Archived<HeadWithFence>>(),
        size_of::<rkyv::Archived<CommandV9>>(),
        size_of::<rkyv::Archived<HeadWithReceipts>>(),
        size_of::<rkyv::Archived<Receipt>>(),
        size_of::<rkyv::Archived<CommandV10>>(),
        size_of::<rkyv::Archived<HeadWithGrowing>>(),
        size_of::<rkyv::Archived<GrowingFile>>(),
        size_of::<rkyv::Archived<CommandV13>>(),
        size_of::<rkyv::Archived<CommandV16>>(),
        size_of::<rkyv::Archived<HeadWithFloor>>(),
        size_of::<rkyv::Archived<AttemptRecord>>(),
        size_of::<rkyv::Archived<HeadWithClock>>(),
        size_of::<rkyv::Archived<DatedEntries>>(),
    ];
    assert_eq!(sizes, [56, 40, 40, 64, 40, 40, 88, 104, 104, 48, 112, 128, 72, 104, 136, 152, 32, 200, 24]);
}
