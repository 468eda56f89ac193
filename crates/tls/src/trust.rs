//! Decides which certificates are good. The rules are those of the web (webpki), with three exceptions from Java: a certificate that
//! is itself in the truststore is good until it expires, but has signed others only if it is an authority; one that names no host may have the
//! host as its common name; and certificates of version 1 are taken.
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{self, CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore, SignatureScheme};

use crate::certificate::Certificate;
use crate::{name, old};

/// The trusted certificates of a truststore.
#[derive(Debug)]
pub struct Trusted {
    /// The authorities among them.
    roots: Arc<RootCertStore>,
    listed: Vec<CertificateDer<'static>>,
    subjects: Vec<DistinguishedName>,
}

impl Trusted {
    /// `place` is where the certificates come from. Those that cannot be read are left out, as long as one is left.
    pub fn new(listed: Vec<CertificateDer<'static>>, place: &str) -> Result<Self, String> {
        let (mut all, mut roots) = (RootCertStore::empty(), RootCertStore::empty());
        let (good, _) = all.add_parsable_certificates(listed.iter().cloned());
        // A client whose own certificate is trusted could make one for any name, if it counted as an authority.
        let is_authority = |listed: &&CertificateDer<'_>| Certificate::parse(listed).is_ok_and(|it| it.is_authority);
        roots.add_parsable_certificates(listed.iter().filter(is_authority).cloned());
        match good {
            0 => Err(format!(
                "{place} has no certificate that can be read: import the one of the authority that signs the others"
            )),
            _ => Ok(Self { roots: Arc::new(roots), listed, subjects: all.subjects() }),
        }
    }

    /// Warns of each version 1 certificate that counts as a CA: it may be a client's own, which can then sign for any name.
    pub fn warn_of_version_1_cas(&self) {
        for ca in self.listed.iter().filter_map(old::parse).filter(|certificate| certificate.is_authority) {
            tracing::warn!(
                common_name = ?name::common_name(ca.subject),
                "the truststore has a self-signed version 1 certificate, which counts as a CA: its owner can sign for any \
                 name. If it is no CA, replace it with a version 3 certificate"
            );
        }
    }

    /// Whether a server with this chain of certificates, its own first, would be trusted now.
    pub fn accepts(&self, chain: &[CertificateDer<'_>], provider: &CryptoProvider) -> bool {
        let Some((own, others)) = chain.split_first() else { return false };
        self.check(own, others, UnixTime::now(), &provider.signature_verification_algorithms).is_ok()
    }

    fn check(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
        algorithms: &WebPkiSupportedAlgorithms,
    ) -> Result<(), Error> {
        if self.lists(own) {
            return Ok(Certificate::parse(own).map_err(|_| CertificateError::BadEncoding)?.check_validity(now)?);
        }
        if let Some(own) = old::parse(own) {
            return Ok(old::check(&own, &self.listed, now, algorithms)?);
        }
        let parsed = ParsedCertificate::try_from(own)?;
        verify_server_cert_signed_by_trust_anchor(&parsed, &self.roots, others, now, algorithms.all)
    }

    pub fn listed(&self) -> &[CertificateDer<'static>] {
        &self.listed
    }

    fn lists(&self, certificate: &CertificateDer<'_>) -> bool {
        self.listed.iter().any(|listed| listed == certificate)
    }
}

/// Whether the peer has the key of its certificate.
fn check_key(
    is_tls13: bool,
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signed: &DigitallySignedStruct,
    algorithms: &WebPkiSupportedAlgorithms,
) -> Result<HandshakeSignatureValid, Error> {
    let is_good = |()| HandshakeSignatureValid::assertion();
    match (old::parse(certificate), is_tls13) {
        (Some(own), false) => old::verify_tls12_signature(message, &own, signed, algorithms).map(is_good),
        (Some(own), true) => old::verify_tls13_signature(message, &own, signed, algorithms).map(is_good),
        (None, false) => crypto::verify_tls12_signature(message, certificate, signed, algorithms),
        (None, true) => crypto::verify_tls13_signature(message, certificate, signed, algorithms),
    }
}

/// How a server judges its clients.
#[derive(Debug)]
pub struct Clients {
    trusted: Trusted,
    is_required: bool,
    /// `None`: there is no authority.
    by_chain: Option<Arc<dyn ClientCertVerifier>>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Clients {
    pub fn new(trusted: Trusted, is_required: bool, provider: &Arc<CryptoProvider>) -> Result<Self, String> {
        let by_chain = match trusted.roots.is_empty() {
            true => None,
            false => {
                let builder = WebPkiClientVerifier::builder_with_provider(trusted.roots.clone(), provider.clone());
                Some(builder.build().map_err(|error| format!("client certificates cannot be checked: {error}"))?)
            }
        };
        Ok(Self { trusted, is_required, by_chain, algorithms: provider.signature_verification_algorithms })
    }
}

impl ClientCertVerifier for Clients {
    /// A client of Java shows a certificate only if one of these has signed it; one that is trusted itself has often signed itself.
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.trusted.subjects
    }

    fn client_auth_mandatory(&self) -> bool {
        self.is_required
    }

    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if self.trusted.lists(own) || old::parse(own).is_some() {
            return self.trusted.check(own, others, now, &self.algorithms).map(|()| ClientCertVerified::assertion());
        }
        match &self.by_chain {
            Some(by_chain) => by_chain.verify_client_cert(own, others, now),
            None => Err(CertificateError::UnknownIssuer.into()),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        check_key(false, message, certificate, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        check_key(true, message, certificate, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// How a client judges its servers.
#[derive(Debug)]
pub struct Servers {
    trusted: Trusted,
    checks_host: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Servers {
    pub fn new(trusted: Trusted, checks_host: bool, provider: &CryptoProvider) -> Self {
        Self { trusted, checks_host, algorithms: provider.signature_verification_algorithms }
    }
}

impl ServerCertVerifier for Servers {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.trusted.check(own, others, now, &self.algorithms)?;
        if self.checks_host
            && let Err(error) = check_name(own, host)
            && !has_common_name(own, host)
        {
            return Err(error);
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        check_key(false, message, certificate, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        check_key(true, message, certificate, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

fn check_name(own: &CertificateDer<'_>, host: &ServerName<'_>) -> Result<(), Error> {
    match old::parse(own) {
        Some(_) => {
            let expected = host.to_owned();
            Err(CertificateError::NotValidForNameContext { expected, presented: Vec::new() }.into())
        }
        None => verify_server_name(&ParsedCertificate::try_from(own)?, host),
    }
}

/// Compares the common name with the host (RFC 2818, 3.1), like `sun.security.util.HostnameChecker`. Many Kafka clusters have
/// such certificates.
fn has_common_name(certificate: &CertificateDer<'_>, host: &ServerName<'_>) -> bool {
    let (Ok(parsed), ServerName::DnsName(host)) = (Certificate::parse(certificate), host) else { return false };
    let Some(common) = name::common_name(parsed.subject).filter(|_| !parsed.names_hosts()) else { return false };
    let host = host.as_ref();
    match common.strip_prefix("*.") {
        Some(domain) => host.split_once('.').is_some_and(|(_, of_host)| of_host.eq_ignore_ascii_case(domain)),
        None => common.eq_ignore_ascii_case(host),
    }
}
