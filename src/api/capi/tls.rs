//! Certificates of a node, and the permission to do without them.

use std::ffi::c_char;
use std::time::{SystemTime, UNIX_EPOCH};

use super::open::{Origin, change};
use super::pointers::{borrowed, text};
use super::{Fault, RingwayConfig, RingwayEngine, RingwayResult, call};
use crate::api::admin::access::{CertificateRole, Certificates};
use crate::base::config::TlsMode;
use crate::block_on;

/// Rule for connections without TLS.
#[repr(C)]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RingwayTls {
    /// The node also works with peers that have no certificate yet.
    Accept = 1,
    /// The node has no connection without TLS.
    Require = 2,
}

/// Encrypts the connections with other nodes. `mode` is a `RingwayTls`. The other arguments are the contents of PEM
/// files, and are copied. `key` is null if `certificate` has the key too, as the files of `ringway certs` do.
/// `ringway_open` refuses the certificate of another node, and `ringway_problems` names other flaws. Since interface 2.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ringway_config_tls(
    config: *mut RingwayConfig,
    mode: i32,
    authority: *const c_char,
    certificate: *const c_char,
    key: *const c_char,
) -> RingwayResult {
    call(|| {
        let mode = mode_of(mode)?;
        let certificates = certificates(authority, certificate, key)?;
        change(config, |builder| builder.tls(mode, certificates))
    })
}

/// Permits connections without TLS beyond loopback, for a trusted network. `ringway_open` refuses a node with an
/// address beyond loopback that has neither this nor certificates, unless its root has level 19. Since interface 4.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ringway_config_plain_beyond_loopback(config: *mut RingwayConfig) -> RingwayResult {
    call(|| change(config, |builder| builder.plain_beyond_loopback(true)))
}

/// Gives a running node its first certificates, renewed ones, or another mode. The arguments are those of
/// `ringway_config_tls`. A certificate that peers would refuse gives `RINGWAY_RESULT_INVALID`, and the node keeps its
/// settings. So does a node of `ringway_start`, which reads its files. Since interface 2.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ringway_set_tls(
    engine: *const RingwayEngine,
    mode: i32,
    authority: *const c_char,
    certificate: *const c_char,
    key: *const c_char,
) -> RingwayResult {
    call(|| {
        let engine = borrowed("engine", engine)?;
        let Origin::Opened(access) = &engine.origin else {
            return Err(Fault::invalid("the node reads its certificates from files; replace these"));
        };
        let mode = mode_of(mode)?;
        let certificates = certificates(authority, certificate, key)?;
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        certificates.check(CertificateRole::Node(engine.node.config().node), now).map_err(Fault::invalid)?;
        let access = access.lock();
        Ok(block_on(engine.node.admin().set_access(access.clone().with_tls(mode, certificates)))?)
    })
}

fn mode_of(mode: i32) -> Result<TlsMode, Fault> {
    let all = [(RingwayTls::Accept, TlsMode::Accept), (RingwayTls::Require, TlsMode::Require)];
    let found = all.into_iter().find_map(|(known, meant)| (known as i32 == mode).then_some(meant));
    found.ok_or_else(|| Fault::invalid("mode is neither RINGWAY_TLS_ACCEPT nor RINGWAY_TLS_REQUIRE"))
}

fn certificates(
    authority: *const c_char,
    own: *const c_char,
    key: *const c_char,
) -> Result<Certificates, Fault> {
    let authority = text("authority", authority)?;
    let own = text("certificate", own)?;
    let key = if key.is_null() { own } else { text("key", key)? };
    Certificates::from_pem(authority.as_bytes(), own.as_bytes(), key.as_bytes()).map_err(Fault::invalid)
}
