//! The kernel's table of the mounts that this process sees.

use std::collections::HashMap;
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;
use std::{fs, io};

use encoding_rs::mem::{decode_latin1, encode_latin1_lossy};
use procfs_core::FromBufRead;
use procfs_core::process::MountInfos;

/// Path of the table. The kernel marks an open descriptor of it when the table changes.
pub(crate) const TABLE: &str = "/proc/self/mountinfo";

/// Line of the table.
#[derive(PartialEq, Eq, Debug)]
pub(crate) struct Mount {
    id: i32,
    /// Major and minor number of the device.
    pub(crate) device: String,
    source: Option<String>,
    /// Options of the file system.
    options: HashMap<String, Option<String>>,
    /// Folder of the file system that is mounted.
    pub(crate) folder: PathBuf,
    pub(crate) point: PathBuf,
}

impl Mount {
    /// Returns the id that tells the subvolumes of btrfs apart, which share one device.
    pub(crate) fn subvolume(&self) -> Option<&str> {
        self.options.get("subvolid")?.as_deref()
    }
}

/// Returns all mounts.
pub(crate) fn read() -> io::Result<Vec<Mount>> {
    parse(&fs::read(TABLE)?)
}

/// Returns the mounts of a table.
pub(crate) fn parse(table: &[u8]) -> io::Result<Vec<Mount>> {
    // Paths are any bytes, and the parser wants text. Latin-1 has one character for each byte.
    let lines = MountInfos::from_buf_read(decode_latin1(table).as_bytes()).map_err(io::Error::other)?;
    let path = |field: &str| unescape(&encode_latin1_lossy(field));
    let mounts = lines.into_iter().map(|line| Mount {
        id: line.mnt_id,
        folder: path(&line.root),
        point: path(&line.mount_point.to_string_lossy()),
        device: line.majmin,
        source: line.mount_source,
        options: line.super_options,
    });
    Ok(mounts.collect())
}

/// Returns a path of this table or of /etc/fstab, where a blank is `\040`.
pub(crate) fn unescape(mut field: &[u8]) -> PathBuf {
    let mut path = Vec::new();
    loop {
        match field {
            [b'\\', high @ b'0'..=b'3', middle @ b'0'..=b'7', low @ b'0'..=b'7', rest @ ..] => {
                path.push(((high - b'0') << 6) | ((middle - b'0') << 3) | (low - b'0'));
                field = rest;
            }
            [byte, rest @ ..] => {
                path.push(*byte);
                field = rest;
            }
            [] => return OsString::from_vec(path).into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::ffi::OsStrExt;

    use super::*;

    /// One mount point that was not UTF-8 hid all mounts from `pull`.
    #[test]
    fn paths_come_out_with_their_own_bytes() {
        let cases: [(&[u8], &[u8]); 3] = [
            (br"/a\040b\011c\012d\134040", b"/a b\tc\nd\\040"),
            (b"/caf\xe9\x85\xa0", b"/caf\xe9\x85\xa0"),
            ("/café".as_bytes(), "/café".as_bytes()),
        ];
        for (field, path) in cases {
            let line =
                [b"36 35 0:31 ", field, b" ", field, b" rw shared:1 - btrfs  rw,subvolid=256\n"].concat();
            let mount = parse(&line).expect("a table").pop().expect("a line");
            assert_eq!([&mount.folder, &mount.point].map(|found| found.as_os_str().as_bytes()), [path; 2]);
            assert_eq!((&*mount.device, mount.subvolume()), ("0:31", Some("256")));
        }
    }

    #[test]
    fn the_table_of_this_host_has_proc() {
        assert!(read().expect("a table").iter().any(|mount| mount.point.as_os_str() == "/proc"));
    }
}
