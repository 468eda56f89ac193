//! Runs clusters against one bucket, a second at a time, with the default lease of 60 s.
use super::*;

const LEASE: Duration = Duration::from_secs(60);

type Stored = Result<Token, OwnershipLoss>;

#[derive(Clone, Copy, Default, PartialEq)]
enum Fault {
    #[default]
    None,
    LostRequest,
    /// The write lands, and the controller gets no further in this round.
    LostResponse,
}

/// A controller and one broker.
struct Cluster {
    writer: TokenWriter,
    view: BucketView,
    end_offset: i64,
    /// It makes the tokens of two clusters differ.
    seed: u64,
    fault: Fault,
    writes: usize,
}

impl Cluster {
    fn new(seed: u64) -> Self {
        let (writer, view, fault) = (TokenWriter::new(LEASE), BucketView::default(), Fault::None);
        let mut cluster = Self { writer, view, end_offset: 0, seed, fault, writes: 0 };
        cluster.restart_broker();
        cluster
    }

    /// Starts all nodes from the same disks, or from copies of them.
    fn restarted(&self, seed: u64) -> Self {
        let mut cluster = Self { view: self.view.clone(), end_offset: self.end_offset, ..Self::new(seed) };
        cluster.restart_broker();
        cluster
    }

    fn restart_broker(&mut self) {
        (self.view.newest_epoch, self.view.oldest_heard_epoch) = (Some(self.end_offset), Some(self.end_offset));
        self.end_offset += 1;
    }

    fn fail_over(&mut self) {
        self.writer = TokenWriter::new(LEASE);
    }

    fn add_token(&mut self, generation: u32) {
        self.view.ownership.pending = Some(Token { generation, offset: self.end_offset, random: self.seed });
        self.end_offset += 1;
    }

    fn round(&mut self, bucket: &mut Stored, second: u64) {
        for _ in 0..6 {
            match self.writer.step(&self.view, read(*bucket, second), false) {
                Step::Commit(ownership) => (self.view.ownership, self.end_offset) = (ownership, self.end_offset + 1),
                Step::NewToken(generation) => self.add_token(generation),
                Step::Write(_) if self.fault == Fault::LostRequest => return,
                Step::Write(token) => {
                    assert_eq!(self.view.ownership.pending, Some(token), "a token is committed before it is written");
                    (*bucket, self.writes) = (Ok(token), self.writes + 1);
                    if self.fault == Fault::LostResponse {
                        return;
                    }
                }
                Step::Own(_) | Step::Wait | Step::NotOwner(_) => return,
            }
        }
    }

    fn broker_view(&self) -> BrokerView {
        BrokerView {
            ownership: self.view.ownership,
            hold: None,
            epoch: self.view.newest_epoch,
            end_offset: self.end_offset,
        }
    }

    fn permit(&self, bucket: Stored) -> String {
        describe(permit(&self.broker_view(), Some(&(self.broker_view(), read(bucket, 0))), LEASE))
    }
}

fn read(token: Stored, second: u64) -> OwnerRead {
    let at = Instant(0) + Duration::from_secs(second);
    OwnerRead { token, began: at, ended: at }
}

fn describe(permit: Option<Ownership>) -> String {
    match permit {
        None => "unchanged".to_owned(),
        Some(Ownership::Owner { generation, .. }) => format!("owner {generation}"),
        Some(Ownership::Unknown(_)) => "unknown".to_owned(),
        Some(Ownership::NotOwner(_)) => "not owner".to_owned(),
    }
}

fn run(clusters: &mut [&mut Cluster], bucket: &mut Stored, seconds: std::ops::Range<u64>) {
    for second in seconds {
        clusters.iter_mut().for_each(|cluster| cluster.round(bucket, second));
    }
}

/// A cluster that has run for 100 s.
fn running() -> (Cluster, Stored) {
    let (mut cluster, mut bucket) = (Cluster::new(1), Err(OwnershipLoss::Missing));
    run(&mut [&mut cluster], &mut bucket, 0..100);
    (cluster, bucket)
}

#[test]
fn a_new_cluster_owns_an_empty_bucket_at_once_and_writes_a_token_every_half_lease() {
    let (mut cluster, mut bucket) = (Cluster::new(1), Err(OwnershipLoss::Missing));
    assert_eq!(cluster.permit(bucket), "unknown");
    cluster.round(&mut bucket, 0);
    assert_eq!(cluster.permit(bucket), "owner 1");
    assert_eq!(running().0.writes, 4);
}

#[test]
fn a_restarted_broker_gets_a_token_at_once_and_no_permit_before() {
    let (mut cluster, mut bucket) = running();
    cluster.restart_broker();
    assert_eq!(cluster.permit(bucket), "unknown");
    cluster.round(&mut bucket, 100);
    assert_eq!(cluster.permit(bucket), "owner 1");
}

#[test]
fn after_a_restart_of_all_nodes_the_cluster_waits_90_seconds_and_keeps_its_generation() {
    for fault in [Fault::None, Fault::LostRequest, Fault::LostResponse] {
        let (mut before, mut bucket) = running();
        before.fault = fault;
        run(&mut [&mut before], &mut bucket, 100..121);
        let mut cluster = before.restarted(2);
        run(&mut [&mut cluster], &mut bucket, 200..290);
        assert_eq!((cluster.writes, &*cluster.permit(bucket)), (0, "unknown"));
        run(&mut [&mut cluster], &mut bucket, 290..292);
        assert_eq!(cluster.permit(bucket), "owner 1");
    }
}

#[test]
fn a_copy_never_writes_while_the_original_runs_whenever_it_was_taken() {
    for (fault, taken_at) in [(Fault::None, 101), (Fault::LostRequest, 121), (Fault::LostResponse, 121)] {
        let (mut original, mut bucket) = running();
        original.fault = fault;
        run(&mut [&mut original], &mut bucket, 100..taken_at);
        let mut copy = original.restarted(2);
        original.fault = Fault::None;
        for second in taken_at..400 {
            run(&mut [&mut copy, &mut original], &mut bucket, second..second + 1);
            assert_ne!(copy.permit(bucket), "owner 1");
        }
        assert_eq!((copy.writes, &*copy.permit(bucket), &*original.permit(bucket)), (0, "not owner", "owner 1"));
    }
}

#[test]
fn a_new_controller_finishes_the_pending_token_without_a_wait() {
    for fault in [Fault::LostRequest, Fault::LostResponse] {
        let (mut cluster, mut bucket) = running();
        cluster.fault = fault;
        run(&mut [&mut cluster], &mut bucket, 100..121);
        let pending = cluster.view.ownership.pending.unwrap();
        cluster.fault = Fault::None;
        cluster.fail_over();
        cluster.round(&mut bucket, 121);
        assert!(bucket.unwrap().offset >= pending.offset && cluster.view.ownership.confirmed == bucket.ok());
        assert_eq!(cluster.permit(bucket), "owner 1");
    }
}

#[test]
fn a_lost_response_to_the_creation_does_not_lose_the_bucket() {
    for fails_over in [false, true] {
        let (mut cluster, mut bucket) = (Cluster::new(1), Err(OwnershipLoss::Missing));
        cluster.fault = Fault::LostResponse;
        cluster.round(&mut bucket, 0);
        cluster.fault = Fault::None;
        if fails_over {
            cluster.fail_over();
        }
        cluster.round(&mut bucket, 1);
        assert_eq!((cluster.view.ownership.confirmed, &*cluster.permit(bucket)), (bucket.ok(), "owner 1"));
    }
}

#[test]
fn a_day_of_failing_writes_adds_one_record() {
    let (mut cluster, mut bucket) = running();
    let end_offset = cluster.end_offset;
    cluster.fault = Fault::LostRequest;
    run(&mut [&mut cluster], &mut bucket, 100..86_400);
    assert_eq!(cluster.end_offset, end_offset + 1);
}

#[test]
fn restored_disks_a_restored_bucket_a_wrong_url_and_a_reused_id_need_a_claim() {
    let (mut present, mut bucket) = running();
    let (yesterday, old_bucket) = (present.restarted(2), bucket);
    run(&mut [&mut present], &mut bucket, 100..200);
    for (mut cluster, mut bucket, loss) in [
        (yesterday, bucket, OwnershipLoss::Foreign),
        (present.restarted(3), old_bucket, OwnershipLoss::Foreign),
        (present.restarted(4), Err(OwnershipLoss::Missing), OwnershipLoss::Missing),
        (present.restarted(5), Err(OwnershipLoss::Damaged), OwnershipLoss::Damaged),
        (Cluster::new(6), bucket, OwnershipLoss::Foreign),
    ] {
        let end_offset = cluster.end_offset;
        run(&mut [&mut cluster], &mut bucket, 200..1000);
        assert_eq!((cluster.writes, cluster.view.ownership.loss, cluster.end_offset), (0, Some(loss), end_offset + 1));
        assert_eq!(cluster.permit(bucket), "not owner");
        cluster.add_token(2);
        cluster.round(&mut bucket, 1000);
        assert_eq!(cluster.permit(bucket), "owner 2");
    }
}

#[test]
fn a_corrected_url_needs_no_claim() {
    let (before, mut bucket) = running();
    let mut misled = before.restarted(2);
    run(&mut [&mut misled], &mut Err(OwnershipLoss::Missing), 100..200);
    let mut corrected = misled.restarted(3);
    run(&mut [&mut corrected], &mut bucket, 200..292);
    assert_eq!(corrected.permit(bucket), "owner 1");
}

#[test]
fn a_claim_stops_the_living_owner_and_only_one_of_two_claims_wins() {
    let (mut original, mut bucket) = running();
    let (mut first, mut second) = (original.restarted(2), original.restarted(3));
    first.add_token(2);
    second.add_token(2);
    run(&mut [&mut first, &mut second, &mut original], &mut bucket, 100..400);
    assert_eq!([&first, &second, &original].map(|it| it.permit(bucket)), ["owner 2", "not owner", "not owner"]);
    // The loser's claim has ended, so it does not take a bucket whose object vanishes.
    run(&mut [&mut second], &mut Err(OwnershipLoss::Missing), 400..600);
    assert_eq!(second.writes, 0);
}

#[test]
fn a_broker_whose_metadata_is_behind_or_ahead_of_its_read_raises_no_alarm() {
    let (mut cluster, mut bucket) = running();
    let (old_view, old_bucket) = (cluster.broker_view(), bucket);
    run(&mut [&mut cluster], &mut bucket, 100..200);
    let new_view = cluster.broker_view();
    let claimed = bucket.map(|token| Token { generation: 2, ..token });
    for (before, token, view, expected) in [
        (&old_view, bucket, &old_view, "unchanged"),
        (&old_view, bucket, &new_view, "owner 1"),
        (&old_view, old_bucket, &new_view, "owner 1"),
        (&old_view, claimed, &old_view, "unknown"),
        (&new_view, old_bucket, &new_view, "not owner"),
        (&new_view, Err(OwnershipLoss::Missing), &new_view, "not owner"),
    ] {
        assert_eq!(describe(permit(view, Some(&(before.clone(), read(token, 0))), LEASE)), expected, "{token:?}");
    }
}

#[test]
fn a_permit_counts_from_the_start_of_its_read() {
    let (cluster, bucket) = running();
    let slow = OwnerRead { ended: Instant(0) + LEASE * 2, ..read(bucket, 0) };
    let expected = Ownership::Owner { generation: 1, until: Instant(0) + LEASE };
    assert_eq!(permit(&cluster.broker_view(), Some(&(cluster.broker_view(), slow)), LEASE), Some(expected));
}
