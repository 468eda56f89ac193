//! Log messages for failed TLS handshakes, with the cause and the remedy. TLS alerts are vague and libraries use them
//! differently, so the message for an alert lists every likely cause.
use env::tls::TlsFailureCause;
use rustls::{AlertDescription, CertificateError, Error, OtherError, PeerIncompatible};

use crate::certificate_chain::UncheckedNameConstraints;
use crate::der::{self, OBJECT_IDENTIFIER, Reader};
use crate::hostname_verification;
use crate::keystore_loader::Identity;

/// The maximum number of a certificate's host names that an error message lists.
const HOSTS_MAX: usize = 10;
/// The OIDs of insecure signature algorithms: MD5 with RSA, and SHA-1 with RSA (twice), DSA and ECDSA.
const BROKEN_SIGNATURES: [&str; 5] =
    ["1.2.840.113549.1.1.4", "1.2.840.113549.1.1.5", "1.3.14.3.2.29", "1.2.840.10040.4.3", "1.2.840.10045.4.1"];

/// Whether this process is the client or the server in a handshake.
#[derive(Clone, Copy)]
pub enum Role<'a> {
    Client,
    Server(&'a Identity),
}

pub fn error(error: &Error, role: Role<'_>) -> String {
    match error {
        Error::AlertReceived(description) => {
            let why = match role {
                Role::Client => alert(*description),
                Role::Server(own) => client_alert(*description, own),
            };
            format!("the peer has refused the connection: {why}")
        }
        Error::InvalidCertificate(error) => format!("the certificate of the peer {}", certificate(error)),
        Error::NoCertificatesPresented => "the client presented no certificate, which ssl.client.auth=required asks \
             for: give it a keystore. A Java client also presents none if no CA of this truststore has signed its own"
            .to_owned(),
        Error::PeerIncompatible(PeerIncompatible::NoCipherSuitesInCommon) => {
            "both sides have no cipher suite in common: compare ssl.cipher.suites".to_owned()
        }
        Error::PeerIncompatible(
            PeerIncompatible::SupportedVersionsExtensionRequired
            | PeerIncompatible::ServerDoesNotSupportTls12Or13
            | PeerIncompatible::ServerTlsVersionIsDisabledByOurConfig
            | PeerIncompatible::Tls12NotOffered
            | PeerIncompatible::Tls12NotOfferedOrEnabled
            | PeerIncompatible::Tls13RequiredForQuic,
        ) => "both sides have no version of TLS in common: compare ssl.enabled.protocols".to_owned(),
        other => format!("the handshake has failed: {other}"),
    }
}

/// Classifies the error of a handshake, or an alert that follows it.
pub fn cause(error: &Error) -> TlsFailureCause {
    use AlertDescription as Alert;
    use CertificateError::*;
    match error {
        Error::AlertReceived(Alert::CertificateRequired) => TlsFailureCause::OwnCertificateMissing,
        Error::AlertReceived(
            Alert::BadCertificate
            | Alert::CertificateExpired
            | Alert::CertificateUnknown
            | Alert::DecryptError
            | Alert::UnknownCA
            | Alert::UnsupportedCertificate,
        ) => TlsFailureCause::OwnCertificateRefused,
        Error::InvalidCertificate(Expired | ExpiredContext { .. } | NotValidYet | NotValidYetContext { .. }) => {
            TlsFailureCause::PeerCertificateExpired
        }
        Error::InvalidCertificate(NotValidForName | NotValidForNameContext { .. }) => TlsFailureCause::WrongHostName,
        Error::InvalidCertificate(_) => TlsFailureCause::PeerCertificateUntrusted,
        _ => TlsFailureCause::Other,
    }
}

/// Explains a connection that the peer has closed during the handshake, without an alert.
pub fn closed(role: Role<'_>, has_received: bool) -> String {
    let why = match (role, has_received) {
        (Role::Client, false) => {
            "without a response: its listener may not use TLS (compare security.protocol), or it is stopping or has \
             too many connections"
        }
        (Role::Client, true) => "without an alert: its log may say why",
        (Role::Server(_), false) => "without a request, as the probe of a load balancer does",
        (Role::Server(_), true) => "without an alert: it may have refused this listener's certificate; see its log",
    };
    format!("the peer disconnected during the handshake, {why}")
}

/// Describes what is wrong with a certificate. The text is written to follow the words "the certificate".
pub fn certificate(error: &CertificateError) -> String {
    let what = match error {
        CertificateError::UnknownIssuer => {
            "is not signed by a trusted CA: import the CA's certificate into the truststore \
             (ssl.truststore.*), or add the intermediate CAs to the keystore that has the certificate"
        }
        CertificateError::BadSignature => {
            "has a signature that cannot be verified: if its CA was regenerated under the same name, import the new one \
             into the truststore; RSA keys need 2048 bits or more"
        }
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
            "has expired, or that of its intermediate CA has: renew it"
        }
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            "is not valid yet: compare the clocks of both hosts"
        }
        CertificateError::NotValidForNameContext { expected, presented } => {
            let (expected, presented) = (expected.to_str(), hosts(presented));
            return format!(
                "is for {presented}, not for {expected}: make one that names {expected} in subjectAltName, or connect \
                 by a name that it has"
            );
        }
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            "may not be used for this side of a connection: make one with the key usage digitalSignature and the \
             extended key usages serverAuth and clientAuth"
        }
        CertificateError::UnsupportedSignatureAlgorithmContext { signature_algorithm_id, .. } => {
            let identifier = Reader::new(signature_algorithm_id).content(OBJECT_IDENTIFIER);
            let by = match identifier.map(der::dotted).unwrap_or_default() {
                broken if BROKEN_SIGNATURES.contains(&broken.as_str()) => {
                    "SHA-1 or MD5, which can be forged".to_owned()
                }
                other => format!("the unsupported algorithm {other:.64}"),
            };
            return format!(
                "or that of its intermediate CA is signed by {by}: sign it again by SHA-256 with RSA or ECDSA"
            );
        }
        CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
            "is signed by a key that is not supported, or that is not the trusted CA's: compare the CA with the \
             truststore; it needs RSA, EC (P-256, P-384, P-521) or Ed25519"
        }
        CertificateError::BadEncoding => "is not valid X.509: reissue it",
        CertificateError::Other(error) if let Some(what) = other(error) => what,
        other => return format!("is refused: {other}"),
    };
    what.to_owned()
}

fn other(OtherError(error): &OtherError) -> Option<&'static str> {
    if error.is::<UncheckedNameConstraints>() {
        return Some(
            "is below a CA with name constraints, which can be checked only for a version 3 certificate with CA:FALSE, \
             without anyExtendedKeyUsage, and without critical certificatePolicies in its chain: make such a one",
        );
    }
    Some(match error.downcast_ref()? {
        webpki::Error::EndEntityUsedAsCa | webpki::Error::UnsupportedCertVersion => {
            "is signed by a certificate that is not a CA: have it signed by one with CA:TRUE and the key usage keyCertSign"
        }
        webpki::Error::PathLenConstraintViolated => {
            "has more CAs in its chain than one of them allows (pathlen): have it signed by a CA further up"
        }
        webpki::Error::NameConstraintViolation | webpki::Error::MalformedDnsIdentifier => {
            "has a name that the name constraints of its CA do not allow: make one without that name"
        }
        webpki::Error::UnsupportedCriticalExtension => {
            "or that of its intermediate CA has a critical extension that Ottla does not support, such as \
             policyConstraints: reissue it without the `critical` flag"
        }
        _ => return None,
    })
}

fn hosts(names: &[String]) -> String {
    let listed: Vec<String> = names.iter().take(HOSTS_MAX).map(|name| name.escape_debug().to_string()).collect();
    match names.len() - listed.len() {
        _ if names.is_empty() => "no host".to_owned(),
        0 => listed.join(", "),
        more => format!("{} and {more} more", listed.join(", ")),
    }
}

/// Explains the alert with which a client has aborted a handshake.
fn client_alert(description: AlertDescription, own: &Identity) -> String {
    let hosts = hosts(&hostname_verification::all(&own.own()));
    let what = match description {
        // rustls and OpenSSL send BadCertificate for a host name mismatch, and UnknownCA for an unknown CA.
        AlertDescription::BadCertificate => format!(
            "it most likely connects by a name that this listener's certificate lacks, which is for {hosts}: add the \
             name to subjectAltName, or advertise one that it has. Go clients send this alert for an unknown CA too"
        ),
        // Java sends CertificateUnknown both for a host name mismatch and for an unknown CA.
        AlertDescription::CertificateUnknown => format!(
            "it does not accept this listener's certificate, and its own log says why: it may connect by another name \
             than {hosts}, or not trust the CA"
        ),
        AlertDescription::HandshakeFailure => {
            "it does not accept this listener's cipher suite, key or certificate; its own log says which".to_owned()
        }
        _ => return alert(description),
    };
    format!("{what} (TLS alert {description:?})")
}

/// Explains a fatal alert from the peer. An ambiguous alert is explained as a server would mean it.
pub fn alert(alert: AlertDescription) -> String {
    let what = match alert {
        AlertDescription::UnknownCA => {
            "it does not trust the presented certificate: import the CA's certificate into its truststore, or \
             add the intermediate CAs to the keystore of this side"
        }
        AlertDescription::BadCertificate | AlertDescription::CertificateUnknown | AlertDescription::AccessDenied => {
            "it does not accept the presented certificate, or received none, and its own log says why: check \
             ssl.keystore.* here, and the CAs in its truststore"
        }
        AlertDescription::DecryptError => {
            "it cannot verify a signature of the presented certificate: its truststore may have another CA of \
             the same name, or the certificate is signed by SHA-1 or a short key"
        }
        AlertDescription::UnsupportedCertificate => {
            "the presented certificate is not for this side of a connection: make one with the extended key \
             usages serverAuth and clientAuth"
        }
        AlertDescription::CertificateExpired => {
            "the presented certificate has expired, or is not valid yet: renew it, or compare the clocks"
        }
        AlertDescription::CertificateRequired => "it wants a certificate, and received none; set ssl.keystore.*",
        AlertDescription::HandshakeFailure | AlertDescription::InsufficientSecurity => {
            "it has no cipher suite or key in common with this side (compare ssl.cipher.suites), or it wants a \
             certificate and received none (set ssl.keystore.*)"
        }
        AlertDescription::ProtocolVersion => {
            "it has no version of TLS in common with this side: compare ssl.enabled.protocols"
        }
        _ => return format!("TLS alert {alert:?}"),
    };
    format!("{what} (TLS alert {alert:?})")
}
