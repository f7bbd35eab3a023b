//! Tests large files of access keys.

use support::binary::errors;

use super::store::{SECRET, Store};
use support::s3::Request;

/// The file was cut at 64 KiB without a word. A key lost its `read_only` there, and later keys were missing.
#[test]
fn a_file_of_keys_is_read_whole_or_refused_with_its_limit() {
    let store = Store::found(1, "1");
    store.done(1, "PUT /data", b"");
    let reload = |bytes| {
        let remark = "#".repeat(bytes);
        store.set_keys(&format!("[[key]]\nid = 'reader'\nsecret = '{SECRET}'\n{remark}\nread_only = true\n"));
        store.fleet.run(1, &["reload"])
    };
    let put = || Request { key: ("reader", SECRET), ..store.request(1, "PUT /data/a") }.send(b"abc");
    assert!(reload(70_000).status.success());
    assert_eq!(put().error(), "403 AccessDenied");
    let refused = reload(16 << 20);
    assert!(!refused.status.success() && errors(&refused).contains("limit of 16 MiB"), "{refused:?}");
    assert_eq!(put().error(), "403 AccessDenied");
}
