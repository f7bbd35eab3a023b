//! Requests of one client, and the checks of their answers.

use std::io::Read;
use std::ops::Range;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use crate::Failure;
use crate::content::{Content, PIECE_BYTES, mix};
use crate::http::{Answer, Connection};
use crate::options::{Operation, Options};
use crate::signature::{Request, Signer};

/// Characters that a signature encodes in a query.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
/// Alignment of ranges. A range that is longer than a page may cross the borders of a store's blocks.
const PAGE_BYTES: usize = 4096;

pub struct Client<'a> {
    options: &'a Options,
    signer: &'a Signer,
    content: &'a Content,
    /// Connection to each node. A failed request closes its connection, and the next one opens it again.
    connections: Vec<Option<Connection>>,
    piece: Vec<u8>,
}

impl<'a> Client<'a> {
    pub fn connect(options: &'a Options, signer: &'a Signer, content: &'a Content) -> Result<Self, Failure> {
        let connections = options.endpoints.iter().map(|address| Connection::open(*address).map(Some));
        let connections = connections.collect::<Result<_, _>>()?;
        // Bytes other than zero make the kernel provide the pages before the clock runs.
        Ok(Self { options, signer, content, connections, piece: vec![1; options.bytes.min(PIECE_BYTES)] })
    }

    /// Performs the request with this number, which chooses the node and the object.
    pub fn request(&mut self, number: u64) -> Result<(), Failure> {
        let node = (number % self.connections.len() as u64) as usize;
        match self.options.operation {
            Operation::Bucket => self.create_bucket(node),
            Operation::Put => self.put(node, self.options.first + number),
            Operation::Get => self.get(node, number),
            Operation::List => self.list(node),
            Operation::Files => unreachable!("files are written without a client"),
        }
    }

    fn create_bucket(&mut self, node: usize) -> Result<(), Failure> {
        let path = format!("/{}", self.options.bucket);
        let request = Request { method: "PUT", path: &path, query: "", body_bytes: 0, headers: "" };
        self.exchange(node, &request, 0, |answer, _| {
            // 409 tells that the bucket exists.
            if answer.status != 409 {
                answer.check_status(200)?;
            }
            answer.text().map(drop)
        })
    }

    fn put(&mut self, node: usize, object: u64) -> Result<(), Failure> {
        let path = self.path(object);
        let request =
            Request { method: "PUT", path: &path, query: "", body_bytes: self.options.bytes, headers: "" };
        self.exchange(node, &request, object, |answer, _| {
            answer.check_status(200)?;
            answer.text().map(drop)
        })
    }

    fn get(&mut self, node: usize, number: u64) -> Result<(), Failure> {
        let content = self.content;
        let object = chosen_object(self.options, number);
        let range = chosen_range(self.options, number);
        let path = self.path(object);
        let header =
            self.options.range.map(|_| format!("Range: bytes={}-{}\r\n", range.start, range.end - 1));
        let status = if header.is_some() { 206 } else { 200 };
        let headers = header.as_deref().unwrap_or_default();
        let request = Request { method: "GET", path: &path, query: "", body_bytes: 0, headers };
        self.exchange(node, &request, object, |answer, buffer| {
            answer.check_status(status)?;
            let mut offset = range.start;
            while offset < range.end {
                let end = range.end.min((offset + 1).next_multiple_of(PIECE_BYTES));
                let piece = &mut buffer[..end - offset];
                answer.read_exact(piece).map_err(|error| format!("cannot read all of {path}: {error}"))?;
                if !content.matches(object, offset, piece) {
                    return Err(format!("{path} has wrong bytes in the piece at {offset}").into());
                }
                offset = end;
            }
            match answer.read(&mut [0])? {
                0 => Ok(()),
                _ => Err(format!("the answer for {path} has more than {} bytes", range.len()).into()),
            }
        })
    }

    /// Reads all pages of the list from one node.
    fn list(&mut self, node: usize) -> Result<(), Failure> {
        let Options { bucket, prefix, objects, .. } = self.options;
        let (path, mut continuation, mut listed) = (format!("/{bucket}"), String::new(), 0);
        for _ in 0..=*objects {
            let query = format!("{continuation}list-type=2&max-keys=1000&prefix={prefix}%2F");
            let request = Request { method: "GET", path: &path, query: &query, body_bytes: 0, headers: "" };
            let page = self.exchange(node, &request, 0, |answer, _| {
                answer.check_status(200)?;
                answer.text()
            })?;
            listed = check_keys(&page, prefix, listed)?;
            if elements(&page, "<IsTruncated>").next() != Some("true") {
                if listed != *objects {
                    return Err(format!("the list has {listed} keys instead of {objects}").into());
                }
                return Ok(());
            }
            let token = elements(&page, "<NextContinuationToken>").next().ok_or("a page has no token")?;
            let token = token.replace("&lt;", "<").replace("&gt;", ">").replace("&amp;", "&");
            continuation = format!("continuation-token={}&", utf8_percent_encode(&token, RESERVED));
        }
        Err("the list has more pages than keys".into())
    }

    /// Sends a request whose body is the content of `object`. `check` reads the whole answer, and gets a buffer.
    fn exchange<T>(
        &mut self,
        node: usize,
        request: &Request<'_>,
        object: u64,
        check: impl FnOnce(&mut Answer<'_>, &mut [u8]) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let address = self.options.endpoints[node];
        let mut connection = self.connections[node].take().map_or_else(|| Connection::open(address), Ok)?;
        let mut head = self.signer.head(address, request);
        for offset in (0..request.body_bytes.max(1)).step_by(PIECE_BYTES) {
            let piece = &mut self.piece[..PIECE_BYTES.min(request.body_bytes - offset)];
            self.content.fill(object, offset, piece);
            connection.send(head.as_bytes(), piece)?;
            head.clear();
        }
        let mut answer = connection.answer()?;
        let checked = check(&mut answer, &mut self.piece)?;
        if !answer.closes {
            self.connections[node] = Some(connection);
        }
        Ok(checked)
    }

    fn path(&self, object: u64) -> String {
        format!("/{}/{}", self.options.bucket, key(&self.options.prefix, object))
    }
}

/// Returns the object that the get with this number reads.
fn chosen_object(options: &Options, number: u64) -> u64 {
    options.seed.map_or(number, |seed| mix(mix(seed) ^ number)) % options.objects
}

/// Returns the bytes of its object that the get with this number reads.
fn chosen_range(options: &Options, number: u64) -> Range<usize> {
    let Some(bytes) = options.range else { return 0..options.bytes };
    let starts = ((options.bytes - bytes) / PAGE_BYTES + 1) as u64;
    // The complement makes the offset independent of the object.
    let random = mix(mix(options.seed.unwrap_or(0)) ^ !number);
    let start = (random % starts) as usize * PAGE_BYTES;
    start..start + bytes
}

pub fn key(prefix: &str, object: u64) -> String {
    format!("{prefix}/{object:08}")
}

/// Checks that a page has the keys of consecutive objects from `next` on. Returns the object that follows them.
fn check_keys(page: &str, prefix: &str, mut next: u64) -> Result<u64, Failure> {
    for found in elements(page, "<Key>") {
        let expected = key(prefix, next);
        if found != expected {
            return Err(format!("the list has {found} in the place of {expected}").into());
        }
        next += 1;
    }
    Ok(next)
}

/// Returns the texts of the elements that begin with this tag.
fn elements<'a>(document: &'a str, tag: &'a str) -> impl Iterator<Item = &'a str> {
    document.split(tag).skip(1).filter_map(|rest| rest.split('<').next())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn random_ranges_reach_every_page_of_every_object_and_no_further() {
        let words = "get --endpoints 127.0.0.1:1 --objects 4 --bytes 20480 --range 8192 --seed 1";
        let options = Options::parse(words.split(' ').map(str::to_owned)).unwrap();
        let place = |number| (chosen_object(&options, number), chosen_range(&options, number).end);
        let all = (0..4).flat_map(|object| [8192, 12288, 16384, 20480].map(|end| (object, end)));
        assert_eq!(BTreeSet::from_iter((0..1000).map(place)), BTreeSet::from_iter(all));
    }

    #[test]
    fn a_page_with_a_missing_or_repeated_key_is_refused() {
        let page = |objects: [u64; 2]| objects.map(|one| format!("<Key>{}</Key>", key("a", one))).concat();
        assert_eq!(check_keys(&page([5, 6]), "a", 5).unwrap(), 7);
        for objects in [[6, 7], [5, 7], [5, 5]] {
            assert!(check_keys(&page(objects), "a", 5).is_err(), "{objects:?}");
        }
    }
}
