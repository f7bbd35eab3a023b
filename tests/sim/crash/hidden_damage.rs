//! Tests that a file is not believed again because the page cache has the content that the disk has lost.

use ringway::segment::{EngineName, Ownership, StoreOptions, healing, recovery};

use crate::crash::engine_files::{planted, register};
use crate::crash::held::reads_as;
use crate::crash::rig::{host, id, land, open_as, options, segment, store_on};
use crate::simulator::SimOptions;

#[test]
fn a_file_under_the_engines_name_becomes_the_pin_only_if_the_disk_has_its_content() {
    for is_rotten in [false, true] {
        let (mut sim, node, core, store) = store_on(31, SimOptions::default(), Ownership::Ours);
        let made = planted(&mut sim, node, 1, "a.seg");
        let (ours, name) = (store.clone(), made.want.path.clone());
        sim.block_on(&core, async move { register(&ours, 1, &name).await });
        let pinned = store.record(id(1)).expect("held").identity;
        {
            let disk = &mut sim.host(node).disk;
            disk.remove(&made.file());
            disk.plant_file(&made.file(), &made.bytes);
            // The cache keeps the good bytes.
            let inode = disk.absolute(made.file().as_bytes()).expect("just made");
            disk.content(inode).expect("a file").read(0, &mut [0; 5000], false).expect("sound");
            assert!(!is_rotten || disk.rot(&made.file(), 5, 4));
        }
        let ours = store.clone();
        let name = sim.block_on(&core, async move { healing::settle_engine_name(&ours, id(1), false).await });
        assert_eq!(matches!(name.expect("a sound disk"), EngineName::Changed(_)), is_rotten);
        assert_eq!(store.record(id(1)).expect("held").identity == pinned, is_rotten);
    }
}

#[test]
fn a_store_without_direct_io_does_not_believe_a_damaged_file_again_from_the_page_cache() {
    for is_rotten in [false, true] {
        let (mut sim, node) = host(23, SimOptions::default());
        let core = sim.core(node, 0);
        let (store, _) =
            open_as(&mut sim, &core, StoreOptions { direct: false, ..options(Ownership::Ours, 1) });
        let first = segment(1, "a.seg", 5000);
        let (ours, landed) = (store.clone(), first.clone());
        sim.block_on(&core, async move { land(&ours, &landed).await });
        assert!(!is_rotten || sim.host(node).disk.rot(&first.file(), 5, 4));
        let is_believed = sim.block_on(&core, async move {
            assert!(reads_as(&store, &first).await, "the cache hides the damage");
            healing::stage_damaged(&store, id(1)).await.expect("nothing is copied");
            recovery::recognise_suspect(&store, id(1)).await
        });
        assert_eq!(is_believed, Ok(!is_rotten));
    }
}
