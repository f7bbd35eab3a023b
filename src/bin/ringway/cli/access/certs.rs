//! `ringway certs`: makes an authority and certificates signed by it, and renews those that end soon.
//!
//! Each certificate is in one file with its private key, so that a node never reads half of a renewal.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyPair, KeyUsagePurpose,
};
use ringway::NodeId;
use ringway::admin::access::{CertificateRole, Certificates};
use ringway::internal::replace_durably;
use ringway::internal::text;
use serde::Serialize;
use time::OffsetDateTime;
use x509_parser::extensions::GeneralName;
use x509_parser::oid_registry::OID_X509_EXT_AUTHORITY_KEY_IDENTIFIER;
use x509_parser::parse_x509_certificate;

use crate::cli::process::exit::{Exit, Failure, at};
use crate::cli::process::output::{Output, print};
use crate::daemon::access::secret::read_public;
use crate::daemon::clock::since_epoch;
use crate::daemon::units::{DAY, Unit};

const AUTHORITY: &str = "authority.pem";
const AUTHORITY_KEY: &str = "authority.key";
/// Beginning of the name of every authority that this command makes.
const AUTHORITY_TITLE: &str = "Ringway authority of";
/// Modes of a file with a key, and of one without.
const PRIVATE: u32 = 0o600;
const PUBLIC: u32 = 0o644;
/// Days for which an authority is valid.
const AUTHORITY_DAYS: i64 = 3650;
const DAY_SECONDS: i64 = 24 * 3600;
/// Hosts of every node's admin address. Another node's key is of no use there without control of this machine.
const LOCAL: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// `ringway certs`.
#[derive(Args, Debug)]
pub(crate) struct Certs {
    /// Directory of the certificates; created if missing. Keep it where only the operator can read it.
    dir: PathBuf,
    /// Make a certificate for this node: its number, and optionally the hosts of its admin address, as in
    /// `1=10.0.0.1,db1.example`. Can be repeated.
    #[arg(long, value_name = "NODE", value_parser = certified)]
    node: Vec<Certified>,
    /// Make a certificate with this name for a `serve` or a `pull`. Can be repeated.
    #[arg(long, value_name = "NAME", value_parser = peer_name)]
    peer: Vec<String>,
    /// Days for which new certificates are valid. Also with a unit, as in 2w.
    #[arg(long, default_value = "365", value_parser = Unit::Days.time_flag(Duration::from_secs(1)..=DAY * 3650))]
    days: Duration,
    /// Renew the certificates of the directory that end within this number of days. Also with a unit, as in 2w.
    #[arg(long, value_name = "DAYS", default_value = "60")]
    #[arg(value_parser = Unit::Days.time_flag(Duration::ZERO..=DAY * u32::MAX))]
    renew_within: Duration,
}

/// Node that gets a certificate.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Certified {
    node: u64,
    hosts: Vec<String>,
}

#[derive(Serialize)]
struct CertificateFiles {
    authority: String,
    made: Vec<String>,
    renewed: Vec<String>,
    kept: Vec<String>,
}

/// Certificate of the directory.
struct Present {
    names: Vec<String>,
    ends_at: i64,
    /// Whether an earlier version made the certificate without the authority key identifier.
    is_outdated: bool,
}

/// Authority of the directory.
struct Signer {
    issuer: Issuer<'static, KeyPair>,
    pem: Vec<u8>,
    ends_at: i64,
}

/// Makes an authority, and a certificate for each node of a new cluster on these hosts. Returns the files.
pub(crate) fn for_new_cluster(
    dir: &Path,
    hosts: impl Iterator<Item = String>,
) -> Result<Vec<PathBuf>, Failure> {
    let node = (1..).zip(hosts).map(|(node, host)| Certified { node, hosts: vec![host] }).collect();
    let report = make(&Certs {
        dir: dir.to_owned(),
        node,
        peer: Vec::new(),
        days: DAY * 365,
        renew_within: DAY * 60,
    })?;
    Ok([AUTHORITY, AUTHORITY_KEY]
        .map(str::to_owned)
        .into_iter()
        .chain(report.made)
        .map(|file| dir.join(file))
        .collect())
}

pub(crate) fn run(args: &Certs, output: Output) -> Result<(), Failure> {
    let report = make(args)?;
    print(output, &report, |out| {
        writeln!(out, "authority: {}", report.authority)?;
        for (what, files) in [("made", &report.made), ("renewed", &report.renewed), ("kept", &report.kept)] {
            files.iter().try_for_each(|file| writeln!(out, "{what}: {}", args.dir.join(file).display()))?;
        }
        Ok(())
    })
}

fn make(args: &Certs) -> Result<CertificateFiles, Failure> {
    let made = DirBuilder::new().recursive(true).mode(0o700).create(&args.dir);
    made.map_err(at(&args.dir))?;
    let authority = authority(&args.dir)?;
    let now = now();
    let mut requested = requested(args);
    let days = (authority.ends_at - now).max(0) / DAY_SECONDS;
    if authority.ends_at - now < args.renew_within.as_secs().cast_signed() {
        let file = args.dir.join(AUTHORITY);
        tracing::warn!(?file, "the authority has {days} days left; make its successor in another directory");
    }
    let mut report = CertificateFiles {
        authority: args.dir.join(AUTHORITY).display().to_string(),
        made: Vec::new(),
        renewed: Vec::new(),
        kept: Vec::new(),
    };
    let ends_at = now + args.days.as_secs().cast_signed();
    for (file, present) in present(&args.dir)? {
        let names = requested.remove(&file).unwrap_or_default();
        let is_covered = names.iter().all(|name| present.names.contains(name));
        let left = present.ends_at - now;
        let is_sufficient = is_covered && left > args.renew_within.as_secs().cast_signed();
        if is_sufficient && !present.is_outdated {
            report.kept.push(file);
            continue;
        }
        let mut names: Vec<String> = present.names.into_iter().chain(names).collect();
        names.sort();
        names.dedup();
        // The operator has not asked for this renewal, and may rely on the present end.
        let ends_at = if is_sufficient { ends_at.max(present.ends_at) } else { ends_at };
        sign(&args.dir.join(&file), names, &authority, now, ends_at)?;
        report.renewed.push(file);
    }
    for (file, names) in requested {
        sign(&args.dir.join(&file), names, &authority, now, ends_at)?;
        report.made.push(file);
    }
    Ok(report)
}

fn now() -> i64 {
    let now = since_epoch().as_secs();
    i64::try_from(now).unwrap_or(i64::MAX)
}

/// Returns the names of each requested certificate, by its file.
fn requested(args: &Certs) -> BTreeMap<String, Vec<String>> {
    let nodes = args.node.iter().map(|certified| {
        let names = Certificates::names(Some(NodeId(certified.node))).into_iter();
        let hosts = certified.hosts.iter().cloned().chain(LOCAL.map(str::to_owned));
        (format!("node-{}.pem", certified.node), names.chain(hosts).collect())
    });
    let peers = args.peer.iter().map(|peer| (format!("{peer}.pem"), Certificates::names(None)));
    nodes.chain(peers).collect()
}

/// Returns the authority of the directory, which is made if there is none.
fn authority(dir: &Path) -> Result<Signer, Failure> {
    let certificate = dir.join(AUTHORITY);
    let key = dir.join(AUTHORITY_KEY);
    if !certificate.exists() && !key.exists() {
        make_authority(&certificate, &key)?;
    }
    let unusable = |why: &dyn fmt::Display| Failure::new(Exit::Config, why).at(certificate.display());
    let pair = KeyPair::from_pem(&text::decode(&read_public(&key)?).lossy).map_err(|_| {
        let why = "this is no supported key in PKCS #8 without a passphrase; convert it with `openssl pkey`";
        Failure::new(Exit::Config, why).at(key.display())
    })?;
    let pem = read_public(&certificate)?;
    // The file has several authorities while one replaces another.
    for der in Certificates::decode(&pem).map_err(|why| unusable(&why))? {
        let (_, parsed) = parse_x509_certificate(&der).map_err(|error| unusable(&error))?;
        if *parsed.public_key().subject_public_key.data == *pair.public_key_raw() {
            let issuer = Issuer::from_ca_cert_der(&der, pair).map_err(|error| unusable(&error))?;
            return Ok(Signer { issuer, pem, ends_at: parsed.validity().not_after.timestamp() });
        }
    }
    Err(unusable(&format!("the authority does not belong to {AUTHORITY_KEY}")))
}

fn make_authority(certificate: &Path, key: &Path) -> Result<(), Failure> {
    // Peers recognise an authority by its name, so each one has its own.
    let title = format!("{AUTHORITY_TITLE} {}", now());
    let mut params = params(Vec::new(), &title, now(), now() + AUTHORITY_DAYS * DAY_SECONDS)?;
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    let pair = KeyPair::generate().map_err(Failure::failed)?;
    let signed = params.self_signed(&pair).map_err(Failure::failed)?;
    // Without its key, the authority would be of no use. So the key is durable first.
    replace(key, &pair.serialize_pem(), PRIVATE)?;
    replace(certificate, &signed.pem(), PUBLIC)
}

fn params(names: Vec<String>, title: &str, now: i64, ends_at: i64) -> Result<CertificateParams, Failure> {
    let time = |seconds: i64| OffsetDateTime::from_unix_timestamp(seconds).map_err(Failure::failed);
    let mut params = CertificateParams::new(names).map_err(|error| Failure::new(Exit::Usage, error))?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, title);
    // The clocks of other hosts may be behind.
    params.not_before = time(now - DAY_SECONDS)?;
    params.not_after = time(ends_at)?;
    Ok(params)
}

/// Writes a new certificate with a new key.
fn sign(path: &Path, names: Vec<String>, authority: &Signer, now: i64, ends_at: i64) -> Result<(), Failure> {
    let title = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
    let mut params = params(names, &title, now, ends_at)?;
    // RFC 5280 asks for both key identifiers. rcgen writes the subject's only beside basic constraints.
    params.use_authority_key_identifier_extension = true;
    params.is_ca = IsCa::ExplicitNoCa;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    let pair = KeyPair::generate().map_err(Failure::failed)?;
    let signed = params.signed_by(&pair, &authority.issuer).map_err(Failure::failed)?;
    let text = signed.pem() + &pair.serialize_pem();
    // An authority of another tool may have constraints.
    Certificates::from_pem(&authority.pem, text.as_bytes(), text.as_bytes())
        .and_then(|made| made.check(CertificateRole::Pull, now.cast_unsigned()))
        .map_err(|error| Failure::new(Exit::Config, error.why).at(path.display()))?;
    replace(path, &text, PRIVATE)
}

/// Writes a file. After a power cut, it has the old content or the new one.
fn replace(path: &Path, text: &str, mode: u32) -> Result<(), Failure> {
    replace_durably(path, text.as_bytes(), mode).map_err(at(path))
}

/// Returns the certificates of the directory, by file.
fn present(dir: &Path) -> Result<BTreeMap<String, Present>, Failure> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(dir).map_err(at(dir))? {
        let name = entry.map_err(at(dir))?.file_name().to_string_lossy().into_owned();
        if name.ends_with(".pem") && name != AUTHORITY {
            let bytes = fs::read(dir.join(&name)).map_err(at(dir))?;
            let read =
                read(&bytes).ok_or_else(|| Failure::new(Exit::Config, "not a certificate").at(&name))?;
            found.insert(name, read);
        }
    }
    Ok(found)
}

#[expect(clippy::wildcard_enum_match_arm, reason = "Ringway makes only names and addresses")]
fn read(pem: &[u8]) -> Option<Present> {
    let der = Certificates::decode(pem).ok()?.swap_remove(0);
    let (_, certificate) = parse_x509_certificate(&der).ok()?;
    let names = certificate.subject_alternative_name().ok()??;
    let names = names.value.general_names.iter().filter_map(|name| match name {
        GeneralName::DNSName(name) => Some((*name).to_owned()),
        GeneralName::IPAddress(bytes) => match bytes.len() {
            4 => <[u8; 4]>::try_from(*bytes).ok().map(|bytes| std::net::Ipv4Addr::from(bytes).to_string()),
            _ => <[u8; 16]>::try_from(*bytes).ok().map(|bytes| std::net::Ipv6Addr::from(bytes).to_string()),
        },
        _ => None,
    });
    let is_outdated = certificate.issuer().to_string().contains(AUTHORITY_TITLE)
        && certificate
            .iter_extensions()
            .all(|extension| extension.oid != OID_X509_EXT_AUTHORITY_KEY_IDENTIFIER);
    Some(Present {
        names: names.collect(),
        is_outdated,
        ends_at: certificate.validity().not_after.timestamp(),
    })
}

fn certified(text: &str) -> Result<Certified, String> {
    let (node, hosts) = text.split_once('=').unwrap_or((text, ""));
    let node = node.parse().ok().filter(|node| *node > 0).ok_or("not a node number from 1")?;
    let hosts = hosts.split(',').filter(|host| !host.is_empty()).map(str::to_owned).collect();
    Ok(Certified { node, hosts })
}

fn peer_name(text: &str) -> Result<String, String> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';
    let is_reserved = text == "authority" || text.starts_with("node-");
    let is_name = !text.is_empty() && text.bytes().all(is_plain) && !is_reserved;
    if is_name { Ok(text.to_owned()) } else { Err("not a name of letters, digits and hyphens".to_owned()) }
}
