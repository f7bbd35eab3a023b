//! Bytes of a batch, in the oldest format that can express it.

use crate::manifest::{
    Batch, BatchName, Command, CommandV3, CommandV7, CommandV9, CommandV10, CommandV13, InlineFile,
};
use crate::raft::CommandFormat;
use crate::types::condition::Condition;
use crate::wire::ValueBytes;

/// Returns the bytes and the format of a batch, and gives the batch and its files back. `seal` is the epoch
/// of the writer whose growing file the batch registers. `is_v13` asks for the rules of objects.
pub(super) fn encode(
    batch: Batch,
    conditions: &[Condition],
    files: Vec<InlineFile>,
    name: Option<BatchName>,
    seal: Option<u64>,
    is_v13: bool,
) -> (ValueBytes, CommandFormat, Batch, Vec<InlineFile>) {
    if let Some(epoch) = seal {
        return (CommandV10::Seal { epoch, batch: batch.clone() }.encode(), CommandFormat::V10, batch, files);
    }
    let conditions: Vec<_> = conditions.iter().cloned().map(Into::into).collect();
    if is_v13 {
        let format = if files.is_empty() { CommandFormat::V13 } else { CommandFormat::V13Inline };
        let whole = CommandV13::Batch { name, command: CommandV7 { conditions, batch, files } };
        let bytes = whole.encode();
        let CommandV13::Batch { command, .. } = whole else { unreachable!("it was made as one") };
        return (bytes, format, command.batch, command.files);
    }
    if let Some(name) = name {
        let format = if files.is_empty() { CommandFormat::V9 } else { CommandFormat::V9Inline };
        let named = CommandV9 { name, command: CommandV7 { conditions, batch, files } };
        let bytes = named.encode();
        return (bytes, format, named.command.batch, named.command.files);
    }
    if !files.is_empty() {
        let command = CommandV7 { conditions, batch, files };
        let bytes = command.encode();
        return (bytes, CommandFormat::V7, command.batch, command.files);
    }
    if conditions.is_empty() {
        let command = Command::Batch(batch);
        let bytes = command.encode();
        let Command::Batch(batch) = command else { unreachable!("it was made as one") };
        return (bytes, CommandFormat::V1, batch, files);
    }
    let command = CommandV3::Conditional { conditions, batch };
    let bytes = command.encode();
    let CommandV3::Conditional { batch, .. } = command else { unreachable!("it was made as one") };
    (bytes, CommandFormat::V3, batch, files)
}
