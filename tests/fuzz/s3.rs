//! Gives the parsers of S3 a request of any bytes: a line, headers, an empty line and a body.

#![no_main]

#[expect(dead_code, unused_imports, reason = "the fuzzer writes no answers")]
#[path = "../../src/s3/wire/mod.rs"]
mod wire;

// The parsers name these modules of the library.
mod base {
    pub(crate) use ringway::internal::{self as limits, buckets};
}
mod shard {
    pub(crate) mod types {
        pub(crate) use ringway as lookup;
    }
}

use hyper::HeaderMap;
use hyper::body::Bytes;
use hyper::header::{HeaderName, HeaderValue};

use wire::checksum::Checksum;
use wire::chunks::Chunks;
use wire::conditions::{Conditions, range, source_range};
use wire::error::Result;
use wire::head::Head;
use wire::metadata::Metadata;
use wire::names::{beyond, key_of, path_of};
use wire::operation::Operation;
use wire::signature::Claim;
use wire::xml::{Element, Xml};

/// Time of the requests in `seeds`, in seconds since 1970.
const NOW: u64 = 1_369_353_600;

libfuzzer_sys::fuzz_target!(|request: &[u8]| {
    let end = request.windows(2).position(|end| end == b"\n\n").unwrap_or(request.len());
    check_body(request.get(end + 2..).unwrap_or_default());
    head_of(&request[..end]).into_iter().for_each(check_head);
});

fn head_of(text: &[u8]) -> Option<Head> {
    let mut lines = text.split(|byte| *byte == b'\n');
    let (method, uri) = std::str::from_utf8(lines.next()?).ok()?.split_once(' ')?;
    let header = |line: &[u8]| {
        let (name, value) = line.split_at(line.iter().position(|byte| *byte == b':')?);
        HeaderName::from_bytes(name).ok().zip(HeaderValue::from_bytes(value[1..].trim_ascii()).ok())
    };
    let headers = HeaderMap::from_iter(lines.filter_map(header).take(256));
    Head::new(method.parse().ok()?, uri.parse().ok()?, headers, Some("example")).ok()
}

fn check_head(mut head: Head) {
    if let Ok(claim) = Claim::of(&head, NOW) {
        let checked =
            claim.check(&head, "no request has this secret", claim.payload(&head).unwrap_or_default());
        assert!(checked.is_err(), "a signature passes without its secret");
    }
    let _either = wire::signature::named_key(&head);
    head.drop_empty_checksum();
    let _either = head.lift_parameters();
    if let Ok(operation) = Operation::of(&head) {
        let _either = (operation.check(&head), wire::headers::check(operation, &head));
    }
    let _either = Checksum::among(head.headers.iter().map(|(name, value)| (name.as_str(), value.as_bytes())));
    if let Ok(conditions) = Conditions::of(&head, "") {
        let _either = (conditions.is_wanted("tag", NOW), conditions.check_write(None));
    }
    let text = head.header("range").unwrap_or_default();
    for found in [range(text, 70), source_range(text, 70)].into_iter().flatten() {
        assert!(found.start < found.end && found.end <= 70);
    }
    if let Ok(metadata) = Metadata::of_request(&head) {
        assert_eq!(Metadata::of_labels(&metadata.labels()), metadata);
    }
    assert!(beyond(&head.key).is_none_or(|next| next > head.key));
    if let Ok(path) = path_of("bucket", &head.key) {
        assert_eq!(key_of("bucket", &path), head.key);
        assert!(path.split('/').all(|name| !["", ".", ".."].contains(&name)));
        let mut xml = Xml::new("a");
        xml.leaf("Key", &head.key);
        assert_eq!(
            Element::parse(xml.finish().as_bytes(), "a").expect("XML").value("Key"),
            Some(&head.key[..])
        );
    }
}

fn check_body(body: &[u8]) {
    let _either = Element::parse(body, "Delete");
    let decoded = |piece| -> Result<_> {
        let (mut chunks, mut content) = (Chunks::new(None), Vec::new());
        for mut input in body.chunks(piece).map(Bytes::copy_from_slice) {
            while let Some(found) = chunks.next(&mut input)? {
                content.extend(found);
            }
        }
        Ok((content, chunks.finish()?))
    };
    assert_eq!(decoded(7), decoded(1 << 16));
}
