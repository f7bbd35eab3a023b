//! Tests that a promised past refuses its own bucket, and that any other past gives way.

use crate::cluster::fleet::{Fleet, loopback};
use crate::disk::Disk;
use crate::processes::Place;
use crate::s3::buckets::calls::moment;
use crate::s3::store::Store;
use support::binary::{both_outputs, content};

const MIB: usize = 1 << 20;

/// Returns three nodes on disks of 128 MiB, with the buckets `busy` and `other`.
fn on_small_disks(place: &Place) -> Option<(Vec<Disk>, Store)> {
    let disks = (1..=3).map(|node| Disk::mount(&place.root.join(format!("node-{node}")), 128));
    let disks = disks.collect::<Option<Vec<_>>>()?;
    let mut store = Store::prepare(Fleet::new(&place.root, &loopback(3)), "1");
    store.fleet.numbers().for_each(|node| store.fleet.use_default_trash(node));
    store.fleet.found();
    store.told(1, "bucket create busy");
    store.told(1, "bucket create other");
    Some((disks, store))
}

fn verdict(store: &Store) -> String {
    both_outputs(&store.run(1, "cluster --check"))
}

/// Versions within `--keep` went when the disks were full, and the puts of all buckets failed meanwhile.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_promised_past_refuses_its_own_bucket_and_stays() {
    let place = Place::new();
    let Some((_disks, store)) = on_small_disks(&place) else { return };
    store.told(1, "bucket set busy --keep 7d");
    store.put(1, "busy/state", 0, 2 * MIB);
    let at = moment();
    let put = |seed| store.request(2, "PUT /busy/state").send(&content(seed, 2 * MIB));
    let refusal = (1..100).map(put).find(|reply| reply.status != 200).expect("the disks are smaller");
    assert!(refusal.status == 507 && refusal.text().contains("--keep"), "{}", refusal.text());
    store.fleet.wait("the verdict names the bucket", |_| verdict(&store).contains("busy takes no puts"));
    store.put(2, "other/key", 1, 3 * MIB);
    store.done(1, "DELETE /busy/state", b"");
    store.told(1, &format!("bucket restore busy --at {at}"));
    assert!(store.done(3, "GET /busy/state", b"").body == content(0, 2 * MIB));

    store.told(1, "bucket set busy --keep off --yes");
    store.put(1, "busy/state", 100, 20 * MIB);
    store.fleet.wait("the verdict is healthy", |_| verdict(&store).starts_with("healthy"));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_no_put_is_refused_for_a_past_without_a_promise() {
    let place = Place::new();
    let Some((disks, store)) = on_small_disks(&place) else { return };
    (0..100).for_each(|seed| store.put(1 + seed % 3, "busy/state", seed, 4 * MIB));
    store.fleet.wait("the verdict tells of the loss", |_| verdict(&store).contains("has lost versions"));
    // Live keys fill the disks. The room of a deleted one then serves the next put.
    let is_taken = |key: &u64| {
        store.request(1, &format!("PUT /other/{key}")).send(&content(*key, 4 * MIB)).status == 200
    };
    let keys = (200..300).take_while(is_taken).count() as u64;
    assert!(disks.iter().all(|disk| disk.free_mib() < 12), "{keys} keys");
    for key in 200..203 {
        store.done(1, &format!("DELETE /other/{key}"), b"");
        store.put(1, &format!("other/new-{key}"), key + 100, 3 * MIB);
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_promised_past_counts_toward_the_quota_once_for_each_content() {
    let store = Store::found(1, "1");
    store.told(1, "bucket create busy");
    store.told(1, "bucket set busy --keep 7d --quota 1MiB");
    (0..10).for_each(|_| store.put(1, "busy/same", 1, 200_000));
    (2..6).for_each(|seed| store.put(1, "busy/changing", seed, 150_000));
    store.put(1, "busy/changing", 7, 60_000);
    store.fleet.wait("the verdict has a notice", |_| verdict(&store).contains("busy will soon take no puts"));
    // The keys alone take a quarter of it.
    let shown = support::binary::printed(&store.run(1, "bucket list busy"));
    assert!(shown.contains("quota:         8") && shown.contains("% of 1.00 MiB"), "{shown}");
    let refusal = store.request(1, "PUT /busy/changing").send(&content(6, 200_000));
    assert!(
        refusal.error() == "403 QuotaExceeded" && refusal.text().contains("--keep"),
        "{}",
        refusal.text()
    );
    store.fleet.wait("the verdict names the bucket", |_| verdict(&store).contains("busy takes no puts"));
    store.told(1, "bucket forget busy --yes");
    store.fleet.wait("the verdict is healthy", |_| verdict(&store).starts_with("healthy"));
    store.put(1, "busy/changing", 6, 200_000);
}
