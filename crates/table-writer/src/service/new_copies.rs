//! Finds a table's position in a mirror that has lost records, which its link copies again. The same records return to the
//! same offsets in a higher leader epoch, so the epochs alone would have the table append them a second time.
use std::ops::ControlFlow::{self, Break, Continue};

use iceberg_format::{LostRecords, Position};
use metadata::{Image, PartitionId};
use private_api::links::{LinkedTopic, TopicState};
use private_api::tables::PartitionEnds;
use record::{LeaderEpoch, Offset};

use super::Tables;
use super::host::Host;
use super::position_check::{CHUNK_MIB, batch_before, is_before_restore, not_compared};

/// A partition whose log has lost records of the table, which may return.
pub(super) struct NewCopy {
    pub id: PartitionId,
    position: Position,
    ends: PartitionEnds,
    /// Where a reversal has found the lost tail to begin. Without that, only the table's last batch can be compared.
    diverging_offset: Option<Offset>,
    /// Whether the mirror is known to have caught up with its source.
    is_complete: bool,
    /// The table is known to have the copy's records below this offset.
    equal_end: Offset,
}

/// What the table must remember when it goes back from `position` to `from`, unless a link has truncated the log.
pub(super) fn lost_records(image: &Image, id: PartitionId, position: Position, from: Offset) -> Option<LostRecords> {
    let Position { next_offset, leader_epoch, batch_crc, .. } = position;
    let is_own_loss = mirrored_since(image, id, leader_epoch).is_none();
    is_own_loss.then_some(LostRecords { from, next_offset, leader_epoch, batch_crc })
}

/// The topic's entry, if a link may have changed its log since this leader epoch.
fn mirrored_since(image: &Image, id: PartitionId, epoch: LeaderEpoch) -> Option<LinkedTopic> {
    let linked = image.operations.linked_topic(id.0)?;
    linked.promotion.is_none_or(|promotion| epoch.0 < promotion.epoch).then_some(linked)
}

/// After a restore or an unclean election, a mirror catches up without a change of its state.
fn is_complete(linked: &LinkedTopic, is_last_loss_by_link: bool) -> bool {
    match linked.state {
        TopicState::Copying | TopicState::Stopped(_) | TopicState::Truncating(_) => false,
        TopicState::Mirror => is_last_loss_by_link,
        TopicState::Drill | TopicState::Promoted | TopicState::Demoted => true,
    }
}

impl NewCopy {
    /// `kept_end` is where the log and the position agree by their leader epochs. `image` must be older than `ends`. It
    /// continues if the records from there on are new ones, and breaks without a copy if `image` is too old to tell.
    pub fn find(
        image: &Image,
        id: PartitionId,
        position: Position,
        kept_end: Offset,
        ends: PartitionEnds,
    ) -> ControlFlow<Option<NewCopy>> {
        // The copy cannot have the table's last batch if the link has found it to differ where the lost records begin.
        if let Some(lost) = position.lost
            && let Some(repaired) = image.operations.link_repaired_end(id)
            && position.leader_epoch.0 < repaired.epoch
            && (1..=lost.from.0).contains(&repaired.equal_end)
        {
            Self::of_lost_records(image, id, position, kept_end, ends)?;
        }

        Self::of_last_records(image, id, position, kept_end, ends)?;
        Self::of_lost_records(image, id, position, kept_end, ends)
    }

    fn of_last_records(
        image: &Image,
        id: PartitionId,
        position: Position,
        kept_end: Offset,
        ends: PartitionEnds,
    ) -> ControlFlow<Option<NewCopy>> {
        let epoch = position.leader_epoch;
        let Some(linked) = (kept_end < position.next_offset).then(|| mirrored_since(image, id, epoch)).flatten() else {
            return Continue(());
        };
        let Some(partition) = image.topics.partition(id).filter(|it| it.leader_epoch.0 == ends.leader_epoch) else {
            return Break(None);
        };

        // The records are new ones if the link has found the clusters to differ where the log was cut. The offset 0 also
        // stands for an unknown one. What a restore or an unclean election has lost of the table's records is not what the
        // link has compared.
        let repaired = image.operations.link_repaired_end(id);
        let is_cut_by_link = repaired.is_some_and(|it| {
            (it.earlier_lossy_epoch..it.epoch).contains(&epoch.0) && it.equal_end > 0 && it.equal_end == kept_end.0
        });
        let is_cut_by_restore = is_before_restore(image, id, position)
            && image.restores().iter().any(|it| it.of(id) < position.next_offset);
        if is_cut_by_link && !is_cut_by_restore {
            return Continue(());
        }

        // Otherwise only a reversal's offset is exact, unless another loss or change of sides has replaced records below it.
        let is_last_loss = repaired.is_some_and(|it| it.epoch == partition.lossy_epoch.0);
        let is_only_loss = is_last_loss && !linked.lost_epochs.iter().any(|lost| lost.epochs.contains(&epoch.0));
        let reversal = image.operations.link_divergence(id).filter(|it| {
            is_only_loss
                && it.epoch.saturating_add(1) == partition.lossy_epoch.0
                && it.concerns(epoch.0)
                && it.offset > 0
        });
        let diverging_offset = reversal.map(|it| Offset(it.offset));

        // A mirror gets back all else that it has lost.
        let may_return = linked.promotion.is_none() || kept_end.0 <= ends.log_start;
        if !diverging_offset.map_or(may_return, |offset| kept_end < offset) {
            return Continue(());
        }

        let is_complete = is_complete(&linked, is_last_loss);
        Break(Some(NewCopy { id, position, ends, diverging_offset, is_complete, equal_end: Offset::ZERO }))
    }

    /// Records that the log had lost earlier may return, once a link has removed all that had taken their offsets.
    fn of_lost_records(
        image: &Image,
        id: PartitionId,
        current: Position,
        kept_end: Offset,
        ends: PartitionEnds,
    ) -> ControlFlow<Option<NewCopy>> {
        let Some(lost) = current.lost.filter(|lost| kept_end <= lost.from) else { return Continue(()) };
        let linked = mirrored_since(image, id, lost.leader_epoch).filter(|it| it.state != TopicState::Demoted);
        let Some(linked) = linked else { return Continue(()) };
        let Some(partition) = image.topics.partition(id).filter(|it| it.leader_epoch.0 == ends.leader_epoch) else {
            return Break(None);
        };

        // The other cluster has none of them if its own records begin there.
        let reversal = image.operations.link_divergence(id).filter(|it| lost.leader_epoch.0 < it.epoch);
        if reversal.is_some_and(|it| (1..=lost.from.0).contains(&it.offset)) {
            return Continue(());
        }

        let mut position = Position::new(lost.next_offset, lost.leader_epoch);
        (position.batch_crc, position.complete_from) = (lost.batch_crc, current.complete_from);
        let is_last_loss = image.operations.link_repaired_end(id).is_some_and(|it| it.epoch == partition.lossy_epoch.0);
        let is_complete = is_complete(&linked, is_last_loss);
        Break(Some(NewCopy { id, position, ends, diverging_offset: None, is_complete, equal_end: kept_end }))
    }

    /// Returns the position in the new copy, or why the log cannot tell yet. It is unconfirmed if the log never will.
    pub async fn position(&self, tables: &Tables, host: &dyn Host) -> Result<Position, String> {
        let NewCopy { id, position, ends, diverging_offset, is_complete, equal_end } = *self;
        let next = diverging_offset.map_or(position.next_offset, |offset| offset.min(position.next_offset));
        let at = |offset, epoch, batch_crc| {
            let mut found = Position::new(offset, epoch);
            (found.batch_crc, found.complete_from, found.lost) = (batch_crc, position.complete_from, position.lost);
            found
        };

        // A reset then appends all further records, since nothing tells which of them the table has.
        let mut unconfirmed = at(equal_end.max(Offset(ends.log_start)), LeaderEpoch::NONE, None);
        unconfirmed.is_unconfirmed = true;

        if next.0 <= ends.log_start {
            return Ok(at(next, LeaderEpoch::NONE, None));
        }
        if is_complete && ends.log_end < next.0 {
            return Ok(unconfirmed);
        }
        if ends.last_stable_offset < next.0 {
            return Err(Self::wait_reason(id.1));
        }

        let _memory = tables.memory_mib.acquire_many(CHUNK_MIB).await;
        let crc = batch_before(host, id, next.0).await?.map(|(_, crc)| crc);
        let is_same = diverging_offset.is_some() || crc.is_some() && crc == position.batch_crc;
        Ok(if is_same { at(next, LeaderEpoch(ends.leader_epoch), crc) } else { unconfirmed })
    }

    pub fn wait_reason(partition: i32) -> String {
        not_compared(partition, "its link has yet to copy the table's records again")
    }
}
