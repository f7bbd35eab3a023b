//! Metrics of the disk, of backups, of the clock, and of members that do not answer.

use super::family::{Family, Read, counter, gauge};

pub(super) const FAMILIES: &[Family] = &[
    gauge(
        "ringway_disk_free_bytes",
        "Space that is free for the node on the disk of its data root.",
        Read::Host(|host, out| host.disk.iter().for_each(|disk| out.put(&[], disk.free))),
    ),
    gauge(
        "ringway_disk_size_bytes",
        "Size of the disk of the data root.",
        Read::Host(|host, out| host.disk.iter().for_each(|disk| out.put(&[], disk.total))),
    ),
    gauge(
        "ringway_trash_files",
        "Files in the trash.",
        Read::Host(|host, out| out.put(&[], host.trash.files)),
    ),
    gauge(
        "ringway_trash_bytes",
        "Space of the files in the trash.",
        Read::Host(|host, out| out.put(&[], host.trash.bytes)),
    ),
    counter(
        "ringway_trash_dropped_early_total",
        "Files that the trash has dropped before their time, or could not take.",
        Read::Host(|host, out| out.put(&[], host.trash.dropped_early)),
    ),
    gauge(
        "ringway_backup_age_seconds",
        "Time since the last complete backup of all shards through this node; infinite without one.",
        Read::Host(|host, out| {
            out.put_exact(&[], host.backup_age.map_or(f64::INFINITY, |age| age.as_secs_f64()))
        }),
    ),
    gauge(
        "ringway_clock_timestamp_seconds",
        "Time of the host's clock, in seconds since 1970.",
        Read::Host(|host, out| out.put(&[], host.clock)),
    ),
    gauge(
        "ringway_member_silent_seconds",
        "Time for which a member has not answered this node; 0 if it answers.",
        Read::Host(|host, out| {
            for member in &host.heard {
                out.put(&[("member", &member.node)], if member.heard { 0 } else { member.seconds });
            }
        }),
    ),
];
