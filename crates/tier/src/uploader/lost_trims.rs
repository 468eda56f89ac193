//! Finds the trimmed records again when an upload replaces a head that has vanished, so that they can still be restored.
//! Objects that may be of another history stay as objects that nothing explains.
use record::Offset;

use super::rebuild::check_backup;
use super::{RebuiltHead, Uploader};
use crate::comparison::Comparison;
use crate::error::TierError;
use crate::format::{LogFacts, Purpose};
use crate::head_writer::Edit;
use crate::salvage::Candidates;
use crate::source::Source;

impl Uploader {
    /// Rebuilds the vanished head of a tiered log, if the disk has the whole log.
    pub async fn recover_discards(&mut self, source: &dyn Source) -> Result<Option<RebuiltHead>, TierError> {
        let log = source.facts()?;
        let may_have_discards =
            log.purpose == Purpose::Tiered && log.start > Offset::ZERO && log.start == log.local_start;
        if !may_have_discards
            || !self.writer.claim().await?.is_unused()
            || !Comparison::of(&self.writer.tier, self.writer.key).await?.has_lost_head()
        {
            return Ok(None);
        }

        match Box::pin(self.rebuild_head(source)).await {
            Err(TierError::Source(_)) => Ok(None),
            rebuilt => rebuilt,
        }
    }

    /// Gives the blank head of a backup the objects below the log start as discards. The same write must name the new
    /// backup, since the head no longer counts as lost afterwards.
    pub(super) async fn recover_discards_of_backup(
        &self,
        edit: &mut Edit,
        source: &dyn Source,
        log: &LogFacts,
    ) -> Result<(), TierError> {
        let (tier, key) = (&self.writer.tier, self.writer.key);
        if log.start == Offset::ZERO || edit.head.tracked_since.is_none() {
            return Ok(());
        }
        let mut found = Comparison::of(tier, key).await?;
        found.unnamed.retain(|id, _| !self.writer.has_abandoned(id));
        let candidates = Candidates::find(tier, &found, Purpose::Backup).await?;
        let objects = candidates.objects_below(log.start, edit.head.claim.generation);

        let Some(last) = objects.last() else { return Ok(()) };
        match Box::pin(check_backup(tier, key, last, source, log)).await {
            Err(error) if error.is_lost_object() || matches!(error, TierError::Source(_)) => return Ok(()),
            checked => checked?,
        }
        edit.head.discard_found_backups(&objects, log, tier.store_time_ms()?);
        Ok(())
    }
}
