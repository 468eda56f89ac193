//! The other cluster of a link, as a client sees it. Its address and its credentials are in a file of this broker, so
//! that no request can send the credentials elsewhere.
pub(crate) mod catalog;
mod hidden_names;
mod log_dirs;
pub(crate) mod offsets;
pub(crate) mod reading;
mod schemas;

use std::cmp::Ordering;
use std::sync::Arc;
use std::time::Duration;

use client::{Address, CallError, Client, Cluster, ConnectFailure, ConnectionOptions, Topics};
use env::sync::Mutex;
use env::{Env, Instant};
use metadata::Image;
use private_api::links::{SourceReading, SourceRole, check_link_name};
use protocol::{ErrorCode, Uuid};
use record::TopicId;

use crate::context::Context;

/// How often the file is read again while the link is in use.
const REREAD_INTERVAL: Duration = Duration::from_secs(5);
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

pub(crate) struct Source {
    pub context: Arc<Context>,
    /// The name of the link.
    pub name: String,
    opened: Mutex<Option<Opened>>,
}

#[derive(Clone)]
struct Opened {
    client: Client,
    files: Arc<ClientFiles>,
    read_at: Instant,
}

#[derive(Eq, PartialEq)]
struct ClientFiles {
    properties: Vec<u8>,
    /// The key stores and certificates that the properties name.
    tls_files: Vec<Option<Vec<u8>>>,
}

impl Source {
    pub fn new(context: Arc<Context>, name: &str) -> Source {
        Source { context, name: name.to_owned(), opened: Mutex::default() }
    }

    /// Reads the source's metadata. With `cluster_id` it fails if another cluster responds.
    pub async fn metadata(
        &self,
        topics: Topics<'_>,
        cluster_id: Option<&str>,
    ) -> Result<(Client, Arc<Cluster>), String> {
        let client = self.client().await?;
        let cluster = client.metadata(topics).await.map_err(|error| self.describe(&error))?;
        cluster_id.map_or(Ok(()), |expected| self.check_id(cluster.id.as_deref(), expected))?;

        // A broker with ZooKeeper that has not heard from its controller says that no broker and no topic exists.
        if cluster.brokers.is_empty() {
            *self.opened.lock() = None;
            return Err("one of its brokers has not loaded its metadata yet".to_owned());
        }
        Ok((client, cluster))
    }

    /// Whether the source responds, and says that it has no such topic.
    pub async fn lacks_topic(&self, name: &str) -> bool {
        let metadata = self.metadata(Topics::Named { names: &[name.to_owned()], create: false }, None).await;
        metadata.is_ok_and(|(_, cluster)| {
            cluster.topic(name).is_some_and(|it| it.error == ErrorCode::UnknownTopicOrPartition)
        })
    }

    pub fn check_id(&self, found: Option<&str>, expected: &str) -> Result<(), String> {
        if found == Some(expected) {
            return Ok(());
        }

        // The client prefers the brokers that it knows to its bootstrap servers.
        *self.opened.lock() = None;
        Err(format!(
            "the cluster {:.64} responds in place of the source {expected}; correct bootstrap.servers in {}.properties, \
             or keep the mirrors with `ottla link failover {1}`",
            found.unwrap_or("without an id"),
            self.name
        ))
    }

    pub fn describe(&self, error: &CallError) -> String {
        let (name, node) = (&self.name, self.context.broker.node_id);
        match error {
            CallError::Connect { kind: ConnectFailure::Authentication | ConnectFailure::Handshake, .. } => {
                // A password or a keytab that the file names may be replaced while the file stays the same.
                *self.opened.lock() = None;
                format!("{error}; correct the security settings in {name}.properties of broker {node}")
            }
            CallError::Connect { .. } => {
                format!("{error}; check the network, and bootstrap.servers in {name}.properties of broker {node}")
            }
            CallError::Unsupported { .. } => format!("{error}; a source must run Kafka 2.4 or later"),
            _ => error.to_string(),
        }
    }

    pub async fn client(&self) -> Result<Client, String> {
        let now = self.context.now();
        let known = self.opened.lock().clone();
        if let Some(known) = known.as_ref().filter(|known| now.since(known.read_at) < REREAD_INTERVAL) {
            return Ok(known.client.clone());
        }

        check_link_name(&self.name)?;
        let (env, node) = (self.context.broker.env.clone(), self.context.broker.node_id);
        let directory = self.context.config.directory.as_ref();
        let directory = directory.ok_or_else(|| format!("broker {node} has no ottla.link.config.dir; set it there"))?;
        let path = directory.join(format!("{}.properties", self.name));
        let client_id = format!("ottla-link-{}", self.name);

        let job = move || open(&env, &path, client_id, known, now);
        let opened = env::run_blocking(&*self.context.broker.env.spawn, "link-config", job).await?;
        let opened = opened.map_err(|error| format!("broker {node} cannot use {error}"))?;
        *self.opened.lock() = Some(opened.clone());
        Ok(opened.client)
    }
}

/// Keeps the known client unless one of its files has changed (blocking).
fn open(
    env: &Env,
    path: &std::path::Path,
    client_id: String,
    known: Option<Opened>,
    read_at: Instant,
) -> Result<Opened, String> {
    let in_file = |what: String| format!("{}: {what}", path.display());
    let host = config_keys::providers::Host::new(Some(&*env.disk), &[]);
    let properties = host.read(path).map_err(|error| in_file(error.to_string()))?;
    let variables = env::process::variables();
    let tls_files = client_config::read_tls_files(env, &properties, &variables);

    let files = Arc::new(ClientFiles { properties, tls_files });
    if let Some(known) = known.filter(|known| known.files == files) {
        return Ok(Opened { read_at, ..known });
    }

    let config = client_config::read_file(env, path, &variables, &mut Vec::new())?;
    let servers = config.bootstrap?.ok_or_else(|| in_file("it has no bootstrap.servers".to_owned()))?;
    let bootstrap = Address::parse_list(&servers).map_err(|bad| in_file(bad.to_string()))?;

    let options = ConnectionOptions { client_id, request_timeout: REQUEST_TIMEOUT, ..ConnectionOptions::default() };
    Ok(Opened { client: Client::new(config.security.secure(env), bootstrap, options), files, read_at })
}

/// A topic id in its text form. Kafka before 2.8 has none.
pub(crate) fn id_text(id: Uuid) -> Option<String> {
    (id != Uuid::default()).then(|| TopicId(id.0).to_string())
}

/// Whether the source has deleted the mirrored topic, and created another of its name.
pub(crate) fn is_replaced(mirrored: Option<&String>, found: Option<&String>) -> bool {
    mirrored.zip(found).is_some_and(|(mirrored, found)| mirrored != found)
}

/// Whether this cluster's promotion is later (`Greater`) or earlier than the other's, if the topics that both have promoted
/// agree on that. A cluster that returns after a failover still has its own, earlier one.
pub(crate) fn promotion_order(image: &Image, reading: &SourceReading) -> Option<Ordering> {
    // A mirror has a promotion during a drill, which is undone.
    let promoted = reading.topics.iter().filter(|(_, found)| found.role != SourceRole::Mirror);
    let mut orders = promoted.filter_map(|(name, found)| {
        let (other, own) = (found.promotion?, image.linked_topic_by_name(name)?.1.promotion?);
        Some(own.epoch.cmp(&other.epoch))
    });
    let first = orders.next()?;
    orders.all(|order| order == first).then_some(first)
}
