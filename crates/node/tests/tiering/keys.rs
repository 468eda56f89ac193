//! Tests the effect of each config of tiered storage.
use std::sync::Arc;

use env::objects::StoreSettings;
use env::{Env, ObjectStores, Objects};
use metadata::configs::{Layers, Source, TIERING_ENABLE};
use protocol::ErrorCode;
use protocol::delete_topics_request::DeleteTopicsRequest;
use protocol::fetch_request::FetchRequest;
use record::{BatchBuilder, Timestamp};

use super::fixture::*;

#[test]
fn only_a_cluster_with_a_store_and_the_switch_takes_tiered_topics() {
    for (keys, expected) in [
        ("ottla.tier.url=s3://logs/live", ErrorCode::None),
        ("ottla.tier.url=s3://logs/live remote.log.storage.system.enable=false", ErrorCode::InvalidConfig),
        ("ottla.tier.url=", ErrorCode::InvalidConfig),
    ] {
        with_bucket(0, keys, move |mut cluster| async move {
            cluster.start([1]).await.unwrap();
            cluster.sleep(5.0).await;
            assert_eq!(cluster.try_create(TOPIC, 1, &[1], TIERED).await, expected, "{keys}");
            let owner = cluster.store.keys().into_iter().find(|key| key.ends_with("/owner"));
            assert_eq!(owner.map(|key| key.starts_with("live/")), keys.contains("live").then_some(true), "{keys}");
        });
    }
}

#[test]
fn the_switch_that_a_store_implies_is_described_as_a_default() {
    with_bucket(1, "", |cluster| async move {
        let (image, broker) = (cluster.image(), cluster.running[&1].broker());
        let layers = Layers::of_broker(&image.configs, broker.node_id, broker.controller.broker_configs());
        assert_eq!(layers.broker_values(TIERING_ENABLE).next(), Some(("true", Source::Default)));
    });
}

/// A library of stores that refuses each store with what it was told. It sends no request.
struct RefusingStores;

impl ObjectStores for RefusingStores {
    fn open(&self, _: &Env, settings: &StoreSettings) -> Result<Arc<dyn Objects>, String> {
        let options: Vec<_> =
            settings.options.iter().map(|(name, value)| format!("{name}={}", value.reveal())).collect();
        Err(format!("[{}] {}", options.join(" "), settings.allows_instance_credentials))
    }
}

#[test]
fn the_store_is_opened_with_its_options_and_the_permission_for_instance_credentials() {
    for (keys, expected) in [
        ("", "[] false"),
        ("ottla.tier.option.region=north ottla.tier.instance.credentials=true", "[region=north] true"),
    ] {
        with_bucket(0, keys, move |mut cluster| async move {
            cluster.wrap_env = Arc::new(|env, _| Env { stores: Some(Arc::new(RefusingStores)), ..env });
            let refusal = cluster.start([1]).await.unwrap_err();
            assert!(refusal.0.contains(expected), "{}", refusal.0);
        });
    }
}

#[test]
fn a_topic_is_uploaded_from_its_start_once_it_is_tiered() {
    with_bucket(1, "", |cluster| async move {
        cluster.create(TOPIC, &[1], "local.retention.bytes=1").await;
        cluster.write(TOPIC, 10).await;
        cluster.sleep(20.0).await;
        assert_eq!((cluster.tiered_end(), cluster.offsets(1)), (0, [0, 0, 10]));
        cluster.configure("remote.storage.enable=true").await;
        cluster.until_it_is((9, [0, 9, 10]), |it| (it.tiered_end(), it.offsets(1))).await;
        cluster.assert_reads(1, 0..10).await;
    });
}

#[test]
fn local_retention_deletes_from_the_disks_and_retention_from_both_tiers() {
    for (config, expected) in [
        ("local.retention.bytes=30000", [0, 6, 10]),
        ("log.local.retention.bytes=30000", [0, 6, 10]),
        ("local.retention.ms=1000", [0, 10, 10]),
        ("log.local.retention.ms=1000", [0, 10, 10]),
        ("retention.bytes=30000", [6, 6, 10]),
        ("retention.ms=1000", [10, 10, 10]),
    ] {
        with_bucket(2, "", move |cluster| async move {
            cluster.create(TOPIC, &[1, 2], TIERED).await;
            cluster.write(TOPIC, 1).await;
            cluster.write_objects(3).await;
            cluster.sleep(20.0).await;
            assert_eq!(cluster.offsets(1), [0, 0, 10], "{config}");
            cluster.configure(config).await;
            cluster.sleep(60.0).await;
            assert_eq!([cluster.offsets(1), cluster.offsets(2)], [expected; 2], "{config}");
            // The last record may expire before its upload.
            assert_eq!(cluster.head(TOPIC).log_start.0.min(9), expected[0].min(9), "{config}");
            cluster.assert_reads(1, expected[0]..10).await;
        });
    }
}

#[test]
fn small_records_after_large_uploaded_ones_do_not_make_retention_delete_too_much() {
    with_bucket(1, "", |cluster| async move {
        cluster.create(TOPIC, &[1], TIERED).await;
        cluster.configure("ottla.tier.lag.max.ms=30000").await;
        cluster.write(TOPIC, 3).await;
        cluster.until_it_is(3, BucketCluster::tiered_end).await;
        cluster.configure("ottla.tier.lag.max.ms=3600000").await;

        // These have nearly all offsets of the segment, and 3 % of its bytes.
        let mut small = BatchBuilder::default();
        (0..120).for_each(|_| small.append(Timestamp(cluster.now_ms()), None, None));
        cluster.produce(TOPIC, small).await;

        cluster.configure("retention.bytes=20000").await;
        cluster.sleep(60.0).await;
        assert_eq!((cluster.tiered_end(), cluster.offsets(1)), (3, [0, 0, 123]));

        cluster.configure("retention.bytes=500").await;
        cluster.until_it_is([3, 3, 123], |it| it.offsets(1)).await;
    });
}

#[test]
fn the_copy_lag_delays_uploads_and_the_lag_limit_includes_the_active_segment() {
    for (configs, expected) in [
        ("remote.copy.lag.ms=0", [9, 9]),
        ("remote.copy.lag.ms=30000", [0, 9]),
        ("log.remote.copy.lag.ms=30000", [0, 9]),
        ("remote.copy.lag.ms=-1 remote.copy.lag.bytes=30000", [6, 6]),
        ("log.remote.copy.lag.ms=-1 log.remote.copy.lag.bytes=30000", [6, 6]),
        ("ottla.tier.lag.max.ms=30000", [9, 10]),
    ] {
        with_bucket(1, "", move |cluster| async move {
            cluster.create(TOPIC, &[1], TIERED).await;
            cluster.configure(configs).await;
            cluster.write(TOPIC, 10).await;
            for tiered_end in expected {
                cluster.sleep(20.0).await;
                assert_eq!(cluster.tiered_end(), tiered_end, "{configs}");
            }
        });
    }
}

#[test]
fn a_closed_segment_is_uploaded_at_the_next_check() {
    for (keys, expected) in [("", 0.0..1.0), ("remote.log.manager.task.interval.ms=20000", 10.0..20.0)] {
        with_bucket(1, keys, move |cluster| async move {
            cluster.create(TOPIC, &[1], TIERED).await;
            cluster.write(TOPIC, 1).await;
            cluster.write_objects(1).await;
            cluster.sleep(5.0).await;
            cluster.write(TOPIC, 3).await;
            assert_seconds(cluster.until_it_is(6, BucketCluster::tiered_end).await, expected);
        });
    }
}

#[test]
fn without_copies_remote_records_stay_readable_and_new_ones_stay_local() {
    with_bucket(1, "", |cluster| async move {
        cluster.create_remote(&[1]).await;
        cluster.configure("remote.log.copy.disable=true local.retention.bytes=-2").await;
        cluster.write(TOPIC, 6).await;
        cluster.sleep(30.0).await;
        assert_eq!((cluster.tiered_end(), cluster.offsets(1)), (9, [0, 9, 16]));
        cluster.assert_reads(1, 0..16).await;
        cluster.configure("remote.log.copy.disable=false local.retention.bytes=1").await;
        cluster.until_it_is([0, 15, 16], |it| it.offsets(1)).await;
        cluster.assert_reads(1, 0..16).await;
    });
}

#[test]
fn switching_off_gives_up_the_remote_records_and_deletes_them_after_the_delay() {
    with_bucket(2, "ottla.tier.delete.delay.ms=250000", |cluster| async move {
        cluster.create_remote(&[1, 2]).await;
        cluster.configure("remote.storage.enable=false remote.log.delete.on.disable=true").await;
        cluster.until_it_is([[9, 9, 10]; 2], |it| [it.offsets(1), it.offsets(2)]).await;
        let data = cluster.fetch(1, &fetch_request(&[(TOPIC, 0)])).await;
        assert_eq!(offsets_in(&data), Err(ErrorCode::OffsetOutOfRange));
        assert_seconds(cluster.until_it_is(0, |it| it.objects(it.key(TOPIC)).len()).await, 235.0..275.0);
    });
}

#[test]
fn the_objects_of_a_deleted_topic_go_after_the_delay_and_those_of_its_namesake_stay() {
    for (keys, expected) in
        [("ottla.tier.delete.delay.ms=60000", 45.0..100.0), ("ottla.tier.delete.delay.ms=200000", 185.0..240.0)]
    {
        with_bucket(2, keys, move |cluster| async move {
            cluster.create_remote(&[2]).await;
            let (old, topic_names) = (cluster.key(TOPIC).directory(), vec![TOPIC.to_owned()]);
            cluster.ask(1, &DeleteTopicsRequest { topic_names, timeout_ms: 5000, ..Default::default() }, 5).await;
            cluster.create_remote(&[2]).await;
            let has_objects = |it: &BucketCluster| it.store.keys().iter().any(|key| key.contains(&old));
            assert_seconds(cluster.until_it_is(false, has_objects).await, expected);
            cluster.until_it_is(0, |it| it.image().operations.deleted_topics().count()).await;
            cluster.assert_reads(2, 0..10).await;
        });
    }
}

#[test]
fn the_rates_limit_uploads_and_remote_reads() {
    for (config, upload, download) in [
        ("remote.log.manager.copy.max.bytes.per.second=1000000000", 0.0..3.0, 0.0..2.0),
        ("remote.log.manager.copy.max.bytes.per.second=30000", 7.0..15.0, 0.0..2.0),
        ("remote.log.manager.fetch.max.bytes.per.second=30000", 0.0..3.0, 7.0..15.0),
    ] {
        with_bucket(1, "", move |cluster| async move {
            cluster.create_remote(&[1]).await;
            cluster.write_objects(10).await;
            cluster.sleep(5.0).await;
            cluster.configure(config).await;
            let began = cluster.world.now();
            cluster.assert_reads(1, 0..40).await;
            assert_seconds(cluster.world.now().since(began), download);
            cluster.write(TOPIC, 30).await;
            assert_seconds(cluster.until_it_is(69, BucketCluster::tiered_end).await, upload);
        });
    }
}

#[test]
fn requests_wait_for_a_store_that_hangs_as_long_as_configured() {
    with_bucket(1, "", |cluster| async move {
        cluster.create_remote(&[1]).await;
        cluster.store.set_down(true);
        let request = FetchRequest { max_wait_ms: 0, ..fetch_request(&[(TOPIC, 0)]) };
        for time in [2.0, 4.0] {
            let ms = time * 1000.0;
            cluster
                .configure(&format!("remote.fetch.max.wait.ms={ms} remote.list.offsets.request.timeout.ms={ms}"))
                .await;
            let began = cluster.world.now();
            assert_eq!(offsets_in(&cluster.fetch(1, &request).await), Ok(vec![]));
            assert_seconds(cluster.world.now().since(began), time..time + 0.5);
            let began = cluster.world.now();
            assert_eq!(cluster.list_offset(0).await, Err(ErrorCode::RequestTimedOut));
            assert_seconds(cluster.world.now().since(began), time..time + 0.5);
        }
    });
}

#[test]
fn a_new_replica_copies_only_the_tail_unless_that_is_switched_off() {
    with_bucket(3, "", |cluster| async move {
        cluster.create(TOPIC, &[1], TIERED).await;
        cluster.write(TOPIC, 10).await;
        cluster.until_it_is(9, BucketCluster::tiered_end).await;
        cluster.move_to_brokers(&[1, 2]).await;
        cluster.configure("follower.fetch.last.tiered.offset.enable=false").await;
        cluster.move_to_brokers(&[1, 2, 3]).await;
        assert_eq!([cluster.offsets(2), cluster.offsets(3)], [[0, 9, 10], [0, 0, 10]]);
    });
}

#[test]
fn a_compacted_topic_is_backed_up_unless_that_is_switched_off() {
    with_bucket(1, "ottla.tier.lag.max.ms=2000", |cluster| async move {
        cluster.create(TOPIC, &[1], "cleanup.policy=compact").await;
        for (config, tiered_end) in [("ottla.backup=true", 1), ("ottla.backup=false", 0), ("ottla.backup=true", 3)] {
            cluster.configure(config).await;
            cluster.write(TOPIC, 1).await;
            cluster.sleep(20.0).await;
            assert_eq!(cluster.tiered_end(), tiered_end, "{config}");
        }
    });
}
