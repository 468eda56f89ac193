//! Finds the cluster in the bucket, and the metadata backup to restore. Each error is a sentence with the remedy.
use std::collections::BTreeSet;

use chrono::{DateTime, SecondsFormat};
use env::collections::ColdSort;
use env::objects::{ListedObject, ObjectError};
use env::tls::Secret;
use metadata::tier::Token;
use tier::Bucket;

use crate::metadata_backup::MetadataBackup;
use crate::owner_object::{BACKUPS, BackupEntry, Owner};

/// A listing ends after so many objects.
const LISTED_MAX: usize = 200_000;
/// How many older backups are tried, to name one in the error about an unusable one.
const ALTERNATIVES_MAX: usize = 8;

pub(super) struct Backups {
    pub cluster_id: String,
    /// The cluster's directory.
    pub bucket: Bucket,
    /// The oldest comes first.
    pub entries: Vec<BackupEntry>,
    /// The highest generation that `owner` or a backup has.
    pub generation: u32,
    pub owner_written_ms: Option<i64>,
    /// It is 0 if `owner` is lost.
    pub producer_id_ceiling: i64,
}

impl Backups {
    /// If `owner` is missing or damaged, a listing takes the place of its list.
    pub async fn find(root: &Bucket, cluster_id: Option<String>) -> Result<Backups, String> {
        let cluster_id = match cluster_id {
            Some(id) if id.is_empty() || id.contains(['/', '.']) => return Err(format!("`{id}` is not a cluster id.")),
            Some(id) => id,
            None => only_cluster(root).await?,
        };
        let bucket = root.below(&cluster_id);
        let found = Owner::read(&bucket, &cluster_id).await.map_err(unreadable)?;
        let owner_written_ms = found.as_ref().map(|found| found.modified_ms);
        let producer_id_ceiling =
            found.as_ref().and_then(|it| it.owner.as_ref()).map_or(0, |it| it.producer_id_ceiling);
        let (mut entries, mut generation) = (Vec::new(), 0);
        match found.and_then(|found| found.owner) {
            Some(owner) => (entries, generation) = (owner.backups, owner.token.generation),
            None => {
                list(&bucket, &format!("{BACKUPS}/"), &mut |object| entries.extend(entry_of(object))).await?;
                entries.cold_sort_by_key(|entry| (entry.id.generation, entry.id.offset));
            }
        }
        let generation = entries.iter().map(|entry| entry.id.generation).fold(generation, u32::max);
        Ok(Backups { cluster_id, bucket, entries, generation, owner_written_ms, producer_id_ceiling })
    }

    /// An older backup is never taken unasked, since it may bring back deleted topics and revoked permissions.
    pub async fn read(
        &self,
        at_ms: Option<i64>,
        key: Option<&Secret>,
    ) -> Result<(BackupEntry, MetadataBackup), String> {
        let Self { cluster_id, bucket, entries, .. } = self;
        let mut candidates = entries.iter().rev().filter(|entry| at_ms.is_none_or(|at_ms| entry.written_ms <= at_ms));
        let Some(&entry) = candidates.next() else {
            return Err(match entries.first() {
                Some(oldest) => {
                    format!("No metadata backup is that old. The oldest is `--at {}`.", time_text(oldest.written_ms))
                }
                None => {
                    format!("There is no metadata backup of cluster {cluster_id}. Check ottla.tier.url and the id.")
                }
            });
        };
        let error = match MetadataBackup::download(bucket, cluster_id, &entry, key).await {
            Ok(backup) => return Ok((entry, backup)),
            Err(error) => error,
        };
        for older in candidates.filter(|older| older.written_ms < entry.written_ms).take(ALTERNATIVES_MAX) {
            if MetadataBackup::download(bucket, cluster_id, older, key).await.is_ok() {
                let (seconds, at) =
                    (entry.written_ms.saturating_sub(older.written_ms) / 1000, time_text(older.written_ms));
                return Err(format!("{error} A backup that is {seconds} s older can be restored with `--at {at}`."));
            }
        }
        Err(error)
    }
}

/// Formats a time as `--at` takes it. Without the milliseconds it would be before its backup.
fn time_text(ms: i64) -> String {
    let time = DateTime::from_timestamp_millis(ms);
    time.map_or_else(|| ms.to_string(), |time| time.to_rfc3339_opts(SecondsFormat::Millis, true))
}

async fn only_cluster(root: &Bucket) -> Result<String, String> {
    let mut ids = BTreeSet::new();
    let is_complete = list(root, "", &mut |object| {
        let (id, rest) = object.key.split_once('/').unwrap_or_default();
        if rest == "owner" || backup_id(rest).is_some() {
            ids.insert(id.to_owned());
        }
    })
    .await?;
    let ids = Vec::from_iter(ids);
    match (&ids[..], is_complete) {
        ([only], true) => Ok(only.clone()),
        ([], true) => {
            Err("There is no metadata backup of any cluster. Check ottla.tier.url, with its prefix.".to_owned())
        }
        (_, true) => Err(format!("There are several clusters: {}. Choose one with --cluster-id.", ids.join(", "))),
        (_, false) => Err(format!(
            "There are too many objects to list. Name the cluster with --cluster-id; the first {LISTED_MAX} show: {}.",
            ids.join(", ")
        )),
    }
}

/// Returns whether all objects were visited.
async fn list(bucket: &Bucket, prefix: &str, visit: &mut (dyn FnMut(&ListedObject) + Send)) -> Result<bool, String> {
    let (mut page, mut listed) = (None, 0);
    while listed < LISTED_MAX {
        let listing = bucket.list(prefix, page).await.map_err(unreadable)?;
        listing.objects.iter().for_each(&mut *visit);
        listed += listing.objects.len().max(1);
        let Some(next) = listing.next else { return Ok(true) };
        page = Some(next);
    }
    Ok(false)
}

fn entry_of(object: &ListedObject) -> Option<BackupEntry> {
    Some(BackupEntry { id: backup_id(&object.key)?, written_ms: object.modified_ms, size_bytes: object.size_bytes })
}

fn backup_id(key: &str) -> Option<Token> {
    Token::parse(key.strip_prefix(BACKUPS)?.strip_prefix('/')?)
}

fn unreadable(error: ObjectError) -> String {
    format!("The bucket cannot be read. {error}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_is_named_by_its_date_and_time() {
        assert_eq!(time_text(1_790_000_000_050), "2026-09-21T14:13:20.050Z");
    }
}
