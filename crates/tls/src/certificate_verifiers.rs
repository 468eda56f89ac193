//! Verifies the certificates of TLS peers by webpki's rules, with Java's exceptions. A certificate that is itself in
//! the truststore is trusted until it expires, but may sign others only if it is a CA. `certificate_chain` accepts some
//! chains that webpki rejects, and `hostname_verification` accepts more host names.
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{self, CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::{CertificateDer, ServerName, SubjectPublicKeyInfoDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore, SignatureScheme};

use crate::certificate::Certificate;
use crate::certificate_chain::{self, Chain, Purpose};
use crate::{distinguished_name, error_messages, hostname_verification};

/// The trusted certificates of a truststore.
#[derive(Debug)]
pub struct TrustStore {
    /// The CA certificates of the truststore.
    roots: Arc<RootCertStore>,
    listed: Vec<CertificateDer<'static>>,
    subjects: Vec<DistinguishedName>,
    /// The subject of each version 1 CA, and when the last CA with that subject expires, in milliseconds since 1970.
    version_1_cas: Vec<(Vec<u8>, i64)>,
}

impl TrustStore {
    /// Skips unparsable certificates, and fails if none is left. `place` names their source in the error.
    pub fn new(listed: Vec<CertificateDer<'static>>, place: &str) -> Result<Self, String> {
        let (mut all, mut roots) = (RootCertStore::empty(), RootCertStore::empty());
        let (good, _) = all.add_parsable_certificates(listed.iter().cloned());
        let parsed = listed.iter().filter_map(|bytes| Some((bytes.clone(), Certificate::parse(bytes).ok()?)));
        // Only CAs become roots, or a directly trusted client could issue certificates for any name.
        let (encoded_cas, cas): (Vec<_>, Vec<_>) = parsed.filter(|(_, certificate)| certificate.is_ca).unzip();
        roots.add_parsable_certificates(encoded_cas);
        let expiry_of = |subject: &[u8]| cas.iter().filter(|ca| ca.subject == subject).map(|ca| ca.expires_ms).max();
        let version_1_cas = cas.iter().filter(|ca| ca.is_before_v3);
        let version_1_cas =
            version_1_cas.filter_map(|ca| Some((ca.subject.to_vec(), expiry_of(ca.subject)?))).collect();
        drop(cas);
        match good {
            0 => Err(format!("{place} has no certificate that can be read: import the certificate of the CA")),
            _ => Ok(Self { roots: Arc::new(roots), listed, subjects: all.subjects(), version_1_cas }),
        }
    }

    /// Logs a warning for each version 1 certificate that counts as a CA: if it belongs to a client, that client can
    /// issue certificates for any name.
    pub fn warn_of_version_1_cas(&self) {
        for (subject, _) in &self.version_1_cas {
            tracing::warn!(
                common_name = ?distinguished_name::common_name(subject),
                "the truststore has a self-signed version 1 certificate, which counts as a CA: its owner can sign for any \
                 name. If it is not a CA, replace it with a version 3 certificate"
            );
        }
    }

    /// Checks that a server that presents this chain (leaf first) would be trusted now. The error text is written to
    /// follow the words "the certificate".
    pub fn accepts(&self, chain: &[CertificateDer<'_>], provider: &CryptoProvider) -> Result<(), String> {
        let (own, others) = chain.split_first().ok_or("is missing")?;
        let checked = self.check_server(own, others, UnixTime::now(), &provider.signature_verification_algorithms);
        checked.map_err(|error| match error {
            Error::InvalidCertificate(error) => error_messages::certificate(&error),
            other => format!("is refused: {other}"),
        })
    }

    fn check_server(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
        algorithms: &WebPkiSupportedAlgorithms,
    ) -> Result<(), Error> {
        let by_webpki = || {
            let parsed = ParsedCertificate::try_from(own)?;
            verify_server_cert_signed_by_trust_anchor(&parsed, &self.roots, others, now, algorithms.all)
        };
        self.check(Purpose::Server, own, others, now, algorithms, by_webpki)
    }

    fn check(
        &self,
        purpose: Purpose,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
        algorithms: &WebPkiSupportedAlgorithms,
        by_webpki: impl FnOnce() -> Result<(), Error>,
    ) -> Result<(), Error> {
        if self.listed.iter().any(|listed| listed == own) {
            return Ok(Certificate::parse(own).map_err(|_| CertificateError::BadEncoding)?.check_validity(now)?);
        }
        // As in Java, the expiry of a CA in the truststore is ignored. A version 1 CA is the exception, since it may
        // really be a client's certificate.
        let now_ms = i64::try_from(now.as_secs()).unwrap_or(i64::MAX).saturating_mul(1000);
        for (subject, _) in self.version_1_cas.iter().filter(|(_, expires_ms)| now_ms > *expires_ms) {
            let mut sent = [own].into_iter().chain(others).map(|certificate| Certificate::parse(certificate));
            // A certificate that cannot be parsed here is rejected too, because webpki might accept it.
            if sent.any(|certificate| certificate.ok().is_none_or(|certificate| certificate.issuer == subject)) {
                return Err(CertificateError::Expired.into());
            }
        }
        by_webpki().or_else(|refusal| {
            let chain = Chain::if_java_only(own, others).ok_or(refusal)?;
            Ok(chain.verify(purpose, &self.roots.roots, now, algorithms.all)?)
        })
    }

    pub fn listed(&self) -> &[CertificateDer<'static>] {
        &self.listed
    }
}

/// Verifies the peer's handshake signature, which proves that it has the private key of its certificate.
fn check_key(
    is_tls13: bool,
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signed: &DigitallySignedStruct,
    algorithms: &WebPkiSupportedAlgorithms,
) -> Result<HandshakeSignatureValid, Error> {
    match (ParsedCertificate::try_from(certificate), is_tls13) {
        (Ok(_), false) => return crypto::verify_tls12_signature(message, certificate, signed, algorithms),
        (Ok(_), true) => return crypto::verify_tls13_signature(message, certificate, signed, algorithms),
        (Err(_), _) => {}
    }
    // webpki cannot parse this certificate (one of version 1, for example), so it is given only the public key.
    let key = Certificate::parse(certificate).map_err(|_| CertificateError::BadEncoding)?.public_key;
    if is_tls13 {
        let key = SubjectPublicKeyInfoDer::from(key);
        return crypto::verify_tls13_signature_with_raw_key(message, &key, signed, algorithms);
    }
    let fitting = algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme);
    let mut fitting = fitting.flat_map(|(_, algorithms)| algorithms.iter());
    match fitting.any(|algorithm| certificate_chain::is_signed(*algorithm, key, message, signed.signature())) {
        true => Ok(HandshakeSignatureValid::assertion()),
        false => Err(CertificateError::BadSignature.into()),
    }
}

/// Verifies client certificates on behalf of a TLS server.
#[derive(Debug)]
pub struct ClientVerifier {
    trusted: TrustStore,
    is_required: bool,
    /// webpki's verifier, or `None` if the truststore has no CA.
    by_chain: Option<Arc<dyn ClientCertVerifier>>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ClientVerifier {
    pub fn new(trusted: TrustStore, is_required: bool, provider: &Arc<CryptoProvider>) -> Result<Self, String> {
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

impl ClientCertVerifier for ClientVerifier {
    /// Lists the subjects of all trusted certificates, not only of CAs. A Java client presents its certificate only if
    /// the issuer is listed, and a directly trusted certificate is often self-signed.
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
        let by_webpki = || match &self.by_chain {
            Some(by_chain) => by_chain.verify_client_cert(own, others, now).map(drop),
            None => Err(CertificateError::UnknownIssuer.into()),
        };
        self.trusted.check(Purpose::Client, own, others, now, &self.algorithms, by_webpki)?;
        Ok(ClientCertVerified::assertion())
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

/// Verifies server certificates on behalf of a TLS client.
#[derive(Debug)]
pub struct ServerVerifier {
    trusted: TrustStore,
    checks_host: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerVerifier {
    pub fn new(trusted: TrustStore, checks_host: bool, provider: &CryptoProvider) -> Self {
        Self { trusted, checks_host, algorithms: provider.signature_verification_algorithms }
    }
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.trusted.check_server(own, others, now, &self.algorithms)?;
        if self.checks_host {
            check_name(own, host)?;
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
    if ParsedCertificate::try_from(own).is_ok_and(|own| verify_server_name(&own, host).is_ok()) {
        return Ok(());
    }
    let own = Certificate::parse(own).map_err(|_| CertificateError::BadEncoding)?;
    if hostname_verification::matches_host(&own, host) {
        return Ok(());
    }
    Err(CertificateError::NotValidForNameContext {
        expected: host.to_owned(),
        presented: hostname_verification::all(&own),
    }
    .into())
}
