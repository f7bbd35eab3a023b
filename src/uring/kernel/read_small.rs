//! Opens and reads a small file in one job of a helper thread, so that a busy core makes none of these calls.

use std::ffi::CStr;
use std::io::IoSliceMut;

use rustix::io::{ReadWriteFlags, preadv2};

use crate::uring::errno::Errno;
use crate::uring::op::{FileKind, OpenOptions, SmallRead};

use super::call::{borrowed, errno, open};
use super::finish::stat;
use super::{page_cache, sys};

pub(super) fn read_small(dir: i32, path: &CStr, most: u64) -> Result<(i32, Box<SmallRead>), Errno> {
    let file = open(dir, path, OpenOptions::default(), 0)?;
    read(file, most).map(|read| (file, Box::new(read))).inspect_err(|_| sys::close(file))
}

fn read(file: i32, most: u64) -> Result<SmallRead, Errno> {
    let before = stat(&sys::facts(file)?);
    if before.kind != FileKind::Regular || !(1..=most).contains(&before.bytes) {
        return Err(Errno::INVALID);
    }
    // Content outside of the page cache is left to the ring. A read would make it look like written content.
    let was_written = page_cache::unwritten(file)? == 0;
    let mut content = vec![0; before.bytes as usize];
    let count = preadv2(borrowed(file), &mut [IoSliceMut::new(&mut content)], 0, ReadWriteFlags::NOWAIT);
    if count.map_err(errno)? < content.len() || stat(&sys::facts(file)?) != before {
        return Err(Errno::AGAIN);
    }
    Ok(SmallRead { stat: before, content, was_written })
}
