//! Endpoint for S3, on top of the library's objects. HTTP is hyper's, on a small runtime beside the cores.
//!
//! 1. `server` accepts connections, `exchange` takes each request, and `record` counts and logs it. `call` checks who
//!    asks for what. `wire` has the protocol, `rules` the settings and the file of keys, and `keyring` all keys.
//!    `grant` ends the requests of a key that is removed.
//! 2. `route` finds the node that answers. `relay` passes a request on to it.
//! 3. `buckets`, `list`, `get`, `put`, `copy`, `delete`, `uploads` and `complete` have the operations. `lacking`
//!    answers questions about other features, and `novelties` logs what clients ask for in vain.
//! 4. `payload` reads and checks a body, and `commit` makes a change. `answer` has what all answers share.
//! 5. `attempt` and `sender` keep an attempt that its client has given up from undoing a later write.
//! 6. `tls` and `places` belong to the port. `links` dials the ports of other nodes, and `probes` reports on them.
//! 7. `precheck` and `long_answer` keep the connection of a long completion or copy alive.
//! 8. `quota` and `arrivals` refuse writes to a full bucket, and `lifecycle` stores the rules of expiry.
//! 9. `upload_id`, `parts` and `upload_lists` serve the uploads in parts.

mod answer;
mod arrivals;
mod attempt;
mod buckets;
mod call;
mod commit;
mod complete;
mod copy;
mod delete;
pub mod embedded;
mod exchange;
pub mod figures;
mod get;
mod grant;
mod in_progress;
mod key_flaws;
mod keyring;
mod lacking;
mod lifecycle;
mod links;
mod list;
mod long_answer;
mod novelties;
mod offer;
mod parts;
mod payload;
mod piece_size;
mod places;
mod precheck;
mod probes;
mod put;
mod quota;
mod readiness;
mod record;
mod relay;
mod route;
mod rules;
pub(crate) mod runtime;
mod sender;
mod server;
mod spelling;
mod tls;
mod upload_id;
mod upload_lists;
mod uploads;
mod wire;

pub(crate) use buckets::make_bucket;
pub use offer::Offer;
pub use readiness::Readiness;
pub use record::REQUEST_LOG;
pub use rules::{CertificateFiles, Key, Keys, Rules, Settings, Tls};
pub use server::{Server, return_memory_by};
pub(crate) use wire::expiry::{ExpiryRule, ExpiryRules};
pub use wire::names::{check_bucket, key_of};
pub(crate) use wire::names::{path_of, record_of};

/// Released target of the log events of this folder.
pub(crate) const LOG_TARGET: &str = "ringway::daemon::s3";
