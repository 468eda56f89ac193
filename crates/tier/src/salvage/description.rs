//! The sentences that tell an operator what a salvaged log lacks.
use std::ops::Range;

use record::Offset;

use super::Salvage;
use crate::comparison::StoredHead;

/// A sentence names so many ranges or producers, and counts the others.
const NAMED_MAX: usize = 100;

impl Salvage {
    /// The text is empty for a partition that is whole.
    pub fn describe(&self) -> String {
        let (found, mut sentences) = (&self.found, Vec::new());
        if found.has_lost_head() {
            let state = if matches!(found.stored, StoredHead::Damaged(..)) { "damaged" } else { "missing" };
            let Range { start, end } = self.offsets;
            sentences.push(format!(
            "Its head is {state}, and is made again from the objects, which start at offset {start} and end at {end}. \
                 Records that had been deleted may return."
        ));
        }

        let named_start = found.stored.used_head().map_or(Offset::ZERO, |head| head.log_start);
        if named_start < self.offsets.start {
            sentences.push(format!(
                "No object has the offsets {}. Unless they had been deleted they are lost, and a transaction that had any of \
                 them may return in part.",
                name_offsets(std::slice::from_ref(&(named_start..self.offsets.start)))
            ));
        }

        let holes = self.holes();
        if !holes.is_empty() {
            let holes = name_offsets(&holes);
            sentences.push(format!(
                "The offsets {holes} are lost, and a transaction that had any of them may return in part."
            ));
        }
        if let Some(lost) = self.lost_end() {
            sentences
                .push(format!("Its last offsets, {}, are lost and will be assigned again.", name_offsets(&[lost])));
        }
        if !self.left_out.is_empty() {
            sentences.push(format!(
                "It ends before its first gap, so the intact offsets {} do not return. Their objects stay in the bucket.",
                name_offsets(&self.left_out)
            ));
        }
        if !self.cut_transactions.is_empty() {
            let each = self.cut_transactions.iter().map(|(id, first)| format!("producer {} from offset {first}", id.0));
            let named = name_some(each, "producers");
            sentences.push(format!("The committed transactions of {named} may lack records, and will be aborted."));
        }
        if self.may_have_wrong_keys() {
            sentences.push("A key may be absent, have an older value, or be back after its deletion.".to_owned());
        }

        if !self.unused.is_empty() {
            sentences.push(format!(
            "Objects with the offsets {} stay unused, since they are of an unfinished upload or of a log that has diverged.",
            name_offsets(&self.unused)
        ));
        }
        if !found.missing_discarded.is_empty() {
            sentences.push("Some of the records that wait for the delete delay are lost too.".to_owned());
        }
        sentences.join(" ")
    }
}

fn name_offsets(ranges: &[Range<Offset>]) -> String {
    name_some(ranges.iter().map(|range| format!("{} to {}", range.start, range.end - 1)), "ranges")
}

fn name_some(items: impl ExactSizeIterator<Item = String>, plural: &str) -> String {
    let more = (items.len() > NAMED_MAX).then(|| format!("{} more {plural}", items.len() - NAMED_MAX));
    Vec::from_iter(items.take(NAMED_MAX).chain(more)).join(" and ")
}
