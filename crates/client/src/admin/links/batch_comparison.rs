//! Compares the batches that a mirror and its source have from one offset on.
use std::ops::Range;

use private_api::links::{BatchMark, Extent, Likeness, Side};

use super::mirror_reader::MirrorReader;
use crate::Error;

#[derive(Debug, Default, Eq, PartialEq)]
pub(super) struct BatchComparison {
    pub equal_count: u64,
    /// The offset that follows the last equal batch.
    pub equal_end: Option<i64>,
    /// How many batches compaction has rewritten or removed on one side.
    pub compacted_count: u64,
    /// The base offset of the first batch that differs. Nothing after it is compared.
    pub different_at: Option<i64>,
    /// The offsets for which one side has returned no batch, although the other has records there.
    pub unread: Option<Range<i64>>,
    /// The offset at which a further comparison goes on.
    pub next_offset: i64,
}

/// Reads both sides once, from the start of `offsets`.
pub(super) async fn compare_from(
    reader: &mut MirrorReader<'_>,
    offsets: Range<i64>,
    extent: Extent,
) -> Result<BatchComparison, Error> {
    let mirror = reader.read(Side::Mirror, offsets.start, extent).await?;
    let source = reader.read(Side::Source, offsets.start, extent).await?;

    // Retention may have deleted the offset since the caller has read the log's start.
    let log_start = mirror.log_start.max(source.log_start);
    if log_start > offsets.start {
        return Ok(BatchComparison { next_offset: log_start, ..BatchComparison::default() });
    }
    Ok(compare(&mirror.batches, &source.batches, offsets, mirror.is_compacted || source.is_compacted))
}

fn compare(mirror: &[BatchMark], source: &[BatchMark], offsets: Range<i64>, is_compacted: bool) -> BatchComparison {
    let read_end = |batches: &[BatchMark]| batches.last().map(|it| it.next_offset).filter(|end| *end > offsets.start);
    let is_wanted = |batch: &&BatchMark| batch.next_offset > offsets.start && batch.base_offset < offsets.end;

    let Some((mirror_end, source_end)) = read_end(mirror).zip(read_end(source)) else {
        let has_records = mirror.iter().chain(source).filter(is_wanted).any(|batch| batch.record_count > 0);
        let unread = has_records.then(|| offsets.clone());
        return BatchComparison { unread, next_offset: offsets.end, ..BatchComparison::default() };
    };
    let next_offset = mirror_end.min(source_end).min(offsets.end);

    let is_read = |batch: &&BatchMark| is_wanted(batch) && batch.base_offset < next_offset;
    let (mut mirror, mut source) = (mirror.iter().filter(is_read).peekable(), source.iter().filter(is_read).peekable());
    let mut comparison = BatchComparison { next_offset, ..BatchComparison::default() };
    loop {
        let (batch, counterpart) = match (mirror.peek().copied(), source.peek().copied()) {
            (None, None) => return comparison,
            (Some(ours), Some(theirs)) if ours.next_offset <= theirs.base_offset => (mirror.next(), None),
            (Some(ours), Some(theirs)) if theirs.next_offset <= ours.base_offset => (source.next(), None),
            (Some(_), Some(_)) => (mirror.next(), source.next()),
            _ => (mirror.next().or_else(|| source.next()), None),
        };
        let batch = batch.expect("one side has a further batch");

        match judge(batch, counterpart, is_compacted) {
            None => {}
            Some(Likeness::Equal) => {
                comparison.equal_count += 1;
                comparison.equal_end = Some(batch.next_offset);
            }
            Some(Likeness::Unknown) => comparison.compacted_count += 1,
            Some(Likeness::Different) => {
                return BatchComparison { different_at: Some(batch.base_offset), ..comparison };
            }
        }
    }
}

/// Returns `None` if neither side has a record here. An empty batch on a mirror stands for a gap.
fn judge(batch: &BatchMark, counterpart: Option<&BatchMark>, is_compacted: bool) -> Option<Likeness> {
    match (batch.record_count > 0, counterpart.filter(|other| other.record_count > 0)) {
        (false, None) => None,
        (true, Some(other)) => Some(batch.compare(other)),
        _ if is_compacted => Some(Likeness::Unknown),
        _ => Some(Likeness::Different),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(offsets: Range<i64>, crc: u32) -> BatchMark {
        let (base_offset, next_offset) = (offsets.start, offsets.end);
        let record_count = (next_offset - base_offset) as i32;
        BatchMark { base_offset, next_offset, crc, record_count, producer: (-1, -1, -1), has_delete_horizon: false }
    }

    #[test]
    fn a_comparison_ends_where_the_shorter_read_does() {
        let compared = compare(&[batch(0..2, 1), batch(2..5, 2)], &[batch(0..2, 1)], 0..9, false);
        let equal = BatchComparison { equal_count: 1, equal_end: Some(2), next_offset: 2, ..Default::default() };
        assert_eq!(compared, equal);
    }

    #[test]
    fn a_missing_batch_is_a_difference_unless_the_topic_is_compacted() {
        let whole = [batch(0..2, 1), batch(2..5, 2), batch(5..6, 3)];
        let with_gap = [whole[0], whole[2]];
        for (mirror, source) in [(&whole[..], &with_gap[..]), (&with_gap, &whole)] {
            assert_eq!(compare(mirror, source, 0..6, false).different_at, Some(2));
            let compacted = compare(mirror, source, 0..6, true);
            assert_eq!((compacted.different_at, compacted.equal_count, compacted.compacted_count), (None, 2, 1));
        }
    }

    #[test]
    fn an_empty_batch_stands_for_a_gap_but_not_for_records() {
        let mirror = [BatchMark { record_count: 0, ..batch(0..5, 9) }, batch(5..6, 3)];
        assert_eq!(compare(&mirror, &[batch(5..6, 3)], 0..6, false).equal_end, Some(6));
        assert_eq!(compare(&mirror[..1], &[], 0..5, false).unread, None);
        assert_eq!(compare(&mirror, &[], 0..6, false).unread, Some(0..6));
        assert_eq!(compare(&mirror, &[batch(2..5, 2), batch(5..6, 3)], 0..6, false).different_at, Some(0));
    }
}
