//! Decides whether a salvaged backup may be a state that its log never had. Adjacent objects alone do not rule that out,
//! since they may be of two backups that are compacted differently, or of two histories.
use super::{Mark, Piece, Salvage};
use crate::format::{DiscardCause, Entry, Head, Purpose};

impl Salvage {
    /// Whether a key may be absent, old, or back after its deletion.
    pub fn may_have_wrong_keys(&self) -> bool {
        if self.purpose != Purpose::Backup {
            return false;
        }

        let is_whole = self.pieces.iter().all(|piece| matches!(piece, Piece::Whole(_)) && piece.has_records());
        let is_mixed = self.found.stored.used_head().is_some_and(|head| {
            self.replaces_part_of_upload() || self.joins_newer_backup(head) || self.may_precede_unclean_election(head)
        });
        !is_whole || is_mixed || self.lacks_start_of_upload() || !self.pieces.last().is_none_or(Piece::ends_upload)
    }

    /// Whether one upload ends exactly where a later object of another one begins.
    fn lacks_start_of_upload(&self) -> bool {
        let mut pairs = self.objects().zip(self.objects().skip(1));
        pairs.any(|(one, next)| one.state_bytes > 0 && Mark::Continuation.is_on(next.id.random))
    }

    /// Whether an object of the head meets another one in the middle of its upload.
    fn replaces_part_of_upload(&self) -> bool {
        let pairs = self.objects().zip(self.objects().skip(1));
        pairs.filter(|(one, next)| self.is_named(one) != self.is_named(next)).any(|(one, _)| {
            let named = self.found.present.iter().chain(&self.found.missing);
            let mut uploaded = named.filter(|it| !it.is_merged && !it.is_page() && !it.is_hole());
            uploaded.any(|it| it.end == one.end && it.state_bytes == 0)
        })
    }

    /// An upload that continues the head begins at its end. One that passes over that may have replaced the backup.
    fn joins_newer_backup(&self, head: &Head) -> bool {
        self.objects().any(|it| self.is_named(&it))
            && self.objects().any(|it| it.start() < head.tiered_end && head.tiered_end < it.end)
    }

    /// Nothing compares a new leader's log with the bucket while the backup is off, and Kafka's cleaner may have hidden
    /// where its leader epoch has begun.
    fn may_precede_unclean_election(&self, head: &Head) -> bool {
        let latest = head.epochs.latest().map(|latest| latest.epoch);
        head.discards.iter().any(|discard| discard.cause == DiscardCause::SwitchOff)
            && self.objects().any(|it| !self.is_named(&it) && Some(it.id.claim.leader_epoch) < latest)
    }

    fn is_named(&self, entry: &Entry) -> bool {
        Entry::find(&self.found.present, entry.start()).is_some_and(|named| named.id == entry.id)
    }
}
