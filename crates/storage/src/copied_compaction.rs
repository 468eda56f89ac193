//! What a log knows of the compaction of the logs that it was copied or repaired from. It lacks each value that they had
//! removed, which is harmless only while it has the record that superseded that value. An unclean election can take that
//! record away, either before the log has fetched it or by a truncation.
use record::{LeaderEpoch, Offset, Timestamp};

use crate::AppendError;
use crate::cleaner::avoids_empty_batches;
use crate::given_up_batches::skipped_offsets_batch;
use crate::log::Log;
use crate::removal_horizons::Field;

impl Log {
    /// The leader epoch since which this log has copied compacted records without catching up. It may lack values, and
    /// also the records that have superseded them.
    pub fn copy_epoch(&self) -> Option<LeaderEpoch> {
        self.epoch_field(Field::CopyEpoch)
    }

    /// Gives the log this copy epoch unless it has one, and returns whether that is durable. The caller must ask again
    /// until it is, and only then append compacted records.
    pub fn begin_copy_epoch(&self, epoch: LeaderEpoch) -> bool {
        self.set_field_once(Field::CopyEpoch, Offset(epoch.0.max(0).into()))
    }

    /// Notes that the log has durably caught up. After a crash it may have its copy epoch again.
    pub fn end_copy_epoch(&self) {
        if self.copy_epoch().is_some() {
            self.raise_field(Field::CopiedEnd, self.ends().log_end);
            self.remove_field(Field::CopyEpoch);
        }
    }

    /// Records below this offset may have superseded values in another log, before this one took its gaps. Unlike the high
    /// watermark, it does not fall in a crash.
    pub fn copied_end(&self) -> Offset {
        self.field(Field::CopiedEnd).unwrap_or_default()
    }

    /// The last leader epoch in which this log, or one that it was copied from, was elected before it had caught up. A replica
    /// from before that may have the last values of keys that are missing below the removal horizon.
    pub fn lacks_values_since(&self) -> Option<LeaderEpoch> {
        self.epoch_field(Field::LacksValues)
    }

    /// Raises [`Self::lacks_values_since`], and returns whether that is durable.
    pub fn note_lacking_values(&self, since: LeaderEpoch) -> bool {
        self.raise_field(Field::LacksValues, Offset(since.0.into()))
    }

    /// Ends a copy that leads in `epoch`, and so can never catch up. It skips one offset with an empty batch, and raises its
    /// removal horizon above that. No older replica has that batch, so each ends below the horizon, even if it has all
    /// other offsets. After an error the log keeps its copy epoch.
    pub fn abandon_copy(&self, epoch: LeaderEpoch) -> Result<(), AppendError> {
        let end = self.ends().log_end;
        self.note_lacking_values(epoch);
        self.inherit_removal_horizon(end);

        // Kafka's nodes ignore the horizon anyway.
        if !avoids_empty_batches(self) {
            let now = Timestamp(self.shared.env.clock.wall_ms());
            let appended = self.append_as_follower(&skipped_offsets_batch(&(end..end.next()), epoch).into(), now)?;
            self.assign_epoch(epoch, end);
            self.inherit_removal_horizon(appended.end);
        }

        self.end_copy_epoch();
        Ok(())
    }

    /// Forgets the sources of a log that has durably been emptied.
    pub fn forget_copied_compaction(&self) {
        Field::OF_COPIES.into_iter().for_each(|field| self.remove_field(field));
    }

    /// Takes over what `source` knows, and its own compaction, before this copy of it replaces it.
    pub(crate) fn inherit_copied_compaction(&self, source: &Log) {
        if source.may_be_compacted() {
            self.raise_field(Field::CopiedEnd, source.high_watermark_learned().max(source.copied_end()));
        }
        for field in [Field::CopyEpoch, Field::LacksValues] {
            if let Some(value) = source.field(field) {
                self.set_field_once(field, value);
            }
        }
    }

    /// Returns whether all of this is durable, and has it written if not.
    pub(crate) fn store_copied_compaction(&self) -> bool {
        Field::OF_COPIES.into_iter().all(|field| self.field(field).is_none_or(|it| self.set_field_once(field, it)))
    }

    fn epoch_field(&self, field: Field) -> Option<LeaderEpoch> {
        i32::try_from(self.field(field)?.0).ok().map(LeaderEpoch)
    }
}
