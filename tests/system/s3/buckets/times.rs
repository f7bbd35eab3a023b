//! Tests that a typed time means one moment, or is refused.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::s3::store::Store;
use support::binary::{printed, refused, ringway, succeeded};

/// A restore to a time that a job had logged went to the beginning of that second, and deleted the job's key.
#[test]
fn a_restore_keeps_the_fraction_of_its_time_and_names_the_later_writes_of_that_second() {
    let store = Store::found(1, "1");
    store.done(1, "PUT /data", b"");
    let second = |time: SystemTime| time.duration_since(UNIX_EPOCH).expect("after 1970").as_secs();
    let logged = store.fleet.wait_some("two puts are within one second", |_| {
        store.done(1, "PUT /data/a", b"good");
        let logged = SystemTime::now();
        store.done(1, "PUT /data/a", b"bad");
        (second(SystemTime::now()) == second(logged)).then_some(logged)
    });
    let done = store.run(1, &format!("bucket restore data --yes --at {}", humantime::format_rfc3339(logged)));
    succeeded(&done);
    let next = humantime::format_rfc3339(UNIX_EPOCH + Duration::from_secs(second(logged) + 1));
    assert!(
        printed(&done).contains(&format!("1 key changed later within that second; `--at {next}`")),
        "{done:?}"
    );
    assert_eq!(store.done(1, "GET /data/a", b"").text(), "good");
}

/// A zone that did not load counted as UTC, and a time that occurs twice as its first occurrence.
#[test]
fn a_local_time_that_names_no_single_moment_is_refused() {
    let europe = "CET-1CEST,M3.5.0,M10.5.0/3";
    for (zone, time, cause) in [
        ("America/Chicgao", "2026-07-01 12:00", "cannot load the zone"),
        (europe, "2026-10-25 02:30", "occurs twice"),
        (europe, "2026-03-29 02:30", "does not occur"),
    ] {
        for command in [&["bucket", "restore", "data", "--at"][..], &["trash", "list", "--since"]] {
            refused(&ringway().env("TZ", zone).args(command).arg(time).output().expect("it runs"), 2, cause);
        }
    }
}
