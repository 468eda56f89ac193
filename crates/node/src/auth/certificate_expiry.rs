//! Finds a listener's certificates that have expired or will soon, and describes them for the log and the health check.
use env::tls::CertificateLifetime;

const HOUR_MS: i64 = 60 * 60 * 1000;
const DAY_MS: i64 = 24 * HOUR_MS;
/// The earliest that a certificate is warned about before it expires.
const WARNING_MS_MAX: i64 = 30 * DAY_MS;

/// A warning about the certificates of one keystore or truststore that have expired, or that expire soon.
pub(crate) struct ExpiryWarning {
    pub store: &'static str,
    pub has_expired: bool,
    pub text: String,
}

/// Returns at most two warnings per store. Each names the certificate that expires first, and counts the others.
pub(crate) fn find(listener: &str, lifetimes: &[CertificateLifetime], now_ms: i64) -> Vec<ExpiryWarning> {
    let finding = |store: &'static str, has_expired: bool| {
        let found = lifetimes.iter().filter(|it| {
            it.store == store && now_ms > it.expires_ms - warning_ms(it) && (now_ms > it.expires_ms) == has_expired
        });
        let CertificateLifetime { subject, expires_ms, .. } = found.clone().min_by_key(|it| it.expires_ms)?;
        let when = match has_expired {
            true => format!("expired {} ago", span(now_ms - expires_ms)),
            false => format!("expires in {}", span(expires_ms - now_ms)),
        };
        let others = match found.count() - 1 {
            0 => String::new(),
            count => format!(", the first of {}", count + 1),
        };
        let remedy = if store == "keystore" { "renew it" } else { "renew it, or remove it if it is not in use" };
        let text =
            format!("the certificate {subject} in the {store} of the listener {listener} {when}{others}: {remedy}");
        Some(ExpiryWarning { store, has_expired, text })
    };
    ["keystore", "truststore"]
        .into_iter()
        .flat_map(|store| [finding(store, true), finding(store, false)])
        .flatten()
        .collect()
}

/// The warning period: at most the last quarter of the lifetime, since tools renew when a third is left.
fn warning_ms(lifetime: &CertificateLifetime) -> i64 {
    ((lifetime.expires_ms - lifetime.begins_ms) / 4).clamp(0, WARNING_MS_MAX)
}

fn span(ms: i64) -> String {
    match ms {
        _ if ms >= 2 * DAY_MS => format!("{} days", ms / DAY_MS),
        _ if ms >= 2 * HOUR_MS => format!("{} hours", ms / HOUR_MS),
        _ => format!("{} min", ms / 60_000),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(lifetimes_days: &[i64], day: i64) -> Vec<String> {
        let lifetime = |days: &i64| CertificateLifetime {
            store: "keystore",
            subject: format!("CN={days}"),
            begins_ms: 0,
            expires_ms: days * DAY_MS,
        };
        let lifetimes: Vec<_> = lifetimes_days.iter().map(lifetime).collect();
        find("ssl", &lifetimes, day * DAY_MS).into_iter().map(|finding| finding.text).collect()
    }

    #[test]
    fn the_warning_begins_30_days_before_the_end_or_in_the_last_quarter() {
        assert!(texts(&[365], 335).is_empty() && texts(&[20], 15).is_empty());
        assert!(texts(&[365], 336)[0].contains("expires in 29 days"));
        assert!(texts(&[20], 19)[0].contains("expires in 24 hours"));
    }

    #[test]
    fn an_expired_certificate_does_not_hide_one_that_expires_soon() {
        assert_eq!(
            texts(&[360, 300, 310, 900], 350),
            [
                "the certificate CN=300 in the keystore of the listener ssl expired 50 days ago, the first of 2: renew it",
                "the certificate CN=360 in the keystore of the listener ssl expires in 10 days: renew it"
            ]
        );
    }
}
