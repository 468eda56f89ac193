//! A tagged field of DescribeLogDirs responses, which reports stray logs and records that were saved before a
//! truncation. `ottla cluster health` reads it, and Kafka's clients skip it.
use protocol::TaggedField;
use protocol::private_fields::LOG_DIR_NOTICE;
use storage::LogDir;

use crate::Replicas;

/// The first version of DescribeLogDirs with tagged fields.
pub const VERSION_MIN: i16 = 2;

/// Returns the tagged field that tells the administrator about stray logs and saved records in this directory, if any.
pub fn write(replicas: &Replicas, directory: &LogDir, version: i16) -> Vec<TaggedField> {
    let kept = replicas.kept_strays(directory);
    let strays = kept.first().map(|first| {
        format!(
            "{} logs in {} are strays that no partition uses, such as {}, and may have the only copy of records: read \
             them with `ottla log dump`. To give those records up for good, create a file `drop-strays` there and restart",
            kept.len(),
            directory.path().display(),
            first.directory().file_name().unwrap_or_default().display()
        )
    });
    let notices = set_aside_notice(replicas, directory).into_iter().chain(strays);
    let notice = notices.reduce(|one, other| format!("{one}; {other}")).filter(|_| version >= VERSION_MIN);
    notice.map(|notice| TaggedField { tag: LOG_DIR_NOTICE, value: notice.into() }).into_iter().collect()
}

/// Returns the health check's warning about the records that are set aside in this directory, if there are any.
pub fn set_aside_notice(replicas: &Replicas, directory: &LogDir) -> Option<String> {
    const OF_LINKS: &str = ". Of a topic of a cluster link produce only what the active cluster lacks, and only there, \
                            since a mirror copies its source's records again by itself";
    let notice = storage::set_aside_backups::notice(directory)?;
    Some(if replicas.image().operations.has_links() { notice + OF_LINKS } else { notice })
}
