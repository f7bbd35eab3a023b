//! A storage engine with a log and tables: `cargo run --example minimal`.

use std::io::Write;

use ringway::{Batch, Engine, JournalFiles, JournalStep, LogRecord, NodeId, block_on};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let engine = Engine::builder()
        .cluster("5d2fc2f1b0e44a3c9a5e6b7081c2d3e4".parse()?) // all nodes share this id and the secret
        .secret(&ringway::admin::new_secret())
        .node(NodeId(1), "127.0.0.1:0".parse()?) // `.member(id, address)` names each other node
        .root(std::env::temp_dir().join("ringway-minimal"))
        .start()?;

    let mut journal = engine.journal("db").wait()?; // in a runtime, `.await` replaces `wait` and `block_on`
    let mut tables = JournalFiles::default();
    let mut rows = Vec::<LogRecord>::new();
    while let Some(step) = block_on(journal.next())? {
        match step {
            JournalStep::Files(files) => {
                rows.retain(|row| row.position > files.checkpoint());
                tables = files;
            }
            JournalStep::Record(row) => rows.push(row),
            JournalStep::Lead(writer) => {
                println!("tables: {}, rows after them: {}", tables.len(), rows.len());
                if let Some(last) = rows.last().map(|row| row.position) {
                    let mut table = writer.create();
                    rows.iter().try_for_each(|row| table.write_all(&row.bytes))?;
                    writer.commit(Batch::new().put(format!("{last}.sst"), &table).covers(last)).wait()?;
                }
                writer.append(b"a row").wait()?; // a majority has it on disk
                break;
            }
        }
    }
    Ok(())
}
