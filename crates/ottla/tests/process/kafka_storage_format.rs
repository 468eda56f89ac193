//! Starts brokers on new directories that Kafka's `kafka-storage.sh format` has made. Each directory in
//! `tests/formatted` is named after the Kafka release that made it.
use std::path::Path;

use protocol::MetadataRecord;
use protocol::api_versions_request::ApiVersionsRequest;
use protocol::describe_user_scram_credentials_request::DescribeUserScramCredentialsRequest;
use protocol::feature_level_record::FeatureLevelRecord;
use protocol::metadata_request::MetadataRequest;
use record::{BatchBuilder, Timestamp};

use crate::harness::{Broker, QUIET, Signal, TestDir, ottla, run};
use crate::raw_client::{RawClient, produce};

/// A Kafka release, the feature levels, and the names of the SCRAM users.
type FormatOptions = (&'static str, &'static [(&'static str, i16)], &'static [&'static str]);

/// The feature levels and SCRAM users that were passed to `kafka-storage.sh`. The new cluster must have them.
const CHOSEN: [FormatOptions; 2] = [
    // Formatted with `--release-version 4.0 --feature share.version=0 --add-scram 'SCRAM-SHA-256=[name=milena,..]'`.
    (
        "4.4",
        &[("group.version", 1), ("kraft.version", 1), ("metadata.version", 25), ("transaction.version", 2)],
        &["milena"],
    ),
    (
        "4.3",
        &[
            ("eligible.leader.replicas.version", 1),
            ("group.version", 1),
            ("kraft.version", 1),
            ("metadata.version", 30),
            ("share.version", 1),
            ("streams.version", 1),
            ("transaction.version", 2),
        ],
        &[],
    ),
];

fn formatted(release: &str, name: &str) -> TestDir {
    let home = TestDir::new(name);
    copy(&Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/formatted").join(release), &home.data());
    home
}

fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap().map(Result::unwrap) {
        let to = to.join(entry.file_name());
        match entry.file_type().unwrap().is_dir() {
            true => copy(&entry.path(), &to),
            false => std::fs::write(to, std::fs::read(entry.path()).unwrap()).unwrap(),
        }
    }
}

#[test]
fn a_cluster_begins_with_what_kafka_s_tool_was_told() {
    for (release, features, users) in CHOSEN {
        let home = formatted(release, "formatted");
        for start in 0..2 {
            let broker = Broker::start(&home);
            let mut wire = RawClient::connect(broker.address);
            let metadata = wire.ask(&MetadataRequest::default(), 12).unwrap();
            assert_eq!(metadata.cluster_id.as_deref(), Some("MkU3OEVBNTcwNTJENDM2Qg"));
            let versions = ApiVersionsRequest {
                client_software_name: "process".to_owned(),
                client_software_version: "1".to_owned(),
                ..Default::default()
            };
            let answer = wire.ask(&versions, 4).unwrap();
            let levels = answer.finalized_features.iter().map(|known| (&*known.name, known.max_version_level));
            let mut levels: Vec<(&str, i16)> = levels.collect();
            levels.sort_unstable();
            assert_eq!(levels, features, "{release}, start {start}");
            let known = wire.ask(&DescribeUserScramCredentialsRequest::default(), 0).unwrap();
            let known: Vec<&str> = known.results.iter().map(|result| &*result.user).collect();
            assert_eq!(known, users, "{release}, start {start}");
            if start == 0 {
                wire.create_topic();
                assert_eq!(wire.ask(&produce("hello"), 9).unwrap().responses[0].partition_responses[0].error_code, 0);
            }
            assert_eq!(wire.read_all(), ["hello"]);
            broker.stop(Signal::TERM);
        }
    }
}

#[test]
fn levels_of_a_later_kafka_are_refused_before_anything_is_written() {
    let home = formatted("4.3", "formatted-later");
    let name = "metadata.version".to_owned();
    let level = MetadataRecord::from(FeatureLevelRecord { name, feature_level: 99, ..Default::default() });
    let mut batch = BatchBuilder::default();
    batch.append(Timestamp(0), None, Some(&level.encode(0).unwrap()));
    std::fs::write(home.data().join("bootstrap.checkpoint"), batch.build()).unwrap();
    let ended = run(ottla(&home, QUIET)).with_code(1);
    for part in ["kafka-storage.sh format", "metadata.version", "99", "up to 33", "--release-version"] {
        assert!(ended.err.contains(part), "no {part:?} in {}", ended.err);
    }
    let mut left: Vec<_> = std::fs::read_dir(home.data()).unwrap().map(|entry| entry.unwrap().file_name()).collect();
    left.sort();
    assert_eq!(left, ["__cluster_metadata-0", "bootstrap.checkpoint", "meta.properties"]);
}
