//! Properties of a simulated world without planned faults.

use ringway::Nanos;

use super::rng::Chance;

/// Options of a world.
#[derive(Clone, Debug)]
pub struct SimOptions {
    /// Number of buffers in each core's slab.
    pub slab_buffers: u16,
    /// Size of each of these buffers in bytes.
    pub buffer_bytes: usize,
    /// Number of files that each core may keep open for wide batches.
    pub spare_descriptors: usize,
    /// Options of all disks.
    pub disk: DiskOptions,
    /// Options of the network.
    pub net: NetOptions,
    /// Longest time that locks, ports and descriptors outlive a killed process (liburing issue 1627).
    pub linger: Nanos,
    /// Most steps of a run. A run that takes more is considered stuck.
    pub steps_max: u64,
    /// Virtual time after which `block_on` gives up.
    pub patience: Nanos,
}

/// Options of a disk.
#[derive(Clone, Debug)]
pub struct DiskOptions {
    /// Capacity of the file system in bytes.
    pub capacity: u64,
    /// Whether O_DIRECT is supported.
    pub direct: bool,
    /// Whether cachestat(2) is supported.
    pub cachestat: bool,
    /// Whether FICLONE is supported.
    pub reflink: bool,
    /// Whether renameat2(2) supports RENAME_NOREPLACE and RENAME_EXCHANGE.
    pub rename_flags: bool,
    /// Whether an allocation needs free space for its whole range, also where the file has blocks, as on XFS.
    pub reserves_whole_ranges: bool,
    /// Whether the free space shows writes and removals only after a commit, which comes every 30 s, as on btrfs.
    pub shows_space_late: bool,
    /// Most hard links of one file.
    pub links_max: u32,
    /// Share of operations that complete at once.
    pub inline: Chance,
    /// Share of reads and writes that move fewer bytes than requested.
    pub short: Chance,
    /// Probability that the file system makes names durable by itself, at each change of names.
    pub commit: Chance,
    /// Whether a power cut may leave a rename between directories half durable. Both names then exist, never none.
    pub torn_renames: bool,
    /// Range of durations of an operation on names.
    pub name_time: (Nanos, Nanos),
    /// Range of durations of a read or write, without the time for its bytes.
    pub data_time: (Nanos, Nanos),
    /// Range of durations of a sync.
    pub sync_time: (Nanos, Nanos),
    /// Throughput in bytes per microsecond.
    pub rate: u64,
}

/// Options of the network.
#[derive(Clone, Debug)]
pub struct NetOptions {
    /// Range of one-way delays. The delay is drawn once for each pair of nodes.
    pub latency: (Nanos, Nanos),
    /// Range of additional delays, drawn for each segment.
    pub jitter: (Nanos, Nanos),
    /// Throughput of one direction between two nodes, in bytes per microsecond.
    pub rate: u64,
    /// Range of window sizes: bytes that one side may have under way. The window is drawn for each connection.
    pub window: (usize, usize),
    /// Size of the largest segment in bytes.
    pub segment_bytes_max: usize,
    /// Probability that a segment is lost and sent again. To a program TCP shows this as delay.
    pub loss: Chance,
    /// Probability that one byte of a segment is changed and passes the checksums.
    pub corruption: Chance,
    /// Range of delays of a lost segment, and of the first attempt after a partition.
    pub retransmission: (Nanos, Nanos),
    /// Range of times from a zero-copy send's delivery to its notification.
    pub notice: (Nanos, Nanos),
    /// Whether zero-copy sends are supported.
    pub zero_copy: bool,
    /// Probability that a killed process's connection ends with a reset. A connection with unread bytes always does;
    /// the others end in good order.
    pub kill_resets: Chance,
}

impl SimOptions {
    /// Returns a world whose cores have few small buffers, for tests that make many worlds.
    #[must_use]
    pub fn small() -> Self {
        Self { slab_buffers: 4, buffer_bytes: 64 * 1024, ..Self::default() }
    }
}

const fn micros(low: u64, high: u64) -> (Nanos, Nanos) {
    (Nanos(low * 1000), Nanos(high * 1000))
}

impl Default for SimOptions {
    fn default() -> Self {
        Self {
            slab_buffers: 8,
            buffer_bytes: ringway::limits::CHUNK_BYTES,
            spare_descriptors: 4,
            disk: DiskOptions::default(),
            net: NetOptions::default(),
            linger: Nanos::from_millis(3),
            steps_max: 50_000_000,
            patience: Nanos::from_secs(3600),
        }
    }
}

impl Default for DiskOptions {
    fn default() -> Self {
        Self {
            capacity: 1 << 40,
            direct: true,
            cachestat: true,
            reflink: false,
            rename_flags: true,
            reserves_whole_ranges: false,
            shows_space_late: false,
            links_max: 1000,
            inline: Chance::percent(15),
            short: Chance::percent(2),
            commit: Chance::percent(5),
            torn_renames: true,
            name_time: micros(5, 60),
            data_time: micros(15, 120),
            sync_time: micros(80, 900),
            rate: 2000,
        }
    }
}

impl Default for NetOptions {
    fn default() -> Self {
        Self {
            latency: micros(40, 400),
            jitter: micros(0, 40),
            rate: 1200,
            window: (16 * 1024, 1024 * 1024),
            segment_bytes_max: 64 * 1024,
            loss: Chance(200),
            corruption: Chance::NEVER,
            retransmission: micros(1_000, 400_000),
            notice: micros(0, 2_000),
            zero_copy: true,
            kill_resets: Chance::percent(75),
        }
    }
}
