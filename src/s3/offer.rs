//! Keys and settings of an endpoint for a node that joins. They travel in the encrypted invitation, beside the secret.

use serde::{Deserialize, Serialize};

use super::rules::{Keys, Rules};

#[derive(Serialize, Deserialize, Clone)]
pub struct Offer {
    /// Access keys. A token of the previous secret gets none, because that secret may have leaked.
    pub keys: Option<Keys>,
    pub is_on_loopback: bool,
    pub has_tls: bool,
    pub has_certificate: bool,
    pub domain: Option<String>,
    pub shards: Option<Vec<u32>>,
    pub computes_md5: bool,
    pub adopts_folders: bool,
    pub logs_requests: bool,
}

impl Offer {
    pub fn of(rules: &Rules) -> Self {
        let settings = &rules.settings;
        Self {
            keys: Some(rules.keys.clone()),
            is_on_loopback: settings.listen.ip().to_canonical().is_loopback(),
            has_tls: settings.has_tls,
            has_certificate: settings.certificate.is_some(),
            domain: settings.domain.clone(),
            shards: settings.shards.clone(),
            computes_md5: settings.computes_md5,
            adopts_folders: settings.adopts_folders,
            logs_requests: settings.logs_requests,
        }
    }

    /// Returns the offer as one line.
    pub fn line(&self, with_keys: bool) -> String {
        let offer = Self { keys: self.keys.clone().filter(|_| with_keys), ..self.clone() };
        serde_json::to_string(&offer).expect("texts and numbers serialise")
    }
}
