//! A producer and a consumer of Avro records through the REST proxy of random nodes. An offset must always have the
//! same record, and the registry's listener on any node must know the schema of an acknowledged one.
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use env::sim::SeededRng;
use env::sync::Mutex;
use serde_json::{Value, json};
use sim::clients::shared_client_state::{ClientContext, Phase};

use super::{HttpClient, Ports, addresses, require};

/// This topic has one partition, and a table that decodes its records.
pub const PROXY_TOPIC: &str = "visits";
const SCHEMA: &str = r#"{"type":"record","name":"Visit","fields":[{"name":"id","type":"long"}]}"#;
const POLLS_PER_INSTANCE: usize = 20;

pub struct ProxyClients {
    http: HttpClient,
    ports: Ports,
    shared: ClientContext,
    interval: Duration,
    /// The id of each record that was acknowledged or consumed, by its offset.
    pub ids: Mutex<BTreeMap<i64, i64>>,
    pub produced: AtomicU64,
    pub consumed: AtomicU64,
}

impl ProxyClients {
    pub fn start(
        http: HttpClient,
        ports: Ports,
        shared: &ClientContext,
        interval: Duration,
        chance: &mut SeededRng,
    ) -> Arc<Self> {
        let clients = Arc::new(Self {
            http,
            ports,
            shared: shared.clone(),
            interval,
            ids: Mutex::default(),
            produced: AtomicU64::new(0),
            consumed: AtomicU64::new(0),
        });
        shared.env.spawn.task("proxy producer", Box::pin(clients.clone().keep_producing(chance.fork())));
        shared.env.spawn.task("proxy consumer", Box::pin(clients.clone().keep_consuming(chance.fork())));
        clients
    }

    async fn keep_producing(self: Arc<Self>, mut chance: SeededRng) {
        self.shared.client_began();
        while self.shared.phase() == Phase::Load {
            if let Err(problem) = self.produce(&mut chance).await {
                println!("{problem}");
            }
            tokio::time::sleep(self.interval).await;
        }
        self.shared.client_ended();
    }

    async fn produce(&self, chance: &mut SeededRng) -> Result<(), String> {
        let id = self.shared.next_mark() as i64;
        let proxy = *chance.pick(&addresses(self.ports.proxy));
        let body = json!({ "value_schema": SCHEMA, "records": [{ "value": { "id": id } }] });
        let response = self.http.call(proxy, &format!("POST /topics/{PROXY_TOPIC}"), body).await?;
        require(response["offsets"][0]["error_code"].is_null(), response.to_string())?;
        self.note(number(&response["offsets"][0]["offset"]), id);

        let registry = *chance.pick(&addresses(self.ports.registry));
        let request = format!("GET /schemas/ids/{}", number(&response["value_schema_id"]));
        let served = self.http.call(registry, &request, Value::Null).await;
        let served = served.inspect_err(|problem| assert!(!problem.contains(r#""error_code":404"#), "{problem}"))?;
        assert_eq!(served["schema"], SCHEMA);
        self.produced.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    async fn keep_consuming(self: Arc<Self>, mut chance: SeededRng) {
        self.shared.client_began();
        while self.shared.phase() == Phase::Load {
            // Each instance has a new group, since one on a killed node keeps its partition for a session.
            let group = format!("/consumers/visitors-{}", self.shared.next_mark());
            let proxy = *chance.pick(&addresses(self.ports.proxy));
            let consumed = self.consume(proxy, &group).await;
            let deleted = self.http.call(proxy, &format!("DELETE {group}/instances/one"), Value::Null).await;
            if let Err(problem) = consumed.and(deleted) {
                println!("{problem}");
            }
            tokio::time::sleep(self.interval).await;
        }
        self.shared.client_ended();
    }

    async fn consume(&self, proxy: SocketAddr, group: &str) -> Result<(), String> {
        let settings = json!({ "name": "one", "format": "avro", "auto.offset.reset": "earliest" });
        self.http.call(proxy, &format!("POST {group}"), settings).await?;
        let subscription = json!({ "topics": [PROXY_TOPIC] });
        self.http.call(proxy, &format!("POST {group}/instances/one/subscription"), subscription).await?;

        let mut next = 0;
        for _ in (0..POLLS_PER_INSTANCE).take_while(|_| self.shared.phase() == Phase::Load) {
            let records = self.http.call(proxy, &format!("GET {group}/instances/one/records"), Value::Null).await?;
            for record in records.as_array().expect("a list of records") {
                // After a rebalance the instance goes back to the committed offset.
                let offset = number(&record["offset"]);
                assert!(offset <= next, "the REST proxy has skipped the offsets {next}..{offset}");
                next = next.max(offset + 1);
                self.note(offset, number(&record["value"]["id"]));
                self.consumed.fetch_add(1, Ordering::Relaxed);
            }
            tokio::time::sleep(self.interval).await;
        }
        Ok(())
    }

    fn note(&self, offset: i64, id: i64) {
        let known = *self.ids.lock().entry(offset).or_insert(id);
        assert_eq!(known, id, "offset {offset} of {PROXY_TOPIC} has had two records");
    }
}

fn number(value: &Value) -> i64 {
    value.as_i64().unwrap_or_else(|| panic!("the REST proxy responds with {value} instead of a number"))
}
