//! Tests of the configuration file.

use std::path::PathBuf;
use std::{env, fs};

use super::file::FileError;
use super::load::{Loaded, load};
use crate::base::config::Spread;
use crate::base::ids::NodeId;

fn load_text(change: impl Fn(&str) -> String) -> Result<Loaded, FileError> {
    let dir = tempfile::tempdir().expect("a directory");
    let text = "cluster = \"000102030405060708090a0b0c0d0e0f\"\nnode = 1\nroot = \"data\"\n\
        listen = \"127.0.0.1:7001\"\nsecret_file = \"secret\"\nshards = 2\n\
        [members]\n1 = \"127.0.0.1:7001\"\n2 = \"127.0.0.1:7002\"\n";
    let path = dir.path().join("node.toml");
    fs::write(&path, change(text)).expect("written");
    load(&path)
}

#[test]
fn a_plain_file_loads_and_paths_are_relative_to_it() {
    let loaded = load_text(str::to_owned).expect("it is right");
    assert!(loaded.node.root.is_absolute() && loaded.node.root.ends_with("data"));
    assert_eq!(loaded.node.members.len(), 2);
    assert_eq!(loaded.node.transfer.congestion, Some("auto"));
}

#[test]
fn a_root_that_must_exist_is_not_created() {
    let dir = tempfile::tempdir().expect("a directory");
    let root = dir.path().join("data");
    let load = || {
        let root = root.display();
        load_text(|text| {
            text.replace("root = \"data\"", &format!("root = \"{root}\"\nroot_must_exist = true"))
        })
    };
    let error = load().expect_err("there is none").to_string();
    assert!(error.contains("is its disk mounted"), "{error}");
    fs::create_dir(&root).expect("made");
    assert!(load().is_err(), "an empty directory is no root");
    fs::write(root.join("identity"), "").expect("written");
    load().expect("there is one");
}

#[test]
fn an_admin_endpoint_beyond_this_machine_has_to_be_asked_for_by_name() {
    let with = |lines: &str| load_text(|text| format!("{lines}\n{text}"));
    for address in ["127.0.0.1:7500", "[::1]:7500"] {
        with(&format!("admin = \"{address}\"")).expect("loopback");
    }
    for address in ["0.0.0.0:7500", "10.0.0.1:7500", "[::]:7500"] {
        let line = format!("admin = \"{address}\"");
        let error = with(&line).expect_err("beyond this machine");
        assert!(error.to_string().contains("admin_beyond_loopback = true"), "{error}");
        with(&format!("{line}\nadmin_beyond_loopback = true")).expect("asked for");
    }
}

#[test]
fn a_previous_secret_may_be_configured() {
    assert_eq!(load_text(str::to_owned).expect("it is right").previous_secret_file, None);
    let loaded = load_text(|text| format!("previous_secret_file = \"old\"\n{text}")).expect("it is right");
    let now = loaded.secret_file;
    let before = loaded.previous_secret_file.expect("it is named");
    assert_eq!((now.parent(), before.file_name()), (before.parent(), Some("old".as_ref())));
}

#[test]
fn a_digest_kernel_is_forced_by_name() {
    let loaded = load_text(|text| format!("{text}[digest]\nkernel = \"ring\"\n")).expect("it is right");
    assert_eq!(loaded.node.digest.kernel, Some("ring"));
}

#[test]
fn fetching_from_several_nodes_is_chosen_by_name() {
    let with = |word: &str| load_text(|text| format!("{text}[transfer]\nspread = \"{word}\"\n"));
    assert_eq!(with("always").expect("it is right").node.transfer.spread, Spread::Always);
    assert_eq!(with("never").expect("it is right").node.transfer.spread, Spread::Never);
    let error = with("sometimes").expect_err("no such word");
    assert!(error.to_string().contains("auto, always or never"), "{error}");
}

#[test]
fn rate_limits_are_bytes_per_second_and_an_invalid_one_names_its_key() {
    let with = |line: &str| load_text(|text| format!("{text}[transfer]\n{line}\n"));
    let loaded = with("serve_bytes_per_second = 50_000_000\nlive_share = 60").expect("it is right");
    let rates = loaded.node.transfer.rates;
    assert_eq!((rates.serve, rates.receive, rates.shares.live), (Some(50_000_000), None, 60));
    for (line, word) in [
        ("serve_bytes_per_second = 0", "serve_bytes_per_second"),
        ("shard_receive_bytes_per_second = 1000", "shard_receive_bytes_per_second"),
        ("receive_bytes_per_second = -1", "receive_bytes_per_second"),
        ("catch_up_share = 31", "catch_up_share"),
        ("live_share = 0", "live_share"),
    ] {
        let error = with(line).expect_err(line).to_string();
        assert!(error.contains(word), "{error}");
    }
}

#[test]
fn a_misspelt_key_is_refused_by_name() {
    let error = load_text(|text| text.replace("shards", "shard")).expect_err("unknown key");
    assert!(error.to_string().contains("shard"), "{error}");
}

/// The shell blocks of the page run in `system::guides`.
#[test]
fn the_page_of_engines_shows_patterns_that_load() {
    let (_, rest) = include_str!("../../../docs/engines.md").split_once("```toml\n").expect("it shows one");
    let (block, _) = rest.split_once("```").expect("it ends");
    let loaded = load_text(|text| format!("{text}\n{block}")).expect("it is right");
    assert_eq!((loaded.cuts.len(), loaded.register.len()), (1, 0));
}

/// Without the expansion, `~/data` created a folder named `~` beside the file.
#[test]
fn a_tilde_in_a_path_is_expanded_or_refused() {
    let home = PathBuf::from(env::var_os("HOME").expect("tests have one"));
    let loaded = load_text(|text| text.replace("\"data\"", "\"~/data\"")).expect("it is right");
    assert_eq!(loaded.node.root, home.join("data"));
    let error = load_text(|text| text.replace("\"secret\"", "\"~other/secret\"")).expect_err("refused");
    assert!(error.to_string().contains("secret_file") && error.to_string().contains("in full"), "{error}");
}

/// Such configurations once passed `config check`, and the node then stopped at its start.
#[test]
fn an_unusable_value_is_refused_by_its_key() {
    let refused = |change: &dyn Fn(&str) -> String, words: &[&str]| {
        let text = load_text(change).expect_err("refused").to_string();
        words.iter().for_each(|word| assert!(text.contains(word), "{word:?} is not in: {text}"));
    };
    refused(&|text| text.replace("\"data\"", "\"\""), &["root"]);
    refused(&|text| text.replace("\"data\"", "\"node.toml\""), &["root", "it is a file"]);
    refused(&|text| text.replace("2 = \"127.0.0.1:7002\"", "2 = \"127.0.0.1:0\""), &["members", "port"]);
    refused(&|text| format!("admin = \"127.0.0.1:7001\"\n{text}"), &["admin", "listen"]);
    let nowhere = format!("{}:7002", "x".repeat(64));
    refused(&|text| text.replace("127.0.0.1:7001", &nowhere), &["members", "does not resolve"]);
    load_text(|text| text.replace("127.0.0.1:7002", "localhost:7002")).expect("a name is an address");
}

/// A container that is down has no name. The others have to start all the same.
#[test]
fn another_member_whose_name_does_not_resolve_is_looked_up_later() {
    let nowhere = format!("{}:7002", "x".repeat(64));
    let loaded = load_text(|text| text.replace("127.0.0.1:7002", &nowhere)).expect("the node can start");
    assert!(
        loaded.node.members[&NodeId(2)].ip() == crate::base::config::UNKNOWN_HOST
            && loaded.names.contains_key(&NodeId(2))
    );
}

#[test]
fn values_of_the_wrong_form_name_their_key() {
    let error = load_text(|text| text.replace("000102", "xx0102")).expect_err("not hexadecimal");
    assert!(error.to_string().contains("cluster"), "{error}");
    let error = load_text(|text| format!("{text}[cores]\nhost = \"smol\"\n")).expect_err("no host");
    assert!(error.to_string().contains("cores.host"), "{error}");
    let error =
        load_text(|text| text.replace("1 = \"127.0.0.1:7001\"", "1 = \"nowhere\"")).expect_err("no address");
    assert!(error.to_string().contains("members"), "{error}");
    let error = load_text(|text| format!("{text}[digest]\nkernel = \"sse2\"\n")).expect_err("no kernel");
    assert!(error.to_string().contains("digest.kernel"), "{error}");
    let error = load_text(|text| text.replace("node = 1", "node = 7")).expect_err("not a member");
    assert!(error.to_string().contains("not among the members"), "{error}");
}

#[test]
fn every_ordinary_form_of_the_file_is_read() {
    let forms: [fn(&str) -> String; 5] = [
        |text| text.replace('\n', "\r\n"),
        |text| format!("\u{feff}{text}"),
        |text| format!("\n\t\n# a comment\n{}", text.replace(" = ", "=").replace('"', "'")),
        |text| {
            text.to_owned().replace("000102030405060708090a0b0c0d0e0f", "000102030405060708090A0B0C0D0E0F")
        },
        |text| text.trim_end().to_owned(),
    ];
    for form in forms {
        let loaded = load_text(form).unwrap_or_else(|error| panic!("{:?}: {error}", form("a = \"b\"\n")));
        assert_eq!(loaded.node.members.len(), 2);
    }
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("node.toml");
    fs::write(&path, b"n\0").expect("written");
    assert!(load(&path).expect_err("UTF-16").to_string().contains("save it as UTF-8"));
}

#[test]
fn a_member_or_a_shard_that_is_given_in_two_spellings_is_refused() {
    for lines in ["01 = \"127.0.0.1:7009\"\n", "[segments]\n0 = \"a\"\n00 = \"b\"\n"] {
        let error = load_text(|text| format!("{text}{lines}")).expect_err("given twice").to_string();
        assert!(error.contains("given once"), "{error}");
    }
    let error = load_text(|text| format!("node = 2\n{text}")).expect_err("given twice").to_string();
    assert!(error.contains("line 3") && error.contains("node"), "{error}");
}
