//! Section `[s3]` of the configuration file.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::file::{FileError, NodeFile};
use super::members::resolve;
use crate::daemon::s3::Settings;

#[derive(Deserialize, Serialize, Debug, Default)]
#[serde(deny_unknown_fields)]
pub(crate) struct S3Part {
    pub(crate) listen: String,
    pub(crate) url: Option<String>,
    pub(crate) keys_file: Option<PathBuf>,
    pub(crate) tls: Option<bool>,
    pub(crate) plain_beyond_loopback: Option<bool>,
    pub(crate) domain: Option<String>,
    pub(crate) shards: Option<Vec<u32>>,
    pub(crate) md5: Option<bool>,
    pub(crate) adopt_folders: Option<bool>,
    pub(crate) log_requests: Option<bool>,
}

impl S3Part {
    pub(super) fn settings(&self, file: &NodeFile, path: &Path, base: &Path) -> Result<Settings, FileError> {
        let (listen, has_tls) = (resolve(path, "s3.listen", &self.listen)?, self.tls == Some(true));
        let wrong =
            |key, given: &dyn ToString, wanted| Err(FileError::value(path, key, given.to_string(), wanted));
        if listen.port() == 0 {
            return wrong("s3.listen", &listen, "an address with a port");
        } else if has_tls && file.tls.is_none() {
            return wrong("s3.tls", &true, "possible without `tls` and its files");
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
            |url| url.trim().trim_end_matches('/').to_owned(),
        );
        let is_origin = |uri: hyper::Uri| {
            matches!(uri.scheme_str(), Some("http" | "https"))
                && uri.path_and_query().is_none_or(|rest| rest == "/")
        };
        if !url.parse().is_ok_and(is_origin) {
            return wrong("s3.url", &url, "a URL without a path, such as https://host.example:7402");
        }
        Ok(Settings {
            listen,
            url,
            keys_file: self.keys_file.as_ref().map(|keys| base.join(keys)),
            has_tls,
            domain: self.domain.as_ref().map(|domain| domain.trim().trim_matches('.').to_ascii_lowercase()),
            shards: self.shards.clone(),
            computes_md5: self.md5 != Some(false),
            adopts_folders: self.adopt_folders == Some(true),
            logs_requests: self.log_requests == Some(true),
        })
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
