//! Objects as plain files, for a web server that takes no puts.

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;

use crate::Failure;
use crate::client::key;
use crate::content::{Content, PIECE_BYTES};
use crate::options::Options;

/// Writes each object below the working directory, at the path that a get asks for.
pub fn write(options: &Options) -> Result<(), Failure> {
    let content = Content::new(&options.prefix);
    let bucket = Path::new(&options.bucket);
    let mut buffer = vec![0; PIECE_BYTES];
    fs::create_dir_all(bucket.join(&options.prefix))?;
    for object in 0..options.objects {
        let mut file = File::create(bucket.join(key(&options.prefix, object)))?;
        for offset in (0..options.bytes).step_by(PIECE_BYTES) {
            let piece = &mut buffer[..PIECE_BYTES.min(options.bytes - offset)];
            content.fill(object, offset, piece);
            file.write_all(piece)?;
        }
    }
    Ok(())
}
