//! One client of the schema registry: its requests, and what their responses mean for the history.
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::Range;
use std::time::Duration;

use env::sim::SeededRng;
use private_api::registry::CallRegistry;
use protocol::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use protocol::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use protocol::{Records, Request};
use record::Batches;
use registry::TOPIC;
use serde_json::{Value, json};

use super::RegistryClients;
use super::history::{Entry, Found, READS, ROUNDS, Read, context_of};
use crate::clients::connection::BrokerConnection;
use crate::operator::MARK_PREFIX;

/// The two contexts have no name in common, since a read that misses in one would try the other.
const SUBJECTS: [&str; 5] = ["orders", "users", DRAFTS, ":.test:items", ":.test:notes"];
/// The only subject that is ever deleted as a whole.
const DRAFTS: &str = "drafts";

pub struct Caller {
    clients: RegistryClients,
    chance: SeededRng,
    connections: BTreeMap<SocketAddr, BrokerConnection>,
}

/// A response that is no failure of the registry. It has no body if its status is 404.
struct Response {
    body: Option<Value>,
    during: Range<u64>,
}

/// The simulated disks track this mark like that of a record.
fn mark(schema: u64) -> String {
    format!("{}S{schema:07}", MARK_PREFIX.escape_ascii())
}

/// The number by which a simulated disk knows a schema.
pub fn mark_on_disk(schema: u64) -> u64 {
    u64::from_be_bytes(mark(schema).as_bytes()[MARK_PREFIX.len()..].try_into().expect("eight characters"))
}

/// All these schemas are compatible with each other, and are written as the registry prints them.
fn text(schema: u64) -> String {
    format!(r#"{{"type":"record","name":"Item","doc":"{}","fields":[]}}"#, mark(schema))
}

fn schema_in(body: &Value) -> u64 {
    let served = body["schema"].as_str().unwrap_or_default();
    let schema = served.split_once("-S").and_then(|(_, rest)| rest.get(..7)?.parse().ok());
    schema.filter(|schema| text(*schema) == served).unwrap_or_else(|| panic!("nobody has registered {body}"))
}

fn number(value: &Value) -> i64 {
    value.as_i64().unwrap_or_else(|| panic!("the registry responds with {value} instead of a number"))
}

fn entry_in(body: &Value, subject: &'static str, during: &Range<u64>) -> Entry {
    let (version, id) = (number(&body["version"]), number(&body["id"]));
    Entry { subject, version, id, schema: schema_in(body), during: during.clone(), is_first: false }
}

impl Caller {
    pub fn new(clients: &RegistryClients, chance: SeededRng) -> Self {
        Self { clients: clients.clone(), chance, connections: BTreeMap::new() }
    }

    fn any_broker(&mut self) -> Result<SocketAddr, String> {
        let brokers = (self.clients.brokers)();
        if brokers.is_empty() { Err("no broker runs".to_owned()) } else { Ok(*self.chance.pick(&brokers)) }
    }

    async fn send<R: Request>(&mut self, broker: SocketAddr, request: &R, version: i16) -> Result<R::Response, String> {
        let failed = |error| format!("{broker}: {error}");
        let mut connection = match self.connections.remove(&broker) {
            Some(connection) => connection,
            None => BrokerConnection::connect(&self.clients.env, broker).await.map_err(failed)?,
        };
        let response = connection.call(request, version).await.map_err(failed)?;
        self.connections.insert(broker, connection);
        Ok(response)
    }

    /// After an error, a write may or may not take effect, at any later time.
    async fn call(
        &mut self,
        broker: SocketAddr,
        method: &str,
        target: String,
        body: Value,
    ) -> Result<Response, String> {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let query = CallRegistry { method: method.to_owned(), target, body };
        let (request, sent) = (client::inspect::request(&query).expect("a valid query"), self.clients.tick());
        let response = self.send(broker, &request, 0).await.and_then(|response| {
            client::inspect::result::<CallRegistry>(-1, response).map_err(|error| format!("{broker}: {error}"))
        });
        let during = sent..self.clients.tick();
        tracing::debug!(%broker, ?during, ?query, ?response, "a call of the registry has ended");
        let response = response.inspect_err(|_| self.clients.history().count("calls without a response"))?;
        match response.status {
            200 => Ok(Response { body: Some(serde_json::from_str(&response.body).expect("JSON")), during }),
            404 => Ok(Response { body: None, during }),
            500.. => {
                self.clients.history().count("calls with an error 5xxxx");
                Err(format!("{broker}: {}", response.body))
            }
            _ => panic!("{broker} responds to {query:?} with {response:?}"),
        }
    }

    /// Has the first write create the topic, and lets that roll its segments often enough to be compacted.
    pub async fn set_up(&mut self, segment_time: Duration) -> Result<(), String> {
        let broker = self.any_broker()?;
        self.register_new(broker).await?;
        let config = |(name, value): (&str, String)| AlterableConfig {
            name: name.to_owned(),
            value: Some(value),
            ..Default::default()
        };
        let configs =
            [("segment.ms", segment_time.as_millis().to_string()), ("min.cleanable.dirty.ratio", "0.01".to_owned())];
        let resource = AlterConfigsResource {
            resource_type: metadata::Resource::TOPIC_TYPE,
            resource_name: TOPIC.to_owned(),
            configs: configs.map(config).into(),
            ..Default::default()
        };
        let request = IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
        let response = self.send(broker, &request, 1).await?;
        if response.responses[0].error_code == 0 { Ok(()) } else { Err(format!("{response:?}")) }
    }

    /// Registers a schema, reads it and an older one, and sometimes deletes one. The history has all errors that matter.
    pub async fn run_round(&mut self) {
        let Ok(broker) = self.any_broker() else { return };
        let subject = *self.chance.pick(&SUBJECTS);
        let older = self.clients.history().any_entry(&mut self.chance);
        let repeated = older.as_ref().filter(|_| self.chance.happens(0.25)).map(|entry| entry.schema);
        let newest = self.register(broker, subject, repeated).await.ok();
        if newest.is_some() {
            self.clients.history().count(ROUNDS);
        }
        for entry in newest.iter().chain(&newest).chain(&older) {
            self.read(entry).await.ok();
        }
        let doomed = if self.chance.happens(0.5) { newest } else { older };
        if let Some(Entry { subject, version, .. }) = doomed.filter(|_| self.chance.happens(0.25)) {
            let version = (subject != DRAFTS || self.chance.happens(0.7)).then_some(version);
            if self.delete(subject, version, false).await.is_ok() && self.chance.happens(0.6) {
                self.delete(subject, version, true).await.ok();
            }
        }
    }

    pub async fn register_new(&mut self, broker: SocketAddr) -> Result<Entry, String> {
        let subject = *self.chance.pick(&SUBJECTS);
        self.register(broker, subject, None).await
    }

    async fn register(&mut self, broker: SocketAddr, subject: &'static str, old: Option<u64>) -> Result<Entry, String> {
        let schema = old.unwrap_or_else(|| self.clients.history().new_schema());
        let (target, body) = (format!("/subjects/{subject}/versions"), json!({ "schema": text(schema) }));
        let Response { body, during } = self.call(broker, "POST", target, body).await?;
        let body = body.unwrap_or_else(|| panic!("{broker} responds to a registration with 404"));
        let entry = Entry { schema, is_first: old.is_none(), ..entry_in(&body, subject, &during) };
        let mut history = self.clients.history();
        history.count(if old.is_some() { "schemas registered again" } else { "new schemas registered" });
        history.add_entry(entry.clone());
        Ok(entry)
    }

    pub async fn register_and_delete(&mut self) -> Result<(), String> {
        let broker = self.any_broker()?;
        let Entry { subject, version, .. } = self.register_new(broker).await?;
        self.delete(subject, Some(version), false).await?;
        self.delete(subject, Some(version), true).await
    }

    pub async fn set_compatibility(&mut self, level: &str) -> Result<(), String> {
        let broker = self.any_broker()?;
        self.call(broker, "PUT", "/config".to_owned(), json!({ "compatibility": level })).await.map(drop)
    }

    async fn delete(&mut self, subject: &'static str, version: Option<i64>, is_permanent: bool) -> Result<(), String> {
        let broker = self.any_broker()?;
        let path = version.map(|version| format!("/versions/{version}")).unwrap_or_default();
        let deletion = self.clients.history().begin_deletion(subject, version);
        let target = format!("/subjects/{subject}{path}?permanent={is_permanent}");
        let response = self.call(broker, "DELETE", target, Value::Null).await?;
        let mut history = self.clients.history();
        history.end_deletion(deletion);
        history.count(match (response.body, version, is_permanent) {
            (None, ..) => "deletions that found nothing",
            (_, None, _) => "subjects deleted",
            (_, _, false) => "versions soft-deleted",
            (_, _, true) => "versions deleted permanently",
        });
        Ok(())
    }

    /// Reads the entry's id, or the latest version or all versions of its subject.
    async fn read(&mut self, entry: &Entry) -> Result<(), String> {
        let (broker, kind, Entry { subject, id, .. }) = (self.any_broker()?, self.chance.index(3), entry.clone());
        let target = match kind {
            0 => format!("/schemas/ids/{id}?subject={}", context_of(subject)),
            1 => format!("/subjects/{subject}/versions/latest"),
            _ => format!("/subjects/{subject}/versions"),
        };
        let Response { body, during } = self.call(broker, "GET", target, Value::Null).await?;
        let mut history = self.clients.history();
        history.count(READS);
        let found = match (kind, body) {
            (0, Some(body)) => {
                history.add_id(subject, id, schema_in(&body));
                return Ok(());
            }
            (0, None) => Found::NoId(id),
            (_, None) => Found::Versions(Vec::new()),
            (1, Some(body)) => {
                history.add_entry(entry_in(&body, subject, &during));
                Found::Latest(number(&body["version"]))
            }
            (_, Some(body)) => Found::Versions(body.as_array().expect("a list").iter().map(number).collect()),
        };
        history.reads.push(Read { broker, subject, found, during });
        Ok(())
    }

    /// Lists all versions on every broker, the soft-deleted ones too.
    pub async fn compare_brokers(&mut self) -> Result<(), String> {
        for subject in SUBJECTS {
            let mut first = None;
            for broker in (self.clients.brokers)() {
                let target = format!("/schemas?deleted=true&subjectPrefix={subject}");
                let Response { body, during } = self.call(broker, "GET", target, Value::Null).await?;
                let Some(Value::Array(mut bodies)) = body else { panic!("{broker} lists no schemas: {body:?}") };
                // The prefix also matches the subject of a table's topic, which these clients do not write.
                bodies.retain(|body| body["subject"] != format!("{subject}-value"));
                let all: Vec<(Entry, bool)> =
                    bodies.iter().map(|body| (entry_in(body, subject, &during), body["deleted"] == true)).collect();
                let listed: Vec<_> = all.iter().map(|(it, deleted)| (it.version, it.id, it.schema, *deleted)).collect();
                match &first {
                    Some((_, expected)) if *expected == listed => continue,
                    Some((other, expected)) => {
                        return Err(format!("{subject} has {expected:?} on {other}, and {listed:?} on {broker}"));
                    }
                    None => first = Some((broker, listed)),
                }
                let live: Vec<Entry> = all.into_iter().filter(|(_, deleted)| !deleted).map(|it| it.0).collect();
                let found = Found::Versions(live.iter().map(|entry| entry.version).collect());
                let mut history = self.clients.history();
                history.reads.push(Read { broker, subject, found, during });
                live.into_iter().for_each(|entry| history.add_entry(entry));
            }
        }
        Ok(())
    }

    /// Counts whether the leader's log has fewer records than offsets. The other brokers refuse the Fetch.
    pub async fn count_compaction(&mut self) {
        let partitions = vec![FetchPartition { partition_max_bytes: 1 << 20, ..Default::default() }];
        let topics = vec![FetchTopic { topic: TOPIC.to_owned(), partitions, ..Default::default() }];
        let request = FetchRequest { max_wait_ms: 0, topics, ..Default::default() };
        for broker in (self.clients.brokers)() {
            let Ok(response) = self.send(broker, &request, 12).await else { continue };
            let Some(Records::InMemory(bytes)) = &response.responses[0].partitions[0].records else { continue };
            let (mut records, mut end) = (0, 0);
            for batch in Batches::new(bytes).map_while(Result::ok) {
                (records, end) = (records + i64::from(batch.record_count()), batch.next_offset().value());
            }
            if records < end {
                return self.clients.history().count("checks of a compacted topic");
            }
        }
    }
}
