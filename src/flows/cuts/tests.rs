//! Properties of records, trees, merges and links, over seeded values.

use std::collections::{BTreeMap, BTreeSet};

use super::capture::{MERGED_BYTES_MAX, MERGED_PIECES, merge};
use super::loss::{Former, Formers, RECENT};
use super::rules::Rules;
use crate::base::ids::{Nanos, NodeId};
use crate::base::wire::encode_value;
use crate::flows::cut_format::format::{
    Basis, Content, CutSummary, Entry, Head, Id, Keeping, Patterns, Piece, Record, Step,
};
use crate::flows::cut_format::tree::Tree;
use crate::flows::directory::loss::Loss;
use crate::state::manifest::SafePath;
use crate::store::segment::{CUTS_FOLDER, PRIVATE_FOLDER, is_cut_file, is_inside_link};

/// Pseudo-random number generator: splitmix64.
struct Chance(u64);

impl Chance {
    fn word(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let z = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    fn below(&mut self, bound: usize) -> usize {
        self.word() as usize % bound
    }

    /// Returns a number with any count of digits.
    fn number(&mut self) -> u64 {
        self.word() >> self.below(64)
    }

    fn path(&mut self, names: &[&str], depth_max: usize) -> String {
        Vec::from_iter((0..=self.below(depth_max)).map(|_| names[self.below(names.len())])).join("/")
    }

    fn id(&mut self) -> Id {
        Id { writer: self.number(), serial: self.word() }
    }

    fn head(&mut self, record: Id) -> Head {
        let time = i128::from(self.number()) - i128::from(self.number());
        Head { summary: CutSummary { number: self.number(), node: NodeId(self.number()), time }, record }
    }

    fn piece(&mut self) -> Piece {
        Piece { id: self.id(), bytes: self.number(), merges: [None, Some(0), Some(2)][self.below(3)] }
    }

    fn step(&mut self) -> Step {
        let content = match self.below(6) {
            0 | 1 => None,
            2 => Some(Content::Folder),
            3 => Some(Content::Link(self.path(&["a", "."], 2))),
            _ => Some(Content::File {
                lineage: self.id(),
                pieces: (0..self.below(4)).map(|_| self.piece()).collect(),
            }),
        };
        let mode = self.below(0o1000) as u32;
        let modified = self.word().cast_signed().into();
        let is_held = self.below(5) == 0;
        (self.path(&["a", "b", "é%"], 3), content.map(|content| Entry { content, mode, modified, is_held }))
    }
}

#[test]
fn a_head_has_one_name_and_the_names_sort_by_the_numbers() {
    for seed in 0..1000 {
        let mut chance = Chance(seed);
        let [one, other] = [chance.id(), chance.id()].map(|record| chance.head(record));
        let mut path = one.path();
        assert_eq!(Head::parse(&path), Some(one), "seed {seed}");
        assert!(SafePath::parse(&path).is_ok() && is_cut_file(&path), "seed {seed}");
        let keeping = Keeping::ALL[chance.below(3)];
        let kept = keeping.path(one, other.record);
        assert_eq!((Keeping::parse(&kept), Head::parse(&kept)), (Some((keeping, one)), None), "seed {seed}");
        assert!(SafePath::parse(&kept).is_ok() && Keeping::parse(&path).is_none(), "seed {seed}");
        assert!(one.summary.number >= other.summary.number || path < other.path(), "seed {seed}");
        path.insert(chance.below(path.len() + 1), ['0', '+', '-', 'A'][chance.below(4)]);
        assert_ne!(Head::parse(&path), Some(one), "seed {seed}: {path}");
    }
}

#[test]
fn a_piece_of_any_file_has_a_valid_name_and_a_whole_one_shows_the_path() {
    let long = "€".repeat(30);
    let mut whole = 0;
    for seed in 0..1000 {
        let mut chance = Chance(seed);
        let piece = chance.piece();
        let of = chance.path(&["a", "%2F", "%", "x~", &long, &long], 9);
        let path = piece.path(&of);
        let (folder, name) = path.rsplit_once('/').unwrap();
        assert!(
            folder == CUTS_FOLDER && name.len() <= 255 && SafePath::parse(&path).is_ok(),
            "seed {seed}: {path}"
        );
        if let Some(shown) = name.strip_prefix(&format!("{}.", piece.id)).unwrap().strip_suffix('~') {
            assert_eq!(
                (shown.replace("%2F", "/").replace("%25", "%"), piece.merges),
                (of, None),
                "seed {seed}"
            );
            whole += 1;
        }
    }
    assert!(whole > 100, "{whole} pieces were whole");
}

#[test]
fn a_chain_of_any_length_decodes_to_its_steps() {
    for (seed, count) in (0..40).zip([25_000].into_iter().chain(0..)) {
        let mut chance = Chance(seed);
        let steps = Vec::from_iter((0..count).map(|_| chance.step()));
        let mut basis = Basis::Empty(Patterns::default());
        let mut decoded = Vec::new();
        let chain = Record::chain(basis.clone(), steps.clone(), &mut || chance.id());
        assert!(if seed == 0 { chain.len() > 2 } else { chain.len() == 1 }, "seed {seed}");
        for (id, record) in chain {
            let record = Record::decode(&encode_value(&record)).unwrap();
            assert_eq!(record.basis, std::mem::replace(&mut basis, Basis::After(id)), "seed {seed}");
            decoded.extend(record.steps);
        }
        assert!(decoded == steps, "seed {seed}");
    }
}

#[test]
fn no_damaged_or_forged_record_leads_out_of_the_directory() {
    let link =
        |to: &str| Some(Entry { content: Content::Link(to.into()), mode: 0, modified: 0, is_held: false });
    let paths =
        ["", "/a", "../a", "a/../../b", CUTS_FOLDER, PRIVATE_FOLDER].map(|path| (path.to_owned(), None));
    let links = ["/", "../..", "b/.."].map(|to| ("a/b".to_owned(), link(to)));
    let forged = [&paths[..], &links[..]].concat();
    for seed in 0..2000 {
        let mut chance = Chance(seed);
        let mut record =
            Record { basis: Basis::After(chance.id()), steps: (0..3).map(|_| chance.step()).collect() };
        let mut bytes = encode_value(&record).to_vec();
        for _ in 0..=chance.below(8) {
            let at = chance.below(bytes.len());
            bytes[at] = [b'/', b'.', chance.word() as u8][chance.below(3)];
        }
        bytes.truncate(chance.below(8 * bytes.len()));
        for (path, _) in Record::decode(&bytes).into_iter().flat_map(|record| record.steps) {
            assert!(path.split('/').all(|name| !["", ".", ".."].contains(&name)), "seed {seed}: {path:?}");
        }
        record.steps.insert(chance.below(4), forged[chance.below(forged.len())].clone());
        assert!(Record::decode(&encode_value(&record)).is_err(), "seed {seed}: {record:?}");
    }
}

/// Lets a tree read back from a head to its own last record or to a base, and checks the paths that it reports.
fn follow(tree: &mut Tree, head: Head, stored: &BTreeMap<Id, Record>, seed: u64) {
    let mut records = Vec::new();
    let mut next = Some(head.record);
    let before = tree.entries.clone();
    while let Some(id) = next.filter(|id| tree.chain.last() != Some(id)) {
        next = if let Basis::After(earlier) = stored[&id].basis { Some(earlier) } else { None };
        records.insert(0, (id, stored[&id].clone()));
    }
    let changed = tree.advance(head, records);
    for path in before.keys().chain(tree.entries.keys()) {
        assert!(before.get(path) == tree.entries.get(path) || changed.contains(path), "seed {seed}: {path}");
    }
}

#[test]
fn a_tree_that_skips_cuts_equals_that_of_the_writer_and_chains_stay_short() {
    for seed in 0..10 {
        let mut chance = Chance(seed);
        let mut patterns = Patterns::default();
        let mut writer = Tree::default();
        let mut replica = Tree::default();
        let mut model = BTreeMap::new();
        let mut stored = BTreeMap::new();
        for _ in 0..200 {
            patterns.markers.extend((chance.below(150) == 0).then(|| "marker".to_owned()));
            let steps = BTreeMap::from_iter((0..chance.below(6)).map(|_| chance.step()));
            model.extend(steps.clone());
            let records = writer.next(&patterns, steps, Vec::new(), Vec::new(), &mut || chance.id());
            let head = chance.head(records.last().unwrap().0);
            stored.extend(records);
            follow(&mut writer, head, &stored, seed);
            stored.retain(|id, _| writer.chain.contains(id));
            assert!(stored.len() <= 70, "seed {seed}");
            if chance.below(10) > 0 {
                continue;
            }
            follow(&mut replica, head, &stored, seed);
            let entries =
                BTreeMap::from_iter(model.clone().into_iter().filter_map(|(path, one)| Some((path, one?))));
            let held =
                entries.iter().filter(|(_, one)| one.is_held).map(|(path, one)| (path.clone(), one.bytes()));
            let held = BTreeMap::from_iter(held);
            let bytes = entries.values().map(|one| u128::from(one.bytes())).sum::<u128>();
            let mut segments =
                BTreeSet::from_iter(stored.keys().map(|id| id.record_path()).chain([head.path()]));
            entries
                .iter()
                .for_each(|(of, entry)| segments.extend(entry.pieces().iter().map(|one| one.path(of))));
            for tree in [&writer, &replica] {
                assert_eq!(
                    (&tree.entries, &**tree.held.sizes(), tree.bytes),
                    (&entries, &held, bytes),
                    "seed {seed}"
                );
                assert_eq!((&tree.patterns, &tree.segments()), (&patterns, &segments), "seed {seed}");
            }
        }
    }
}

#[test]
fn merges_keep_the_bytes_of_a_log_in_few_pieces_and_send_each_byte_a_few_times() {
    for seed in 0..24 {
        let mut chance = Chance(seed);
        let mut pieces = Vec::new();
        let mut bytes = 0;
        let mut sent = 0;
        for count in 1..600_usize {
            let before = pieces.clone();
            let appended = 1 + chance.below(1 << seed) as u64;
            let mut new = Piece { id: chance.id(), bytes: appended, merges: Some(0) };
            merge(&mut pieces, &mut new);
            assert!(
                before.starts_with(&pieces) && new.bytes <= MERGED_BYTES_MAX.max(appended),
                "seed {seed}"
            );
            pieces.push(new);
            (bytes, sent) = (bytes + appended, sent + new.bytes);
            let levels = 1 + count.ilog(MERGED_PIECES);
            assert_eq!(pieces.iter().map(|piece| piece.bytes).sum::<u64>(), bytes, "seed {seed}");
            assert!(sent <= bytes * u64::from(levels), "seed {seed}");
            assert!(
                bytes > MERGED_BYTES_MAX || pieces.len() < MERGED_PIECES * levels as usize,
                "seed {seed}"
            );
        }
    }
}

/// Resolves a path as the kernel does, where every name but the links is a folder. Returns whether it leaves the tree.
fn leaves(links: &BTreeMap<String, String>, path: &str) -> bool {
    let mut at = Vec::new();
    let mut rest = Vec::from_iter(path.rsplit('/'));
    let mut followed = 0;
    while let Some(name) = rest.pop().filter(|_| followed < 40) {
        match name {
            "" | "." => {}
            ".." | CUTS_FOLDER | PRIVATE_FOLDER if at.is_empty() => return true,
            ".." => _ = at.pop(),
            _ => at.push(name),
        }
        if let Some(target) = links.get(&at.join("/")) {
            if target.starts_with('/') {
                return true;
            }
            at.pop();
            rest.extend(target.rsplit('/'));
            followed += 1;
        }
    }
    false
}

#[test]
fn no_chain_of_accepted_links_leaves_the_tree() {
    let mut upwards = 0;
    let mut leaving = 0;
    for seed in 0..2000 {
        let mut chance = Chance(seed);
        let parts = ["a", "b", "c", "..", "..", "..", ".", "", CUTS_FOLDER, PRIVATE_FOLDER];
        let mut links =
            BTreeMap::from_iter((0..12).map(|_| (chance.path(&parts[..3], 3), chance.path(&parts, 4))));
        leaving += links.keys().filter(|path| leaves(&links, path)).count();
        links.retain(|path, target| is_inside_link(path, target));
        upwards += links.values().filter(|target| target.starts_with("..")).count();
        assert!(!links.keys().any(|path| leaves(&links, path)), "seed {seed}: {links:?}");
    }
    assert!(
        upwards > 500 && leaving > 500,
        "{upwards} accepted links lead upwards, and {leaving} drawn ones out"
    );
}

#[test]
fn markers_land_by_their_numbers_and_after_data_and_logs() {
    let owned = |all: &[&str]| all.iter().map(|one| (*one).to_owned()).collect();
    let rules =
        Rules::new(Patterns { markers: owned(&["m/*"]), appended: owned(&["*.wal"]), ..Patterns::default() })
            .unwrap();
    let series: [&[&str]; 5] = [
        &["z", "9.wal", "10.wal", "m/9", "m/10"],
        &[
            "m/01.json",
            "m/01.crc",
            "m/01.checkpoint.parquet",
            "m/02.json",
            "m/01.02.compacted.json",
            "m/03.json",
        ],
        &["m/18446744073709551614.manifest", "m/18446744073709551613.manifest"],
        &["m/000000010000000000000009", "m/00000001000000000000000A", "m/000000010000000000000010"],
        &["m/segments_z", "m/segments_10"],
    ];
    for paths in series {
        assert!(paths.is_sorted_by_key(|path| rules.order(path)), "{paths:?}");
    }
}

#[test]
fn the_loss_of_each_recent_cut_is_that_of_its_own_files() {
    let mut chosen = 0;
    for seed in 0..30 {
        let mut chance = Chance(seed);
        let mut formers = Formers::default();
        let mut now = Nanos(0);
        let mut cuts = vec![BTreeMap::from_iter((0..60).map(|file| (format!("0-{file}"), 1000)))];
        for number in 1..150 {
            now = now.plus(Nanos(chance.below(RECENT.0 as usize / 10) as u64));
            let last = cuts.last().unwrap().clone();
            let lost = Vec::from_iter(
                last.iter().filter(|_| chance.below(40) == 0).map(|(path, bytes)| (path.as_str(), *bytes)),
            );
            let new = Vec::from_iter((0..chance.below(4)).map(|file| format!("{number}-{file}")));
            let mut next = last.clone();
            lost.iter().for_each(|(path, _)| _ = next.remove(*path));
            next.extend(new.iter().map(|path| (path.clone(), chance.below(2000) as u64)));
            let mut head = chance.head(Id::default());
            head.summary.number = number - 1;
            let former = Former {
                head,
                bytes: Loss::of(last.values().copied()).bytes,
                loss: Loss::default(),
                ended: now,
            };
            let after = (!lost.is_empty()).then(|| formers.after(former, &lost));
            for one in after.iter().flatten() {
                let own = cuts[one.head.summary.number as usize]
                    .iter()
                    .filter(|(path, _)| !next.contains_key(*path));
                assert_eq!(one.loss, Loss::of(own.map(|(_, bytes)| *bytes)), "seed {seed}, cut {number}");
            }
            for one in Formers::chosen(after.as_deref().unwrap_or_default()) {
                assert!(one.loss.bytes * 10 >= one.bytes && one.loss.files > 1, "seed {seed}");
                chosen += 1;
            }
            formers.note(number, now, after, new);
            cuts.push(next);
        }
    }
    assert!(chosen > 500, "{chosen} cuts were chosen");
}

#[test]
fn a_reader_of_records_knows_the_end_of_a_log_only_from_a_pair_of_steps() {
    for seed in 0..200 {
        let mut chance = Chance(seed);
        let mut tree = Tree::default();
        let patterns = Patterns::default();
        let mut log = || {
            let content = Content::File { lineage: chance.id(), pieces: vec![chance.piece()] };
            Some(Entry { content, mode: 0, modified: 0, is_held: false })
        };
        let partial = log();
        let whole = log();
        let earlier = log();
        let steps =
            |entry: &Option<Entry>| BTreeMap::from(["a", "b"].map(|path| (path.to_owned(), entry.clone())));
        let mut records = tree.next(&patterns, steps(&partial), Vec::new(), Vec::new(), &mut || chance.id());
        tree.advance(chance.head(records[0].0), records.clone());
        tree.is_broken = seed % 2 == 0;
        let ends = vec![("a".to_owned(), whole.clone()), ("b".to_owned(), None)];
        records.extend(tree.next(
            &patterns,
            steps(&None),
            vec![("c".to_owned(), earlier.clone())],
            ends,
            &mut || chance.id(),
        ));
        let mut replica = Tree::default();
        replica.advance(chance.head(records[1].0), records);
        let ended = Vec::from_iter(replica.ended.into_values());
        assert_eq!(ended, [whole, None, earlier][..if tree.is_broken { 3 } else { 2 }], "seed {seed}");
        assert!(replica.entries.is_empty() && replica.bytes == 0, "seed {seed}");
    }
}
