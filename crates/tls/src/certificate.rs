//! The fields of an X.509 certificate that Ottla needs, parsed by `x509-parser`. `x509-cert` is not used because it
//! sorts the attributes of a name and rejects some string types, which would change principals.
use rustls::CertificateError;
use rustls::pki_types::UnixTime;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::x509::X509Version;

use crate::der::{Malformed, Reader, SEQUENCE};

#[derive(Debug)]
pub struct Certificate<'a> {
    /// The DER encoding of the issuer's name, for comparison with the subject of another certificate.
    pub issuer: &'a [u8],
    pub subject: &'a [u8],
    /// The DER-encoded SubjectPublicKeyInfo: the public key with its algorithm.
    pub public_key: &'a [u8],
    /// The start of the validity period (notBefore), in milliseconds since 1970.
    pub begins_ms: i64,
    pub expires_ms: i64,
    pub alternative_names: Vec<GeneralName<'a>>,
    /// Whether the certificate is of X.509 version 1 or 2, which have no extensions.
    pub is_before_v3: bool,
    /// Whether the certificate declares that it may sign other certificates.
    pub is_ca: bool,
    /// The bytes that the issuer's signature covers (TBSCertificate).
    pub signed: &'a [u8],
    /// The signature algorithm: an object identifier with its parameters.
    pub algorithm: &'a [u8],
    pub signature: &'a [u8],
    pub x509: X509Certificate<'a>,
}

impl<'a> Certificate<'a> {
    pub fn parse(bytes: &'a [u8]) -> Result<Self, Malformed> {
        let (_, x509) = x509_parser::parse_x509_certificate(bytes).map_err(|_| Malformed)?;
        let is_before_v3 = x509.version.0 < X509Version::V3.0;
        if x509.signature != x509.signature_algorithm || is_before_v3 && !x509.extensions().is_empty() {
            return Err(Malformed);
        }
        let (issuer, subject) = (x509.issuer.as_raw(), x509.subject.as_raw());
        let may_sign = x509.key_usage().is_ok_and(|usage| usage.is_none_or(|usage| usage.value.key_cert_sign()));
        let names = x509.subject_alternative_name().map_err(|_| Malformed)?;
        // The signature covers the original bytes of the certificate, so they are sliced out and not encoded again.
        let mut parts = Reader::new(bytes).inside(SEQUENCE)?;
        Ok(Self {
            issuer,
            subject,
            public_key: x509.subject_pki.raw,
            begins_ms: x509.validity.not_before.timestamp() * 1000,
            expires_ms: x509.validity.not_after.timestamp() * 1000,
            alternative_names: names.map(|names| names.value.general_names.clone()).unwrap_or_default(),
            is_before_v3,
            // Version 1 has no extension that marks a CA. Old root CAs are self-signed; a leaf is not.
            is_ca: if is_before_v3 { subject == issuer } else { x509.is_ca() && may_sign },
            signed: parts.value(SEQUENCE)?.whole,
            algorithm: parts.content(SEQUENCE)?,
            signature: parts.bits()?,
            x509,
        })
    }

    pub fn check_validity(&self, now: UnixTime) -> Result<(), CertificateError> {
        match i64::try_from(now.as_secs()).unwrap_or(i64::MAX).saturating_mul(1000) {
            now_ms if now_ms < self.begins_ms => Err(CertificateError::NotValidYet),
            now_ms if now_ms > self.expires_ms => Err(CertificateError::Expired),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{distinguished_name, hostname_verification, pem, support};

    /// Certificate parsing must not panic, because a peer sends its certificate before it is authenticated.
    #[test]
    fn a_truncated_certificate_is_refused_and_no_changed_byte_causes_a_panic() {
        for file in ["server.pem", "version-1.pem", "names/07.pem"] {
            let text = std::fs::read_to_string(support::path(file)).unwrap();
            let whole = pem::blocks(&text).unwrap().pop().unwrap().content.unwrap();
            assert!(Certificate::parse(&whole).is_ok());
            for at in 0..whole.len() {
                assert!(Certificate::parse(&whole[..at]).is_err(), "{file} up to {at}");
                for byte in [0, 0x1f, 0x80, 0xff, whole[at] ^ 1, whole[at] ^ 0x20] {
                    let mut changed = whole.clone();
                    changed[at] = byte;
                    if let Ok(parsed) = Certificate::parse(&changed) {
                        drop((distinguished_name::format(parsed.subject), hostname_verification::all(&parsed)));
                    }
                }
            }
        }
    }
}
