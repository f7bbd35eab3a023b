//! Nodes that join at the same time, and during a change of the secret.

use std::collections::BTreeSet;
use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt;
use std::process::Command;

use ringway::admin::access::admin_token;

use crate::access::fleet::{certs, make_token, replicate, start, tls};
use crate::cluster::fleet::Fleet;
use crate::processes::edit_config;
use support::binary::{Running, ringway, secret};
use support::ports;
use support::wait::until_or_tell;

fn join(fleet: &Fleet, seed: usize, listen: SocketAddr) -> Command {
    let (dir, mut command) = (&fleet.root, ringway());
    command.args(["join", "--seed", &fleet.admin[seed].to_string(), "--listen", &listen.to_string()]);
    command.arg("--token-file").arg(dir.join("token")).arg("--root").arg(dir.join(listen.port().to_string()));
    command
}

fn wait_for_voters(fleet: &Fleet, listens: &[SocketAddr]) {
    let members = || fleet.told(3, &["members"])["members"].clone();
    let all_vote = || {
        let members = members();
        let voters = members.as_array().expect("a list").iter().filter(|member| member["role"] == "voter");
        let voters: BTreeSet<_> =
            voters.filter_map(|member| member["address"].as_str()?.parse::<SocketAddr>().ok()).collect();
        listens.iter().all(|listen| voters.contains(listen))
    };
    until_or_tell("the new nodes vote", all_vote, || members().to_string());
}

/// Two nodes got the same number, and neither joined. Both sent the cluster's token, which never ends.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_five_nodes_join_at_once_through_three_seeds_with_tls_and_send_no_lasting_token() {
    let (fleet, recording) = start(&tls("require"));
    replicate(&fleet, "before", b"content", &[]);
    certs(&fleet.root, &["--node", "4", "--node", "5", "--node", "6", "--node", "7", "--node", "8"]);
    make_token(&fleet, &fleet.secret);
    let lasting = admin_token(&fs::read_to_string(&fleet.secret).expect("there")).expect("a secret");
    let sent = || recording.count(lasting.as_bytes()).0;
    let before = sent();
    let listens: Vec<_> = (0..5).map(|_| ports::address()).collect();
    let start_joining = |place: usize| {
        let mut command = join(&fleet, place % 3, listens[place]);
        command.arg("--certs").arg(fleet.root.join("certs"));
        Running::start(command)
    };
    let mut running: Vec<_> = (0..5).map(start_joining).collect();
    running[4].first_line();
    running[4].kill();
    ports::until_free(listens[4]);
    running[4] = start_joining(4);
    let is_added = |listen: &SocketAddr| {
        let root = fleet.root.join(listen.port().to_string());
        root.join("node.toml").exists() && !root.join("joining").exists()
    };
    until_or_tell("the nodes are added", || listens.iter().all(is_added), || fleet.log(1));
    assert_eq!(sent(), before);
    wait_for_voters(&fleet, &listens);
}

/// A token of the previous secret was refused as "from another cluster's secret" after the first step of the change.
#[test]
fn tokens_of_both_secrets_let_nodes_join_and_the_previous_one_never_yields_the_new_secret() {
    let (fleet, _) = start("");
    replicate(&fleet, "before", b"content", &[]);
    let other = secret(&fleet.root, "other");
    let both = "secret_file = \"../other\"\nprevious_secret_file = \"../secret\"";
    edit_config(&fleet.root, 1, "secret_file = \"../secret\"", both);
    fleet.told(1, &["reload"]);
    let new = fs::read_to_string(&other).expect("there");
    let mut running = Vec::new();
    // Only the seed has the new secret yet.
    for (made_from, is_new) in [(&fleet.secret, false), (&other, true)] {
        make_token(&fleet, made_from);
        let listen = ports::address();
        running.push(Running::start(join(&fleet, 0, listen)));
        wait_for_voters(&fleet, &[listen]);
        let root = fleet.root.join(listen.port().to_string());
        assert_eq!(fs::metadata(&root).expect("made").mode() & 0o077, 0, "the root is private");
        let read = |name| fs::read_to_string(root.join(name)).expect("written");
        assert_eq!(read("secret").trim() == new.trim(), is_new);
        assert_eq!(read("node.toml").contains("previous_secret_file"), is_new);
    }
}
