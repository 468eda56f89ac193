//! Certificates of version 1 and 2. `openssl x509 -req` made them for years where it was given no extensions, as in many a guide to Kafka;
//! Java takes them, and webpki does not. They say nothing of hosts and of their use, so what is left to check is who has signed them, and
//! when they are good. Only somebody who is trusted may have signed them: authorities between do not count.
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer, UnixTime};
use rustls::{CertificateError, DigitallySignedStruct, Error};

use crate::certificate::Certificate;
use crate::der::{Malformed, Reader, SEQUENCE};

/// Parses a certificate of version 1 or 2. Anything else gives `None`.
pub fn parse<'a>(certificate: &'a CertificateDer<'_>) -> Option<Certificate<'a>> {
    Certificate::parse(certificate).ok().filter(|parsed| parsed.is_old)
}

/// Checks that the certificate is valid now, and that one of `trusted` has signed it.
pub fn check(
    own: &Certificate<'_>,
    trusted: &[CertificateDer<'_>],
    now: UnixTime,
    algorithms: &WebPkiSupportedAlgorithms,
) -> Result<(), CertificateError> {
    own.check_validity(now)?;
    let has_signed = |issuer: &Certificate<'_>| {
        let mut fitting = algorithms.all.iter().filter(|algorithm| *algorithm.signature_alg_id() == *own.algorithm);
        issuer.is_authority
            && issuer.subject == own.issuer
            && fitting.any(|algorithm| is_good(*algorithm, issuer.public_key, own.signed, own.signature))
    };
    match trusted.iter().any(|issuer| Certificate::parse(issuer).is_ok_and(|issuer| has_signed(&issuer))) {
        true => Ok(()),
        false => Err(CertificateError::UnknownIssuer),
    }
}

/// Checks by a signature of TLS 1.2 that the peer has the key of its certificate.
pub fn verify_tls12_signature(
    message: &[u8],
    own: &Certificate<'_>,
    signed: &DigitallySignedStruct,
    algorithms: &WebPkiSupportedAlgorithms,
) -> Result<(), Error> {
    let fitting = algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme);
    let mut fitting = fitting.flat_map(|(_, algorithms)| algorithms.iter());
    match fitting.any(|algorithm| is_good(*algorithm, own.public_key, message, signed.signature())) {
        true => Ok(()),
        false => Err(CertificateError::BadSignature.into()),
    }
}

/// Checks by a signature of TLS 1.3 that the peer has the key of its certificate.
pub fn verify_tls13_signature(
    message: &[u8],
    own: &Certificate<'_>,
    signed: &DigitallySignedStruct,
    algorithms: &WebPkiSupportedAlgorithms,
) -> Result<(), Error> {
    let key = SubjectPublicKeyInfoDer::from(own.public_key);
    verify_tls13_signature_with_raw_key(message, &key, signed, algorithms).map(|_| ())
}

/// Verifies a signature. `key` has its algorithm in front, as in a certificate.
fn is_good(algorithm: &dyn SignatureVerificationAlgorithm, key: &[u8], message: &[u8], signature: &[u8]) -> bool {
    let parts = || -> Result<_, Malformed> {
        let mut key = Reader::new(key).inside(SEQUENCE)?;
        Ok((key.content(SEQUENCE)?, key.bits()?))
    };
    parts().is_ok_and(|(kind, key)| {
        *algorithm.public_key_alg_id() == *kind && algorithm.verify_signature(key, message, signature).is_ok()
    })
}
