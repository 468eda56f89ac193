//! Checks whether a link would work: one broker tests the settings against the source, all others test that they reach
//! it, and the size of the source's topics is compared with the free space here.
use env::collections::ColdSort;
use env::join::{BoxedFuture, join_all};
use private_api::health_codes::Severity;
use private_api::links::{CheckLink, LinkCheck, LinkSettings};

use crate::admin::log_dirs;
use crate::{Error, ErrorKind, Session, Topics, inspect};

/// The replication factor that the estimate of the space assumes, unless the settings have one.
const USUAL_REPLICATION_FACTOR: u64 = 3;

/// Without settings, it only tests that each broker reaches the other cluster. The worst findings come first.
pub async fn check(session: &Session, name: &str, settings: Option<&LinkSettings>) -> Result<LinkCheck, Error> {
    let brokers: Vec<i32> = session.metadata(Topics::None).await?.brokers.keys().copied().collect();
    let mut unsent_settings = settings.cloned();
    let ask = |&broker: &i32| -> BoxedFuture<'_, _> {
        let query = CheckLink { name: name.to_owned(), settings: unsent_settings.take() };
        Box::pin(async move { (broker, inspect::ask(session, broker, &query).await) })
    };
    let mut responses = join_all(brokers.iter().map(ask).collect()).await.into_iter();

    let (first_broker, first) = responses.next().ok_or_else(|| Error::new("the cluster has no broker that serves"))?;
    let mut check = first?;
    for (broker, response) in responses {
        add_response(&mut check, first_broker, broker, response);
    }

    if let (Some(settings), Some(size_bytes)) = (settings, check.size_bytes) {
        let usual = USUAL_REPLICATION_FACTOR.min(brokers.len() as u64);
        let factor = settings.replication_factor.map_or(usual, |factor| factor.unsigned_abs().into());
        check.findings.extend(check_space(session, size_bytes, factor).await);
    }
    check.findings.cold_sort_by_key(|(severity, _)| *severity);
    Ok(check)
}

/// The texts of the findings that forbid a link.
pub fn errors(check: &LinkCheck) -> Vec<String> {
    let errors = check.findings.iter().filter(|(severity, _)| *severity == Severity::Error);
    errors.map(|(_, text)| text.clone()).collect()
}

fn add_response(check: &mut LinkCheck, first_broker: i32, broker: i32, response: Result<LinkCheck, Error>) {
    let other = match response {
        Ok(other) => other,
        Err(error) => {
            // A broker that is down leads no mirror.
            let severity = if error.kind == ErrorKind::Unreachable { Severity::Warning } else { Severity::Error };
            return check.findings.push((severity, format!("Broker {broker} was not checked: {error}.")));
        }
    };

    if let Some((first, second)) = check.source.as_ref().zip(other.source).filter(|(a, b)| a.id != b.id) {
        let (first_id, id) = (&first.id, second.id);
        let text = format!(
            "Broker {first_broker} reaches the cluster {first_id}, but broker {broker} the cluster {id}. Give all brokers \
             the same file."
        );
        check.findings.push((Severity::Error, text));
    }
    for finding in other.findings {
        if !check.findings.contains(&finding) {
            check.findings.push(finding);
        }
    }
}

/// Too little space is only a warning: a mirror waits at the disk limit, and tiered storage may take most of its records.
async fn check_space(session: &Session, size_bytes: u64, factor: u64) -> Option<(Severity, String)> {
    let directories = log_dirs::list(session).await.map(|(directories, _)| directories).unwrap_or_default();
    let free_bytes = directories.iter().filter_map(|directory| directory.free_bytes).reduce(u64::saturating_add);
    let Some(free_bytes) = free_bytes else {
        return Some((Severity::Info, "The brokers have not told their free space, so it was not checked.".to_owned()));
    };

    let needed_bytes = size_bytes.saturating_mul(factor);
    let (needed_mib, free_mib) = (needed_bytes.div_ceil(1 << 20), free_bytes >> 20);
    let text = format!(
        "With the replication factor {factor} the mirrors need {needed_mib} MiB, and the brokers have {free_mib} MiB \
         free. Add disks, or exclude topics."
    );
    (needed_bytes > free_bytes).then_some((Severity::Warning, text))
}
