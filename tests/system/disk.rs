//! Mounts small disks for a test: an ext4 file system in a file, or a tmpfs.

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use support::binary::{flip_bit, succeeds};

/// Mounted file system that is removed with its test.
pub struct Disk {
    at: PathBuf,
    image: Option<tempfile::TempPath>,
}

impl Disk {
    /// Mounts an empty disk of `mib` MiB at `at`. Returns `None` and prints a line if this machine does not allow it.
    pub fn mount(at: &Path, mib: u64) -> Option<Self> {
        Self::mount_from(Path::new(env!("CARGO_TARGET_TMPDIR")), at, mib)
    }

    /// Mounts a disk as `mount` does, whose sparse image is in the folder `below`.
    pub fn mount_from(below: &Path, at: &Path, mib: u64) -> Option<Self> {
        // Without a journal and a reserve, the test can use nearly the whole disk.
        Self::ext4(below, at, mib, "^has_journal", "loop")
    }

    /// Mounts a disk as `mount` does, which accepts O_DIRECT and reads through the page cache all the same.
    pub fn with_journalled_data(at: &Path, mib: u64) -> Option<Self> {
        Self::ext4(Path::new(env!("CARGO_TARGET_TMPDIR")), at, mib, "has_journal", "loop,data=journal")
    }

    fn ext4(below: &Path, at: &Path, mib: u64, features: &str, mounted: &str) -> Option<Self> {
        fs::create_dir_all(at).expect("made");
        let Ok(image) = tempfile::NamedTempFile::new_in(below) else {
            support::skip("the right to write to the target folder, for a small disk");
            return None;
        };
        let image = image.into_temp_path();
        File::options().write(true).open(&image).and_then(|file| file.set_len(mib << 20)).expect("sparse");
        let options = ["-q", "-F", "-m", "0", "-O", features];
        let made = succeeds(Command::new("mkfs.ext4").args(options).arg(&image));
        let is_mounted = made && succeeds(Command::new("mount").args(["-o", mounted]).arg(&image).arg(at));
        Self::or_skip(is_mounted, at, Some(image), "mkfs.ext4 and mount -o loop, for a small disk")
    }

    /// Mounts an empty XFS, whose folders can have projects, at `at`. Returns `None` as `mount` does.
    pub fn with_projects(at: &Path) -> Option<Self> {
        Self::made_by("mkfs.xfs", at, 300, "mkfs.xfs and mount -o loop, for a disk with projects")
    }

    /// Mounts an empty btrfs at `at`. Returns `None` as `mount` does.
    pub fn copying_on_write(at: &Path) -> Option<Self> {
        Self::made_by("mkfs.btrfs", at, 300, "mkfs.btrfs and mount -o loop, for a disk that copies on write")
    }

    /// Mounts an empty `ext4`, `xfs` or `btrfs` of `mib` MiB at `at`. Returns `None` as `mount` does.
    pub fn of_kind(kind: &str, at: &Path, mib: u64) -> Option<Self> {
        if kind == "ext4" {
            return Self::ext4(&std::env::temp_dir(), at, mib, "has_journal", "loop");
        }
        Self::made_by(
            &format!("mkfs.{kind}"),
            at,
            mib,
            &format!("mkfs.{kind} and mount -o loop, for a small disk"),
        )
    }

    fn made_by(mkfs: &str, at: &Path, mib: u64, lacks: &str) -> Option<Self> {
        fs::create_dir_all(at).expect("made");
        let image = tempfile::NamedTempFile::new().expect("made");
        image.as_file().set_len(mib << 20).expect("sparse");
        let image = image.into_temp_path();
        let made = succeeds(Command::new(mkfs).args(["-q", "-f"]).arg(&image));
        let is_mounted = made && succeeds(Command::new("mount").args(["-o", "loop"]).arg(&image).arg(at));
        Self::or_skip(is_mounted, at, Some(image), lacks)
    }

    /// Mounts an empty disk in memory at `at`, with `kib` KiB and at most `names` files. Returns `None` as `mount`
    /// does.
    pub fn in_memory(at: &Path, kib: u64, names: u64) -> Option<Self> {
        fs::create_dir_all(at).expect("made");
        let options = format!("size={kib}k,nr_inodes={names}");
        let is_mounted =
            succeeds(Command::new("mount").args(["-t", "tmpfs", "-o", &options, "tmpfs"]).arg(at));
        Self::or_skip(is_mounted, at, None, "mount -t tmpfs, for a small disk")
    }

    /// Mounts an empty disk in memory at `at` whose files cannot be opened with O_DIRECT. A tmpfs would accept it.
    /// Returns `None` as `mount` does.
    pub fn without_direct(at: &Path) -> Option<Self> {
        fs::create_dir_all(at).expect("made");
        let is_mounted = succeeds(Command::new("mount").args(["-t", "ramfs", "ramfs"]).arg(at));
        Self::or_skip(is_mounted, at, None, "mount -t ramfs, for a disk without O_DIRECT")
    }

    /// Mounts an overlayfs at `at`, whose layers are below `layers`. Returns `None` as `mount` does.
    pub fn overlay(at: &Path, layers: &Path, more_options: &str) -> Option<Self> {
        let [lower, upper, work] = ["lowerdir", "upperdir", "workdir"].map(|name| {
            fs::create_dir_all(layers.join(name)).expect("made");
            format!("{name}={}", layers.join(name).display())
        });
        let options = format!("{lower},{upper},{work}{more_options}");
        let is_mounted =
            succeeds(Command::new("mount").args(["-t", "overlay", "-o", &options, "overlay"]).arg(at));
        Self::or_skip(is_mounted, at, None, "mount -t overlay")
    }

    /// Mounts the directory `from` at `at` through FUSE. Returns `None` as `mount` does.
    pub fn through_fuse(at: &Path, from: &Path) -> Option<Self> {
        fs::create_dir_all(from).expect("made");
        let is_mounted = succeeds(Command::new("bindfs").args([from, at]));
        Self::or_skip(is_mounted, at, None, "bindfs, for a FUSE file system")
    }

    /// Mounts the directory `from` at `at` too. Returns `None` as `mount` does.
    pub fn bind(at: &Path, from: &Path) -> Option<Self> {
        let is_mounted = succeeds(Command::new("mount").arg("--bind").args([from, at]));
        Self::or_skip(is_mounted, at, None, "mount --bind")
    }

    /// Returns the disk at `at` if it is mounted, and otherwise names what the machine lacks.
    fn or_skip(is_mounted: bool, at: &Path, image: Option<tempfile::TempPath>, lacks: &str) -> Option<Self> {
        if !is_mounted {
            support::skip(lacks);
        }
        is_mounted.then(|| Self { at: at.to_owned(), image })
    }

    /// Uses all space except `mib` MiB.
    pub fn fill_but(&self, mib: u64) {
        let free = self.free_mib();
        assert!(free > mib, "{free} MiB are free");
        let filler = self.filler();
        let length = format!("{}M", free - mib);
        assert!(succeeds(Command::new("fallocate").args(["-l", &length]).arg(&filler)), "fallocate {length}");
    }

    /// Uses all space.
    pub fn fill_to_the_last_block(&self) {
        let mut filler = File::create(self.filler()).expect("made");
        while filler.write_all(&[1; 4096]).is_ok() {}
    }

    /// Takes every block that is or becomes free, as a writer that retries does, until the work is done.
    pub fn while_full<T>(&self, work: impl FnOnce() -> T) -> T {
        let (mut filler, (running, ended)) =
            (File::create(self.filler()).expect("made"), mpsc::channel::<()>());
        let mut take_all = move || while filler.write_all(&[1; 4096]).is_ok() {};
        take_all();
        thread::scope(|scope| {
            scope.spawn(move || {
                while ended.recv_timeout(Duration::from_millis(1)) == Err(RecvTimeoutError::Timeout) {
                    take_all();
                }
            });
            let _until_done = running;
            work()
        })
    }

    /// Frees the space that the other methods have used. A removal alone would not do: a process that another test is
    /// starting may still have the file open.
    pub fn make_room(&self) {
        File::create(self.filler()).expect("it is emptied");
        fs::remove_file(self.filler()).expect("it was filled");
    }

    fn filler(&self) -> PathBuf {
        self.at.join("filler")
    }

    pub fn free_mib(&self) -> u64 {
        let output = Command::new("df").args(["--output=avail", "-B1M"]).arg(&self.at).output().expect("df");
        let text = String::from_utf8_lossy(&output.stdout);
        text.lines().nth(1).and_then(|line| line.trim().parse().ok()).unwrap_or_else(|| panic!("df: {text}"))
    }

    /// Changes a byte of a file on the disk, while the page cache keeps the right one. The file's first bytes have to
    /// be those of no other file.
    #[track_caller]
    pub fn spoil_beneath_cache(&self, path: &Path) {
        // A freeze also writes the journal's blocks to their places.
        for option in ["--freeze", "--unfreeze"] {
            assert!(succeeds(Command::new("fsfreeze").arg(option).arg(&self.at)), "fsfreeze {option}");
        }
        let cached = fs::read(path).expect("there");
        let image = self.image.as_ref().expect("the disk is in a file");
        let blocks = fs::read(image).expect("there");
        for (at, _) in
            (0..).step_by(1024).zip(blocks.chunks(1024)).filter(|(_, one)| one[..64] == cached[..64])
        {
            flip_bit(image, at + 7);
        }
        assert!(fs::read(path).expect("there") == cached);
    }

    /// Makes the disk read-only.
    pub fn read_only(&self) {
        assert!(succeeds(Command::new("mount").args(["-o", "remount,ro"]).arg(&self.at)), "remount");
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        // A ring releases its files shortly after its process has died.
        for _ in 0..100 {
            if succeeds(Command::new("umount").arg(&self.at)) {
                return;
            }
            thread::sleep(Duration::from_millis(50));
        }
        succeeds(Command::new("umount").arg("-l").arg(&self.at));
    }
}
