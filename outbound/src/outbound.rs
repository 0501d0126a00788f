//! The handle from which a node makes its TLS setups and HTTP clients.

use crate::{settings::Settings, trust::Trust};
use ashlar_runtime::Env;
use rustls::ClientConfig;
use std::sync::Arc;

#[derive(Clone)]
pub struct Outbound {
    pub env: Env,
    pub(crate) settings: Arc<Settings>,
}

impl Outbound {
    pub fn new(env: &Env, settings: Settings) -> Self {
        Self { env: env.clone(), settings: Arc::new(settings) }
    }

    /// Connects without a proxy and without client certificates, as commands do.
    pub fn direct(env: &Env) -> Self {
        Self::new(env, Settings::default())
    }

    /// The TLS setup for any protocol. `host` selects the client certificate.
    pub fn tls(&self, trust: &Trust, host: &str) -> ClientConfig {
        let config = ClientConfig::builder_with_provider(Arc::new(ashlar_ciphers::provider()))
            .with_safe_default_protocol_versions()
            .expect("ring supports the default versions")
            .dangerous()
            .with_custom_certificate_verifier(trust.clone().0);
        match self.settings.certificate_for(host) {
            Some(certificate) => config.with_client_cert_resolver(Arc::new(certificate.clone())),
            None => config.with_no_client_auth(),
        }
    }
}
