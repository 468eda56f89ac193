//! `ottla.journal.file.bytes` sets the size of new journal files, and may differ at each start.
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

fn largest_journal_file(home: &BrokerHost) -> Option<u64> {
    let files = home.machine.disk().files();
    files.iter().filter(|(path, _)| path.starts_with("/data/lane/")).map(|(_, size)| *size).max()
}

#[test]
fn journal_files_have_the_configured_size_and_a_change_of_it_loses_nothing() {
    scenario(|home| async move {
        let mut written = Vec::new();
        for (size, largest) in [(MIB, MIB), (4 * MIB, 4 * MIB), (MIB, 4 * MIB), (2 * MIB, 4 * MIB)] {
            let node = home.start_with(&config(size)).await.expect("it starts");
            let mut wire = home.connect().await;
            if written.is_empty() {
                wire.create("letters", 1, &[]).await;
            }

            // The batches are too small to bypass the journal, and fill more than one small file.
            for _ in 0..200 {
                let offset = written.len() as i64;
                let value = format!("{offset:7000}");
                assert_eq!(wire.produce(&produce_request("letters", 0, batch_of(&value))).await, Ok(offset));
                written.push((offset, value));
            }
            assert_eq!(largest_journal_file(&home), Some(largest));

            let mut read = Vec::new();
            while read.len() < written.len() {
                let records = wire.fetch("letters", 0, read.len() as i64).await.expect("the log is readable");
                assert!(!records.is_empty(), "the log ends at {}", read.len());
                read.extend(records);
            }
            assert!(read == written, "the records differ with journal files of {size} bytes");

            home.without_power(node).await;
        }
    });
}
