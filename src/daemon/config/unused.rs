//! Keys of the configuration that have no effect beside the other keys.
//!
//! They are warnings and not errors, because a file that an earlier release has taken must keep working.

use super::file::{NodeFile, Transfer};

impl NodeFile {
    /// Returns a sentence for each key without effect.
    pub(super) fn unused(&self) -> Vec<String> {
        let mut found = self.transfer.unused();
        let beyond = ("admin_beyond_loopback", self.admin_beyond_loopback);
        let of_admin = [
            beyond,
            ("admin_names", !self.admin_names.is_empty()),
            ("admin_tls", self.admin_tls),
            ("admin_read_token", self.admin_read_token),
        ];
        found.extend(match self.admin {
            None => given(&of_admin, "without `admin`"),
            Some(at) if at.ip().to_canonical().is_loopback() => {
                given(&[beyond], "while `admin` is a loopback address")
            }
            Some(_) if self.admin_tls => given(&[beyond], "beside `admin_tls`"),
            Some(_) => Vec::new(),
        });
        if self.has_certificates() {
            found.extend(given(
                &[("plain_beyond_loopback", self.plain_beyond_loopback)],
                "beside certificates",
            ));
        }
        let trash = &self.trash;
        if trash.keep_seconds == Some(0) {
            let limits = [
                ("trash.max_percent", trash.max_percent.is_some()),
                ("trash.free_percent", trash.free_percent.is_some()),
                ("trash.max_bytes", trash.max_bytes.is_some()),
                ("trash.max_files", trash.max_files.is_some()),
            ];
            found.extend(given(&limits, "while `trash.keep_seconds` is 0"));
        }
        for (shard, section) in &self.register {
            if section.quiet_seconds.is_some() && (section.engine.is_some() || !section.markers.is_empty()) {
                found.push(format!(
                    "register.{shard}: `quiet_seconds` has no effect beside `engine` or `markers`"
                ));
            }
        }
        found
    }
}

impl Transfer {
    fn unused(&self) -> Vec<String> {
        let receive = self.receive_bytes_per_second;
        let serve = self.serve_bytes_per_second;
        let shard_receive = self.shard_receive_bytes_per_second;
        let shard_serve = self.shard_serve_bytes_per_second;
        if [receive, serve, shard_receive, shard_serve] == [None; 4] {
            let shares = [
                ("transfer.live_share", self.live_share.is_some()),
                ("transfer.catch_up_share", self.catch_up_share.is_some()),
                ("transfer.scrub_share", self.scrub_share.is_some()),
            ];
            return given(&shares, "without a limit such as `transfer.serve_bytes_per_second`");
        }
        let above = [
            ("transfer.shard_receive_bytes_per_second", receive.is_some() && shard_receive > receive),
            ("transfer.shard_serve_bytes_per_second", serve.is_some() && shard_serve > serve),
        ];
        given(&above, "above the limit of the whole node")
    }
}

fn given(keys: &[(&str, bool)], why: &str) -> Vec<String> {
    keys.iter()
        .filter(|(_, is_given)| *is_given)
        .map(|(key, _)| format!("`{key}` has no effect {why}"))
        .collect()
}
