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

const ID: &str = "payments";
const TOPIC: &str = "orders";
const CONSUME: &str = "consume orders --format %o, --isolation read_committed --exit";
const GIVE_UP: &str = "topic repair orders --give-up --yes";

/// Writes a transaction of one record for each outcome, and then a plain record.
async fn write_transactions(cluster: &Cluster, outcomes: &[bool]) {
    cluster.expect("topic create orders -p 1 -r 3", 0, "").await;
    let leader = cluster.json("partition list orders").await[0]["leader"].as_i64().unwrap() as i32;
    let find = FindCoordinatorRequest { key: ID.to_owned(), key_type: 1, ..Default::default() };
    let coordinator = cluster.call(1, &find).await.node_id;
    let transactional_id = Some(ID.to_owned());
    let init = InitProducerIdRequest { transactional_id, transaction_timeout_ms: 60_000, ..Default::default() };
    let producer = cluster.call(coordinator, &init).await;
    let (producer_id, producer_epoch) = (producer.producer_id, producer.producer_epoch);

    for (sequence, &committed) in (0..).zip(outcomes) {
        let topic = AddPartitionsToTxnTopic { name: TOPIC.to_owned(), partitions: vec![0], ..Default::default() };
        let add = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: ID.to_owned(),
            v3_and_below_producer_id: producer_id,
            v3_and_below_producer_epoch: producer_epoch,
            v3_and_below_topics: vec![topic],
            ..Default::default()
        };
        cluster.call(coordinator, &add).await;

        let (id, epoch) = (ProducerId(producer_id), ProducerEpoch(producer_epoch));
        let mut batch = BatchBuilder::default().with_producer(id, epoch, Sequence(sequence), true);
        batch.append(Timestamp(cluster.env.clock.wall_ms()), None, Some(b"payment"));
        let data = PartitionProduceData { records: Some(batch.build().into()), ..Default::default() };
        let data = TopicProduceData { name: TOPIC.to_owned(), partition_data: vec![data], ..Default::default() };
        let produce = ProduceRequest {
            transactional_id: init.transactional_id.clone(),
            acks: -1,
            timeout_ms: 30_000,
            topic_data: vec![data],
            ..Default::default()
        };
        cluster.call(leader, &produce).await;

        let transactional_id = ID.to_owned();
        let end = EndTxnRequest { transactional_id, producer_id, producer_epoch, committed, ..Default::default() };
        cluster.call(coordinator, &end).await;
        cluster.sleep(1).await;
    }
    cluster.expect("bench produce orders -n 1", 0, "").await;
    cluster.sleep(1).await;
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
        let segment_of = |id: i32| {
            let mut paths = cluster.hosts[&id].disk().files().into_iter().map(|(path, _)| path);
            paths.rfind(|path| path.contains("/orders-0") && path.ends_with(".log")).unwrap()
        };
        let leader = cluster.json("partition list orders").await[0]["leader"].as_i64().unwrap() as i32;
        let backup = cluster.hosts[&leader].disk().visible(segment_of(leader)).unwrap();
        let paths = [1, 2, 3].map(segment_of);
        lose_batches(&cluster, &[2, 3]).await;

        let stop_follower = async {
            let has_given_up = |id: i32| cluster.hosts[&id].disk().visible(&paths[id as usize - 1]).is_none();
            while !(1..=3).any(has_given_up) {
                cluster.env.clock.sleep_until(cluster.env.clock.now() + Duration::from_millis(5)).await;
            }
            let follower = (2..=3).find(|id| !has_given_up(*id)).unwrap();
            cluster.kill(follower).await;
            follower
        };
        let (_, follower) = tokio::join!(cluster.run(GIVE_UP), stop_follower);

        let file = cluster.hosts[&follower].disk().open(paths[follower as usize - 1].as_ref(), OpenOptions::WRITE);
        file.unwrap().write_all_at(&[IoSlice::new(&backup)], 0).unwrap();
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
        assert_eq!(cluster.json("partition list orders").await[0]["leader"], follower);
        assert_eq!(cluster.run(CONSUME).await.out, "0,4,6,");
    });
}
