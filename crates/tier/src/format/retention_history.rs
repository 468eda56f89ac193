//! What a head remembers of its topic's retention, so that a restore can return to the one before a mistake. These are
//! the effective values, whether they come from the topic, from a default of the brokers or from their files.
use bytes::BufMut;
use record::Offset;
use storage::retention::RetentionRules;

use super::discard::DiscardCause;
use super::envelope::{Fields, FormatError, put_option};
use super::head::Head;

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct RetentionHistory {
    /// The retention at the last write of the head.
    pub current: Option<RetentionRules>,
    /// A longer retention that applied within the delete delay, and the store's time when it was lowered.
    pub lowered_from: Option<(RetentionRules, i64)>,
}

/// What a leader knows about the log starts that its head has yet to follow.
#[derive(Clone, Copy, Debug, Default)]
pub struct KnownStarts {
    /// DeleteRecords has removed the records below this offset.
    pub trimmed: Offset,
    /// The start with which the leadership began. Only an earlier leader knew its cause.
    pub inherited: Offset,
    /// The log had a conflict with a head that ends here, until its start passed that.
    pub passed_conflict: Option<Offset>,
    /// The leader has not seen that its log has the head's last record.
    pub is_unchecked: bool,
}

impl Head {
    /// Why the log start rises to `start`. An unknown cause counts as a trim unless the records are old enough to have
    /// expired, so that a restore lists them.
    pub fn cause_of_start(&self, start: Offset, known: KnownStarts, now_ms: i64) -> DiscardCause {
        if known.passed_conflict == Some(self.tiered_end) && !self.entries.is_empty() {
            return DiscardCause::Conflict;
        }

        let Some(rules) = self.retention.current.filter(has_limit) else { return DiscardCause::Trim };
        let last = self.entries.iter().rfind(|entry| entry.start() < start);
        let age_ms = last.map_or(i64::MAX, |last| now_ms.saturating_sub(last.age_from_ms));

        match self.retention.lowered_from {
            _ if start <= known.trimmed => DiscardCause::Trim,
            Some(_) => DiscardCause::LoweredRetention,
            None if start <= known.inherited && !(0..age_ms).contains(&rules.retention_ms) => DiscardCause::Trim,
            None => DiscardCause::Expiry,
        }
    }
}

impl RetentionHistory {
    /// Notes the retention that applies now.
    pub fn note(&mut self, rules: RetentionRules, now_ms: i64, delay_ms: i64) {
        self.lowered_from.take_if(|(_, lowered_ms)| now_ms.saturating_sub(*lowered_ms) > delay_ms);

        if let Some(before) = self.current.replace(rules).filter(|before| keeps_more(before, &rules)) {
            let longest = self.lowered_from.map_or(before, |(earlier, _)| union(&earlier, &before));
            self.lowered_from = Some((longest, now_ms));
        }
        self.lowered_from.take_if(|(earlier, _)| !keeps_more(earlier, &rules));
    }

    pub fn longest(&self) -> Option<RetentionRules> {
        self.lowered_from.map(|(rules, _)| rules).or(self.current)
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        put_option(out, self.current, put_rules);
        put_option(out, self.lowered_from, |out, (rules, lowered_ms)| {
            put_rules(out, rules);
            out.put_i64(lowered_ms);
        });
    }

    pub(super) fn take(fields: &mut Fields<'_>) -> Result<Self, FormatError> {
        let current = fields.option(take_rules)?;
        Ok(Self { current, lowered_from: fields.option(|fields| Ok((take_rules(fields)?, fields.i64()?)))? })
    }
}

/// Whether `one` keeps a record that `other` deletes.
fn keeps_more(one: &RetentionRules, other: &RetentionRules) -> bool {
    has_limit(other) && union(one, other) != *other
}

fn has_limit(rules: &RetentionRules) -> bool {
    rules.deletes && (rules.retention_ms >= 0 || rules.retention_bytes >= 0)
}

/// The rules that keep whatever either keeps.
pub fn union(one: &RetentionRules, other: &RetentionRules) -> RetentionRules {
    let longer = |one: i64, other: i64| if one.min(other) < 0 { -1 } else { one.max(other) };
    RetentionRules {
        deletes: one.deletes && other.deletes,
        retention_ms: longer(one.retention_ms, other.retention_ms),
        retention_bytes: longer(one.retention_bytes, other.retention_bytes),
    }
}

pub(super) fn put_rules(out: &mut Vec<u8>, rules: RetentionRules) {
    out.put_u8(rules.deletes.into());
    out.put_i64(rules.retention_ms);
    out.put_i64(rules.retention_bytes);
}

pub(super) fn take_rules(fields: &mut Fields<'_>) -> Result<RetentionRules, FormatError> {
    Ok(RetentionRules { deletes: fields.flag()?, retention_ms: fields.i64()?, retention_bytes: fields.i64()? })
}
