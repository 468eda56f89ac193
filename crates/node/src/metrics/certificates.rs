//! When the certificates of the listeners expire.
use admin::text::Gone;

use super::report::Report;
use crate::certificates::Certificates;

pub async fn write(report: &mut Report, certificates: &Certificates) -> Result<(), Gone> {
    let listeners: Vec<_> = certificates.listeners().into_iter().map(|(name, it)| (name, it.lifetimes())).collect();
    report
        .rows("ottla_certificate_expiry_timestamp_seconds", &listeners, |samples, (listener, lifetimes)| {
            for it in lifetimes {
                let labels = [("listener", listener.as_str()), ("store", it.store), ("subject", it.subject.as_str())];
                samples.add(&labels, it.expires_ms / 1000);
            }
        })
        .await
}
