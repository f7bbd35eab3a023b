//! Section `[s3]` of the configuration file.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::file::{FileError, NodeFile};
use super::load::Loaded;
use super::members::resolve;
use crate::base::problems::{Problem, ProblemKind};
use crate::s3::{CertificateFiles, Settings};

#[derive(Deserialize, Serialize, Debug, Default)]
#[serde(deny_unknown_fields)]
pub struct S3Part {
    pub listen: String,
    pub url: Option<String>,
    pub keys_file: Option<PathBuf>,
    pub tls: Option<bool>,
    pub certificate_file: Option<PathBuf>,
    pub certificate_key_file: Option<PathBuf>,
    pub plain_beyond_loopback: Option<bool>,
    pub domain: Option<String>,
    pub shards: Option<Vec<u32>>,
    pub md5: Option<bool>,
    pub adopt_folders: Option<bool>,
    pub log_requests: Option<bool>,
}

impl S3Part {
    /// Returns the paths that are given, each with its key.
    pub(super) fn files(&mut self) -> impl Iterator<Item = (&'static str, &mut PathBuf)> {
        let all = [
            ("s3.keys_file", &mut self.keys_file),
            ("s3.certificate_file", &mut self.certificate_file),
            ("s3.certificate_key_file", &mut self.certificate_key_file),
        ];
        all.into_iter().filter_map(|(key, file)| Some((key, file.as_mut()?)))
    }

    pub(super) fn settings(&self, file: &NodeFile, path: &Path, base: &Path) -> Result<Settings, FileError> {
        let listen = resolve(path, "s3.listen", &self.listen)?;
        let certificate = self.certificate(path, base)?;
        let has_tls = self.tls == Some(true) || certificate.is_some();
        let wrong =
            |key, given: &dyn ToString, wanted| Err(FileError::value(path, key, given.to_string(), wanted));
        if listen.port() == 0 {
            return wrong("s3.listen", &listen, "an address with a port");
        } else if has_tls && !file.has_certificates() && certificate.is_none() {
            return wrong("s3.tls", &true, "possible without `tls` and its files, or `s3.certificate_file`");
        } else if !has_tls
            && !listen.ip().to_canonical().is_loopback()
            && self.plain_beyond_loopback != Some(true)
        {
            let wanted = "an address of this machine alone; objects are not encrypted on their way, so set s3.tls = \
                          true, or s3.plain_beyond_loopback = true where the network is trusted";
            return wrong("s3.listen", &listen, wanted);
        } else if let Some(shards) =
            self.shards.as_ref().filter(|all| all.is_empty() || all.iter().any(|one| *one >= file.shards))
        {
            return wrong("s3.shards", &format!("{shards:?}"), "a list of shards that exist");
        }
        let url = self.url.as_ref().map_or_else(
            || own_url(file, listen, has_tls),
            |url| url.trim().trim_end_matches('/').to_ascii_lowercase(),
        );
        let is_origin = |uri: hyper::Uri| {
            matches!(uri.scheme_str(), Some("http" | "https"))
                && uri.path_and_query().is_none_or(|rest| rest == "/")
        };
        if !url.parse().is_ok_and(is_origin) {
            return wrong("s3.url", &url, "a URL without a path, such as https://host.example:7402");
        }
        let settings = Settings {
            listen,
            url,
            keys_file: self.keys_file.as_ref().map(|keys| base.join(keys)),
            has_tls,
            allows_plain: self.plain_beyond_loopback == Some(true),
            certificate,
            domain: self.domain.as_deref().and_then(bare_domain),
            shards: self.shards.clone(),
            computes_md5: self.md5 != Some(false),
            adopts_folders: self.adopt_folders == Some(true),
            logs_requests: self.log_requests == Some(true),
            flaws: Vec::new(),
        };
        Ok(Settings { flaws: flaws(&settings, file), ..settings })
    }

    fn certificate(&self, path: &Path, base: &Path) -> Result<Option<CertificateFiles>, FileError> {
        match (&self.certificate_file, &self.certificate_key_file) {
            (None, None) => Ok(None),
            (None, Some(key)) => {
                let wanted = "possible without `s3.certificate_file`";
                Err(FileError::value(path, "s3.certificate_key_file", key.display(), wanted))
            }
            (Some(_), _) if self.tls == Some(false) => {
                Err(FileError::value(path, "s3.tls", false, "possible beside `s3.certificate_file`"))
            }
            (Some(chain), key) => Ok(Some(CertificateFiles {
                chain: base.join(chain),
                key: base.join(key.as_ref().unwrap_or(chain)),
            })),
        }
    }
}

/// Returns the URL of S3 if other nodes would send objects there in plain beyond loopback, without a permission.
pub fn plain_s3_url(loaded: &Loaded) -> Option<&str> {
    let settings = loaded.s3.as_ref().filter(|settings| !settings.allows_plain)?;
    (settings.url.starts_with("http:") && !leads_here(settings)).then_some(settings.url.as_str())
}

fn is_local(ip: IpAddr) -> bool {
    ip.to_canonical().is_loopback() || ip.is_unspecified()
}

/// Returns whether the URL of S3 leads each host to itself.
fn leads_here(settings: &Settings) -> bool {
    let is_named_so = settings.url.split(['/', ':']).any(|part| part == "localhost");
    is_named_so || settings.url_address().is_some_and(|address| is_local(address.ip()))
}

/// Returns a problem if the URL of S3 leads other hosts to themselves. One host may have all members' addresses, so
/// this is no error.
pub fn local_s3_url(loaded: &Loaded) -> Option<Problem> {
    let settings = loaded.s3.as_ref()?;
    let hosts = loaded.node.members.values().map(|member| member.ip()).filter(|ip| !is_local(*ip));
    (leads_here(settings) && BTreeSet::from_iter(hosts).len() > 1).then(|| {
        let what = format!("nodes on other hosts cannot pass requests of S3 on to {}", settings.url);
        let remedy = "set `s3.url` to the proxy of this host, or let `s3.listen` go beyond loopback";
        Problem::new(ProblemKind::S3Unreachable, what, remedy)
    })
}

/// Returns the name in a domain that was copied from a URL, a certificate or a zone file.
fn bare_domain(given: &str) -> Option<String> {
    let given = given.trim().to_ascii_lowercase();
    let host = given.trim_start_matches("https://").trim_start_matches("http://").trim_end_matches('/');
    let with_port = host.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok());
    let name = with_port.map_or(host, |(name, _)| name).trim_start_matches("*.").trim_matches('.');
    (!name.is_empty()).then(|| name.to_owned())
}

/// Returns a sentence for each setting that cannot work.
fn flaws(settings: &Settings, file: &NodeFile) -> Vec<String> {
    let is_label = |label: &str| {
        !label.is_empty() && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    };
    let domain = settings.domain.iter().filter(|domain| !domain.split('.').all(is_label));
    let domain =
        domain.map(|domain| format!("s3.domain: {domain:?} is not one host name, such as s3.example.com"));
    let url = flaw_of_url(settings, file).filter(|_| file.members.len() > 1);
    domain
        .chain(url.map(|why| format!("the other nodes cannot reach S3 at {}: {why}", settings.url)))
        .collect()
}

fn flaw_of_url(settings: &Settings, file: &NodeFile) -> Option<&'static str> {
    let listen = settings.listen;
    let is_https = settings.url.starts_with("https:");
    let is_direct = settings.url == own_url(file, listen, is_https);
    let is_ipv6 = settings.url_address().is_some_and(|address| address.ip().to_canonical().is_ipv6());
    if is_https && !file.has_certificates() {
        Some("nodes trust only their own authority; run `ringway certs DIR`, and set `tls` on every node")
    } else if is_direct && listen.ip().is_unspecified() && listen.is_ipv4() && is_ipv6 {
        Some("`s3.listen` takes IPv4 only; write [::] in place of 0.0.0.0")
    } else if is_https != settings.has_tls
        && (settings.url_address() == Some(listen) || is_direct && listen.ip().is_unspecified())
    {
        Some("the port has the other scheme; correct `s3.url` or `s3.tls`")
    } else {
        None
    }
}

/// Returns the URL of the endpoint. Beyond loopback it has the host of this node among the members, as its certificate.
fn own_url(file: &NodeFile, listen: SocketAddr, has_tls: bool) -> String {
    let scheme = if has_tls { "https" } else { "http" };
    let member = file.members.get(&file.node.to_string()).and_then(|address| address.trim().rsplit_once(':'));
    match member.filter(|_| listen.ip().is_unspecified() || has_tls && !listen.ip().is_loopback()) {
        Some((host, _)) => format!("{scheme}://{host}:{}", listen.port()),
        None => format!("{scheme}://{listen}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// These forms had no effect, so a put of `logs/1` to the host `shop.DOMAIN` landed in the bucket `logs`.
    #[test]
    fn a_domain_is_understood_with_a_scheme_a_star_and_a_port() {
        for before in ["", " ", ".", "*.", "http://", "HTTPS://*."] {
            for after in ["", ".", "/", ":7402", ".:443/ "] {
                assert_eq!(bare_domain(&format!("{before}S3.example{after}")).unwrap(), "s3.example");
            }
        }
    }
}
