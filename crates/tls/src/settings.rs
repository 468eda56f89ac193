//! Builds rustls client and server configurations from Kafka's `ssl.*` settings.
use std::sync::Arc;

use env::Disk;
use env::tls::{CertificateLifetime, ClientAuth, Store, TlsSettings};
use rustls::client::Resumption;
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::CertificateDer;
use rustls::server::NoServerSessionStorage;
use rustls::sign::SingleCertAndKey;
use rustls::version::{TLS12, TLS13};
use rustls::{CipherSuite, ClientConfig, ServerConfig, SupportedProtocolVersion};

use crate::certificate_expiry;
use crate::certificate_verifiers::{ClientVerifier, ServerVerifier, TrustStore};
use crate::keystore_loader::{self, Identity};

/// The rustls configuration for new connections of a server or a client, with the stores that it was built from.
pub struct LoadedConfig<Config> {
    pub config: Arc<Config>,
    pub checks_host: bool,
    pub stores: Stores,
}

/// The information about a loaded keystore and truststore that reload checks and metrics need.
pub struct Stores {
    pub identity: Option<Identity>,
    /// The result of verifying the keystore's certificate, as a server certificate, against the truststore.
    pub own_trust: Result<(), String>,
    pub lifetimes: Vec<CertificateLifetime>,
}

impl Stores {
    fn new(
        identity: Option<Identity>,
        trusted: Option<&TrustStore>,
        settings: &TlsSettings,
        provider: &CryptoProvider,
    ) -> Self {
        let chain = identity.as_ref().map_or(&[][..], |identity| &identity.certified.cert);
        let listed = trusted.filter(|_| settings.truststore.is_some()).map_or(&[][..], TrustStore::listed);
        let own_trust = trusted.map_or(Ok(()), |trusted| trusted.accepts(chain, provider));
        Self { lifetimes: certificate_expiry::lifetimes(chain, listed), own_trust, identity }
    }
}

pub fn server(disk: &dyn Disk, settings: &TlsSettings) -> Result<LoadedConfig<ServerConfig>, String> {
    let keystore = settings.keystore.as_ref().ok_or("a listener with TLS needs a certificate: set ssl.keystore.*")?;
    let identity = keystore_loader::identity(disk, keystore)?;
    let provider = provider(settings)?;
    let builder = ServerConfig::builder_with_provider(provider.clone())
        .with_protocol_versions(&versions(settings)?)
        .map_err(|_| no_common_cipher())?;
    let shown = Arc::new(SingleCertAndKey::from(identity.certified.clone()));
    let asks = settings.client_auth != ClientAuth::None;
    // A configured truststore is loaded even if unused, so that mistakes are reported at once.
    let trusted = match settings.truststore.is_some() || asks || settings.is_between_nodes {
        true => Some(trusted(disk, settings.truststore.as_ref())?),
        false => None,
    };
    let stores = Stores::new(Some(identity), trusted.as_ref(), settings, &provider);
    if let (true, Err(why)) = (settings.is_between_nodes, &stores.own_trust) {
        return Err(format!(
            "the nodes of this cluster would not trust each other: the certificate of the listener between them {why}"
        ));
    }
    let mut config = match trusted {
        Some(trusted) if asks => {
            let clients = ClientVerifier::new(trusted, settings.client_auth == ClientAuth::Required, &provider)?;
            builder.with_client_cert_verifier(Arc::new(clients)).with_cert_resolver(shown)
        }
        _ => builder.with_no_client_auth().with_cert_resolver(shown),
    };
    match settings.client_auth {
        // Stateless session tickets let a reconnecting client skip the expensive part of the handshake.
        ClientAuth::None => {
            config.ticketer =
                aws_lc_rs::Ticketer::new().map_err(|error| format!("no keys for session tickets: {error}"))?;
            config.send_tls13_tickets = 1;
        }
        // With client authentication, session tickets could outlive the trust in the client's certificate.
        ClientAuth::Requested | ClientAuth::Required => config.send_tls13_tickets = 0,
    }
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.enable_secret_extraction = true; // This crate's record layer needs the traffic keys from rustls.
    Ok(LoadedConfig { config: Arc::new(config), checks_host: false, stores })
}

pub fn client(disk: &dyn Disk, settings: &TlsSettings) -> Result<LoadedConfig<ClientConfig>, String> {
    let provider = provider(settings)?;
    let trusted = trusted(disk, settings.truststore.as_ref())?;
    let identity = settings.keystore.as_ref().map(|keystore| keystore_loader::identity(disk, keystore)).transpose()?;
    let stores = Stores::new(identity, Some(&trusted), settings, &provider);
    let servers = ServerVerifier::new(trusted, settings.checks_host, &provider);
    let builder = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&versions(settings)?)
        .map_err(|_| no_common_cipher())?
        .dangerous() // rustls calls every custom verifier dangerous. `ServerVerifier` applies Java's rules.
        .with_custom_certificate_verifier(Arc::new(servers));
    let mut config = match &stores.identity {
        Some(identity) => {
            builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity.certified.clone())))
        }
        None => builder.with_no_client_auth(),
    };
    // Session resumption is not worthwhile for connections between nodes, which are few and long-lived.
    config.resumption = Resumption::disabled();
    config.enable_secret_extraction = true;
    Ok(LoadedConfig { config: Arc::new(config), checks_host: settings.checks_host, stores })
}

fn trusted(disk: &dyn Disk, truststore: Option<&Store>) -> Result<TrustStore, String> {
    match truststore {
        Some(truststore) => {
            TrustStore::new(keystore_loader::trusted(disk, truststore)?, "the truststore (ssl.truststore.*)")
                .inspect(TrustStore::warn_of_version_1_cas)
        }
        None => TrustStore::new(system_cas()?, "the system"),
    }
}

fn system_cas() -> Result<Vec<CertificateDer<'static>>, String> {
    let loaded = rustls_native_certs::load_native_certs();
    match loaded.certs.is_empty() {
        true => {
            Err("this system has no trusted CAs: set ssl.truststore.*, or install the package ca-certificates"
                .to_owned())
        }
        false => Ok(loaded.certs),
    }
}

fn versions(settings: &TlsSettings) -> Result<Vec<&'static SupportedProtocolVersion>, String> {
    let mut versions = Vec::new();
    for protocol in &settings.protocols {
        match protocol.as_str() {
            "TLSv1.2" => versions.push(&TLS12),
            "TLSv1.3" => versions.push(&TLS13),
            // As in Java, these obsolete protocols are accepted but disabled (`jdk.tls.disabledAlgorithms`).
            "SSLv2Hello" | "SSLv3" | "TLSv1" | "TLSv1.1" => {}
            _ => {
                return Err(format!(
                    "ssl.enabled.protocols has {protocol}, which does not exist: use TLSv1.2 or TLSv1.3"
                ));
            }
        }
    }
    match settings.protocols.is_empty() {
        true => Ok(vec![&TLS12, &TLS13]),
        false if versions.is_empty() => {
            Err("ssl.enabled.protocols has only versions that are broken: add TLSv1.2 or TLSv1.3".to_owned())
        }
        false => Ok(versions),
    }
}

fn no_common_cipher() -> String {
    "ssl.cipher.suites has none for the versions in ssl.enabled.protocols: add one, or leave it empty".to_owned()
}

fn provider(settings: &TlsSettings) -> Result<Arc<CryptoProvider>, String> {
    let mut provider = aws_lc_rs::default_provider();
    if !settings.cipher_suites.is_empty() {
        let names: Vec<String> = provider.cipher_suites.iter().map(|suite| java_name(suite.suite())).collect();
        let unknown: Vec<&str> =
            settings.cipher_suites.iter().filter(|it| !names.contains(it)).map(String::as_str).collect();
        if unknown.len() == settings.cipher_suites.len() {
            let (unknown, names) = (unknown.join(", "), names.join(", "));
            return Err(format!(
                "ssl.cipher.suites has only {unknown}, which Ottla does not support: choose from {names}"
            ));
        }
        if !unknown.is_empty() {
            tracing::warn!(?unknown, "ssl.cipher.suites has suites that Ottla does not support; it uses the others");
        }
        provider.cipher_suites.retain(|suite| settings.cipher_suites.contains(&java_name(suite.suite())));
    }
    Ok(Arc::new(provider))
}

/// Returns Java's name of a cipher suite, which differs from the rustls name only for TLS 1.3.
fn java_name(suite: CipherSuite) -> String {
    format!("{suite:?}").replace("TLS13_", "TLS_")
}
