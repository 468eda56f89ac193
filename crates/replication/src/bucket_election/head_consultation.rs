//! One replica's consultation of its partition's head: the claim, the comparison, and then the reset to the tiered end
//! or the download of a backup. The log changes only while the replica has no leader and is not reported.
use std::sync::Arc;

use planted_bugs::planted;
use record::{Batches, LeaderEpoch, Offset};
use storage::Log;
use tier::format::{BatchMark, Fit, Head, LogFacts, Purpose};
use tier::{HeadWriter, Ownership, Tier, TierError, Uploader};

use super::backup_download::{DirectoryDownloads, download};
use super::lost_markers;
use super::rules::{Action, Comparison, Need};
use crate::Partition;
use crate::follower_starts::first_batch_from;
use crate::partition::{FetchPosition, FollowerError};

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Finding {
    /// The log may be reported as it is now.
    Settled,
    /// The backup must be downloaded. That waits for [`Need::Claim`], since a time limit would leave half of a log.
    Behind,
}

pub(super) async fn consult(
    tier: &Arc<Tier>,
    replica: &Partition,
    purpose: Purpose,
    epoch: LeaderEpoch,
    need: Need,
    has_owned_bucket: bool,
    downloads: &DirectoryDownloads,
) -> Result<Finding, TierError> {
    let (key, ownership) = (replica.tier_key(), tier.permit.ownership());
    let is_owner = matches!(ownership, Ownership::Owner { .. });
    if need == Need::Claim && has_owned_bucket {
        tier.require_owner_object().await?;
    }
    if need == Need::Claim {
        Box::pin(super::head_repair::require_head(tier, key)).await?;
    }
    if let (Need::Claim, Ownership::Unknown(reason)) = (need, ownership) {
        // Most partitions of the internal topics are empty, and need not wait for the permit to find that out.
        let has_nothing =
            purpose == Purpose::Backup && tier.heads.load(key).await?.is_none_or(|it| it.tiered_end == Offset::ZERO);
        return if has_nothing { Ok(Finding::Settled) } else { Err(TierError::NoPermit(reason)) };
    }
    let position = replica.position(epoch).ok_or(TierError::Changed)?;
    // The claim fences an old leader that still reaches the store, and could upload the offsets that the next one uses.
    let claims = need == Need::Claim && is_owner;
    planted!(ReportWithoutClaim => let claims = false);
    let mut writer = HeadWriter::new(tier.clone(), key, &replica.name().topic, epoch);
    let head = match if claims { Some(Box::pin(writer.claim()).await) } else { None } {
        None | Some(Err(TierError::Fenced(_))) => tier.heads.load(key).await?,
        Some(claimed) => Some(claimed?),
    };

    // A head that was rebuilt from its objects may have the tail again that a link has discarded.
    let last_batch = head.as_ref().and_then(|head| head.last_batch);
    let head = match last_batch.and_then(|last| replica.log().truncation_missed_by(last.epoch, last.end)) {
        None => head,
        Some(_) if !is_owner => None,
        Some(end) => {
            let mut uploader = Uploader::new(tier.clone(), key, &replica.name().topic, epoch);
            uploader.writer.is_restoring = replica.is_restoring();
            Some(Box::pin(uploader.truncate_to(end)).await?)
        }
    };
    let Some(head) = head.filter(|head| head.purpose == purpose && head.tiered_end > Offset::ZERO) else {
        return Ok(Finding::Settled);
    };
    match compare(tier, replica, &head).await?.action(is_owner) {
        Action::Keep => {}
        // A reset would forget that acknowledged records may be lost, and the log would take writes without consent.
        Action::Replace { .. } if replica.log().has_unknown_end() => {}
        Action::Continue => note_lost_markers(tier, replica, &head, need == Need::Claim).await?,
        Action::Replace { .. } if purpose == Purpose::Backup && need != Need::Claim => return Ok(Finding::Behind),
        Action::Replace { sets_aside } => {
            match purpose {
                Purpose::Tiered => reset(tier, replica, &head, &position, need, sets_aside).await?,
                Purpose::Backup => download(tier, replica, &head, &position, sets_aside, downloads).await?,
            }
            tracing::info!(
                partition = %replica.name(), old_end = position.from.0, log_end = head.tiered_end.0,
                "this replica lacked records that the bucket has, and continues after them"
            );
            note_lost_markers(tier, replica, &head, true).await?;
        }
    }
    Ok(Finding::Settled)
}

async fn note_lost_markers(
    tier: &Tier,
    replica: &Partition,
    head: &Head,
    may_lack_records: bool,
) -> Result<(), TierError> {
    // A mirror gets its markers from its source, and a failover aborts what is open.
    if replica.link_role().is_mirror() {
        return Ok(());
    }
    let markers = lost_markers::find(tier, replica, head, may_lack_records).await?;
    replica.with_election(|election| election.markers = markers);
    Ok(())
}

/// Batches are read only where epochs do not suffice: before records are discarded, or transactions are ended.
pub(crate) async fn compare(tier: &Tier, replica: &Partition, head: &Head) -> Result<Comparison, TierError> {
    let log = replica.log();
    let ends = log.ends();
    let is_shorter = ends.log_end < head.tiered_end;
    let last = head.last_batch.map_or(Offset::ZERO, |batch| batch.end).min(ends.log_end) - 1;
    let matters = is_shorter || log.first_unstable_offset().is_some_and(|first| first < head.tiered_end);
    let mut local = None;
    if head.purpose == Purpose::Tiered && matters && last >= ends.log_start {
        local = first_batch_from(&replica.location(), last).await.filter(|batch| batch.base <= last);
    }
    let stored = match (local, head.last_batch) {
        (Some(_), Some(batch)) if batch.base <= last => Some(batch),
        (Some(_), _) if head.covers(last) => {
            tier.download_chunk(replica.tier_key(), head, last).await?.and_then(|chunk| batch_at(&chunk.bytes, last))
        }
        _ => None,
    };
    let facts = LogFacts {
        purpose: head.purpose,
        start: ends.tiered_start,
        local_start: ends.log_start,
        end: ends.log_end,
        epochs: log.epochs(),
        ..LogFacts::default()
    };
    let fit = head.fit(&facts, local, stored);
    let may_be_in_backup = head.purpose == Purpose::Backup && fit == Fit::Shorter;
    // The batches of a copy are compacted, so only its leader epochs can be compared.
    let is_copy_of_same_history =
        log.copy_epoch().is_some() && !head.precedes_claim() && head.epochs.epoch_for(last) == log.epoch_at(last);
    let is_contained = ends.log_start == ends.log_end
        || stored.is_some()
        || may_be_in_backup && (is_copy_of_same_history || has_same_batch(tier, replica, head, last).await?);
    Ok(Comparison {
        fit,
        is_contained,
        log_epoch: last_epoch(&log),
        head_epoch: head.last_batch.map_or(LeaderEpoch::NONE, |batch| batch.epoch),
    })
}

/// A batch that differs is no conflict in a backup, since replicas compact at different times.
async fn has_same_batch(tier: &Tier, replica: &Partition, head: &Head, offset: Offset) -> Result<bool, TierError> {
    let Some(local) = first_batch_from(&replica.location(), offset).await else { return Ok(false) };
    let chunk = tier.download_chunk(replica.tier_key(), head, offset).await?;
    Ok(chunk.and_then(|chunk| batch_at(&chunk.bytes, offset)) == Some(local))
}

pub(super) fn last_epoch(log: &Log) -> LeaderEpoch {
    log.epoch_at(log.ends().log_end - 1).unwrap_or(LeaderEpoch::NONE)
}

fn batch_at(batches: &[u8], offset: Offset) -> Option<BatchMark> {
    let mut marks = Batches::new(batches).map_while(Result::ok).map(|batch| BatchMark::of(&batch));
    marks.find(|batch| (batch.base..batch.end).contains(&offset))
}

async fn reset(
    tier: &Arc<Tier>,
    replica: &Partition,
    head: &Head,
    position: &FetchPosition,
    need: Need,
    mut sets_aside: bool,
) -> Result<(), TierError> {
    let with_last = Box::pin(tier.head_with_last_object(replica.tier_key(), head)).await?;
    let (mut state, loss) = tier.surviving_state(replica.tier_key(), &with_last).await?;
    match loss {
        None => {}
        // The election goes on after a limited wait, and a replica may have what the bucket has lost.
        Some(error) if need != Need::Claim => return Err(error),
        Some(error) => {
            tracing::error!(partition = %replica.name(), "the partition continues without its producers. {error}");
            let ends = replica.log().ends();
            sets_aside |= ends.log_start < ends.log_end;
        }
    }
    // DeleteRecords moves the partition's start before the head's.
    state.start = head.log_start.max(position.log_start).min(state.end);
    begin_reset(replica, position)?;
    replica.begin_at_tiered(position, state, sets_aside).await.map_err(failed)?;
    replica.set_tiered_end(head.tiered_end);
    Ok(())
}

/// Withholds the replica's report until the consultation ends, unless the log was reported meanwhile.
pub(super) fn begin_reset(replica: &Partition, position: &FetchPosition) -> Result<(), TierError> {
    replica.with_election(|election| {
        let consultation = &mut election.consultation;
        consultation.is_resetting = consultation.epoch == Some(position.leader_epoch) && !consultation.is_reported;
        if consultation.is_resetting { Ok(()) } else { Err(TierError::Changed) }
    })
}

pub(super) fn failed(error: FollowerError) -> TierError {
    TierError::Source(format!("The log cannot be changed, because {error}."))
}
