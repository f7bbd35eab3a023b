//! Unpacks the data of a release so that it looks as if the disk had never changed.
//!
//! Unpacked files have other inode numbers than the released build recorded. A node would refuse the root as a copy,
//! and would read every segment again. So this module writes the present numbers to the two kinds of files that have
//! them. Its layout is that of levels 1 to 8 (docs/internals/formats.md, 9 and 10).
//!
//! One number stays as it was, in the map of a partly landed segment. That map also names the boot of the machine. So a
//! node never trusts it after the machine has restarted, and does not trust it here either.

use std::fs;
use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use tempfile::TempDir;

use super::archive::{Inodes, unpack};
use support::ports;
use support::wait::NEVER;

/// Number of nodes in the largest scene.
const NODES_MAX: u8 = 5;

/// Scene on this disk. Its nodes have fixed addresses, so only one test on this machine may run it at a time.
pub struct Unpacked {
    dir: TempDir,
    _turn: TcpListener,
}

impl Unpacked {
    /// Unpacks a scene with present inode numbers. Waits until no other test uses its network 127.82.`network`.0.
    pub fn new(packed: &[u8], network: u8) -> Self {
        let (unpacked, inodes) = Self::copied(packed, network);
        rebind_all(unpacked.path(), &inodes);
        unpacked
    }

    /// Unpacks a scene with its old inode numbers, as in a copy.
    pub fn copied(packed: &[u8], network: u8) -> (Self, Inodes) {
        let own = SocketAddr::from(([127, 82, network, 100], 7400));
        let turn = take_turn(own);
        let nodes = 1..=network.min(NODES_MAX);
        nodes.for_each(|node| ports::until_free(SocketAddr::from(([127, 82, network, node], 7400))));
        let dir = tempfile::tempdir().expect("a folder");
        let inodes = unpack(packed, dir.path());
        (Self { dir, _turn: turn }, inodes)
    }

    pub fn path(&self) -> &Path {
        self.dir.path()
    }

    /// Returns a value that the released build has stored beside its data.
    pub fn noted(&self, name: &str) -> String {
        fs::read_to_string(self.path().join(name)).expect("noted")
    }
}

/// Waits until this test has an address. Many tests may be before it, and each of them detects its own hang.
fn take_turn(address: SocketAddr) -> TcpListener {
    let began = Instant::now();
    loop {
        match TcpListener::bind(address) {
            Ok(turn) => return turn,
            Err(error) => assert!(began.elapsed() < NEVER, "{address}: {error}"),
        }
        thread::sleep(Duration::from_millis(20));
    }
}

fn rebind_all(folder: &Path, inodes: &Inodes) {
    let entries = fs::read_dir(folder).expect("readable");
    for path in entries.map(|entry| entry.expect("readable").path()) {
        match path.file_name().and_then(|name| name.to_str()) {
            Some("identity") => rebind_identity(&path),
            Some("birth") => fs::remove_file(&path).expect("a node writes it again"),
            Some("inventory") => rebind_inventory(&path, inodes),
            _ if path.is_dir() => rebind_all(&path, inodes),
            _ => (),
        }
    }
}

fn rebind_identity(path: &PathBuf) {
    let inode = fs::metadata(path).expect("it exists").ino();
    let mut bytes = fs::read(path).expect("readable");
    assert_eq!((&bytes[..8], bytes.len()), (&b"RWYIDENT"[..], 68), "an identity");
    bytes[56..64].copy_from_slice(&inode.to_le_bytes());
    let checksum = crc32fast::hash(&bytes[..64]);
    bytes[64..].copy_from_slice(&checksum.to_le_bytes());
    fs::write(path, bytes).expect("written in place");
}

/// Records of kind 1 and 3 hold the device at offset 24 of their body and the inode at offset 32.
fn rebind_inventory(path: &PathBuf, inodes: &Inodes) {
    let device = fs::metadata(path).expect("it exists").dev();
    let device = u64::from(libc::major(device)) << 32 | u64::from(libc::minor(device));
    let mut bytes = fs::read(path).expect("readable");
    if bytes.is_empty() {
        return; // the node had recorded nothing yet
    }
    assert!(bytes.starts_with(b"RWINVENT\x02\0\0\0"), "an inventory of version 2");
    let mut rest = &mut bytes[16..];
    while !rest.is_empty() {
        let (head, behind) = rest.split_at_mut(8);
        let length = u32::from_le_bytes(head[..4].try_into().expect("four bytes"));
        let (body, behind) = behind.split_at_mut(usize::try_from(length).expect("a path is bounded"));
        if matches!(body[0], 1 | 3) {
            let old = u64::from_le_bytes(body[32..40].try_into().expect("eight bytes"));
            // If a later record replaces this one, its file may no longer exist.
            let inode = inodes.get(&old).copied().unwrap_or_default();
            body[24..32].copy_from_slice(&device.to_le_bytes());
            body[32..40].copy_from_slice(&inode.to_le_bytes());
        }
        let checksum = crc32fast::hash(&[&head[..4], &body[..]].concat());
        head[4..].copy_from_slice(&checksum.to_le_bytes());
        rest = behind;
    }
    fs::write(path, bytes).expect("written in place");
}
