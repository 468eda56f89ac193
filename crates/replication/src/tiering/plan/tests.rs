//! Tables of what is due. Each case changes a leader whose log and bucket need nothing.
use super::super::policy::tests::policy;
use super::super::remote::OldestObject;
use super::*;

const TIERED: &str = "remote.storage.enable=true";
const MINUTE: Duration = Duration::from_secs(60);
const NOW_MS: i64 = 10_000;

/// The log has the offsets 10 to 49 in four segments of 100 bytes, which were written in the seconds 1 to 4. The bucket
/// has the offsets 0 to 39.
struct Case {
    node: NodeFacts,
    segments: Vec<SegmentSummary>,
    ends: LogOffsets,
    leader: LeaderFacts,
    remote: Remote,
    is_leader: bool,
    has_read_head: bool,
    is_tiered: bool,
    has_conflict: bool,
    is_disk_too_full: bool,
    local_border: Option<Offset>,
}

type Change = fn(&mut Case);

fn decide<T>(configs: &str, change: Change, decision: fn(&ReplicaFacts<'_>) -> T) -> T {
    let segment = |index: i64| SegmentSummary {
        end_offset: Offset(index * 10 + 10),
        size_bytes: 100,
        max_timestamp: Timestamp(index * 1000 + 999),
        ..SegmentSummary::empty(Offset(index * 10), Timestamp(index * 1000))
    };
    let (now, end) = (Some(NOW_MS), Offset(50));
    let mut case = Case {
        node: NodeFacts {
            has_permit: true,
            wall_ms: NOW_MS,
            local_expiry_ms: now,
            remote_expiry_ms: now,
            store_ms: now,
            lag_max: 15 * MINUTE,
            lease: MINUTE,
            task_interval: MINUTE,
            ..NodeFacts::default()
        },
        segments: (1..5).map(segment).collect(),
        ends: LogOffsets { tiered_start: Offset(0), log_start: Offset(10), log_end: end, durable_end: end },
        leader: LeaderFacts { high_watermark: end, stable_end: end, untiered_bytes: 100, ..LeaderFacts::default() },
        remote: Remote {
            is_in_use: true,
            end: Offset(40),
            size_bytes: 400,
            oldest: Some(OldestObject { age_from_ms: 999, size_bytes: 100 }),
            uploaded_ms: 4000,
            ..Remote::default()
        },
        is_leader: true,
        has_read_head: true,
        is_tiered: true,
        has_conflict: false,
        is_disk_too_full: false,
        local_border: None,
    };
    change(&mut case);
    decision(&ReplicaFacts {
        node: &case.node,
        policy: &policy("t", configs),
        is_tiered: case.is_tiered,
        ends: case.ends,
        segments: &case.segments,
        leader: case.is_leader.then_some(case.leader),
        remote: case.has_read_head.then_some(case.remote),
        has_conflict: case.has_conflict,
        needs_sweep: false,
        has_suspects: false,
        is_damaged: false,
        is_damage_swept: None,
        is_disk_too_full: case.is_disk_too_full,
        is_short_of_space: false,
        local_border: case.local_border,
        held_from: None,
    })
}

fn work(configs: &str, change: Change) -> Work {
    decide(configs, change, |facts| facts.work())
}

#[test]
fn an_idle_replica_has_no_work_once_a_leader_has_read_the_head() {
    assert_eq!(work(TIERED, |_| {}), Work::default());
    assert_eq!(work(TIERED, |it| (it.is_leader, it.has_read_head) = (false, false)), Work::default());
    assert_eq!(work(TIERED, |it| it.has_read_head = false), Work { reads_head: true, ..Work::default() });
}

#[test]
fn closed_segments_are_uploaded_when_they_are_due_and_the_rest_before_the_lag_limit() {
    let behind: Change = |it| it.remote.end = Offset(10);
    let overdue: Change = |it| it.leader.lag = Some(14 * MINUTE);
    let cases: [(&str, Change, Option<i64>); 16] = [
        ("", behind, Some(40)),
        ("", |it| (it.remote.end, it.leader.stable_end) = (Offset(10), Offset(39)), Some(30)),
        ("", |it| it.leader.lag = Some(13 * MINUTE), None),
        ("", overdue, Some(50)),
        ("", |it| (it.leader.lag, it.leader.stable_end) = (Some(99 * MINUTE), Offset(40)), None),
        ("", |it| (it.remote.end, it.node.has_permit) = (Offset(10), false), None),
        ("remote.log.copy.disable=true", behind, None),
        ("remote.copy.lag.ms=7000", behind, Some(30)),
        ("remote.copy.lag.ms=7000", overdue, None),
        ("remote.copy.lag.ms=9000", behind, None),
        ("remote.copy.lag.ms=9000 remote.copy.lag.bytes=0", behind, Some(40)),
        ("remote.copy.lag.ms=-1 local.retention.ms=7000", behind, Some(30)),
        ("remote.copy.lag.ms=-1 retention.ms=-1", behind, None),
        ("remote.copy.lag.ms=9000", |it| (it.remote.end, it.node.wall_ms) = (Offset(10), 1500), Some(40)),
        ("remote.copy.lag.ms=9000 remote.copy.lag.bytes=300", behind, Some(20)),
        ("remote.copy.lag.ms=9000", |it| (it.remote.end, it.is_disk_too_full) = (Offset(10), true), Some(40)),
    ];
    for (index, (configs, change, end)) in cases.into_iter().enumerate() {
        assert_eq!(work(&format!("{TIERED} {configs}"), change).uploads_to, end.map(Offset), "case {index}");
    }
}

#[test]
fn local_deletion_needs_a_tiered_log_and_the_permit() {
    let cases: [(&str, Change, Option<i64>); 7] = [
        (TIERED, |it| it.local_border = Some(Offset(30)), Some(30)),
        (TIERED, |it| (it.local_border, it.remote.end) = (Some(Offset(30)), Offset(19)), None),
        (TIERED, |it| (it.local_border, it.is_leader, it.has_read_head) = (Some(Offset(30)), false, false), Some(30)),
        (TIERED, |it| (it.local_border, it.is_leader, it.is_tiered) = (Some(Offset(30)), false, false), None),
        (TIERED, |it| (it.local_border, it.is_leader, it.node.has_permit) = (Some(Offset(30)), false, false), None),
        (TIERED, |it| (it.local_border, it.has_conflict) = (Some(Offset(30)), true), None),
        ("", |it| it.local_border = Some(Offset(30)), None),
    ];
    for (index, (configs, change, border)) in cases.into_iter().enumerate() {
        assert_eq!(work(configs, change).deletes_local_below, border.map(Offset), "case {index}");
    }
}

#[test]
fn retention_in_the_bucket_counts_the_overlap_once_and_follows_the_greater_start() {
    let cases: [(&str, Change, bool); 7] = [
        ("retention.bytes=400", |_| {}, true),
        ("retention.bytes=401", |_| {}, false),
        ("retention.ms=9000", |_| {}, true),
        ("retention.ms=9001", |_| {}, false),
        ("retention.ms=1", |it| it.node.remote_expiry_ms = None, false),
        ("", |it| it.ends.tiered_start = Offset(5), true),
        ("", |it| it.remote.start = Offset(5), true),
    ];
    for (index, (configs, change, retains)) in cases.into_iter().enumerate() {
        assert_eq!(work(&format!("{TIERED} {configs}"), change).retains, retains, "case {index}");
    }
}

#[test]
fn records_expire_without_the_bucket_in_an_outage_but_never_in_a_cluster_that_is_not_the_owner() {
    fn outage(case: &mut Case) {
        (case.node.has_permit, case.node.is_outage, case.has_read_head) = (false, true, false);
    }
    let with_old_timestamps: Change = |it| {
        outage(it);
        it.segments.iter_mut().for_each(|segment| segment.max_timestamp = Timestamp(1));
    };
    let cases: [(&str, Change, Option<i64>); 12] = [
        ("retention.ms=6500", outage, Some(30)),
        ("retention.ms=6500", with_old_timestamps, Some(30)),
        ("retention.bytes=300", outage, Some(20)),
        ("retention.ms=6500", |_| {}, None),
        // While the store works and the disk has room, the records are uploaded before they expire.
        ("retention.ms=1", |it| it.ends.tiered_start = Offset(10), None),
        ("retention.ms=1", |it| (it.ends.tiered_start, it.remote.end) = (Offset(10), Offset(50)), Some(50)),
        ("retention.ms=1", |it| (it.ends.tiered_start, it.leader.keeps_failing) = (Offset(10), true), Some(50)),
        ("retention.ms=1", |it| (it.ends.tiered_start, it.is_disk_too_full) = (Offset(10), true), Some(50)),
        ("retention.bytes=0", |it| it.node.has_permit = false, None),
        ("retention.bytes=0", |it| it.has_conflict = true, None),
        ("retention.bytes=0", |it| it.is_leader = false, None),
        // The segments below the local start are about to be dropped, which must not move the partition's start.
        ("", |it| it.ends.log_start = Offset(30), None),
    ];
    for (index, (configs, change, end)) in cases.into_iter().enumerate() {
        let expired_end = decide(&format!("{TIERED} {configs}"), change, |facts| facts.expired_end());
        assert_eq!(expired_end, end.map(Offset), "case {index}");
    }
}

#[test]
fn switching_off_changes_the_log_before_the_head_and_needs_the_config() {
    const OFF: &str = "remote.log.delete.on.disable=true";
    let cases: [(&str, Change, Option<bool>, bool); 10] = [
        (OFF, |_| {}, Some(false), false),
        (OFF, |it| it.is_tiered = false, None, true),
        (OFF, |it| it.node.has_permit = false, None, false),
        ("", |_| {}, None, false),
        ("", |it| it.is_tiered = false, None, false),
        ("", |it| it.remote.is_in_use = false, Some(false), false),
        ("", |it| (it.is_tiered, it.remote.purpose) = (false, Purpose::Backup), None, true),
        (TIERED, |it| it.is_tiered = false, Some(true), false),
        (TIERED, |it| (it.is_tiered, it.node.is_takeover_open) = (false, true), Some(true), false),
        (OFF, |it| (it.node.has_permit, it.node.is_takeover_open) = (false, true), Some(false), false),
    ];
    for (index, (configs, change, switch, empties_head)) in cases.into_iter().enumerate() {
        let (at_once, work) = decide(configs, change, |facts| (facts.switch(), facts.work()));
        assert_ne!(
            at_once,
            Some(false),
            "case {index} has remote records, which other replicas may have on their disks"
        );
        let decided = (at_once.or(work.switches_off.then_some(false)), work.empties_head);
        assert_eq!(decided, (switch, empties_head), "case {index}");
    }
    assert_eq!(decide(OFF, |it| it.ends.tiered_start = Offset(10), |facts| facts.switch()), Some(false));
}

#[test]
fn retention_goes_on_while_a_switch_off_waits() {
    let configs = "remote.log.delete.on.disable=true retention.ms=6500";
    assert_eq!(decide(configs, |it| it.has_read_head = false, |facts| facts.expired_end()), Some(Offset(30)));
    assert_eq!(decide(configs, |it| it.node.has_permit = false, |facts| facts.expired_end()), None);
}

#[test]
fn a_backup_always_goes_to_the_stable_end() {
    let cases: [(Change, Option<i64>); 4] = [
        (|it| it.is_tiered = false, None),
        (|it| (it.is_tiered, it.remote.end) = (false, Offset(35)), Some(50)),
        (|it| (it.is_tiered, it.remote.is_foreign) = (false, true), Some(50)),
        (|it| (it.is_tiered, it.remote.size_bytes, it.leader.compacted_end) = (false, 800, Offset(40)), Some(50)),
    ];
    for (index, (change, end)) in cases.into_iter().enumerate() {
        assert_eq!(work("cleanup.policy=compact", change).uploads_to, end.map(Offset), "case {index}");
    }
}

#[test]
fn retention_waits_for_a_transaction_for_half_an_hour() {
    fn hang(case: &mut Case, minutes: u32) {
        (case.leader.stable_end, case.leader.unstable_for) = (Offset(40), minutes * MINUTE);
        case.ends.tiered_start = case.ends.log_start;
    }
    let configs = "remote.storage.enable=true retention.ms=1";
    assert_eq!(decide(configs, |it| hang(it, 29), |facts| facts.expired_end()), None);
    assert_eq!(decide(configs, |it| hang(it, 30), |facts| facts.expired_end()), Some(Offset(50)));
}

#[test]
fn the_retention_of_a_compacted_log_waits_only_for_an_upload_that_can_succeed() {
    let cases: [(Change, Option<i64>); 8] = [
        (|_| {}, Some(40)),
        (|it| it.is_leader = false, Some(0)),
        (|it| (it.has_conflict, it.leader.keeps_failing) = (true, true), Some(0)),
        (|it| (it.node.has_permit, it.node.awaits_permit) = (false, true), Some(40)),
        (|it| it.node.has_permit = false, None),
        (|it| it.leader.keeps_failing = true, None),
        (|it| it.leader.unstable_for = 30 * MINUTE, None),
        (|it| it.is_disk_too_full = true, None),
    ];
    for (index, (change, expected)) in cases.into_iter().enumerate() {
        let retained = decide("cleanup.policy=compact,delete", change, |facts| {
            ReplicaFacts { is_tiered: false, ..*facts }.retained_for_backup()
        });
        assert_eq!(retained, expected.map(Offset), "case {index}");
    }
}

#[test]
fn an_idle_leader_compares_its_head_with_the_objects_every_week() {
    assert!(!work(TIERED, |it| it.node.store_ms = Some(7 * 86_400_000 - 1)).sweeps);
    assert!(work(TIERED, |it| it.node.store_ms = Some(7 * 86_400_000)).sweeps);
}
