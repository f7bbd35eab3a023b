//! File systems on loop devices, and their power cuts.

use std::fs::{self, File};
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};

use support::binary::send_signal;
use support::wait::until;

use crate::host::{live, run, tool};
use crate::notes::now;

const IMAGE_BYTES: u64 = 512 << 20;
/// `FS_IOC_SHUTDOWN` and `FS_SHUTDOWN_FLAGS_NOLOGFLUSH` (kernel-notes/fsync-and-rename.md).
const SHUTDOWN: libc::Ioctl = libc::_IOR::<u32>(b'X' as u32, 125);
const NO_LOG_FLUSH: u32 = 2;

/// Kind of file system.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Format {
    Ext4,
    Ext4WithoutJournal,
    Xfs,
}

/// Mounted file system of one machine.
pub struct Disk {
    pub at: PathBuf,
    pub format: Format,
    image: PathBuf,
    /// Folder of the loop device in sysfs.
    device: PathBuf,
}

impl Disk {
    /// Creates and mounts an empty file system.
    pub fn new(dir: &Path, name: &str, format: Format) -> Self {
        let (at, image) = (live(dir).join(name), dir.join(format!("{name}.img")));
        fs::create_dir(&at).expect("a new folder");
        File::create(&image).and_then(|image| image.set_len(IMAGE_BYTES)).expect("an image");
        let make = match format {
            Format::Ext4 => "mkfs.ext4 -q -b 4096 -N 65536",
            // With checksums of groups, e2fsck can overwrite flushed files (kernel-notes/fsync-and-rename.md).
            Format::Ext4WithoutJournal => {
                "mkfs.ext4 -q -b 4096 -N 65536 -O ^has_journal,^metadata_csum,^uninit_bg"
            }
            Format::Xfs => "mkfs.xfs -q",
        };
        run(tool(make).arg(&image));
        let mut disk = Self { at, format, image, device: PathBuf::new() };
        disk.boot();
        disk
    }

    /// Mounts the file system, and gives its machine a new boot id.
    fn boot(&mut self) {
        run(tool("mount -o loop").args([&self.image, &self.at]));
        let device = fs::metadata(&self.at).expect("a mount point").dev();
        self.device = format!("/sys/dev/block/{}:{}", libc::major(device), libc::minor(device)).into();
        fs::write(self.at.with_extension("boot"), format!("{:032x}\n", now())).expect("a boot id");
    }

    /// Makes the names durable that the journal has in memory, as its timer or another program may do at any time.
    pub fn commit_journal(&self) {
        let path = self.at.join("other");
        fs::write(&path, now().to_string()).and_then(|()| File::open(&path)?.sync_all()).expect("a flush");
    }

    /// Erases the blocks of deleted folders, whose names e2fsck could bring back (kernel-notes/fsync-and-rename.md).
    pub fn erase_free_blocks(&self) {
        run(tool("fstrim").arg(&self.at));
    }

    /// Stops the file system at once. The page cache and the journal's unwritten part are lost.
    #[expect(unsafe_code, reason = "the standard library has no ioctl")]
    pub fn cut_power(&self) {
        let root = File::open(&self.at).expect("a mount point");
        // SAFETY: the call reads one `u32`, and the constant outlives it.
        let result = unsafe { libc::ioctl(root.as_raw_fd(), SHUTDOWN, &NO_LOG_FLUSH) };
        assert_eq!(
            result,
            0,
            "{} cannot be shut down: {}",
            self.at.display(),
            std::io::Error::last_os_error()
        );
    }

    /// Mounts the file system again after a power cut. Its processes must have ended.
    pub fn reboot(&mut self) {
        // Without a journal, unwritten metadata is in the cache of the block device, which the unmount would write.
        let copy = (self.format == Format::Ext4WithoutJournal).then(|| self.image.with_extension("cut"));
        if let Some(copy) = &copy {
            run(tool("cp --sparse=always").args([&self.image, copy]));
        }
        // A ring releases its files shortly after its process has died.
        until("the disk is unmounted", || {
            tool("umount").arg(&self.at).output().expect("umount").status.success()
        });
        let backing = || fs::read_to_string(self.device.join("loop/backing_file")).unwrap_or_default();
        until("the loop device is released", || Path::new(backing().trim_end()) != self.image);
        if let Some(copy) = &copy {
            fs::rename(copy, &self.image).expect("the copy");
            let log = File::options().create(true).append(true).open(self.image.with_extension("fsck"));
            let log = log.expect("a log");
            let mut check = tool("e2fsck -f -y");
            check.arg(&self.image).stderr(log.try_clone().expect("a descriptor")).stdout(log);
            let status = check.status().expect("e2fsck runs");
            assert!(matches!(status.code(), Some(0 | 1)), "e2fsck {}: {status}", self.image.display());
        }
        self.boot();
    }

    /// Returns the number of flushes that the device has done (the kernel's Documentation/block/stat.rst).
    pub fn flushes(&self) -> u64 {
        let stat = fs::read_to_string(self.device.join("stat")).expect("a block device");
        let flushes = stat.split_whitespace().nth(15).and_then(|field| field.parse().ok());
        flushes.expect("the kernel counts flushes, as Linux does since 5.5")
    }

    /// Returns a command whose arguments run with this machine's boot id. Ringway trusts unflushed data of its boot.
    pub fn command(&self) -> Command {
        let mut command = tool("unshare --mount --propagation slave sh -c");
        command.arg(r#"mount --bind "$0" /proc/sys/kernel/random/boot_id && exec "$@""#);
        command.arg(self.at.with_extension("boot"));
        command
    }
}

/// Stops a process, and waits until it has stopped or ended. A process must not see its disk fail in a power cut.
pub fn freeze(process: u32) {
    send_signal(process, libc::SIGSTOP);
    until("the process has stopped", || stat(process).starts_with(['T', 'Z']));
}

/// Returns the children of a stopped process.
pub fn children(parent: u32) -> Vec<u32> {
    let all = fs::read_dir("/proc").expect("it is mounted").flatten();
    let all = all.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    all.filter(|process| stat(*process).split(' ').nth(1) == Some(&parent.to_string())).collect()
}

/// Returns the fields of a process from its state on, or nothing if it has gone.
fn stat(process: u32) -> String {
    let stat = fs::read_to_string(format!("/proc/{process}/stat")).unwrap_or_default();
    stat.rsplit_once(") ").unwrap_or_default().1.to_owned()
}

/// Kills a process, and waits for its end.
pub fn kill(mut process: Child) {
    process.kill().and_then(|()| process.wait()).expect("a child");
}
