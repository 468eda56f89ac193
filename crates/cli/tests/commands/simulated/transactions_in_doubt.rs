//! Tests `ottla topic repair --give-up` after all replicas have lost a transaction marker in their journals.
use std::io::IoSlice;
use std::time::Duration;

use env::{Disk, OpenOptions};
use protocol::add_partitions_to_txn_request::{AddPartitionsToTxnRequest, AddPartitionsToTxnTopic};
use protocol::end_txn_request::EndTxnRequest;
use protocol::find_coordinator_request::FindCoordinatorRequest;
use protocol::init_producer_id_request::InitProducerIdRequest;
use protocol::produce_request::{PartitionProduceData, ProduceRequest, TopicProduceData};
use record::{BatchBuilder, Batches, ProducerEpoch, ProducerId, Sequence, Timestamp};

use super::cluster::{Cluster, with_brokers};

const TOPIC: &str = "orders";
const CONSUME: &str = "consume orders --format %o, --isolation read_committed --exit";
const GIVE_UP: &str = "topic repair orders --give-up --yes";

struct Producer<'a> {
    cluster: &'a Cluster,
    transactional_id: String,
    coordinator: i32,
    id: i64,
    epoch: i16,
    sequence: i32,
}

impl<'a> Producer<'a> {
    async fn new(cluster: &'a Cluster, transactional_id: &str) -> Self {
        let transactional_id = transactional_id.to_owned();
        let find = FindCoordinatorRequest { key: transactional_id.clone(), key_type: 1, ..Default::default() };
        let coordinator = cluster.call(1, &find).await.node_id;
        let init = InitProducerIdRequest {
            transactional_id: Some(transactional_id.clone()),
            transaction_timeout_ms: 60_000,
            ..Default::default()
        };
        let producer = cluster.call(coordinator, &init).await;
        Self {
            cluster,
            transactional_id,
            coordinator,
            id: producer.producer_id,
            epoch: producer.producer_epoch,
            sequence: 0,
        }
    }

    async fn write(&mut self) {
        let cluster = self.cluster;
        let topic = AddPartitionsToTxnTopic { name: TOPIC.to_owned(), partitions: vec![0], ..Default::default() };
        let add = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: self.transactional_id.clone(),
            v3_and_below_producer_id: self.id,
            v3_and_below_producer_epoch: self.epoch,
            v3_and_below_topics: vec![topic],
            ..Default::default()
        };
        cluster.call(self.coordinator, &add).await;

        let (id, epoch) = (ProducerId(self.id), ProducerEpoch(self.epoch));
        let mut batch = BatchBuilder::default().with_producer(id, epoch, Sequence(self.sequence), true);
        batch.append(Timestamp(cluster.env.clock.wall_ms()), None, Some(b"payment"));
        let data = PartitionProduceData { records: Some(batch.build().into()), ..Default::default() };
        let data = TopicProduceData { name: TOPIC.to_owned(), partition_data: vec![data], ..Default::default() };
        let produce = ProduceRequest {
            transactional_id: Some(self.transactional_id.clone()),
            acks: -1,
            timeout_ms: 30_000,
            topic_data: vec![data],
            ..Default::default()
        };
        cluster.call(leader(cluster).await, &produce).await;
        self.sequence += 1;
    }

    async fn end(&self, committed: bool) {
        let end = EndTxnRequest {
            transactional_id: self.transactional_id.clone(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            committed,
            ..Default::default()
        };
        self.cluster.call(self.coordinator, &end).await;
        self.cluster.sleep(1).await;
    }
}

async fn leader(cluster: &Cluster) -> i32 {
    cluster.json("partition list orders").await[0]["leader"].as_i64().unwrap() as i32
}

async fn write_plain(cluster: &Cluster, pause_seconds: u64) {
    cluster.expect("bench produce orders -n 1", 0, "").await;
    cluster.sleep(pause_seconds).await;
}

/// Writes a transaction of one record for each outcome, and then a plain record.
async fn write_transactions(cluster: &Cluster, outcomes: &[bool]) {
    cluster.expect("topic create orders -p 1 -r 3", 0, "").await;
    let mut producer = Producer::new(cluster, "payments").await;
    for &committed in outcomes {
        producer.write().await;
        producer.end(committed).await;
    }
    write_plain(cluster, 1).await;
}

/// The path and the content of the broker's first segment file from `base_offset`, as it was written.
fn segment(cluster: &Cluster, id: i32, base_offset: i64) -> Option<(String, Vec<u8>)> {
    let disk = cluster.hosts[&id].disk();
    let mut paths = disk.files().into_iter().map(|(path, _)| path);
    let path = paths.find(|path| path.contains("/orders-0") && path.ends_with(&format!("{base_offset:020}.log")))?;
    Some((path.clone(), disk.visible(path)?))
}

fn put_back(cluster: &Cluster, id: i32, (path, content): &(String, Vec<u8>)) {
    let file = cluster.hosts[&id].disk().open(path.as_ref(), OpenOptions::WRITE).unwrap();
    file.write_all_at(&[IoSlice::new(content)], 0).unwrap();
}

/// Returns a follower as soon as the paths of the leader's files show that it `is_due`.
async fn follower_during_rewrite(cluster: &Cluster, leader: i32, is_due: impl Fn(&[String]) -> bool) -> i32 {
    let files = || cluster.hosts[&leader].disk().files().into_iter().map(|(path, _)| path);
    while !is_due(&files().filter(|path| path.contains("/orders-0")).collect::<Vec<_>>()) {
        cluster.env.clock.sleep_until(cluster.env.clock.now() + Duration::from_millis(2)).await;
    }
    if leader == 2 { 3 } else { 2 }
}

/// Inverts the last byte of the transactional batch at `offset` in each file of a broker. Returns how many have it.
fn invert_batch(cluster: &Cluster, id: i32, offset: i64) -> usize {
    let disk = cluster.hosts[&id].disk();
    let mut changed_files = 0;
    for (path, _) in disk.files().into_iter().filter(|(path, _)| !path.contains("metadata")) {
        let content = disk.visible(&path).unwrap();
        let batch_end = |at: usize| {
            let is_candidate = content[at..].starts_with(&offset.to_be_bytes());
            let batch = is_candidate.then(|| Batches::new(&content[at..]).next()?.ok())??;
            batch.is_transactional().then_some(at + batch.size_bytes())
        };
        for end in (0..content.len()).filter_map(batch_end) {
            let file = disk.open(path.as_ref(), OpenOptions::WRITE).unwrap();
            file.write_all_at(&[IoSlice::new(&[!content[end - 1]])], end as u64 - 1).unwrap();
            changed_files += 1;
        }
    }
    changed_files
}

/// Kills the brokers, damages these batches in each of their files, and starts them.
async fn lose_batches(cluster: &Cluster, offsets: &[i64]) {
    sim_cluster::fault_errors::CORRUPTION.expect();
    sim_cluster::fault_errors::OUTAGE.expect();
    for id in 1..=3 {
        cluster.kill(id).await;
    }

    for (id, offset) in (1..=3).flat_map(|id| offsets.iter().map(move |offset| (id, *offset))) {
        assert_eq!(invert_batch(cluster, id, offset), 2, "the journal and the segment have the batch");
    }

    cluster.start(1..=3).await;
    cluster.sleep(30).await;
    cluster.expect("cluster health", 10, "`ottla topic repair orders --partition 0 --give-up`").await;
}

#[test]
fn a_transaction_whose_marker_is_given_up_gets_the_stated_outcome_on_all_replicas() {
    for (outcomes, evidence, flag, committed) in [
        (&[false, true][..], "at offset 3, which commits", "--abort", "2,4,"),
        (&[true, false], "at offset 3, which aborts", "--commit", "0,4,"),
        (&[false], "the state CompleteAbort", "--abort", "2,"),
        (&[true], "the state CompleteCommit", "--commit", "0,2,"),
    ] {
        with_brokers(3, &[], async move |cluster| {
            write_transactions(&cluster, outcomes).await;
            cluster.overrides.replace(vec!["ottla.audit.log=/audit.json".to_owned()]);
            lose_batches(&cluster, &[1]).await;

            cluster.expect(&format!("{GIVE_UP} {flag} 0:7"), 2, "no broker lists transaction 0:7").await;
            cluster.expect(GIVE_UP, 2, "add each of 0:0 after --commit or --abort").await;
            cluster.expect(GIVE_UP, 2, evidence).await;
            cluster.expect(&format!("{GIVE_UP} --commit 0:0 --abort 0:0"), 2, "named by both").await;
            cluster.sleep(15).await;
            cluster.expect("cluster health", 10, "`ottla topic repair orders --partition 0 --give-up`").await;
            assert_eq!(cluster.run(CONSUME).await.out, "");

            cluster.expect(&format!("{GIVE_UP} {flag} 0:0"), 0, &format!("With {flag}, read_committed")).await;
            let audit_logs = (1..=3).flat_map(|id| cluster.hosts[&id].disk().visible("/audit.json").unwrap());
            let audit_logs = String::from_utf8(audit_logs.collect()).unwrap();
            assert!(audit_logs.contains(&format!("may give up offsets 1 to 1, {} 0:0", &flag[2..])), "{audit_logs}");

            for id in 1..=3 {
                cluster.until("health", async || cluster.run("cluster health").await.code == 0).await;
                assert_eq!(cluster.run(CONSUME).await.out, committed, "{outcomes:?}");
                cluster.bootstrap.set(id % 3 + 1);
                cluster.kill(id).await;
                cluster.sleep(15).await;
                assert_eq!(cluster.run(CONSUME).await.out, committed, "{outcomes:?}");
                cluster.start([id]).await;
            }
            cluster.until("health", async || cluster.run("cluster health").await.code == 0).await;
            cluster.expect("topic verify orders", 0, "").await;
        });
    }
}

/// The other replicas never learn of the transaction at offset 2, so they give up its marker without an outcome.
#[test]
fn a_replica_that_gets_a_transaction_back_during_a_give_up_needs_its_outcome_too() {
    with_brokers(3, &[], async |cluster| {
        write_transactions(&cluster, &[true, false, true]).await;
        let backups = [1, 2, 3].map(|id| segment(&cluster, id, 0).unwrap());
        lose_batches(&cluster, &[2, 3]).await;

        let giving_up = leader(&cluster).await;
        let stop_follower = async {
            let is_replaced = |paths: &[String]| !paths.contains(&backups[giving_up as usize - 1].0);
            let follower = follower_during_rewrite(&cluster, giving_up, is_replaced).await;
            cluster.kill(follower).await;
            follower
        };
        let (_, follower) = tokio::join!(cluster.run(GIVE_UP), stop_follower);
        put_back(&cluster, follower, &backups[follower as usize - 1]);

        // The others have offset 4, so it must not count as lost.
        invert_batch(&cluster, follower, 3);
        invert_batch(&cluster, follower, 4);
        cluster.start([follower]).await;
        cluster.sleep(30).await;
        cluster.expect("topic repair orders", 10, "without a marker that a transaction of this one may need").await;

        cluster.expect(GIVE_UP, 2, "add each of 0:2 after --commit or --abort").await;
        cluster.expect(&format!("{GIVE_UP} --abort 0:2"), 0, "gave up 1 offset").await;
        cluster.until("health", async || cluster.run("cluster health").await.code == 0).await;
        let replicas = format!("{follower},{},{}", follower % 3 + 1, (follower + 1) % 3 + 1);
        cluster.expect(&format!("partition move orders --to {replicas} --yes"), 0, "").await;
        cluster.run("partition elect orders").await;
        assert_eq!(leader(&cluster).await, follower);
        assert_eq!(cluster.run(CONSUME).await.out, "0,4,6,");
    });
}

/// The leader gives offset 2 up with the marker of one transaction, and leaves that of the other to offset 4. A follower then
/// gets a record back there. So it cannot take offset 2, and the others cannot take offset 4.
#[test]
fn replicas_that_refuse_each_other_s_ranges_wait_for_the_next_give_up_which_repairs_all() {
    with_brokers(3, &[], async |cluster| {
        cluster.expect("topic create orders -p 1 -r 3 -c segment.ms=3000", 0, "").await;
        let (mut one, mut other) = (Producer::new(&cluster, "one").await, Producer::new(&cluster, "other").await);
        one.write().await;
        other.write().await;
        one.end(false).await;
        write_plain(&cluster, 3).await;
        other.write().await;
        write_plain(&cluster, 3).await;
        other.end(true).await;
        write_plain(&cluster, 3).await;
        for (producer, committed) in [(&mut one, true), (&mut other, false)] {
            producer.write().await;
            producer.end(committed).await;
        }
        write_plain(&cluster, 1).await;

        let backups = [1, 2, 3].map(|id| segment(&cluster, id, 4).unwrap());
        lose_batches(&cluster, &[2, 4, 6]).await;
        let give_up = format!("{GIVE_UP} --abort 0:0 --commit 0:1,0:4");
        let giving_up = leader(&cluster).await;
        let restore = async {
            let is_written = |paths: &[String]| paths.iter().any(|path| path.ends_with("00000.2.timeindex"));
            let follower = follower_during_rewrite(&cluster, giving_up, is_written).await;
            put_back(&cluster, follower, &backups[follower as usize - 1]);
        };
        tokio::join!(cluster.run(&give_up), restore);

        for _ in 0..4 {
            cluster.sleep(20).await;
            assert_eq!(leader(&cluster).await, giving_up, "a copy from another damaged replica would not help");
        }
        cluster.expect("topic repair orders", 10, "do not fit the markers of an unfinished give-up").await;

        cluster.expect(&format!("{give_up} --timeout 120s"), 0, "gave up 2 offsets").await;
        cluster.until("health", async || cluster.run("cluster health").await.code == 0).await;
        assert_eq!(cluster.run(CONSUME).await.out, "1,3,4,5,7,8,12,");
        cluster.expect("topic verify orders", 0, "").await;
    });
}
