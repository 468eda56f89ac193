//! Lists when the certificates of a keystore and a truststore expire, for metrics and warnings.
use std::collections::BTreeSet;

use env::tls::CertificateLifetime;
use rustls::pki_types::CertificateDer;

use crate::certificate::Certificate;
use crate::distinguished_name;

/// The maximum number of certificates listed for one keystore or truststore. Those that expire first are kept.
const LISTED_MAX: usize = 100;

/// Returns the validity periods of the keystore's certificate chain, followed by those of the trusted certificates.
pub fn lifetimes(chain: &[CertificateDer<'_>], trusted: &[CertificateDer<'_>]) -> Vec<CertificateLifetime> {
    [store_lifetimes("keystore", chain), store_lifetimes("truststore", trusted)].concat()
}

fn store_lifetimes(store: &'static str, certificates: &[CertificateDer<'_>]) -> Vec<CertificateLifetime> {
    let lifetime = |certificate: &CertificateDer<'_>| {
        let Certificate { subject, begins_ms, expires_ms, .. } = Certificate::parse(certificate).ok()?;
        Some(CertificateLifetime { store, subject: distinguished_name::format(subject).ok()?, begins_ms, expires_ms })
    };
    let mut lifetimes: Vec<_> = certificates.iter().filter_map(lifetime).collect();
    if store == "truststore" {
        // Only the first certificate of each subject is listed. A truststore often keeps a renewed CA beside the old
        // one, so the later expiry must come first.
        lifetimes.sort_by_key(|lifetime| -lifetime.expires_ms);
    }
    let mut subjects = BTreeSet::new();
    lifetimes.retain(|lifetime| subjects.insert(lifetime.subject.clone()));
    lifetimes.sort_by_key(|lifetime| lifetime.expires_ms);
    lifetimes.truncate(LISTED_MAX);
    lifetimes
}
