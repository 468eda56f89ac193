//! Turns Kafka's `ssl.*` into configurations of rustls, and decides how a renewed certificate may differ from the old one.
use std::sync::Arc;

use env::Disk;
use env::tls::{ClientAuth, MayDiffer, Store, TlsSettings};
use rustls::client::Resumption;
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::CertificateDer;
use rustls::server::NoServerSessionStorage;
use rustls::sign::SingleCertAndKey;
use rustls::version::{TLS12, TLS13};
use rustls::{CipherSuite, ClientConfig, ServerConfig, SupportedProtocolVersion};

use crate::store::{self, Identity};
use crate::trust::{Clients, Servers, Trusted};

/// The configuration and the identity for new connections of a server.
pub struct Served {
    pub config: Arc<ServerConfig>,
    pub identity: Identity,
}

pub fn served(disk: &dyn Disk, settings: &TlsSettings) -> Result<Served, String> {
    let keystore = settings.keystore.as_ref().ok_or("a listener with TLS needs a certificate: set ssl.keystore.*")?;
    let identity = store::identity(disk, keystore)?;
    let provider = provider(settings)?;
    let builder = ServerConfig::builder_with_provider(provider.clone())
        .with_protocol_versions(&versions(settings)?)
        .map_err(|_| no_common_cipher())?;
    let shown = Arc::new(SingleCertAndKey::from(identity.certified.clone()));
    let asks = settings.client_auth != ClientAuth::None;
    // A truststore is read even if it is not needed yet, so that a mistake in its settings shows at once.
    let trusted = match settings.truststore.is_some() || asks || settings.is_between_nodes {
        true => Some(trusted(disk, settings.truststore.as_ref())?),
        false => None,
    };
    if settings.is_between_nodes
        && !trusted.as_ref().is_some_and(|trusted| trusted.accepts(&identity.certified.cert, &provider))
    {
        return Err("the nodes of this cluster would not trust each other: the listener between them has a certificate that its own \
                    truststore does not accept; import the authority's certificate into ssl.truststore.*, or renew the certificate"
            .to_owned());
    }
    let mut config = match trusted {
        Some(trusted) if asks => {
            let clients = Clients::new(trusted, settings.client_auth == ClientAuth::Required, &provider)?;
            builder.with_client_cert_verifier(Arc::new(clients)).with_cert_resolver(shown)
        }
        _ => builder.with_no_client_auth().with_cert_resolver(shown),
    };
    match settings.client_auth {
        // Tickets spare a returning client the expensive half of the handshake. The client keeps the state for that.
        ClientAuth::None => {
            config.ticketer =
                aws_lc_rs::Ticketer::new().map_err(|error| format!("no keys for session tickets: {error}"))?;
            config.send_tls13_tickets = 1;
        }
        // No tickets: they could outlive the trust in a client's certificate.
        ClientAuth::Requested | ClientAuth::Required => config.send_tls13_tickets = 0,
    }
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.enable_secret_extraction = true; // `connection` needs the secrets.
    Ok(Served { config: Arc::new(config), identity })
}

pub fn client(disk: &dyn Disk, settings: &TlsSettings) -> Result<ClientConfig, String> {
    let provider = provider(settings)?;
    let servers = Servers::new(trusted(disk, settings.truststore.as_ref())?, settings.checks_host, &provider);
    let builder = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&versions(settings)?)
        .map_err(|_| no_common_cipher())?
        .dangerous() // It is not dangerous: `Servers` has the rules of Java.
        .with_custom_certificate_verifier(Arc::new(servers));
    let mut config = match &settings.keystore {
        Some(keystore) => {
            let identity = store::identity(disk, keystore)?;
            builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity.certified)))
        }
        None => builder.with_no_client_auth(),
    };
    // Connections between nodes live long, and are few.
    config.resumption = Resumption::disabled();
    config.enable_secret_extraction = true;
    Ok(config)
}

/// Kafka's rules for a new certificate (`DynamicBrokerConfig`, `SslFactory`): clients that accept the old one, and know its
/// names, must accept the new one.
pub fn compare(old: &Identity, new: &Identity, may_differ: MayDiffer) -> Result<(), String> {
    if old.entries != new.entries {
        return Err(format!(
            "the new keystore has {} entries, and the old one {}: renew the certificate, and leave the rest as it is",
            new.entries, old.entries
        ));
    }
    if !may_differ.subject && !old.subject.eq_ignore_ascii_case(&new.subject) {
        return Err(format!(
            "the new certificate is for {}, and the old one for {}: keep the name, or set ssl.allow.dn.changes=true",
            new.subject, old.subject
        ));
    }
    let keeps_names = old.alternative_names.iter().all(|name| new.alternative_names.contains(name));
    if !may_differ.alternative_names && !keeps_names {
        return Err(
            "the new certificate lacks names of hosts (subjectAltName) that the old one has: name them too, or set \
                    ssl.allow.san.changes=true"
                .to_owned(),
        );
    }
    Ok(())
}

fn trusted(disk: &dyn Disk, truststore: Option<&Store>) -> Result<Trusted, String> {
    match truststore {
        Some(truststore) => Trusted::new(store::trusted(disk, truststore)?, "the truststore (ssl.truststore.*)")
            .inspect(Trusted::warn_of_version_1_cas),
        None => Trusted::new(of_system()?, "the system"),
    }
}

fn of_system() -> Result<Vec<CertificateDer<'static>>, String> {
    let loaded = rustls_native_certs::load_native_certs();
    match loaded.certs.is_empty() {
        true => {
            Err("this system trusts no authority: set ssl.truststore.*, or install the package ca-certificates"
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
            // Java accepts these names, but does not use the versions either (`jdk.tls.disabledAlgorithms`).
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
                "ssl.cipher.suites has only {unknown}, which Ottla does not support: take some of {names}"
            ));
        }
        if !unknown.is_empty() {
            tracing::warn!(?unknown, "ssl.cipher.suites has suites that Ottla does not support; it uses the others");
        }
        provider.cipher_suites.retain(|suite| settings.cipher_suites.contains(&java_name(suite.suite())));
    }
    Ok(Arc::new(provider))
}

/// Java's name of a cipher suite. rustls has the same names, except for TLS 1.3.
fn java_name(suite: CipherSuite) -> String {
    format!("{suite:?}").replace("TLS13_", "TLS_")
}
