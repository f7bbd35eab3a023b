//! Command line of the client.

use std::net::SocketAddr;
use std::time::Duration;

use crate::Failure;
use crate::content::WORD_BYTES;

pub const USAGE: &str = "\
usage: s3-load bucket|put|get|list --endpoints IP:PORT,... [--bucket load] [--prefix objects] [--bytes 4096]
               [--objects 1] [--clients 1] [--seconds 5] [--requests N] [--seed N] [--range BYTES]
               [--retries 0] [--first 0]
       s3-load files [--bucket load] [--prefix objects] [--bytes 4096] [--objects 1]

  bucket  creates the bucket
  put     writes the objects PREFIX/00000000, PREFIX/00000001 and so on, each with other content
  get     reads the first --objects of them in turn, and compares every byte
  list    lists the prefix, and expects exactly --objects keys
  files   writes the objects as files BUCKET/PREFIX/00000000 and so on, for a web server

  --seed     lets a get choose its object at random
  --range    lets a get read only so many bytes, from a random multiple of 4096 on
  --retries  repeats a request so often after a status of 500 or more; its duration includes all attempts
  --first    is the number of the first object that is put

No request begins after --seconds or --requests. AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY have the key.";

/// Longest run. All requests are signed with the time of the start, which a store accepts for 15 minutes.
const TIME_MAX: Duration = Duration::from_secs(600);
const CLIENTS_MAX: usize = 256;

#[derive(Clone, Copy, PartialEq)]
pub enum Operation {
    Bucket,
    Put,
    Get,
    List,
    Files,
}

pub struct Options {
    pub operation: Operation,
    /// Addresses of the nodes, all on loopback.
    pub endpoints: Vec<SocketAddr>,
    pub bucket: String,
    pub prefix: String,
    /// Size of each object.
    pub bytes: usize,
    /// Number of objects that exist, for reads and lists.
    pub objects: u64,
    pub clients: usize,
    pub time: Duration,
    pub requests: u64,
    /// Seed for the objects and offsets of gets. Without it, gets take the objects in turn.
    pub seed: Option<u64>,
    /// Size of the range that a get reads, instead of the whole object.
    pub range: Option<usize>,
    /// Number of times that one request is repeated after an error of the server.
    pub retries: u32,
    /// Number of the first object that is put.
    pub first: u64,
}

impl Options {
    pub fn parse(mut words: impl Iterator<Item = String>) -> Result<Self, Failure> {
        let operation = match words.next().as_deref() {
            Some("bucket") => Operation::Bucket,
            Some("put") => Operation::Put,
            Some("get") => Operation::Get,
            Some("list") => Operation::List,
            Some("files") => Operation::Files,
            _ => return Err("the first argument is no operation".into()),
        };
        let mut options = Self {
            operation,
            endpoints: Vec::new(),
            bucket: "load".to_owned(),
            prefix: "objects".to_owned(),
            bytes: 4096,
            objects: 1,
            clients: 1,
            time: Duration::from_secs(5),
            requests: if operation == Operation::Bucket { 1 } else { u64::MAX },
            seed: None,
            range: None,
            retries: 0,
            first: 0,
        };
        while let Some(flag) = words.next() {
            let value = words.next().ok_or_else(|| format!("{flag} needs a value"))?;
            options.set(&flag, &value).map_err(|why| format!("{flag} {value}: {why}"))?;
        }
        let is_range =
            |bytes: usize| (1..=options.bytes).contains(&bytes) && bytes.is_multiple_of(WORD_BYTES);
        let rules = [
            (
                operation == Operation::Files || !options.endpoints.is_empty(),
                "--endpoints is missing".to_owned(),
            ),
            (options.bytes.is_multiple_of(WORD_BYTES), format!("--bytes must be a multiple of {WORD_BYTES}")),
            (
                options.objects > 0 && options.requests > 0,
                "--objects and --requests must not be 0".to_owned(),
            ),
            (
                options.range.is_none_or(is_range),
                format!("--range must be a multiple of {WORD_BYTES}, from {WORD_BYTES} to --bytes"),
            ),
            ((1..=CLIENTS_MAX).contains(&options.clients), format!("--clients must be 1 to {CLIENTS_MAX}")),
            (!options.time.is_zero(), "--seconds must not be 0".to_owned()),
            (options.time <= TIME_MAX, format!("--seconds must be at most {}", TIME_MAX.as_secs())),
        ];
        rules.into_iter().find(|(holds, _)| !holds).map_or(Ok(options), |(_, why)| Err(why.into()))
    }

    fn set(&mut self, flag: &str, value: &str) -> Result<(), Failure> {
        match flag {
            "--endpoints" => self.endpoints = value.split(',').map(loopback).collect::<Result<_, _>>()?,
            "--bucket" => self.bucket = plain_name(value)?,
            "--prefix" => self.prefix = plain_name(value)?,
            "--bytes" => self.bytes = value.parse()?,
            "--objects" => self.objects = value.parse()?,
            "--clients" => self.clients = value.parse()?,
            "--seconds" => self.time = Duration::try_from_secs_f64(value.parse()?)?,
            "--requests" => self.requests = value.parse()?,
            "--seed" => self.seed = Some(value.parse()?),
            "--range" => self.range = Some(value.parse()?),
            "--retries" => self.retries = value.parse()?,
            "--first" => self.first = value.parse()?,
            _ => return Err("unknown option".into()),
        }
        Ok(())
    }
}

/// Parses an endpoint. Host names are refused too, so that the client looks no name up.
fn loopback(text: &str) -> Result<SocketAddr, Failure> {
    let address: SocketAddr = text.strip_prefix("http://").unwrap_or(text).parse()?;
    if !address.ip().is_loopback() {
        return Err(format!("{address} is not on loopback; run the store on this machine").into());
    }
    Ok(address)
}

/// Parses a name that needs no encoding in an address or in XML.
fn plain_name(text: &str) -> Result<String, Failure> {
    if text.is_empty() || !text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-') {
        return Err("use only letters, digits and `-`".into());
    }
    Ok(text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_addresses_on_loopback_are_endpoints() {
        assert!(loopback("http://127.0.0.1:9000").is_ok() && loopback("[::1]:9000").is_ok());
        assert!(loopback("192.0.2.1:9000").is_err() && loopback("localhost:9000").is_err());
    }
}
