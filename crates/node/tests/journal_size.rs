//! `ottla.journal.file.bytes` sets the size of the journal files of a new directory, and a later change does no harm.
use std::collections::BTreeSet;

use node_config::{Config, Profile, Sources};

use crate::broker_host::{BrokerHost, scenario};
use crate::test_client::records::{batch_of, produce_request};

const MIB: u64 = 1 << 20;

fn config(journal_file_bytes: u64) -> Config {
    let size = format!("ottla.journal.file.bytes={journal_file_bytes}");
    let overrides =
        &["log.dirs=/data", "listeners=PLAINTEXT://0.0.0.0:9092", "ottla.http.listener=", &size].map(str::to_owned);
    let sources =
        Sources { profile: Profile::Server, file: None, variables: &[], overrides, strict: true, ephemeral: false };
    Config::load(&sources).unwrap_or_else(|errors| panic!("{errors}"))
}

fn journal_file_sizes(home: &BrokerHost) -> BTreeSet<u64> {
    let is_journal_file = |path: &str| path.starts_with("/data/lane/") && !path.ends_with(".new");
    home.machine.disk().files().into_iter().filter(|(path, _)| is_journal_file(path)).map(|(_, size)| size).collect()
}

/// Starts a node with each size in turn, and appends that many batches. They are too small to bypass the journal.
async fn restart_with(home: BrokerHost, starts: [(u64, usize); 4], loses_power: bool) {
    let mut written = Vec::new();
    for (size, batches) in starts {
        let node = home.start_with(&config(size)).await.expect("it starts");
        let mut wire = home.connect().await;
        if written.is_empty() {
            wire.create("letters", 1, &[]).await;
        }

        for _ in 0..batches {
            let offset = written.len() as i64;
            let value = format!("{offset:7000}");
            assert_eq!(wire.produce(&produce_request("letters", 0, batch_of(&value))).await, Ok(offset));
            written.push((offset, value));
        }

        let mut read = Vec::new();
        while read.len() < written.len() {
            let records = wire.fetch("letters", 0, read.len() as i64).await.expect("the log is readable");
            assert!(!records.is_empty(), "the log ends at {}", read.len());
            read.extend(records);
        }
        assert!(read == written, "the records differ with journal files of {size} bytes");

        if loses_power {
            home.without_power(node).await;
        } else {
            node.stop().await;
        }
    }
    assert_eq!(journal_file_sizes(&home), BTreeSet::from([starts[0].0]));
}

#[test]
fn journal_files_have_the_configured_size_and_a_change_of_it_loses_nothing() {
    // After one batch the journal is still in its first file, and 300 fill a file.
    let larger = [(MIB, 1), (4 * MIB, 1), (4 * MIB, 300), (MIB, 1)];
    let smaller = [(2 * MIB, 1), (MIB, 300), (2 * MIB, 1), (2 * MIB, 1)];
    for starts in [larger, smaller] {
        for loses_power in [false, true] {
            scenario(move |home| restart_with(home, starts, loses_power));
        }
    }
}
