//! Tests the effect of the configs of log directories.
use env::sim::disk::{Call, Fault};
use node_config::Profile;

use super::*;
use crate::broker_host::scenario;
use crate::test_client::records::batch_of;

#[test]
fn logs_are_in_the_log_directories() {
    Keys { broker: &["log.dirs=/other"], ..Keys::default() }.cause(|cluster| async move {
        write(&cluster, &[0], 10).await;
        !segment_files(&cluster, "/other/letters-0.").await.is_empty()
    });
}

#[test]
fn the_old_key_names_the_log_directory_if_the_new_one_is_not_set() {
    scenario(|home| async move {
        let overrides =
            &["log.dir=/old", "listeners=PLAINTEXT://0.0.0.0:9092", "ottla.http.listener="].map(str::to_owned);
        let config = sim_cluster::load_config(Profile::Server, overrides);
        let node = home.start_with(&config).await.expect("the node starts");
        let mut wire = home.connect().await;
        wire.create(TOPIC, 1, &[]).await;
        assert_eq!(wire.produce(&produce_request(TOPIC, 0, batch_of("a"))).await, Ok(0));
        node.stop().await;
        assert!(home.machine.disk().files().iter().any(|(path, _)| path.starts_with("/old/letters-0.")));
    });
}

#[test]
fn the_metadata_log_is_in_its_own_directory() {
    Keys { broker: &["metadata.log.dir=/other"], ..Keys::default() }
        .cause(|cluster| async move { !segment_files(&cluster, "/other/").await.is_empty() });
}

#[test]
fn a_cordoned_directory_gets_no_new_partitions() {
    let keys = Keys { broker: &["cordoned.log.dirs=/b"], broker_base: &["log.dirs=/a,/b"], ..Keys::default() };
    keys.cause(|cluster| async move {
        for name in ["new-1", "new-2"] {
            create(&cluster, name, &[1], &[]).await;
            cluster.ask(&produce_request(name, 0, batch(Compression::None, cluster.true_time_ms(), 10)), 9).await;
        }
        segment_files(&cluster, "/a/new-").await.len() == 2
    });
}

#[test]
fn a_broker_that_cannot_report_a_failed_directory_in_time_stops() {
    let keys = Keys {
        broker: &["log.dir.failure.timeout.ms=1000"],
        broker_base: &["log.dirs=/a,/b"],
        is_replicated: true,
        ..Keys::default()
    };
    keys.cause(|mut cluster| async move {
        sim_cluster::expect_errors(&["the log directory goes offline"]);
        sim_cluster::expect_exits(&["could not be reported"]);
        cluster.kill(1).await;
        let node = &cluster.running[&2];
        cluster.machines[&2].disk().inject(Fault::input_output(Call::SyncData).on_path("/b/"));
        node.directories().opened().for_each(storage::LogDir::checkpoint);
        tokio::select! { biased;
            reason = node.failed() => reason.contains("could not be reported"),
            () = sleep(&cluster, 5) => false,
        }
    });
}
