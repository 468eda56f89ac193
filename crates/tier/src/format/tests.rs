//! Tests of the encodings, and of the head's transitions.
use record::{LeaderEpoch, Offset, ProducerId, Timestamp, TopicId};
use storage::leader_epochs::LeaderEpochs;
use storage::producer_state::{AbortedTransaction, ProducerState};
use storage::retention::RetentionRules;

use super::*;

const KEY: PartitionKey = PartitionKey { topic: TopicId::METADATA, index: 7 };
const CLAIM: Claim = Claim { generation: 1, leader_epoch: LeaderEpoch(2) };
const MARK: BatchMark = BatchMark { base: Offset(15), end: Offset(20), epoch: LeaderEpoch(2), crc: 0xabcd };

fn id(base: i64, kind: ObjectKind, random: u64) -> ObjectId {
    ObjectId { base: Offset(base), claim: CLAIM, random, kind }
}

/// Ten records in 100 bytes.
fn segment(index: i64) -> Entry {
    Entry {
        id: id(index * 10, ObjectKind::Segment, 0xff),
        end: Offset(index * 10 + 10),
        size_bytes: 100,
        max_timestamp: Timestamp(index),
        age_from_ms: index,
        level: 0,
        is_faulty: false,
        is_merged: false,
        footer_bytes: 3,
        state_bytes: 4,
        object_count: 1,
    }
}

fn epochs(epoch: i32) -> LeaderEpochs {
    let mut epochs = LeaderEpochs::default();
    epochs.assign(LeaderEpoch(epoch), Offset(0));
    epochs
}

fn head() -> Head {
    let mut head = Head { write_id: 9, claim: CLAIM, topic_name: "t".to_owned(), ..Head::default() };
    (head.uploaded_ms, head.replaced_ms, head.swept_ms) = (1, 2, 3);
    head.append(&[segment(0), segment(1)], Some(MARK), &epochs(2));
    head.discard_below(Offset(12), DiscardCause::Trim, 5);
    head.expire_discards(5, 77);
    head
}

fn head_of_version_2() -> Head {
    let mut head = Head { tracked_since: Some((CLAIM, 4)), unexplained_objects: 3, ..head() };
    for retention_ms in [9, 8] {
        head.retention.note(RetentionRules { deletes: true, retention_ms, retention_bytes: -1 }, 6, 100);
    }
    head.discard_below(Offset(14), DiscardCause::LoweredRetention, 7);
    head
}

#[test]
fn version_2_of_a_head_has_the_documented_bytes_after_those_of_version_1() {
    let bytes = head_of_version_2().encode(KEY);
    let expected = "00000001 00000002 0000000000000004
        01 01 0000000000000008 ffffffffffffffff 01 01 0000000000000009 ffffffffffffffff 0000000000000006
        00000001 01 00 000000000000000c 000000000000000e 0000000000000007 0000000000000007
            01 01 0000000000000009 ffffffffffffffff 00000000
        00000003";
    let added = &bytes[head().encode(KEY).len() - 4..bytes.len() - 4];
    let hex = added.iter().fold(String::new(), |hex, byte| hex + &format!("{byte:02x}"));
    assert_eq!((&bytes[..6], hex), (&b"OTHD\0\x02"[..], expected.split_whitespace().collect()));
    check(&head_of_version_2(), &bytes, &|bytes| Head::decode(KEY, bytes));
}

#[test]
fn a_busy_partition_keeps_all_that_it_has_discarded_within_the_delay_in_a_small_head() {
    const DELAY_MS: i64 = 2880;
    let mut head = Head { tracked_since: Some((CLAIM, 0)), ..Head::default() };
    for now_ms in 0..2 * DELAY_MS {
        let entries: Vec<Entry> = (now_ms * 50..now_ms * 50 + 50).map(segment).collect();
        head.append(&entries, None, &epochs(2));
        let cause = if now_ms % 7 == 0 { DiscardCause::Trim } else { DiscardCause::Expiry };
        head.discard_below(head.tiered_end, cause, now_ms);
        head.expire_discards(now_ms - DELAY_MS, 0);
        head.limit_discards(DELAY_MS, 0);
        while let Some((index, indexes)) = head.next_discard_fold(HEAD_ITEMS_MAX) {
            let page = Page { entries: head.discards[index].entries[indexes.clone()].to_vec() };
            let entry = page.entry(id(page.entries[0].start().0, ObjectKind::Page, 1));
            head.discards[index].entries.splice(indexes, [entry]);
        }
        head.garbage.clear();

        let kept_ms = head.discarded_entries().map(|entry| i64::from(entry.object_count)).sum::<i64>() / 50;
        assert!((DELAY_MS.min(now_ms)..DELAY_MS + DELAY_MS / 16).contains(&kept_ms), "{kept_ms} at {now_ms}");
    }
    let bytes = head.encode(KEY);
    assert!(bytes.len() < 32 << 10);
    assert_eq!(Head::decode(KEY, &bytes), Ok(head));
}

#[test]
fn keys_are_as_documented() {
    let key = KEY.object(&id(10, ObjectKind::Segment, 0xff));
    assert_eq!(key, "topics/AAAAAAAAAAAAAAAAAAAAAQ/7/00000000000000000010-1-2-00000000000000ff.seg");
    let (partition, name) = PartitionKey::parse(&key).unwrap();
    assert_eq!((partition, ObjectId::parse(name)), (KEY, Some(id(10, ObjectKind::Segment, 0xff))));
    for name in ["head", "10-1-2-ff.seg", "00000000000000000010-1-2-00000000000000ff.seg.bak"] {
        assert_eq!(ObjectId::parse(name), None);
    }
}

#[test]
fn a_head_has_the_documented_bytes() {
    let bytes = head().encode(KEY);
    let name = [b"OTHD\0\x01\0\x24", KEY.head().as_bytes()].concat();
    let fields = bytes[..bytes.len() - 4].strip_prefix(&name[..]).unwrap();
    let expected = "00000000000000000000000000000009 00000001 00000002 00 0001 74
        000000000000000c 0000000000000014 0000000000000001 0000000000000002 0000000000000003
        01 000000000000000f 0000000000000014 00000002 0000abcd
        00000001 00000002 000000000000000c
        00000001 000000000000000a 00000001 00000002 00000000000000ff 00
            0000000000000014 0000000000000064 0000000000000001 0000000000000001 00 00 00000003 00000004 00000001
        00000000
        00000001 0000000000000000 00000001 00000002 00000000000000ff 00 00 000000000000004d 0000000000000064";
    let hex = fields.iter().fold(String::new(), |hex, byte| hex + &format!("{byte:02x}"));
    assert_eq!(hex, expected.split_whitespace().collect::<String>());
    let other = PartitionKey { index: 8, ..KEY };
    assert_eq!(Head::decode(other, &bytes), Err(FormatError::Name(KEY.head())));
}

/// Damage must be refused. With a checksum that matches it, a decoder must at least not panic.
fn check<T: PartialEq + std::fmt::Debug>(value: &T, bytes: &[u8], decode: &dyn Fn(&[u8]) -> Result<T, FormatError>) {
    assert_eq!(decode(bytes).as_ref(), Ok(value));
    let content = &bytes[..bytes.len() - 4];
    for position in 0..content.len() {
        assert!(decode(&bytes[..position]).is_err());
        assert!(decode(&envelope::seal(content[..position].to_vec())).is_err());
        for mask in [1, 0x7f, 0x80] {
            let mut damaged = bytes.to_vec();
            damaged[position] ^= mask;
            assert_eq!(decode(&damaged).err(), Some(FormatError::Checksum));
            assert_ne!(decode(&envelope::seal(damaged[..content.len()].to_vec())).as_ref(), Ok(value));
        }
    }
}

#[test]
fn every_format_survives_a_round_trip_and_refuses_damage() {
    check(&head(), &head().encode(KEY), &|bytes| Head::decode(KEY, bytes));

    let (page, page_id) = (Page { entries: vec![segment(1), segment(2)] }, id(10, ObjectKind::Page, 1));
    check(&page, &page.encode(KEY, &page_id), &|bytes| Page::decode(KEY, &page.entry(page_id), bytes));

    let (list, list_id) = (GarbageList { garbage: head().garbage }, id(0, ObjectKind::GarbageList, 1));
    check(&list, &list.encode(KEY, &list_id), &|bytes| GarbageList::decode(KEY, &list_id, bytes));

    let (entry, start, end) = (segment(1), Offset(10), Offset(20));
    let chunk = Chunk { start, end, position: 0, size_bytes: 100, max_timestamp: Timestamp(1), crc: 5 };
    let aborted = AbortedTransaction {
        producer_id: ProducerId(1),
        first_offset: start,
        last_offset: end,
        last_stable_offset: end,
    };
    let footer = Footer { chunks: vec![chunk], aborted: vec![aborted] };
    check(&footer, &footer.encode(KEY, &entry.id), &|bytes| Footer::decode(KEY, &entry, bytes));

    let state = EndState { epochs: epochs(2), producers: ProducerState::new(end), ..EndState::default() };
    check(&state, &state.encode(KEY, &entry.id), &|bytes| EndState::decode(KEY, &entry, bytes));
}

#[test]
fn a_head_stays_below_64_kib_with_many_objects_epochs_and_garbage() {
    let (mut head, mut epochs) = (Head::default(), LeaderEpochs::default());
    for round in 0..1000 {
        let entries: Vec<Entry> = (round * 100..round * 100 + 100).map(segment).collect();
        epochs.assign(LeaderEpoch(round as i32), head.tiered_end);
        head.append(&entries, None, &epochs);
        while let Some(indexes) = head.next_fold(HEAD_ITEMS_MAX) {
            let base = head.entries[indexes.start].start();
            head.fold(indexes, id(base.0, ObjectKind::Page, 1));
        }
        let abandoned = id(round, ObjectKind::Segment, 1);
        head.garbage.push(Garbage { size_bytes: 7, ..Garbage::alone(abandoned, round) });
        if head.garbage.len() > HEAD_ITEMS_MAX {
            let list = head.spill_garbage(id(round, ObjectKind::GarbageList, 1), HEAD_ITEMS_MAX / 2);
            assert!(list.garbage.iter().all(|item| item.due_ms <= head.garbage.last().unwrap().due_ms));
        }
        assert!(head.entries.len() < 256 + 2 * 64 && head.entries.is_sorted_by(|one, next| one.level >= next.level));
    }
    let bytes = head.encode(KEY);
    assert!(bytes.len() < 64 << 10);
    assert_eq!((head.entries[0].level, head.size_bytes(), head.epochs.len()), (2, 100 * 100_000, 512));
    let objects: u32 = head.entries.iter().map(|entry| entry.object_count).sum();
    assert_eq!((objects, Garbage::total_bytes(&head.garbage)), (100_000, 7000));
    assert_eq!(Head::decode(KEY, &bytes), Ok(head));
}

#[test]
fn the_last_batch_outlives_its_object_until_the_start_passes_it() {
    let mut head = head();
    head.discard_below(Offset(20), DiscardCause::Trim, 0);
    assert_eq!((head.entries.len(), head.discarded_entries().count(), head.last_batch), (0, 1, Some(MARK)));
    head.discard_below(Offset(21), DiscardCause::Trim, 0);
    assert_eq!((head.tiered_end, head.last_batch), (Offset(21), None));
}

#[test]
fn a_log_fits_only_with_the_same_batch_and_without_a_gap() {
    let fit = |start: i64, local_start: i64, end: i64, epoch: i32, local: Option<BatchMark>| {
        let (start, local_start, end) = (Offset(start), Offset(local_start), Offset(end));
        let log = LogFacts { start, local_start, end, epochs: epochs(epoch), ..LogFacts::default() };
        match head().fit(&log, local, local.map(|_| MARK)) {
            Fit::Conflict(_) => None,
            fit => Some(fit),
        }
    };
    assert_eq!(fit(0, 0, 30, 2, Some(MARK)), Some(Fit::Fits));
    assert_eq!(fit(0, 0, 30, 2, Some(BatchMark { crc: 1, ..MARK })), None);
    assert_eq!(fit(12, 20, 30, 2, None), Some(Fit::Fits));
    assert_eq!(fit(12, 20, 30, 1, None), None);
    assert_eq!(fit(12, 21, 30, 2, None), None);
    assert_eq!(fit(21, 21, 30, 2, None), Some(Fit::Fits));
    assert_eq!(fit(0, 0, 0, 2, None), Some(Fit::Shorter));
    assert_eq!(fit(0, 0, 15, 1, None), None);
}

#[test]
fn a_later_epoch_is_a_conflict_below_a_start_without_a_batch_but_not_in_a_faulty_entry() {
    let mut head = Head { claim: CLAIM, ..Head::default() };
    head.discard_below(Offset(10), DiscardCause::Trim, 0);
    let fit = |head: &Head, later_from: i64| {
        let mut log = LogFacts { end: Offset(30), epochs: epochs(2), ..LogFacts::default() };
        log.epochs.assign(LeaderEpoch(3), Offset(later_from));
        head.fit(&log, None, None)
    };
    assert!(matches!(fit(&head, 9), Fit::Conflict(_)));
    assert_eq!(fit(&head, 10), Fit::Fits);
    head.append(&[Entry { is_faulty: true, ..segment(1) }], None, &epochs(2));
    assert_eq!(fit(&head, 15), Fit::Fits);
}

#[test]
fn garbage_that_is_due_soon_does_not_wait_in_a_list_for_the_delete_delay_of_other_garbage() {
    let garbage = [1, 2, 3, 4, 86_400_000].map(|due_ms| Garbage::alone(id(due_ms, ObjectKind::Segment, 1), due_ms));
    let mut head = Head { garbage: garbage.into(), ..Head::default() };
    assert_eq!(head.spill_garbage(id(0, ObjectKind::GarbageList, 1), 2).garbage, garbage[1..4]);

    head.garbage = garbage.into();
    assert_eq!(head.spill_garbage(id(0, ObjectKind::GarbageList, 1), 0).garbage, garbage[..4]);
}
