//! Verifies the certificate chains that Java accepts and webpki rejects: those whose leaf is of version 1 (`openssl
//! x509 -req` without extensions), has `CA:TRUE` (`openssl req -x509 -CA`) or has anyExtendedKeyUsage, and those with
//! critical `certificatePolicies`. No crate implements Java's rules. The peer controls the chain, so whatever cannot be
//! checked is rejected.
use std::fmt;
use std::sync::Arc;

use rustls::pki_types::{
    CertificateDer, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer, TrustAnchor, UnixTime,
};
use rustls::{CertificateError, OtherError};
use x509_parser::asn1_rs::Oid;
use x509_parser::oid_registry::{
    OID_X509_EXT_BASIC_CONSTRAINTS, OID_X509_EXT_CERTIFICATE_POLICIES, OID_X509_EXT_CRL_DISTRIBUTION_POINTS,
    OID_X509_EXT_EXTENDED_KEY_USAGE, OID_X509_EXT_KEY_USAGE, OID_X509_EXT_NAME_CONSTRAINTS,
    OID_X509_EXT_SUBJECT_ALT_NAME,
};

use crate::certificate::Certificate;
use crate::der::{Reader, SEQUENCE};

/// The maximum number of certificates considered besides the leaf, which also bounds a chain's length.
const OTHERS_MAX: usize = 8;

/// The extensions that may be critical. Like Java, Ottla checks neither policies nor revocation lists.
const KNOWN_EXTENSIONS: [Oid<'static>; 6] = [
    OID_X509_EXT_BASIC_CONSTRAINTS,
    OID_X509_EXT_CERTIFICATE_POLICIES,
    OID_X509_EXT_CRL_DISTRIBUTION_POINTS,
    OID_X509_EXT_EXTENDED_KEY_USAGE,
    OID_X509_EXT_KEY_USAGE,
    OID_X509_EXT_SUBJECT_ALT_NAME,
];

/// Whether a certificate chain is presented by a TLS client or by a TLS server.
#[derive(Clone, Copy)]
pub enum Purpose {
    Client,
    Server,
}

/// The error for a chain in which a CA has name constraints, which only webpki can check.
#[derive(Debug)]
pub struct UncheckedNameConstraints;

impl fmt::Display for UncheckedNameConstraints {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("name constraints cannot be checked for this chain")
    }
}

impl std::error::Error for UncheckedNameConstraints {}

/// The certificates that a peer has sent.
pub struct Chain<'a> {
    own: Certificate<'a>,
    others: Vec<Certificate<'a>>,
}

impl<'a> Chain<'a> {
    /// Parses the chain if it has a feature that only Java accepts, and returns `None` otherwise.
    pub fn if_java_only(own: &'a CertificateDer<'_>, others: &'a [CertificateDer<'_>]) -> Option<Self> {
        let own = Certificate::parse(own).ok()?;
        let others: Vec<_> = others.iter().take(OTHERS_MAX).filter_map(|it| Certificate::parse(it).ok()).collect();
        let has_critical_policies = |certificate: &Certificate<'_>| {
            certificate.x509.iter_extensions().any(|it| it.critical && it.oid == OID_X509_EXT_CERTIFICATE_POLICIES)
        };
        let has_any_usage = matches!(own.x509.extended_key_usage(), Ok(Some(usage)) if usage.value.any);
        let is_own_unusual = own.is_before_v3 || own.x509.is_ca() || has_any_usage || has_critical_policies(&own);
        (is_own_unusual || others.iter().any(has_critical_policies)).then_some(Self { own, others })
    }

    /// Follows the signatures from the peer's certificate up to one of `roots`.
    pub fn verify(
        self,
        purpose: Purpose,
        roots: &[TrustAnchor<'_>],
        now: UnixTime,
        algorithms: &[&dyn SignatureVerificationAlgorithm],
    ) -> Result<(), CertificateError> {
        let Self { own: mut current, mut others } = self;
        check_certificate(&current, purpose, now)?;
        // A leaf must allow digital signatures, which excludes a CA certificate that is only for signing certificates.
        if !current.x509.key_usage().is_ok_and(|usage| usage.is_none_or(|usage| usage.value.digital_signature())) {
            return Err(CertificateError::InvalidPurpose);
        }
        let mut intermediates = 0;
        loop {
            let mut error = CertificateError::UnknownIssuer;
            let issuer = Reader::new(current.issuer).content(SEQUENCE).map_err(|_| CertificateError::BadEncoding)?;
            for root in roots.iter().filter(|root| *root.subject == *issuer) {
                match check_signature(&current, &webpki::spki_for_anchor(root), algorithms) {
                    Ok(()) if root.name_constraints.is_none() => return Ok(()),
                    Ok(()) => error = other(UncheckedNameConstraints),
                    Err(wrong) => error = wrong,
                }
            }
            let mut has_signed = |ca: &Certificate<'_>| {
                let checked = check_signature(&current, ca.public_key, algorithms)
                    .and_then(|()| check_intermediate(ca, intermediates))
                    .and_then(|()| check_certificate(ca, purpose, now));
                checked.map_err(|wrong| error = wrong).is_ok()
            };
            let Some(next) = others.iter().position(|ca| ca.subject == current.issuer && has_signed(ca)) else {
                return Err(error);
            };
            current = others.remove(next);
            intermediates += 1;
        }
    }
}

/// Checks the validity period, critical extensions and extended key usage of a single certificate.
fn check_certificate(certificate: &Certificate<'_>, purpose: Purpose, now: UnixTime) -> Result<(), CertificateError> {
    certificate.check_validity(now)?;
    if certificate.x509.iter_extensions().any(|it| it.critical && !KNOWN_EXTENSIONS.contains(&it.oid)) {
        return Err(other(webpki::Error::UnsupportedCriticalExtension));
    }
    let usage = certificate.x509.extended_key_usage().map_err(|_| CertificateError::BadEncoding)?;
    let is_allowed = usage.is_none_or(|usage| match purpose {
        Purpose::Client => usage.value.any || usage.value.client_auth,
        Purpose::Server => usage.value.any || usage.value.server_auth,
    });
    if is_allowed { Ok(()) } else { Err(CertificateError::InvalidPurpose) }
}

/// Checks that `ca` may act as an intermediate CA, with `below` other intermediate CAs between it and the leaf.
fn check_intermediate(ca: &Certificate<'_>, below: u32) -> Result<(), CertificateError> {
    if ca.is_before_v3 || !ca.is_ca {
        // A self-signed certificate at the end of a chain is a root that the truststore lacks.
        let is_root = ca.subject == ca.issuer;
        return Err(if is_root { CertificateError::UnknownIssuer } else { other(webpki::Error::EndEntityUsedAsCa) });
    }
    if ca.x509.iter_extensions().any(|it| it.oid == OID_X509_EXT_NAME_CONSTRAINTS) {
        return Err(other(UncheckedNameConstraints));
    }
    match ca.x509.basic_constraints().ok().flatten().and_then(|it| it.value.path_len_constraint) {
        Some(below_max) if below > below_max => Err(other(webpki::Error::PathLenConstraintViolated)),
        _ => Ok(()),
    }
}

fn check_signature(
    certificate: &Certificate<'_>,
    issuer_key: &[u8],
    algorithms: &[&dyn SignatureVerificationAlgorithm],
) -> Result<(), CertificateError> {
    let mut fitting = algorithms.iter().filter(|it| *it.signature_alg_id() == *certificate.algorithm).peekable();
    if fitting.peek().is_none() {
        return Err(CertificateError::UnsupportedSignatureAlgorithmContext {
            signature_algorithm_id: certificate.algorithm.to_vec(),
            supported_algorithms: Vec::new(),
        });
    }
    match fitting.any(|algorithm| is_signed(*algorithm, issuer_key, certificate.signed, certificate.signature)) {
        true => Ok(()),
        false => Err(CertificateError::BadSignature),
    }
}

/// Verifies a signature. `key` is a DER-encoded SubjectPublicKeyInfo.
pub fn is_signed(algorithm: &dyn SignatureVerificationAlgorithm, key: &[u8], message: &[u8], signature: &[u8]) -> bool {
    let key = SubjectPublicKeyInfoDer::from(key);
    webpki::RawPublicKeyEntity::try_from(&key)
        .is_ok_and(|key| key.verify_signature(algorithm, message, signature).is_ok())
}

fn other(error: impl std::error::Error + Send + Sync + 'static) -> CertificateError {
    CertificateError::Other(OtherError(Arc::new(error)))
}
