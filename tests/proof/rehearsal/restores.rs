//! Restores a bucket to the second before each step, while the other clients go on.

use std::thread;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use super::nodes::{Done, Nodes};
use crate::s3::{Client, Contents};

const BUCKET: &str = "restored";
const FAILED: &str = "a call on the restored bucket has failed";

/// Operator who overwrites a bucket by mistake, and restores it.
pub struct Restores<'a>(Client<'a>);

/// State of the bucket at one second.
pub struct Past {
    at: SystemTime,
    contents: Contents,
}

impl<'a> Restores<'a> {
    pub fn begin(nodes: &mut Nodes<'_>, client: Client<'a>) -> Done<Self> {
        nodes.command(1, &format!("bucket create {BUCKET}"))?;
        // Otherwise the trash needs a tenth of the machine's disk. The command refuses while a trash does not answer.
        nodes.insist(1, &format!("bucket set {BUCKET} --keep 1h"))?;
        Ok(Self(client))
    }

    /// Gives the bucket a state, and spoils it in the next second.
    pub fn spoil(&mut self) -> Done<Past> {
        let contents = self.0.overwrite_all(BUCKET).ok_or(FAILED)?;
        let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970");
        let next = Duration::from_secs(now.as_secs() + 1);
        thread::sleep(next - now + Duration::from_millis(5));
        self.0.overwrite_all(BUCKET).ok_or(FAILED)?;
        Ok(Past { at: UNIX_EPOCH + next, contents })
    }

    /// Restores that state through a node, and checks it.
    pub fn restore(&mut self, nodes: &mut Nodes<'_>, node: usize, past: &Past) -> Done {
        let at = humantime::format_rfc3339_seconds(past.at);
        // The nodes may still be starting.
        nodes.insist(node, &format!("bucket restore --yes {BUCKET} --at {at}"))?;
        if self.0.read_all(BUCKET).ok_or(FAILED)? != past.contents {
            return Err(format!("the restore to {at} has given other contents"));
        }
        Ok(())
    }
}
