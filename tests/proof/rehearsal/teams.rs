//! Gives the clients a key of the cluster, quotas and rules of expiry, and keeps trying a key that was removed.

use std::net::SocketAddr;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;
use std::time::{Duration, SystemTime};

use support::s3::Request;

use super::nodes::{Done, Nodes};
use crate::history::{Evidence, Shared};

/// No key of the run is a day old, so the history shows any that these rules take.
const RULES: &[u8] =
    b"<LifecycleConfiguration><Rule><Status>Enabled</Status><Expiration><Days>1</Days></Expiration>\
                       </Rule></LifecycleConfiguration>";
const PATIENCE: Duration = Duration::from_secs(1);
/// Pause between two tries. A node that starts replays the key for a moment only.
const PAUSE: Duration = Duration::from_millis(50);

/// Id and secret of a key.
pub type Key = [String; 2];

/// Returns the key for the clients, and one that was added and removed.
pub fn make_keys(nodes: &mut Nodes<'_>) -> Done<(Key, Key)> {
    nodes.until_healthy()?;
    let keys = (add(nodes, "clients")?, add(nodes, "former")?);
    nodes.command(2, "key remove former").map(|()| keys)
}

/// Gives a bucket a quota and rules that its clients never reach.
pub fn limit(nodes: &mut Nodes<'_>, bucket: &str, [id, secret]: &Key) -> Done {
    nodes.insist(1, &format!("bucket set {bucket} --quota 1TiB"))?;
    let line = format!("PUT /{bucket}?lifecycle=");
    let address = nodes.endpoint(1);
    nodes.until("a bucket has its rules", || {
        let request =
            Request { address, line: &line, headers: Vec::new(), key: (id, secret), time: SystemTime::now() };
        request.try_send(RULES, PATIENCE).is_ok_and(|reply| reply.status == 200)
    })
}

/// Tries the removed key at a node until the run ends. An invalid name shows at once whether the key has passed.
pub fn try_removed(history: &Shared, address: SocketAddr, [id, secret]: &Key, is_stopping: &AtomicBool) {
    while !is_stopping.load(Relaxed) {
        let request = Request {
            address,
            line: "GET /A",
            headers: Vec::new(),
            key: (id, secret),
            time: SystemTime::now(),
        };
        match request.try_send(b"", PATIENCE).map(|reply| reply.status) {
            Ok(403) => history.lock().count("requests with a removed key that were refused", 1),
            Ok(503) | Err(_) => {}
            Ok(status) => {
                return history
                    .lock()
                    .find(Evidence::Run, format!("a removed key got {status} at {address}"));
            }
        }
        thread::sleep(PAUSE);
    }
}

fn add(nodes: &mut Nodes<'_>, id: &str) -> Done<Key> {
    nodes.command(1, &format!("key add {id}"))?;
    let printed = nodes.last_output();
    let secret = printed.lines().find_map(|line| line.strip_prefix("export AWS_SECRET_ACCESS_KEY="));
    Ok([id.to_owned(), secret.ok_or("`key add` has printed no secret")?.to_owned()])
}
