//! Tests the certificates of a node that the C interface has opened.

use std::ffi::{CStr, CString};
use std::fs;
use std::ptr::{null, null_mut};

use ringway::admin::access::Certificates;
use ringway::admin::config::TlsMode;
use ringway::capi::RingwayResult::{Invalid, Ok as Done};
use ringway::capi::*;
use ringway::testing::TestCluster;
use tempfile::TempDir;

use super::calls::{ALL, MILLIS, described, last_error, opened, seal, text};
use crate::cluster::space::Net;
use crate::nodes::FETCHED_BYTES;
use support::binary::{ringway, succeeded};
use support::wait::until;

const REQUIRE: i32 = RingwayTls::Require as i32;

/// Makes or renews certificates. Returns the texts of the authority, of node 1 and of node 2.
fn certify(dir: &TempDir, days: &str) -> [CString; 3] {
    let args = ["certs", "--node", "1", "--node", "2", "--days", days];
    succeeded(&ringway().args(args).arg(dir.path()).output().expect("it runs"));
    ["authority.pem", "node-1.pem", "node-2.pem"]
        .map(|name| text(fs::read_to_string(dir.path().join(name)).expect("made")))
}

fn ends_soon(engine: *const RingwayEngine) -> bool {
    let mut problems = null_mut();
    assert_eq!(unsafe { ringway_problems(engine, &mut problems) }, Done);
    let list: Vec<serde_json::Value> =
        serde_json::from_slice(unsafe { CStr::from_ptr(problems) }.to_bytes()).expect("a list");
    unsafe { ringway_text_free(problems) };
    list.iter().any(|problem| problem["kind"] == "certificate_ends")
}

#[test]
fn a_node_works_with_a_peer_that_requires_tls_and_renews_its_certificate() {
    let (mut nodes, dir) = (TestCluster::unfounded(2, 1), tempfile::tempdir().expect("made"));
    let [authority, one, two] = certify(&dir, "1");
    let peer = Certificates::from_pem(authority.as_bytes(), two.as_bytes(), two.as_bytes()).expect("valid");
    nodes.open_as(2, |builder| builder.tls(TlsMode::Require, peer.clone()));
    let config = described(&nodes, 2);
    assert_eq!(
        unsafe { ringway_config_tls(config, REQUIRE, authority.as_ptr(), one.as_ptr(), null()) },
        Done
    );
    let engine = opened(config);
    until("the end of the certificate is a problem", || ends_soon(engine));

    let set = |own: &CStr| unsafe {
        ringway_set_tls(engine, REQUIRE, authority.as_ptr(), own.as_ptr(), own.as_ptr())
    };
    assert_eq!(set(&certify(&dir, "365")[1]), Done);
    assert_eq!(set(&two), Invalid);
    assert!(last_error().contains("node 2"), "{}", last_error());
    let [_, of_another_authority, _] = certify(&tempfile::tempdir().expect("made"), "365");
    assert_eq!(set(&of_another_authority), Invalid);
    // The peer's restart forces new handshakes.
    nodes.stop(2);
    nodes.open_as(2, |builder| builder.tls(TlsMode::Require, peer));
    let path = seal(&nodes, "file", FETCHED_BYTES);
    assert_eq!(unsafe { ringway_register(engine, 0, path.as_ptr(), ALL, MILLIS, null_mut()) }, Done);
    assert!(nodes.shard(2).directory().join("file").exists());
    until("the problem has ended", || !ends_soon(engine));
    unsafe { ringway_shut_down(engine) };
}

#[test]
fn a_member_beyond_loopback_needs_the_permission() {
    let skip = |why| support::skip(format!("network namespaces with veth links and a bridge ({why})"));
    let Ok((net, spaces)) = Net::new(2).map_err(skip) else { return };
    let nodes = TestCluster::unfounded(1, 1);
    let member = text(net.addresses()[1]);
    spaces[0].inside(|| {
        for (is_permitted, expected) in [(false, Invalid), (true, Done)] {
            let config = described(&nodes, 1);
            assert_eq!(unsafe { ringway_config_member(config, 2, member.as_ptr()) }, Done);
            if is_permitted {
                assert_eq!(unsafe { ringway_config_plain_beyond_loopback(config) }, Done);
            }
            let mut engine = null_mut();
            assert_eq!(unsafe { ringway_open(config, &mut engine) }, expected);
            unsafe { ringway_config_free(config) };
            match is_permitted {
                true => unsafe { ringway_shut_down(engine) },
                false => assert!(last_error().contains("plain_beyond_loopback"), "{}", last_error()),
            }
        }
    });
}

#[test]
fn unusable_certificates_are_invalid_arguments() {
    let (nodes, dir) = (TestCluster::unfounded(1, 1), tempfile::tempdir().expect("made"));
    let texts = certify(&dir, "365");
    let [authority, one, two] = texts.each_ref().map(|text| text.as_ptr());
    let config = described(&nodes, 1);
    for (mode, authority, own, key, word) in [
        (0, authority, one, one, "mode"),
        (REQUIRE, null(), one, one, "authority"),
        (REQUIRE, authority, c"node-1.pem".as_ptr(), one, "certificate"),
        (REQUIRE, authority, one, two, "key"),
    ] {
        assert_eq!(unsafe { ringway_config_tls(config, mode, authority, own, key) }, Invalid, "{word}");
        assert!(last_error().contains(word), "{}", last_error());
    }
    assert_eq!(unsafe { ringway_config_tls(config, REQUIRE, authority, two, null()) }, Done);
    assert_eq!(unsafe { ringway_open(config, &mut null_mut()) }, Invalid);
    assert!(last_error().contains("node 2"), "{}", last_error());
    unsafe { ringway_config_free(config) };
}
