//! Lists when the certificates of a keystore and a truststore expire, for metrics and warnings.
use std::collections::BTreeSet;

use env::tls::CertificateLifetime;
use rustls::pki_types::CertificateDer;

use crate::certificate::Certificate;
use crate::distinguished_name;

/// Most certificates that are listed for one store: those that expire first.
const LISTED_MAX: usize = 100;

/// The lifetimes of the own chain, and then those of the trusted certificates.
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
        // A renewed CA often stays beside the old one, which it replaces. In a chain the first of a subject counts.
        lifetimes.sort_by_key(|lifetime| -lifetime.expires_ms);
    }
    let mut subjects = BTreeSet::new();
    lifetimes.retain(|lifetime| subjects.insert(lifetime.subject.clone()));
    lifetimes.sort_by_key(|lifetime| lifetime.expires_ms);
    lifetimes.truncate(LISTED_MAX);
    lifetimes
}
