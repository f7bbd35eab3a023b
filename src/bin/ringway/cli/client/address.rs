//! Address of an admin endpoint, which may be given as the URL of its status page.

use std::fmt;
use std::str::FromStr;

use crate::daemon::Address;

/// Address such as `10.0.0.1:7401` or `https://host.example:7401/`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct AdminAddress {
    pub(super) address: Address,
    /// Whether the URL asks for TLS.
    pub(super) is_https: bool,
}

impl FromStr for AdminAddress {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim();
        let (scheme, rest) = text.split_once("://").unwrap_or(("", text));
        let host = rest.split(['#', '?']).next().unwrap_or_default().trim_end_matches('/');
        let is_https = scheme.eq_ignore_ascii_case("https");
        let with_port = |port: u16| host.parse().or_else(|_| format!("{host}:{port}").parse()).ok();
        let address = match scheme.to_ascii_lowercase().as_str() {
            _ if host.contains('@') => None,
            "" => host.parse().ok(),
            "http" => with_port(80),
            "https" => with_port(443),
            _ => None,
        };
        address.map(|address| Self { address, is_https }).ok_or_else(|| {
            "this is not an address such as 10.0.0.1:7401, or a URL without a path such as http://host.example:7401"
                .to_owned()
        })
    }
}

impl fmt::Display for AdminAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", if self.is_https { "https://" } else { "" }, self.address.given())
    }
}

#[cfg(test)]
mod tests {
    use support::binary::content;
    use support::seeds::Seeds;

    use super::*;

    fn shown(text: &str) -> Option<String> {
        text.parse::<AdminAddress>().ok().map(|address| address.to_string())
    }

    #[test]
    fn a_url_has_the_host_and_the_port_of_its_address() {
        for seed in Seeds::all_of(0..200) {
            let random = content(seed, 8);
            let pick = |at: usize, all: [&'static str; 4]| all[usize::from(random[at]) % 4];
            let host = pick(3, ["10.0.0.1", "[::1]", "localhost", "node-1.example"]);
            let scheme = pick(4, ["", "http://", " HTTP://", "https://"]);
            let end = pick(5, ["", "/", "/#token=a/b", "/?a=b "]);
            let port = u16::from_le_bytes([random[6], random[7]]);
            let kept = if scheme == "https://" { scheme } else { "" };
            assert_eq!(shown(&format!("{scheme}{host}:{port}{end}")), Some(format!("{kept}{host}:{port}")));
        }
        assert_eq!(shown("https://[::1]/").as_deref(), Some("https://[::1]:443"));
        assert_eq!(shown("http://host").as_deref(), Some("host:80"));
        for wrong in
            ["", "host", "http://", "ftp://a:1", "http://a:1/v1/status", "http://a:70000", "http://u@a:1"]
        {
            assert_eq!(shown(wrong), None, "{wrong}");
        }
    }
}
