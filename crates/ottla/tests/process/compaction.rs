//! Compaction with the broker's defaults: the test fills segments of a topic, and reads the topic.
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use protocol::Records;
use record::{BatchBuilder, Batches, Compression, Timestamp};

use crate::harness::{Broker, NodeSettings, QUIET, TIMEOUT, TestDir};
use crate::raw_client::{RawClient, fetch, produce};

const KEYS: usize = 500;
const ROUNDS: usize = 12;
const COMPACTING: [&str; 6] = [
    "--override",
    "log.cleanup.policy=compact",
    "--override",
    "log.cleaner.backoff.ms=100",
    "--override",
    "log.segment.bytes=1048576",
];

/// Produces one record of 800 bytes for every key.
fn write_round(wire: &mut RawClient, round: usize) {
    let mut batch = BatchBuilder::new(Compression::None);
    for key in 0..KEYS {
        let value = format!("{round:0800}");
        batch.append(Timestamp(1), Some(format!("key-{key}").as_bytes()), Some(value.as_bytes()));
    }
    let mut request = produce("");
    request.topic_data[0].partition_data[0].records = Some(Records::InMemory(batch.build().into()));
    assert_eq!(wire.ask(&request, 9).unwrap().responses[0].partition_responses[0].error_code, 0);
}

/// Consumes the topic. Returns the number of records, and for each key the round that wrote its newest record.
fn read(wire: &mut RawClient) -> (usize, BTreeMap<String, usize>) {
    let end = (KEYS * ROUNDS) as i64;
    let (mut count, mut from, mut newest) = (0, 0, BTreeMap::new());
    while from < end {
        let response = wire.ask(&fetch(from, 0), 12).unwrap();
        let partition = &response.responses[0].partitions[0];
        assert_eq!(partition.error_code, 0);
        let Some(Records::InMemory(bytes)) = &partition.records else { panic!("records are never null") };
        assert!(!bytes.is_empty(), "nothing at {from}, below the end");
        for batch in Batches::new(bytes) {
            let batch = batch.unwrap();
            for record in record::Records::new(&batch, batch.body()).unwrap() {
                let record = record.unwrap();
                let text = |bytes: Option<&[u8]>| String::from_utf8(bytes.unwrap().to_vec()).unwrap();
                newest.insert(text(record.key), text(record.value).parse().unwrap());
                count += 1;
            }
            from = batch.next_offset().0;
        }
    }
    (count, newest)
}

#[test]
fn a_compacted_topic_keeps_the_newest_of_every_key_while_it_runs_and_after_a_kill() {
    let home = TestDir::with_settings("compaction", NodeSettings::DefaultFiles);
    let arguments = [QUIET, &COMPACTING].concat();
    let broker = Broker::start_with(&home, &arguments);
    let mut wire = RawClient::connect(broker.address);
    wire.create_topic();
    (0..ROUNDS).for_each(|round| write_round(&mut wire, round));
    let deadline = Instant::now() + TIMEOUT;
    let left = loop {
        let (count, newest) = read(&mut wire);
        assert_eq!(newest.len(), KEYS);
        assert!(newest.values().all(|round| *round == ROUNDS - 1), "{newest:?}");
        // Two rounds fill a segment, and the active segment is not compacted.
        if count <= 5 * KEYS {
            break count;
        }
        assert!(Instant::now() < deadline, "{count} records are left");
        std::thread::sleep(Duration::from_millis(50));
    };
    broker.kill();
    let broker = Broker::start_with(&home, &arguments);
    let (count, newest) = read(&mut RawClient::connect(broker.address));
    assert!(count <= left && newest.values().all(|round| *round == ROUNDS - 1), "{count}: {newest:?}");
}
