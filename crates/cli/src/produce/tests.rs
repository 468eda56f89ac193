//! Tests the producer's retries against a broker behind a proxy, which injects one fault while several requests are in
//! flight. In the end the broker must have every record exactly once and in order.
use std::collections::BTreeMap;
use std::io::{self, Cursor, Write};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use clap::Parser;
use client::producer::{Producer, ProducerConfig, ProducerRecord};
use client::{Address, ConnectionOptions, Session};
use env::net::{Connection, Receive};
use env::sim::{Host, Settings, World};
use env::sync::Mutex;
use env::{Env, Instant, ListenOptions, Listener};
use node_config::Config;
use protocol::produce_request::ProduceRequest;
use protocol::produce_response::{PartitionProduceResponse, ProduceResponse, TopicProduceResponse};
use protocol::{ApiKey, ErrorCode, Message, RequestFrame, encode_response};
use sim_cluster::{Launch, RunningNode};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::standard_streams::Console;

const PORT: u16 = 9092;
const TOPIC: &str = "pipelined";
const PARTITIONS: i32 = 2;
const RECORDS: u64 = 100;
/// The producer's batch size, which is also the topic's `max.message.bytes`.
const BATCH_BYTES: usize = 200;

/// The fault that the proxy injects, once per test.
#[derive(Clone, Copy)]
struct Fault {
    /// The number of Produce requests that get a normal response before the fault.
    answered: usize,
    /// The number of Produce requests that are in flight when the fault happens.
    in_flight: usize,
    kind: FaultKind,
}

#[derive(Clone, Copy)]
enum FaultKind {
    /// The proxy forwards this many of the requests in flight, and then closes the connection without any response.
    Disconnect { forwarded: usize },
    /// The proxy itself rejects the first request in flight with NOT_LEADER_OR_FOLLOWER, and forwards the others.
    Refused,
}

#[test]
fn a_disconnect_with_five_requests_in_flight_loses_duplicates_and_reorders_nothing() {
    for forwarded in 0..=5 {
        run_with_fault(true, Fault { answered: 1, in_flight: 5, kind: FaultKind::Disconnect { forwarded } });
    }
}

#[test]
fn batches_after_a_rejected_one_are_retried_in_order() {
    run_with_fault(true, Fault { answered: 1, in_flight: 5, kind: FaultKind::Refused });
}

#[test]
fn nothing_follows_the_first_batch_before_it_is_acknowledged() {
    run_with_fault(true, Fault { answered: 0, in_flight: 1, kind: FaultKind::Refused });
}

#[test]
fn without_sequences_nothing_follows_a_batch_before_it_is_acknowledged() {
    run_with_fault(false, Fault { answered: 2, in_flight: 1, kind: FaultKind::Refused });
}

fn run_with_fault(is_idempotent: bool, fault: Fault) {
    sim_cluster::simulate(Settings::seed(3), move |world: World| async move {
        let (broker, proxy, client) = (world.host("broker"), world.host("proxy"), world.host("client"));
        let node = start(&broker, &proxy).await;
        let fault = Arc::new(Mutex::new(Some(fault)));
        open(&proxy, SocketAddr::new(broker.ip(), PORT), fault.clone());
        let (env, address) = (client.env(), Address::new(proxy.ip().to_string(), PORT));
        run(&env, &address, &format!("topic create {TOPIC} -p {PARTITIONS} --config max.message.bytes={BATCH_BYTES}"))
            .await;
        write(&env, &address, is_idempotent).await;
        assert!(fault.lock().is_none(), "the fault was never injected");
        let read = run(&env, &address, &format!("consume {TOPIC} --exit --format %p:%v\\n")).await;
        let mut found: BTreeMap<&str, Vec<u64>> = BTreeMap::new();
        for (partition, value) in read.lines().filter_map(|line| line.split_once(':')) {
            found.entry(partition).or_default().push(value.trim().parse().expect("a number"));
        }
        let [even, odd] = [0, 1].map(|first| (first..RECORDS).step_by(2).collect::<Vec<u64>>());
        assert_eq!(found, BTreeMap::from([("0", even), ("1", odd)]));
        node.stop().await;
    });
}

/// Starts a broker that advertises the proxy's address.
async fn start(machine: &Host, proxy: &Host) -> RunningNode {
    let mut config = Config::for_tests_at("/data", "0.0.0.0", PORT);
    config.listeners.iter_mut().for_each(|listener| listener.host = None);
    config.advertised.iter_mut().for_each(|advertised| advertised.host = Some(proxy.ip().to_string()));
    Launch::new(machine, &config).start().await.expect("the broker starts")
}

/// Produces many small batches, with as many in flight as the producer allows.
async fn write(env: &Env, address: &Address, is_idempotent: bool) {
    let options = ConnectionOptions { request_timeout: Duration::from_secs(30), ..ConnectionOptions::default() };
    let session = Session::new(env.clone(), vec![address.clone()], options);
    let config = ProducerConfig { batch_bytes: BATCH_BYTES, is_idempotent, ..ProducerConfig::default() };
    let mut producer = Producer::open(session, TOPIC.to_owned(), config).await.unwrap();
    for number in 0..RECORDS {
        let input = ProducerRecord { number, value: Some(format!("{number:50}").into()), ..ProducerRecord::default() };
        producer.append_to((number % PARTITIONS as u64) as i32, &input, env.clock.now());
    }
    while !producer.is_empty() {
        let wake = producer.dispatch(env.clock.now(), true);
        tokio::select! {
            biased;
            done = producer.completion() => drop(producer.complete(done).await.expect("the error is retriable")),
            () = env.clock.sleep_until(wake.unwrap_or(Instant::NEVER)), if wake.is_some() => {}
        }
    }
    assert_eq!((producer.acknowledged(), producer.buffered_bytes()), (RECORDS, 0));
}

/// Starts the proxy, which accepts connections and forwards them to the broker.
fn open(machine: &Host, broker: SocketAddr, fault: Arc<Mutex<Option<Fault>>>) {
    let env = machine.env();
    let mut listener = env.net.listen(SocketAddr::new(machine.ip(), PORT), ListenOptions::with_backlog(16)).unwrap();
    let accept = async move {
        while let Ok(client) = <dyn Listener>::accept(&mut *listener).await {
            let broker = env.net.connect(broker).await.unwrap();
            let fault = fault.clone();
            env.spawn.task("forward", Box::pin(async move { drop(forward(client, broker, &fault).await) }));
        }
    };
    machine.env().spawn.task("accept", Box::pin(accept));
}

/// Forwards requests one at a time, except that it holds back Produce requests until enough are in flight for the
/// fault.
async fn forward(mut client: Connection, mut broker: Connection, fault: &Mutex<Option<Fault>>) -> io::Result<()> {
    let mut waiting = Vec::new();
    loop {
        let request = frame(&mut client.receiver).await?;
        let is_produce = RequestFrame::parse(&request[4..]).unwrap().api_key == ApiKey::Produce;
        waiting.push(request);
        let mut refused = None;
        if is_produce {
            let kind = match &mut *fault.lock() {
                Some(Fault { answered, .. }) if *answered > 0 => {
                    *answered -= 1;
                    None
                }
                Some(Fault { in_flight, .. }) if waiting.len() < *in_flight => continue,
                kind => kind.take().map(|fault| fault.kind),
            };
            match kind {
                Some(FaultKind::Disconnect { forwarded }) => {
                    for request in &waiting[..forwarded] {
                        call(&mut broker, request).await?;
                    }
                    return Ok(());
                }
                Some(FaultKind::Refused) => refused = Some(waiting.remove(0)),
                None => {}
            }
        }
        if let Some(request) = refused {
            client.sender.write_all(&refusal(&request)).await?;
        }
        for request in waiting.drain(..) {
            client.sender.write_all(&call(&mut broker, &request).await?).await?;
        }
    }
}

/// Reads a frame, and returns it with its length prefix.
async fn frame(receiver: &mut Box<dyn Receive>) -> io::Result<Vec<u8>> {
    let mut frame = vec![0; 4];
    receiver.read_exact(&mut frame).await?;
    let length = u32::from_be_bytes([frame[0], frame[1], frame[2], frame[3]]);
    frame.resize(4 + length as usize, 0);
    receiver.read_exact(&mut frame[4..]).await?;
    Ok(frame)
}

async fn call(broker: &mut Connection, request: &[u8]) -> io::Result<Vec<u8>> {
    broker.sender.write_all(request).await?;
    frame(&mut broker.receiver).await
}

/// Builds a Produce response with NOT_LEADER_OR_FOLLOWER for every partition of the request.
fn refusal(request: &[u8]) -> Vec<u8> {
    let RequestFrame { api_key, api_version, correlation_id, body, .. } = RequestFrame::parse(&request[4..]).unwrap();
    let request = ProduceRequest::decode(api_version, body).unwrap();
    let error_code = ErrorCode::NotLeaderOrFollower.code();
    let responses = request.topic_data.into_iter().map(|topic| TopicProduceResponse {
        name: topic.name,
        partition_responses: topic
            .partition_data
            .iter()
            .map(|data| PartitionProduceResponse { index: data.index, error_code, ..Default::default() })
            .collect(),
        ..Default::default()
    });
    let response = ProduceResponse { responses: responses.collect(), ..Default::default() };
    encode_response(&response, api_key, api_version, correlation_id).unwrap()
}

#[derive(Parser)]
struct Arguments {
    #[command(subcommand)]
    command: crate::Command,
}

#[derive(Clone, Default)]
struct CapturedOutput(Arc<Mutex<Vec<u8>>>);

impl Write for CapturedOutput {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Runs a command and returns what it has printed.
async fn run(env: &Env, address: &Address, line: &str) -> String {
    let address = address.to_string();
    let words = std::iter::once("ottla").chain(line.split(' ')).chain(["-b", &address]);
    let command = Arguments::try_parse_from(words).unwrap_or_else(|error| panic!("{error}")).command;
    let (out, err) = (CapturedOutput::default(), CapturedOutput::default());
    let streams: (Box<dyn Write + Send>, Box<dyn Write + Send>) = (Box::new(out.clone()), Box::new(err.clone()));
    let console = Console::new(Box::new(Cursor::new("")), streams.0, streams.1, Box::pin(std::future::pending()));
    let code = crate::run(command, env.clone(), console).await;
    assert_eq!(code, 0, "{line}: {}", String::from_utf8_lossy(&err.0.lock()));
    String::from_utf8(std::mem::take(&mut out.0.lock())).unwrap()
}
