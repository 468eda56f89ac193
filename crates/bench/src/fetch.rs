//! Reads a topic from its start: each connection fetches its own share of the partitions, again and again.
use std::collections::VecDeque;
use std::net::SocketAddr;

use protocol::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use protocol::fetch_response::FetchResponseView;
use protocol::{ApiKey, View, decode_response_header, encode_request};
use record::BatchView;

use crate::blocking_clients::{self, Client, RoundTrips};
use crate::connection::{Connection, Error};
use crate::{Span, Topic};

#[derive(Clone, clap::Args)]
pub struct Options {
    #[command(flatten)]
    topic: Topic,
    #[command(flatten)]
    span: Span,
    #[arg(long, default_value_t = 16)]
    connections: usize,
    /// Most bytes in a response
    #[arg(long, default_value_t = 1 << 20)]
    max_bytes: i32,
}

const VERSION: i16 = 12;

pub fn run(address: SocketAddr, options: &Options) -> Result<serde_json::Value, Error> {
    // A connection without a partition would have nothing to read.
    let readers = options.connections.min(options.topic.partitions as usize);
    let readers = (0..readers).map(|connection| Reader::new(address, options, connection));
    let RoundTrips { latencies, work, total_work } =
        blocking_clients::run(&options.span, readers.collect::<Result<_, _>>()?)?;
    let seconds = options.span.measured().as_secs_f64();
    Ok(serde_json::json!({
        "requests": latencies.count(),
        "mib_per_second": work as f64 / seconds / f64::from(1 << 20),
        "total_bytes": total_work,
        "p50_ms": latencies.quantile_ms(0.5),
        "p99_ms": latencies.quantile_ms(0.99),
    }))
}

struct Reader {
    wire: Connection,
    topic: String,
    bytes_max: i32,
    /// Each partition with its next offset. The reader takes the partitions in turn, from the front.
    places: VecDeque<(i32, i64)>,
}

impl Reader {
    fn new(address: SocketAddr, options: &Options, connection: usize) -> Result<Self, Error> {
        let partitions = (0..options.topic.partitions).skip(connection).step_by(options.connections);
        Ok(Self {
            wire: Connection::connect(address)?,
            topic: options.topic.topic.clone(),
            bytes_max: options.max_bytes,
            places: partitions.map(|partition| (partition, 0)).collect(),
        })
    }
}

impl Client for Reader {
    /// Fetches from the next partition, and returns the number of record bytes.
    fn round_trip(&mut self) -> Result<u64, Error> {
        let (partition, offset) = self.places.pop_front().ok_or("a reader has no partition")?;
        let want = FetchPosition { partition, offset, bytes_max: self.bytes_max, wait_ms: 0 };
        self.wire.send(&request(&self.topic, want)?)?;
        let fetched = fetched(self.wire.receive()?)?;
        let next = next_offset(fetched.records).filter(|next| *next < fetched.high_watermark);
        let size = fetched.records.len() as u64;
        self.places.push_back((partition, next.unwrap_or(0)));
        Ok(size)
    }
}

/// The partition and offset to fetch from.
#[derive(Clone, Copy)]
pub struct FetchPosition {
    pub partition: i32,
    pub offset: i64,
    pub bytes_max: i32,
    pub wait_ms: i32,
}

pub fn request(topic: &str, want: FetchPosition) -> Result<Vec<u8>, Error> {
    let partition = FetchPartition {
        partition: want.partition,
        fetch_offset: want.offset,
        partition_max_bytes: want.bytes_max,
        ..Default::default()
    };
    let topic = FetchTopic { topic: topic.to_owned(), partitions: vec![partition], ..Default::default() };
    let request = FetchRequest {
        max_wait_ms: want.wait_ms,
        min_bytes: 1,
        max_bytes: want.bytes_max,
        session_epoch: -1,
        topics: vec![topic],
        ..Default::default()
    };
    Ok(encode_request(&request, VERSION, 1, Some("bench"))?)
}

pub struct Fetched<'f> {
    pub records: &'f [u8],
    pub high_watermark: i64,
}

/// Decodes the only partition of a response to [`request`].
pub fn fetched(frame: &[u8]) -> Result<Fetched<'_>, Error> {
    let (_, body) = decode_response_header(ApiKey::Fetch, VERSION, frame)?;
    let response = FetchResponseView::decode(VERSION, body)?;
    let topic = response.responses.first().ok_or("Fetch responded without the topic")?;
    let partition = topic.partitions.first().ok_or("Fetch responded without the partition")?;
    if partition.error_code != 0 {
        return Err(format!("Fetch of partition {}: error {}", partition.partition_index, partition.error_code).into());
    }
    let records = partition.records.unwrap_or_default();
    Ok(Fetched { records, high_watermark: partition.high_watermark })
}

/// Returns the offset after the last complete batch. Only batch headers are read.
pub fn next_offset(mut records: &[u8]) -> Option<i64> {
    let mut next = None;
    while let Ok(batch) = BatchView::parse(records) {
        next = Some(batch.next_offset().0);
        records = &records[batch.size_bytes()..];
    }
    next
}
