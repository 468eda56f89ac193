//! The six loads of `ottla bench run`. `docs/compare-clusters.md` has the same table.
use std::time::Duration;

use clap::ValueEnum;
use client::producer::ProducerConfig;
use record::Compression;

#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
pub enum LoadName {
    /// 2 producers write 1 KiB records to 12 partitions, in batches of up to 1 MB, as fast as they can
    Bulk,
    /// 4 producers write 1 KiB records with keys to 100 partitions, in batches of 16 KiB, as fast as they can
    Keyed,
    /// 1 producer writes 300-byte records to 12 partitions, compressed with zstd, as fast as it can
    Zstd,
    /// 4 producers write 10,000 records of 1 KiB a second to 48 partitions, and 1 consumer reads them
    Stream,
    /// 20 producers write 1,000 records of 300 bytes a second, with keys and lz4, to 48 partitions, and 2 consumers read them
    Services,
    /// 8 producers commit one transaction of 10 keyed 300-byte records after the other, to 12 partitions
    Transactions,
}

#[derive(Clone, Copy, Debug)]
pub struct Load {
    pub name: &'static str,
    pub producers: u16,
    pub consumers: u16,
    pub partitions: i32,
    /// The records a second of all producers, or `None` for as many as the cluster takes.
    pub rate: Option<u64>,
    pub value_bytes: usize,
    pub has_keys: bool,
    pub compression: Compression,
    pub batch_bytes: usize,
    pub linger: Duration,
    /// The number of records in each transaction, or `None` for a load without transactions.
    pub transaction_records: Option<u64>,
}

impl Load {
    pub fn named(name: LoadName) -> Load {
        let bulk = Load {
            name: "bulk",
            producers: 2,
            consumers: 0,
            partitions: 12,
            rate: None,
            value_bytes: 1024,
            has_keys: false,
            compression: Compression::None,
            batch_bytes: 1_000_000,
            linger: Duration::from_millis(5),
            transaction_records: None,
        };
        let keyed =
            Load { name: "keyed", producers: 4, partitions: 100, has_keys: true, batch_bytes: 16 << 10, ..bulk };

        match name {
            LoadName::Bulk => bulk,
            LoadName::Keyed => keyed,
            LoadName::Zstd => {
                Load { name: "zstd", producers: 1, value_bytes: 300, compression: Compression::Zstd, ..bulk }
            }
            LoadName::Stream => Load {
                name: "stream",
                producers: 4,
                consumers: 1,
                partitions: 48,
                rate: Some(10_000),
                batch_bytes: 64 << 10,
                ..bulk
            },
            LoadName::Services => Load {
                name: "services",
                producers: 20,
                consumers: 2,
                partitions: 48,
                rate: Some(1000),
                value_bytes: 300,
                compression: Compression::Lz4,
                linger: Duration::from_millis(1),
                ..keyed
            },
            LoadName::Transactions => Load {
                name: "transactions",
                producers: 8,
                partitions: 12,
                value_bytes: 300,
                transaction_records: Some(10),
                ..keyed
            },
        }
    }

    pub fn producer_config(&self) -> ProducerConfig {
        ProducerConfig {
            batch_bytes: self.batch_bytes,
            compression: self.compression,
            creates_topic: false,
            drains_by_leader: true,
            linger: self.linger,
            ..ProducerConfig::default()
        }
    }
}
