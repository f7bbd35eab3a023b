//! Property tests of the parsers, and the examples of S3's documentation.

use hyper::body::Bytes;
use hyper::{HeaderMap, Method};
use support::binary::content;

use super::checksum::{Algorithm, Checksum};
use super::chunks::Chunks;
use super::conditions::range;
use super::error::{Code, Result};
use super::head::Head;
use super::metadata::Metadata;
use super::names::{key_of, path_of, place_of};
use super::signature::{Chain, Claim};
use super::xml::{Element, Xml};

const SECRET: &str = "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY";
const CREDENTIAL: &str = "AKIAIOSFODNN7EXAMPLE/20130524/us-east-1/s3/aws4_request";
/// Time of the examples, in seconds since 1970.
const THEN: u64 = 1_369_353_600;

pub(super) fn head(method: Method, uri: &str, headers: &[(&str, &str)]) -> Head {
    let headers = headers
        .iter()
        .map(|(name, value)| (name.parse().expect("a name"), value.as_bytes().try_into().expect("a value")));
    Head::new(method, uri.parse().expect("an address"), HeaderMap::from_iter(headers), None).expect("a head")
}

fn checked(head: &Head, now: u64) -> Result<Option<Chain>> {
    let claim = Claim::of(head, now)?;
    claim.check(head, SECRET, claim.payload(head).expect("it is told"))
}

/// Returns a text of the pieces that a seed chooses.
pub(super) fn text(seed: u64, pieces: &[&str]) -> String {
    let random = content(seed, 24);
    let chosen = random[9..].iter().take(usize::from(random[8]) % 12);
    chosen.map(|byte| pieces[usize::from(*byte) % pieces.len()]).collect()
}

type Trailer = Vec<(String, String)>;

/// Decodes a body that arrives in pieces of this size.
fn decoded(body: &[u8], chain: Option<Chain>, piece: usize) -> Result<(Vec<u8>, Trailer)> {
    let mut chunks = Chunks::new(chain);
    let mut content = Vec::new();
    for mut input in body.chunks(piece).map(Bytes::copy_from_slice) {
        while let Some(found) = chunks.next(&mut input)? {
            content.extend(found);
        }
    }
    Ok((content, chunks.finish()?))
}

#[test]
fn a_presigned_url_holds_only_unchanged_and_in_its_time() {
    let uri = format!(
        "/test.txt?X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Credential={CREDENTIAL}&X-Amz-Date=20130524T000000Z&\
         X-Amz-Expires=86400&X-Amz-SignedHeaders=host&\
         X-Amz-Signature=aeeed9bbccd4d02ee5c0109b86d86835f995330da4c265957d157751f604d404"
    );
    let host = ("host", "examplebucket.s3.amazonaws.com");
    let code = |head: Head, now| checked(&head, now).err().map(|error| error.code);
    assert_eq!(code(head(Method::GET, &uri, &[host]), THEN + 86_400), None);
    assert_eq!(code(head(Method::GET, &uri, &[host]), THEN + 86_401), Some(Code::AccessDenied));
    assert_eq!(code(head(Method::GET, &uri, &[host]), THEN - 901), Some(Code::AccessDenied));
    assert_eq!(code(head(Method::PUT, &uri, &[host]), THEN), Some(Code::SignatureDoesNotMatch));
    assert_eq!(
        code(head(Method::GET, &uri, &[host, ("x-amz-copy-source", "a/b")]), THEN),
        Some(Code::AccessDenied)
    );
    for at in (1..uri.len()).filter(|at| uri.as_bytes()[*at] != b'1') {
        let changed = format!("{}1{}", &uri[..at], &uri[at + 1..]);
        assert!(code(head(Method::GET, &changed, &[host]), THEN).is_some(), "{changed}");
    }
}

#[test]
fn signed_chunks_arrive_in_any_pieces_and_no_changed_or_missing_byte_passes() {
    let authorization = format!(
        "AWS4-HMAC-SHA256 Credential={CREDENTIAL},SignedHeaders=content-encoding;content-length;host;\
         x-amz-content-sha256;x-amz-date;x-amz-decoded-content-length;x-amz-storage-class,\
         Signature=4f232c4386841ef735655705268965c44a0e4690baa4adea153f7db9fa80a0a9"
    );
    let headers = [
        ("host", "s3.amazonaws.com"),
        ("x-amz-date", "20130524T000000Z"),
        ("x-amz-storage-class", "REDUCED_REDUNDANCY"),
        ("authorization", &authorization),
        ("x-amz-content-sha256", "STREAMING-AWS4-HMAC-SHA256-PAYLOAD"),
        ("content-encoding", "aws-chunked"),
        ("x-amz-decoded-content-length", "66560"),
        ("content-length", "66824"),
    ];
    let head = head(Method::PUT, "/examplebucket/chunkObject.txt", &headers);
    assert_eq!(checked(&head, THEN + 901).err().map(|error| error.code), Some(Code::RequestTimeTooSkewed));
    let chain = checked(&head, THEN).expect("it is signed");
    let chunk =
        |bytes, signature| format!("{bytes:x};chunk-signature={signature}\r\n{}\r\n", "a".repeat(bytes));
    let body = chunk(65_536, "ad80c730a21e5b8d04586a2213dd63b9a0e99e0e2307b0ade35a65485a288648")
        + &chunk(1024, "0055627c9e194cb4542bae2aa5492e3c1575bbb81b612b7d234b86a503ef5497")
        + &chunk(0, "b6c6ea8a5354eaf15b3cb7646744f4275b71ea724fed81ceb9323e279d449df9");
    for piece in [7, 88, 4096, 1 << 20] {
        assert_eq!(decoded(body.as_bytes(), chain.clone(), piece), Ok((vec![b'a'; 66_560], Vec::new())));
    }
    for at in (0..100).chain(65_600..65_750).chain(66_700..body.len() - 4) {
        let mut changed = body.clone().into_bytes();
        changed[at] ^= 0x40;
        assert!(decoded(&changed, chain.clone(), 4096).is_err(), "byte {at}");
        assert!(decoded(&body.as_bytes()[..at], chain.clone(), 4096).is_err(), "{at} bytes");
    }
}

#[test]
fn any_body_gives_the_same_content_or_a_failure_in_pieces_of_any_size() {
    let pieces = ["0\r\n", "1\r\na\r\n", "2\r\n", "\r\n", "ab", "a:b\r\n", "ffffffffffffffff\r\n", ";", "é"];
    for seed in 0..3000 {
        let body = text(seed, &pieces);
        assert_eq!(decoded(body.as_bytes(), None, 1), decoded(body.as_bytes(), None, 100), "{body:?}");
    }
    let trailer = vec![("x-amz-checksum-crc32".to_owned(), "6Le+Qw==".to_owned())];
    assert_eq!(
        decoded(b"1\r\na\r\n0\r\nX-Amz-Checksum-Crc32: 6Le+Qw==\r\n\r\n", None, 3),
        Ok((b"a".to_vec(), trailer))
    );
}

#[test]
fn any_text_stays_text_in_xml_and_any_markup_is_read_or_refused() {
    let pieces =
        ["<", ">", "</a>", "<a>", "<a/>", "&", "&amp;", "&#34;", "]]>", "<![CDATA[", "\r", " ", "\"", "é"];
    for seed in 0..3000 {
        let text = text(seed, &pieces);
        let mut xml = Xml::new("a");
        xml.leaf("Key", &text);
        assert_eq!(Element::parse(xml.finish().as_bytes(), "a").expect("XML").value("Key"), Some(&text[..]));
        let _either = Element::parse(format!("<a>{text}</a>").as_bytes(), "a");
    }
    for wrong in
        ["", "<a>", "<a></b>", "<a/><a/>", "<b/>", "<!DOCTYPE a><a/>", "<a>&x;</a>", &"<a>".repeat(1 << 16)]
    {
        assert!(Element::parse(wrong.as_bytes(), "a").is_err(), "{wrong:.20}");
    }
}

/// All of these got the same message, and an attribute or a text outside was dropped in silence.
#[test]
fn a_broken_document_gets_its_reason_and_the_attributes_of_sdks_pass() {
    for (wrong, reason) in [
        (&b"<a>r&d</a>"[..], "at byte"),
        (b"<a>&x;</a>", "`&amp;`"),
        (b"<a><b></a>", "`</b>`"),
        (b"<a>&#0;</a>", "character"),
        (b"<a>", "`a` is not closed"),
        (b"<\0a\0/\0>\0", "UTF-8"),
        (b"\xff\xfe", "UTF-8"),
        (b"{\"Rules\": []}", "text outside"),
        (b"<a/>tmp/", "text outside"),
        (b"<b/>", "its root is `b`"),
        (b"<a><b Prefix='tmp/'/></a>", "attribute `Prefix`"),
        (b"<a><b tmp/></a>", "position"),
    ] {
        let error = Element::parse(wrong, "a").expect_err("broken");
        assert!(error.message.contains(reason), "{}: {}", wrong.escape_ascii(), error.message);
    }
    let sound =
        "\u{feff}<?xml version='1.0'?>\r\n<a xmlns='s3'><Grantee xmlns:xsi='w3' xsi:type='Group'/></a>\n";
    assert_eq!(Element::parse(sound.as_bytes(), "a").expect("XML").children.len(), 1);
}

#[test]
fn a_key_with_a_path_reads_back_and_the_manifest_takes_its_names() {
    for seed in 0..3000 {
        let key = text(seed, &["/", "/", "a", ".", " ", "é", "\n", ".ringway-folder", "%2F"]);
        let Ok(path) = path_of("bucket", &key) else { continue };
        assert_eq!(key_of("bucket", &path), key);
        assert!(path.split('/').all(|name| !["", ".", "..", ".ringway"].contains(&name)), "{path:?}");
    }
    // The places of buckets are stored.
    assert_eq!(
        [2, 7, 64].map(|shards| place_of("abc", shards)),
        [2, 7, 64].map(|shards: u64| (0xba78_16bf_8f01_cfea % shards) as usize)
    );
}

#[test]
fn metadata_of_two_kilobytes_reads_back_from_its_labels() {
    for seed in 0..300 {
        let count = 1 + seed as usize % 80;
        let value = |at: u64| {
            text(seed + at, &["a", "é", "\t", ":", "a b"])
                .repeat(2000)
                .chars()
                .take(1000 / count - 2)
                .collect()
        };
        let user = Vec::from_iter((0..count as u64).map(|at| (format!("x-amz-meta-{at}"), value(at))));
        let long = "d".repeat(1000);
        let user = user.iter().map(|(name, value): &(String, String)| (&name[..], value.trim()));
        let headers =
            Vec::from_iter(user.chain([("content-disposition", &long[..]), ("content-type", "a/b")]));
        let mut metadata = Metadata::of_request(&head(Method::PUT, "/a/b", &headers)).expect("it fits");
        (metadata.etag, metadata.upload, metadata.parts) =
            ("tag".to_owned(), Some("1-a".to_owned()), vec![5, 5, 1]);
        metadata.checksum = Some(Checksum { algorithm: Algorithm::Crc32, value: "AAAAAA==-3".to_owned() });
        let labels = metadata.labels();
        assert!(
            labels.len() <= 32 && labels.iter().all(|(_, value)| value.len() <= 256 && !value.contains('\t'))
        );
        assert_eq!(Metadata::of_labels(&labels), metadata, "seed {seed}");
    }
}

#[test]
fn the_crcs_of_parts_combine_to_that_of_their_bytes() {
    let sum = |algorithm: Algorithm, bytes: &[u8]| {
        let mut summing = algorithm.begin();
        summing.update(bytes);
        summing.finish()
    };
    let known = Algorithm::ALL.map(|algorithm| sum(algorithm, b"123456789").value);
    assert_eq!(known[..3], ["y/Q5Jg==", "4waSgw==", "rosUhgp5mIg="]);
    for (seed, algorithm) in (0..60).zip(Algorithm::ALL.into_iter().filter(|one| one.combines()).cycle()) {
        let bytes = content(seed, 500);
        let parts = Vec::from_iter(
            bytes.chunks(40 + seed as usize * 9).map(|part| (sum(algorithm, part), part.len() as u64)),
        );
        let parts = Vec::from_iter(parts.iter().map(|(sum, bytes)| (sum, *bytes)));
        assert_eq!(algorithm.of_parts(&parts, true), sum(algorithm, &bytes));
    }
}

#[test]
fn a_range_is_within_its_object_or_is_refused() {
    for seed in 0..3000 {
        let text = format!("bytes={}", text(seed, &["-", "0", "7", "18446744073709551615", "", "", "", ""]));
        assert!(
            range(&text, 70).ok().is_none_or(|range| range.start < range.end && range.end <= 70),
            "{text}"
        );
    }
    assert_eq!(
        ["bytes=0-0", "bytes=5-", "bytes=-3", "bytes=-99"].map(|text| range(text, 9).ok()),
        [0..1, 5..9, 6..9, 0..9].map(Some)
    );
}
