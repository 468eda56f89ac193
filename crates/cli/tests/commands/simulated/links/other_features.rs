//! Tests what links mean for other features: tables, transactions, health and misrouted clients.
use std::time::Duration;

use protocol::ErrorCode;
use protocol::add_offsets_to_txn_request::AddOffsetsToTxnRequest;
use protocol::add_partitions_to_txn_request::{AddPartitionsToTxnRequest, AddPartitionsToTxnTopic};
use protocol::api_versions_request::ApiVersionsRequest;
use protocol::consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest;
use protocol::end_txn_request::EndTxnRequest;
use protocol::find_coordinator_request::FindCoordinatorRequest;
use protocol::init_producer_id_request::InitProducerIdRequest;
use protocol::txn_offset_commit_request::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use serde_json::json;

use super::sites::{assert_mirrored, disconnect, expect_set_aside, with_sites, with_tiered_sites};
use super::stale_replicas::swap_leader;
use crate::simulated::cluster::Cluster;

const TIMEOUT: Duration = Duration::from_secs(5);

/// Makes `east`, which has the bucket, a standby of `west`, with a table that has the records `a b c`.
async fn mirror_into_table(east: &Cluster, west: &Cluster) {
    west.ok("topic create orders -p 1").await;
    west.write("orders", 0, "a b c").await;
    east.create_link().await;
    east.ok("config set topic orders ottla.table=raw").await;
    assert_eq!(flushed_rows(east).await, 3);
    expect_set_aside();
}

pub async fn flushed_rows(cluster: &Cluster) -> i64 {
    cluster.ok("table flush orders").await;
    let table = cluster.json("table describe orders").await;
    table["contents"]["rows"].to_string().trim_matches('"').parse().unwrap_or_else(|_| panic!("{table}"))
}

#[test]
fn a_table_keeps_its_position_in_a_mirror_that_is_copied_again() {
    with_tiered_sites(async |east, west, _| {
        mirror_into_table(&east, &west).await;
        for rows in [4, 5] {
            east.ok("link repair dr orders --copy-again").await;
            west.write("orders", 0, "d").await;
            east.catch_up().await;
            assert_eq!(flushed_rows(&east).await, rows);
        }
    });
}

#[test]
fn a_table_keeps_its_position_in_a_mirror_that_an_unclean_election_has_shortened() {
    with_tiered_sites(async |east, west, _| {
        mirror_into_table(&east, &west).await;
        east.ok("partition move orders --to 2,3 --force").await;
        east.stop(3).await;
        west.write("orders", 0, "d e").await;
        east.catch_up().await;
        assert_eq!(flushed_rows(&east).await, 5);

        sim_cluster::fault_errors::OUTAGE.expect();
        swap_leader(&east, 2, 3).await;

        east.start([2]).await;
        west.write("orders", 0, "f").await;
        east.catch_up().await;
        assert_eq!(flushed_rows(&east).await, 6);
    });
}

#[test]
fn a_table_keeps_its_position_in_a_former_source_that_had_lost_its_records_before_the_reversal() {
    with_tiered_sites(async |east, west, _| {
        sim_cluster::fault_errors::OUTAGE.expect();
        east.ok("topic create orders -p 1 --set ottla.table=raw").await;
        east.ok("partition move orders --to 2,3 --force").await;
        east.write("orders", 0, "a").await;
        east.stop(3).await;
        east.write("orders", 0, "b c").await;
        assert_eq!(flushed_rows(&east).await, 3);
        west.create_link().await;
        west.ok("link failover dr").await;

        swap_leader(&east, 2, 3).await;
        assert_eq!(flushed_rows(&east).await, 3);
        expect_set_aside();
        east.start([2]).await;
        east.ok("link reverse dr").await;
        west.write("orders", 0, "d").await;
        east.catch_up().await;
        assert_eq!(flushed_rows(&east).await, 4);
    });
}

#[test]
fn a_table_keeps_its_position_in_a_restored_source_whose_lost_offsets_have_only_a_marker() {
    with_tiered_sites(async |east, west, _| {
        sim_cluster::fault_errors::OUTAGE.expect();
        let configs = "remote.storage.enable=true remote.copy.lag.ms=1 segment.ms=1000 ottla.table=raw";
        east.ok(&format!("topic create orders -p 1 --set {}", configs.replace(' ', " --set "))).await;
        east.write("orders", 0, "a").await;
        east.sleep(5).await;
        east.write("orders", 0, "b,c").await;
        assert_eq!(flushed_rows(&east).await, 3);
        west.create_link().await;
        east.sleep(90).await;
        west.ok("link failover dr").await;

        east.restore_from_bucket().await;
        east.write_link_file("dr", &format!("bootstrap.servers={}", west.address())).await;
        east.sleep(30).await;
        assert_table_survives_marker(&east, &west).await;
    });
}

#[test]
fn a_table_keeps_its_position_in_a_former_source_with_only_a_marker_after_an_unclean_election() {
    with_tiered_sites(async |east, west, _| {
        sim_cluster::fault_errors::OUTAGE.expect();
        east.ok("topic create orders -p 1 --set ottla.table=raw --set min.insync.replicas=1").await;
        east.ok("partition move orders --to 2,3 --force").await;
        east.write("orders", 0, "a").await;
        east.stop(3).await;
        east.write("orders", 0, "b,c").await;
        assert_eq!(flushed_rows(&east).await, 3);
        west.create_link().await;
        west.ok("link failover dr").await;

        swap_leader(&east, 2, 3).await;
        expect_set_aside();
        east.start([2]).await;
        east.sleep(30).await;
        assert_table_survives_marker(&east, &west).await;
    });
}

#[test]
fn a_table_does_not_repeat_lost_records_that_return_after_it_has_read_others_at_their_offsets() {
    for (others, has_mirrored_all) in [("x", true), ("x y z", true), ("x", false)] {
        with_tiered_sites(async move |east, west, _| {
            sim_cluster::fault_errors::OUTAGE.expect();
            east.ok("topic create orders -p 1 --set ottla.table=raw --set min.insync.replicas=1").await;
            east.ok("partition move orders --to 2,3 --force").await;
            east.write("orders", 0, "a").await;
            east.stop(3).await;
            east.write("orders", 0, "b c").await;
            west.create_link().await;
            west.ok("link failover dr").await;
            if !has_mirrored_all {
                east.write("orders", 0, "tail").await;
            }
            let rows = flushed_rows(&east).await + others.split(' ').count() as i64;

            swap_leader(&east, 2, 3).await;
            expect_set_aside();
            east.start([2]).await;
            east.write("orders", 0, others).await;
            assert_eq!(flushed_rows(&east).await, rows);

            if !has_mirrored_all {
                sim_cluster::expect_errors(&["a table has stopped"]);
            }
            east.ok("link reverse dr").await;
            east.until_finding("mirror-stopped", &["orders"]).await;
            east.ok("link repair dr orders").await;
            west.write("orders", 0, "d").await;
            east.catch_up().await;

            match has_mirrored_all {
                true => assert_eq!(flushed_rows(&east).await, rows + 1),
                false => east.until_finding("table-stopped", &["may already have", "from offset 1 on"]).await,
            }
        });
    }
}

/// Writes a marker to `east`, which has lost the last two of its table's three records, and makes it a mirror of `west`.
async fn assert_table_survives_marker(east: &Cluster, west: &Cluster) {
    let (coordinator, end) = send_offset(east, "readers").await;
    let topic = AddPartitionsToTxnTopic { name: "orders".to_owned(), partitions: vec![0], ..Default::default() };
    let add = AddPartitionsToTxnRequest {
        v3_and_below_transactional_id: end.transactional_id.clone(),
        v3_and_below_producer_id: end.producer_id,
        v3_and_below_producer_epoch: end.producer_epoch,
        v3_and_below_topics: vec![topic],
        ..Default::default()
    };
    coordinator.call_within(&add, 0..=3, TIMEOUT).await.unwrap();
    assert_eq!(commit(&(coordinator, EndTxnRequest { committed: false, ..end })).await, 0);
    assert_eq!((east.records("orders").await, flushed_rows(east).await), ("0@0:a".to_owned(), 3));

    expect_set_aside();
    east.ok("link reverse dr").await;
    east.until_finding("mirror-stopped", &["another batch than its source at offset 1"]).await;
    east.ok("link repair dr orders").await;
    west.write("orders", 0, "d").await;
    east.catch_up().await;
    assert_eq!(flushed_rows(east).await, 4);
}

#[test]
fn a_table_that_is_reset_beyond_the_end_of_its_log_gets_all_later_records() {
    with_tiered_sites(async |east, _, _| {
        sim_cluster::expect_errors(&["a table has stopped", "does not own the bucket"]);
        sim_cluster::fault_errors::OUTAGE.expect();
        east.ok("topic create orders -p 1 --set ottla.table=raw").await;
        east.write("orders", 0, "a").await;
        let backups: Vec<_> = east.hosts.values().map(|host| host.disk().fork()).collect();
        east.write("orders", 0, "b c d").await;
        assert_eq!(flushed_rows(&east).await, 4);
        east.sleep(300).await;

        for ((id, host), backup) in east.hosts.iter().zip(backups) {
            east.kill(*id).await;
            host.replace_disk(backup);
        }
        east.start(1..=3).await;
        east.until("the claim", async || east.run("tier claim --yes").await.code == 0).await;
        east.sleep(120).await;
        east.until_finding("table-stopped", &["orders"]).await;

        east.ok("table reset orders --continue").await;
        assert_eq!(flushed_rows(&east).await, 4);
        east.write("orders", 0, "x").await;
        assert_eq!(flushed_rows(&east).await, 5);
    });
}

#[test]
fn a_table_gets_only_the_records_that_replace_a_lost_tail_although_the_reversal_empties_the_log() {
    for (tail, rows) in [("m=lost", 7), ("m=lost n=lost o=lost", 9)] {
        with_tiered_sites(async move |east, west, _| {
            let configs = "cleanup.policy=compact segment.ms=1000 min.cleanable.dirty.ratio=0 ottla.table=raw";
            east.ok(&format!("topic create orders -p 1 --set {}", configs.replace(' ', " --set "))).await;
            east.write("orders", 0, "k=a l=b").await;
            west.create_link().await;

            // A drill raises the leader epochs of the reversal.
            west.ok("link drill start dr").await;
            west.ok("link drill stop dr").await;
            west.catch_up().await;

            // Compaction uses the lost tail, so the log cannot be truncated.
            disconnect(&east, &west);
            east.write("orders", 0, "k=lost").await;
            east.sleep(2).await;
            east.write("orders", 0, tail).await;
            assert_eq!(flushed_rows(&east).await, rows - 3);
            east.until("east is compacted", async || !east.records("orders").await.contains("0@0:")).await;
            west.ok("link failover dr").await;
            west.write("orders", 0, "p=c q=d r=e").await;
            east.world.heal();

            expect_set_aside();
            east.ok("link reverse dr").await;
            assert_mirrored(&west, &east, "orders").await;
            assert_eq!(flushed_rows(&east).await, rows);
        });
    }
}

#[test]
fn a_table_stops_if_the_new_copy_of_its_mirror_has_other_records() {
    for records in ["x y", "w x y z"] {
        with_tiered_sites(async move |east, west, _| {
            sim_cluster::expect_errors(&["a table has stopped"]);
            mirror_into_table(&east, &west).await;
            west.ok("topic delete orders").await;
            west.ok("topic create orders -p 1").await;
            west.write("orders", 0, records).await;
            east.until_finding("mirror-stopped", &["orders"]).await;

            east.ok("link repair dr orders").await;
            east.until_finding("table-stopped", &["may already have", "ottla table reset orders --continue"]).await;
            east.ok("table reset orders --continue").await;
            assert_eq!(flushed_rows(&east).await, 3 + records.split(' ').count() as i64);
        });
    }
}

#[test]
fn a_flush_during_a_drill_is_refused_unless_the_table_has_all_records() {
    with_tiered_sites(async |east, west, _| {
        mirror_into_table(&east, &west).await;
        east.ok("link drill start dr").await;
        east.ok("table flush orders").await;

        east.write("orders", 0, "drill").await;
        let began_at = east.env.clock.now();
        east.expect("table flush orders", 1, "ottla link drill stop dr").await;
        assert!(east.env.clock.now().since(began_at).as_secs() < 10);
    });
}

/// Begins a transaction with an offset of this group and no record. Returns its coordinator, and the request that commits it.
async fn send_offset(cluster: &Cluster, group: &str) -> (client::Connection, EndTxnRequest) {
    let (session, transactional_id) = (cluster.session(), format!("processor of {group}"));
    let find = FindCoordinatorRequest { key: transactional_id.clone(), key_type: 1, ..Default::default() };
    let id = session.client().any().await.unwrap().call_within(&find, 0..=3, TIMEOUT).await.unwrap().node_id;
    session.metadata(client::Topics::None).await.unwrap();
    let coordinator = session.client().broker(id, client::Purpose::General).await.unwrap();

    // The lookup creates the topic of the offsets, which must reach the other coordinator too.
    let of_group = session.client().coordinator(group).await.unwrap().unwrap();
    cluster.sleep(1).await;

    let init = InitProducerIdRequest {
        transactional_id: Some(transactional_id.clone()),
        transaction_timeout_ms: 900_000,
        ..Default::default()
    };
    let producer = coordinator.call_within(&init, 0..=4, TIMEOUT).await.unwrap();
    let (producer_id, producer_epoch) = (producer.producer_id, producer.producer_epoch);
    let add = AddOffsetsToTxnRequest {
        transactional_id: transactional_id.clone(),
        producer_id,
        producer_epoch,
        group_id: group.to_owned(),
        ..Default::default()
    };
    assert_eq!(coordinator.call_within(&add, 0..=3, TIMEOUT).await.unwrap().error_code, 0);

    let partitions = vec![TxnOffsetCommitRequestPartition { committed_offset: 2, ..Default::default() }];
    let commit = TxnOffsetCommitRequest {
        transactional_id: transactional_id.clone(),
        producer_id,
        producer_epoch,
        group_id: group.to_owned(),
        topics: vec![TxnOffsetCommitRequestTopic { name: "orders".to_owned(), partitions, ..Default::default() }],
        ..Default::default()
    };
    assert_eq!(of_group.call_within(&commit, 0..=3, TIMEOUT).await.unwrap().topics[0].partitions[0].error_code, 0);

    let end = EndTxnRequest { transactional_id, producer_id, producer_epoch, committed: true, ..Default::default() };
    (coordinator, end)
}

async fn commit(transaction: &(client::Connection, EndTxnRequest)) -> i16 {
    let (coordinator, request) = transaction;
    coordinator.call_within(request, 0..=3, TIMEOUT).await.unwrap().error_code
}

/// Gives `east` a topic, the group `readers`, and the topics of its coordinators.
async fn set_up_groups(east: &Cluster) {
    east.ok("topic create orders -p 1").await;
    east.begin_transaction("orders", "a b").await.commit_transaction().await.unwrap();
    east.ok("group seek readers --to 1 --topic orders").await;
}

#[test]
fn a_demotion_aborts_a_transaction_that_has_only_offsets_if_it_holds_their_group() {
    with_sites(3, &[], async |east, _| {
        set_up_groups(&east).await;
        let (held, local) = (send_offset(&east, "readers").await, send_offset(&east, "locals").await);

        east.ok("link demote dr --topics .* --groups readers").await;
        east.sleep(5).await;
        assert_eq!((commit(&held).await, commit(&local).await), (ErrorCode::ProducerFenced.code(), 0));
        assert_eq!(east.offsets("readers").await, json!([1]));
    });
}

#[test]
fn a_reversal_does_not_wait_for_the_timeout_of_a_transaction_that_has_only_offsets() {
    with_sites(3, &[], async |east, west| {
        set_up_groups(&east).await;
        west.create_link().await;
        west.ok("link failover dr").await;
        send_offset(&east, "readers").await;
        east.write("orders", 0, "lost").await;

        expect_set_aside();
        east.ok("link reverse dr").await;
        assert_mirrored(&west, &east, "orders").await;
    });
}

#[test]
fn a_repair_does_not_wait_for_the_transactions_of_applications_that_have_moved() {
    with_sites(3, &[], async |old, new| {
        set_up_groups(&old).await;
        old.ok("topic create other -p 1").await;
        old.write("other", 0, "a").await;
        new.create_link().await;
        new.ok("link promote dr --topic orders").await;
        let transaction = send_offset(&new, "readers").await;

        expect_set_aside();
        new.ok("link repair dr other --copy-again").await;
        assert_mirrored(&old, &new, "other").await;
        assert_eq!((commit(&transaction).await, new.offsets("readers").await), (0, json!([2])));
    });
}

#[test]
fn a_broker_closes_the_connection_of_a_client_that_means_another_cluster() {
    with_sites(1, &[], async |east, _| {
        let connection = east.session().client().any().await.unwrap();
        let request = ApiVersionsRequest {
            client_software_name: "test".to_owned(),
            client_software_version: "1".to_owned(),
            cluster_id: Some("another".to_owned()),
            node_id: 1,
            ..Default::default()
        };
        assert_eq!(connection.call(&request).await.unwrap().error_code, ErrorCode::RebootstrapRequired.code());
        assert!(connection.call(&request).await.is_err());
    });
}

#[test]
fn a_demoted_cluster_that_sends_clients_away_closes_the_connections_of_its_groups_members() {
    with_sites(1, &[], async |east, _| {
        set_up_groups(&east).await;
        let coordinator = east.session().client().coordinator("readers").await.unwrap().unwrap();
        east.ok("link demote dr --topics .* --rebootstrap").await;

        let request = ConsumerGroupHeartbeatRequest {
            group_id: "readers".to_owned(),
            member_id: "member".to_owned(),
            member_epoch: 1,
            ..Default::default()
        };
        assert_eq!(coordinator.call(&request).await.unwrap().error_code, ErrorCode::CoordinatorNotAvailable.code());
        assert!(coordinator.call(&request).await.is_err());
    });
}

#[test]
fn health_does_not_advise_to_produce_what_a_repair_copies_again() {
    with_sites(1, &[], async |east, west| {
        east.ok("topic create orders -p 1").await;
        east.write("orders", 0, "a").await;
        west.create_link().await;

        west.ok("link repair dr orders --copy-again").await;
        west.until_finding("records-set-aside", &["only what the active cluster lacks"]).await;
    });
}

#[test]
fn a_check_names_the_selected_topics_that_are_left_out_for_their_underscores() {
    with_sites(1, &[], async |east, west| {
        set_up_groups(&east).await;
        east.ok("topic create __audit -p 1").await;
        east.ok("topic create __scratch -p 1").await;
        west.expect("link check dr --exclude-topics __scratch", 0, "will not mirror __audit: ").await;
    });
}
