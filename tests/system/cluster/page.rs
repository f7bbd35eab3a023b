//! Tests the status page in a browser.

use std::process::Command;

use crate::processes::{Cluster, Place, admin, config, pids_of, start};
use support::binary::send_signal;
use support::wait::until;

/// Returns the text of a node's page.
fn text_of(address: &str) -> Option<String> {
    let mut browser = Command::new("chromium");
    browser.args(["--headless", "--no-sandbox", "--disable-gpu", "--virtual-time-budget=3000", "--dump-dom"]);
    let page = browser.arg(format!("http://{address}/")).output().ok()?;
    let page = String::from_utf8(page.stdout).ok().filter(|page| page.contains("</html>"))?;
    // The text of the script is not visible.
    page.split("<script>").next().map(str::to_owned)
}

#[test]
fn a_node_that_is_killed_is_seen_down_on_the_page_and_up_when_it_is_back() {
    let Place { root, .. } = &Place::new();
    let mut cluster = Cluster::start(root, &[]);
    assert_eq!(cluster.report()["synced"], true);
    let at = admin(root, 1);
    let Some(page) = text_of(&at) else {
        println!("skipped: chromium is missing, or does not run here");
        return;
    };
    assert!(page.contains("Node <span id=\"node\">1</span>") && page.contains(">ready</span>"), "{page}");
    assert!(page.contains("3 of 3 nodes") && page.matches("up for ").count() == 2, "{page}");
    let version = format!("<td>{}</td>", env!("CARGO_PKG_VERSION"));
    until("every member has said what it runs", || {
        text_of(&at).is_some_and(|page| page.matches(&version).count() == 3)
    });
    send_signal(pids_of(&config(root, 2))[0], libc::SIGKILL);
    until("the page says that node 2 is down", || {
        text_of(&at).is_some_and(|page| page.contains("down for "))
    });

    until("the page says what to do, and has it among the events", || {
        text_of(&at).is_some_and(|page| {
            let texts =
                ["node 2: a member does not answer (for ", "2 of 3 nodes", "problem: node 2: a member does"];
            texts.iter().all(|text| page.contains(text))
        })
    });
    let _again = start(root, 2);
    until("the page says that it is back", || {
        text_of(&at).is_some_and(|page| page.matches("up for ").count() == 2)
    });
}
