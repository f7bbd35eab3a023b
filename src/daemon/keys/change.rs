//! Lists, adds and removes the access keys of the cluster (docs/reference/http.md).

use serde::{Deserialize, Serialize};

use super::members::{Question, WITHIN, ask_all, names};
use crate::base::error::{Error, ErrorKind};
use crate::base::ids::Nanos;
use crate::daemon::http::{Refusal, conflict, declined, invalid, unavailable};
use crate::handles::engine::Engine;
use crate::handles::keys::ClusterKeys;
use crate::s3::{Key, figures};
use crate::shard::types::duties::DutyError;
use crate::state::cluster::{AccessKey, AccessKeys, KeyChange};

/// Time for a commit. With the questions around it, the answer comes before a client gives up.
const COMMIT_TIME: Nanos = Nanos::from_secs(10);
const PLAIN_REMEDY: &str = "or `s3.plain_beyond_loopback = true` on this node where the network is trusted";

/// Request to add or to remove a key.
#[derive(Serialize, Deserialize, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct KeyBody {
    /// Id of the access key. Every request needs it.
    pub id: String,
    /// Whether the key is removed. Otherwise it is added, with a new secret.
    pub remove: bool,
    /// Whether the key only reads.
    pub read_only: bool,
    /// Buckets that the key may use. `None` for all.
    pub buckets: Option<Vec<String>>,
}

/// Result of such a request.
#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct KeyChanged {
    /// Id of the access key.
    pub id: String,
    /// Secret of an added key. No other answer has it.
    pub secret: Option<String>,
    /// Members that have not confirmed the change.
    pub unconfirmed: Vec<u64>,
    /// Members whose file has a key with this id.
    pub in_files_of: Vec<u64>,
}

/// Keys of the cluster, and of this node's file.
#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct KeyList {
    /// Access keys, without their secrets.
    pub keys: Vec<KeyRow>,
    /// Members that have not confirmed the cluster's keys.
    pub unconfirmed: Vec<u64>,
}

/// One key, without its secret.
#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct KeyRow {
    /// Id of the access key.
    pub id: String,
    /// Whether the key only reads.
    pub read_only: bool,
    /// Buckets that the key may use. `None` for all.
    pub buckets: Option<Vec<String>>,
    /// Whether the key comes from this node's file or environment.
    pub is_of_file: bool,
}

pub fn list(engine: &Engine) -> Result<KeyList, Refusal> {
    let of_cluster = current(engine)?;
    let of_file = figures::rules(engine).map(|rules| rules.keys.key.clone()).unwrap_or_default();
    let of_cluster = of_cluster.by_id.values().cloned().map(|key| KeyRow {
        id: key.id,
        read_only: key.read_only,
        buckets: key.buckets,
        is_of_file: false,
    });
    let of_file = of_file.into_iter().map(|key| KeyRow {
        id: key.id,
        read_only: key.read_only,
        buckets: key.buckets,
        is_of_file: true,
    });
    let unconfirmed = ask_all(engine, &Question { confirms: true, ..Question::default() })?.silent();
    Ok(KeyList { keys: of_cluster.chain(of_file).collect(), unconfirmed })
}

/// Changes a key, and has each member take that up. `is_private` says whether the answer is encrypted or stays on
/// this host.
pub fn change(engine: &Engine, body: KeyBody, is_private: bool) -> Result<KeyChanged, Refusal> {
    let id = body.id.clone();
    let secret =
        if body.remove { remove(engine, body).map(|()| None)? } else { Some(add(engine, body, is_private)?) };
    // The change has happened, so a failure here must not look like one that can be repeated.
    let answers = ask_all(engine, &Question { confirms: true, id: id.clone() }).map_err(|why| {
        Refusal::new(
            500,
            format!("the key was changed, but no node could confirm that: {why}; see `ringway key list`"),
        )
    })?;
    Ok(KeyChanged {
        id,
        secret,
        unconfirmed: answers.silent(),
        in_files_of: answers.nodes_where(|told| told.has_id),
    })
}

/// Returns the secret of the new key.
fn add(engine: &Engine, body: KeyBody, is_private: bool) -> Result<String, Refusal> {
    let KeyBody { id, read_only, buckets, .. } = body;
    let key = Key { id, read_only, buckets, ..Key::random().map_err(unavailable)? };
    check(&key).map_err(invalid)?;
    let allows_plain = figures::settings(engine).is_some_and(|settings| settings.allows_plain);
    if !is_private && !allows_plain {
        let why =
            "the secret would reach you unencrypted; ask on the node's own host, or set `admin_tls = true`";
        return Err(conflict(format!("{why}, {PLAIN_REMEDY}")));
    }
    let answers = ask_all(engine, &Question { confirms: false, id: key.id.clone() })?;
    let plain = answers.nodes_where(|told| told.has_plain_links);
    if !plain.is_empty() && !allows_plain {
        let why = format!("node {} would pass the secret on unencrypted", names(&plain));
        return Err(conflict(format!("{why}; set `tls = \"require\"` on all nodes, {PLAIN_REMEDY}")));
    }
    let with_id = answers.nodes_where(|told| told.has_id);
    if !with_id.is_empty() {
        return Err(conflict(format!(
            "the file of keys of node {} has this id; choose another one",
            names(&with_id)
        )));
    }
    let Key { id, secret, read_only, buckets } = key;
    commit(engine, KeyChange::Add(AccessKey { id, secret: secret.clone(), read_only, buckets }))?;
    Ok(secret)
}

fn remove(engine: &Engine, body: KeyBody) -> Result<(), Refusal> {
    if body.read_only || body.buckets.is_some() {
        return Err(invalid("a key is removed as a whole, without `read_only` and `buckets`"));
    } else if current(engine)?.by_id.contains_key(&body.id) {
        return commit(engine, KeyChange::Remove(body.id));
    }
    let question = Question { confirms: true, id: body.id };
    let with_id = ask_all(engine, &question)?.nodes_where(|told| told.has_id);
    let remedy = match with_id.is_empty() {
        true => "see `ringway key list`".to_owned(),
        false => format!("delete it from the file of keys, or the environment, of node {}", names(&with_id)),
    };
    Err(conflict(Error::new(
        ErrorKind::NotFound,
        format!("the cluster has no key {:?}; {remedy}", question.id),
    )))
}

fn check(key: &Key) -> Result<(), String> {
    let buckets = key.buckets.as_ref().map_or(1, Vec::len);
    if key.id.len() > AccessKey::TEXT_BYTES_MAX {
        return Err(format!("an id has at most {} characters", AccessKey::TEXT_BYTES_MAX));
    } else if !(1..=AccessKey::BUCKETS_MAX).contains(&buckets) {
        return Err(format!("a key names 1 to {} buckets, or may use all", AccessKey::BUCKETS_MAX));
    }
    key.check()
}

fn current(engine: &Engine) -> Result<AccessKeys, Refusal> {
    ClusterKeys(engine).current(WITHIN).wait().map_err(unavailable)
}

fn commit(engine: &Engine, change: KeyChange) -> Result<(), Refusal> {
    ClusterKeys(engine).change(change, COMMIT_TIME).wait().map_err(|error| {
        if error == DutyError::OutcomeUnknown {
            // A repetition would meet the key of this attempt, whose secret nobody has.
            Refusal::new(500, "the change may have happened; look at `ringway key list` before you repeat it")
        } else {
            declined(error.is_retryable(), error)
        }
    })
}
