//! `ottla bench run` puts one of six loads on a topic of its own, and reports rates and latencies. It uses only Kafka's
//! protocol, so that two clusters can be compared. This file has its options, and the steps before and after the load.
mod driver;
mod load;
mod load_consumer;
mod load_producer;
mod measurement;
mod payload;
mod precise_timer;
mod progress;
mod random;
mod schedule;
mod scratch_topic;
mod shared_state;
mod summary;

use std::time::Duration;

use clap::Args;
use client::producer::{Producer, TransactionVersion};
use client::{ConnectionOptions, Error, Session, Topics};
use env::join::{BoxedFuture, join_all};
use env::{BoxFuture, Env};

use crate::command_error::{Exit, Failure};
use crate::connection_args::{ConnectionArgs, ConnectionSettings, duration};
use crate::standard_streams::Console;
use crate::table_output::{Output, counted};
use driver::{Clients, Driver};
use load::{Load, LoadName};
use load_consumer::LoadConsumer;
use scratch_topic::{NAME_PREFIX, ScratchTopic};
use summary::{Circumstances, Summary};

#[derive(Args, Debug)]
pub struct Run {
    /// Load to run
    #[arg(value_enum)]
    load: LoadName,

    /// Records per second of all producers together, or `max` for as many as the cluster takes [default: the load's]
    #[arg(short, long, value_name = "RECORDS", value_parser = parse_rate)]
    rate: Option<Rate>,

    /// How long to measure
    #[arg(short, long, value_name = "TIME", default_value = "30s", value_parser = |text: &str| time_from(Duration::from_millis(1), text))]
    duration: Duration,

    /// How long the load runs before the measurement begins
    #[arg(short, long, value_name = "TIME", default_value = "10s", value_parser = |text: &str| time_from(Duration::ZERO, text))]
    warm_up: Duration,

    /// Number of producers, each with its own connections [default: the load's]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..=1000))]
    producers: Option<u16>,

    /// Number of consumers, each of which reads all records [default: the load's]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u16).range(0..=100))]
    consumers: Option<u16>,

    /// Comma-separated racks that the consumers take in turn, to read from followers [default: client.rack of --command-config]
    #[arg(long, value_name = "RACKS", value_delimiter = ',')]
    consumer_racks: Vec<String>,

    /// Number of partitions [default: the load's]
    #[arg(short, long, value_name = "COUNT", value_parser = clap::value_parser!(i32).range(1..=10_000))]
    partitions: Option<i32>,

    /// Replication factor [default: 3, or the number of brokers if there are fewer]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,

    /// Topic configuration; may be repeated [default: min.insync.replicas=2 with three replicas or more]
    #[arg(long, value_name = "KEY=VALUE", value_parser = crate::config::pair)]
    topic_config: Vec<(String, String)>,

    /// Protocol of the load `transactions`: 2, or 1 as with older clients [default: the newest that the cluster has finalized]
    #[arg(long, value_name = "VERSION", value_parser = clap::value_parser!(u8).range(1..=2))]
    transaction_version: Option<u8>,

    /// Do not delete the topic at the end
    #[arg(long)]
    keep_topic: bool,

    /// Output format: a table or JSON
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,

    #[command(flatten)]
    connect: ConnectionArgs,
}

/// Records per second, or `None` for as many as possible.
#[derive(Clone, Copy, Debug)]
struct Rate(Option<u64>);

const RATE_MAX: u64 = 100_000_000;
const TIME_MAX: Duration = Duration::from_secs(30 * 24 * 3600);
const DEFAULT_REPLICATION_FACTOR: usize = 3;
const MIN_ISR_KEY: &str = "min.insync.replicas";

/// What a run has chosen from its options and from what the cluster offers.
struct RunPlan {
    env: Env,
    settings: ConnectionSettings,
    load: Load,
    replication_factor: i16,
    transaction_version: Option<TransactionVersion>,
}

impl Run {
    pub async fn run(self, env: Env, console: &mut Console) -> Result<(), Failure> {
        let load = self.load()?;
        let settings = self.connect.settings(&env, console)?;
        let env = settings.security.clone().secure(&env);
        let session = session_of(&env, &settings, "admin");

        let brokers = session.metadata(Topics::None).await?.brokers.len();
        let default_factor = brokers.clamp(1, DEFAULT_REPLICATION_FACTOR) as i16;
        let replication_factor = self.replication_factor.unwrap_or(default_factor);
        let transaction_version = self.transaction_version(&load, &session).await?;
        let plan = RunPlan { env, settings, load, replication_factor, transaction_version };

        // From here on, a signal or a failure must not end the command before it has deleted its topic.
        let mut interrupted = console.interrupted();
        let mut topic = ScratchTopic::new(&plan.env, session, &load);
        console.progress(&format!("creating the topic {}", topic.name));
        let created = topic.create(replication_factor, self.topic_configs(replication_factor)).await;
        console.end_progress();

        let mut failures = match created {
            Ok(()) => self.measure(&plan, &topic, console, &mut interrupted).await,
            Err(failure) => vec![failure],
        };
        failures = failures.into_iter().map(with_needed_acls).collect();

        if !self.keep_topic {
            console.progress("deleting the topic");
            failures.extend(topic.delete().await.err());
            console.end_progress();
        } else if topic.may_exist() {
            console.say(&format!("The topic is kept; `ottla topic delete {}` deletes it.", topic.name));
        }

        // A closed stdout counts as success, which must not hide another failure.
        failures.retain(|failure| failure.exit != Exit::Done);
        console.end(failures)
    }

    fn load(&self) -> Result<Load, Failure> {
        let mut load = Load::named(self.load);
        load.rate = self.rate.map_or(load.rate, |rate| rate.0);
        load.producers = self.producers.unwrap_or(load.producers);
        load.consumers = self.consumers.unwrap_or(load.consumers);
        load.partitions = self.partitions.unwrap_or(load.partitions);

        if self.transaction_version.is_some() && load.transaction_records.is_none() {
            return Err(Failure::usage("--transaction-version applies only to the load `transactions`"));
        }
        if !self.consumer_racks.is_empty() && load.consumers == 0 {
            return Err(Failure::usage("--consumer-racks needs consumers").remedy("add some with --consumers"));
        }
        Ok(load)
    }

    async fn transaction_version(&self, load: &Load, session: &Session) -> Result<Option<TransactionVersion>, Failure> {
        if load.transaction_records.is_none() {
            return Ok(None);
        }
        match (self.transaction_version, TransactionVersion::newest(session).await?) {
            (Some(1), _) => Ok(Some(TransactionVersion::V1)),
            (Some(_), TransactionVersion::V1) => {
                Err(Failure::new("the cluster has not finalized transaction.version 2")
                    .remedy("--transaction-version 1 works with every cluster"))
            }
            (_, newest) => Ok(Some(newest)),
        }
    }

    fn topic_configs(&self, replication_factor: i16) -> Vec<(String, String)> {
        let mut configs = self.topic_config.clone();
        if replication_factor >= 3 && !configs.iter().any(|(key, _)| key == MIN_ISR_KEY) {
            configs.push((MIN_ISR_KEY.to_owned(), "2".to_owned()));
        }
        configs
    }

    /// Runs the load, and prints its summary if it has got beyond the warm-up. Returns what has gone wrong.
    async fn measure(
        &self,
        plan: &RunPlan,
        topic: &ScratchTopic,
        console: &mut Console,
        interrupted: &mut BoxFuture<()>,
    ) -> Vec<Failure> {
        console.say(&plan.description(&topic.name));
        let opened = tokio::select! {
            biased;
            () = &mut *interrupted => Err(Failure::interrupted()),
            opened = self.open_clients(plan, topic) => opened,
        };
        let clients = match opened {
            Ok(clients) => clients,
            Err(failure) => return vec![failure],
        };

        let window = self.warm_up..self.warm_up + self.duration;
        let driver = Driver::start(&plan.env, plan.load, clients, window, console, interrupted);
        let mut outcome = driver.run(&topic.name, plan.settings.options.request_timeout).await;

        let circumstances = Circumstances {
            topic: topic.name.clone(),
            replication_factor: plan.replication_factor,
            transaction_version: plan.transaction_version.map(|version| version as u8),
            is_complete: outcome.is_complete,
            errors: outcome.failures.iter().filter(|failure| failure.exit != Exit::Interrupted).count(),
            generator_busy: outcome.generator_busy,
        };
        let measurement = outcome.shared.measurement.lock();
        let summary = (!measurement.window.is_empty()).then(|| Summary::new(&plan.load, &measurement, circumstances));
        drop(measurement);

        outcome.failures.extend(summary.and_then(|summary| summary.print(self.output, console).err()));
        outcome.failures
    }

    async fn open_clients(&self, plan: &RunPlan, topic: &ScratchTopic) -> Result<Clients, Failure> {
        topic.await_leaders().await?;

        let open_producer = |index| -> BoxedFuture<'_, _> { Box::pin(plan.open_producer(&topic.name, index)) };
        let producers = join_all((0..plan.load.producers).map(open_producer).collect()).await;
        let producers = producers.into_iter().collect::<Result<_, _>>()?;

        let mut racks = self.consumer_racks.iter().cycle();
        let mut consumers = Vec::new();
        for index in 0..plan.load.consumers {
            let session = session_of(&plan.env, &plan.settings, &format!("consumer-{index}"));
            let rack = racks.next().or(plan.settings.rack.as_ref()).cloned();
            consumers.push(LoadConsumer::open(session, &topic.name, &plan.load, rack).await?);
        }
        Ok(Clients { producers, consumers })
    }
}

impl RunPlan {
    async fn open_producer(&self, topic: &str, index: u16) -> Result<Producer, Error> {
        let session = session_of(&self.env, &self.settings, &format!("producer-{index}"));
        let config = self.load.producer_config();
        match self.transaction_version {
            Some(version) => {
                Producer::open_transactional(session, topic.to_owned(), config, format!("{topic}-{index}"), version)
                    .await
            }
            None => Producer::open(session, topic.to_owned(), config).await,
        }
    }

    fn description(&self, topic: &str) -> String {
        let rate = self.load.rate.map_or("the highest rate".to_owned(), |rate| format!("{rate} records/s"));
        format!(
            "Running {} and {} at {rate} on the new topic {topic}, which has {} with {} each.",
            counted(self.load.producers.into(), "producer"),
            counted(self.load.consumers.into(), "consumer"),
            counted(self.load.partitions as u64, "partition"),
            counted(self.replication_factor as u64, "replica"),
        )
    }
}

/// Creates a session with its own connections and its own client id, as a separate application has.
fn session_of(env: &Env, settings: &ConnectionSettings, role: &str) -> Session {
    let options = ConnectionOptions { client_id: format!("{NAME_PREFIX}{role}"), ..settings.options.clone() };
    Session::new(env.clone(), settings.bootstrap.clone(), options)
}

fn with_needed_acls(failure: Failure) -> Failure {
    if failure.exit != Exit::NotAuthorized {
        return failure;
    }
    failure.remedy(format!(
        "the benchmark needs Create, Write, Read and Delete on the topics with the prefix {NAME_PREFIX}, and for \
         transactions Write on the transactional ids with that prefix"
    ))
}

fn parse_rate(text: &str) -> Result<Rate, String> {
    match text.parse() {
        Ok(rate @ 1..=RATE_MAX) => Ok(Rate(Some(rate))),
        _ if text == "max" => Ok(Rate(None)),
        _ => Err(format!("`{text}` is neither `max` nor a number of records per second from 1 to {RATE_MAX}")),
    }
}

fn time_from(time_min: Duration, text: &str) -> Result<Duration, String> {
    let time = duration(text)?;
    let is_allowed = (time_min..=TIME_MAX).contains(&time) && !text.starts_with('-');
    is_allowed.then_some(time).ok_or_else(|| format!("`{text}` is not a time from {}ms to 30d", time_min.as_millis()))
}
