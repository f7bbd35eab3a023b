//! Certificates for tests: of any authority, for any node, and of any age.

use std::sync::atomic::{AtomicU32, Ordering};

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyPair, KeyUsagePurpose, date_time_ymd,
};
use ringway::NodeId;
use ringway::admin::config::TlsMode;
use ringway::auth::{Certificates, Tls};

/// Authority with its key.
pub struct Authority {
    pub pem: String,
    issuer: Issuer<'static, KeyPair>,
}

/// Years in which a certificate is valid.
pub const VALID: (i32, i32) = (2020, 2096);
pub const ENDED: (i32, i32) = (2020, 2021);

impl Authority {
    pub fn new() -> Self {
        let mut params = CertificateParams::new(Vec::new()).expect("no names");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        params.distinguished_name = DistinguishedName::new();
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let title = format!("authority {} of a test", COUNT.fetch_add(1, Ordering::Relaxed));
        params.distinguished_name.push(DnType::CommonName, title);
        let key = KeyPair::generate().expect("a key");
        let pem = params.self_signed(&key).expect("signed").pem();
        Self { pem, issuer: Issuer::new(params, key) }
    }

    /// Returns the PEM text of a certificate and its key.
    pub fn sign(&self, names: Vec<String>, years: (i32, i32)) -> String {
        let mut params = CertificateParams::new(names).expect("names");
        params.not_before = date_time_ymd(years.0, 1, 1);
        params.not_after = date_time_ymd(years.1, 1, 1);
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        let key = KeyPair::generate().expect("a key");
        params.signed_by(&key, &self.issuer).expect("signed").pem() + &key.serialize_pem()
    }

    /// Returns the certificates of a node.
    pub fn node(&self, node: u64, years: (i32, i32)) -> Certificates {
        self.node_signed_by(self, node, years)
    }

    /// Returns the certificates of a node that trusts this authority, and whose own certificate comes from another one.
    pub fn node_signed_by(&self, signer: &Self, node: u64, years: (i32, i32)) -> Certificates {
        let own = signer.sign(Certificates::names(Some(NodeId(node))), years);
        Certificates::from_pem(self.pem.as_bytes(), own.as_bytes(), own.as_bytes()).expect("usable")
    }

    /// Returns the TLS settings of a node.
    pub fn tls(&self, mode: TlsMode, node: u64) -> Tls {
        Tls::new(mode, self.node(node, VALID))
    }
}
