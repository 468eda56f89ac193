//! The writers of a broker. Writer `i` of a table runs on the leader of partition `i`, and nothing else coordinates
//! them: a commit of the table is the only fence. Without tables there is one sleeping task, and no thread.
mod contents;
mod encoder;
mod holes;
mod host;
mod new_copies;
mod open_files;
mod position_check;
mod queries;
mod reading;
mod report;
mod schedule;
mod schema_resolver;
#[cfg(test)]
mod tests;
mod uploads;
mod worker;
mod writer;

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use env::Instant;
use env::sync::Mutex;
use metadata::configs::{Layers, TableConfig};
use metadata::{Image, Resource, Topic, Update};
use record::{BrokerId, TopicId};
use tokio::sync::{Notify, Semaphore, oneshot};

pub use self::host::{Chunk, FoundSchema, Host};
use self::report::Progress;
pub use self::report::TableCounters;
use self::schedule::{Assignment, assignments};
use self::worker::TableWorker;
use self::writer::Writer;
use crate::catalog::{Catalog, EmbeddedCatalog, RestCatalog, RestSettings};
use crate::table::Table;
use crate::warehouse::Warehouse;

/// A burst of metadata changes is applied at this interval.
const UPDATE_INTERVAL: Duration = Duration::from_millis(100);

pub struct Tables {
    node_id: BrokerId,
    warehouse: Warehouse,
    catalog: Arc<dyn Catalog>,
    catalog_url: Option<String>,
    counters: TableCounters,
    /// At most two files are encoded at a time, or one while others are uploaded. A finished file keeps only its own size.
    memory_mib: Semaphore,
    upkeep: Semaphore,
    state: Mutex<State>,
    changed: Notify,
}

#[derive(Default)]
struct State {
    image: Arc<Image>,
    has_tables: bool,
    is_stopped: bool,
    /// The writers by their topic and their index.
    writers: BTreeMap<(Arc<str>, i32), Running>,
    worker: Weak<TableWorker>,
}

struct Running {
    assignment: Assignment,
    progress: Arc<Progress>,
    /// Dropping this ends the writer's task.
    _stop: oneshot::Sender<()>,
}

impl Tables {
    /// Without `external`, the brokers keep the catalog themselves. It sends no request.
    pub fn new(node_id: BrokerId, warehouse: Warehouse, external: Option<RestSettings>) -> Arc<Tables> {
        let catalog_url = external.as_ref().map(|settings| settings.url.clone());
        let catalog: Arc<dyn Catalog> = match external {
            Some(settings) => Arc::new(RestCatalog::new(warehouse.clone(), settings)),
            None => Arc::new(EmbeddedCatalog::new(warehouse.clone())),
        };
        let (memory_mib, upkeep) = (Semaphore::new(3 * (warehouse.file_bytes_max >> 20)), Semaphore::new(1));
        let (counters, state, changed) = Default::default();
        Arc::new(Tables { node_id, warehouse, catalog, catalog_url, counters, memory_mib, upkeep, state, changed })
    }

    pub fn start(self: &Arc<Self>, host: Arc<dyn Host>) {
        self.warehouse.env().spawn.task("tables", Box::pin(self.clone().supervise(host)));
    }

    pub fn apply(&self, Update { image, delta }: &Update) {
        if !self.catalog.is_embedded() {
            let has_older_brokers = !image.nodes_without_validation_and_partitioning([]).is_empty();
            self.warehouse.has_older_brokers.store(has_older_brokers, Ordering::Relaxed);
        }

        let mut state = self.state.lock();
        state.image = image.clone();
        let has_topic_changes = !delta.partitions.is_empty() || !delta.topics_deleted.is_empty();
        if !delta.configs.is_empty() || !delta.topics_created.is_empty() || state.has_tables && has_topic_changes {
            self.changed.notify_one();
        }
    }

    /// A commit under way is abandoned. The next writer finds out from the table whether it has landed.
    pub fn stop(&self) {
        let mut state = self.state.lock();
        state.is_stopped = true;
        state.writers.clear();
        self.changed.notify_one();
    }

    pub fn counters(&self) -> &TableCounters {
        &self.counters
    }

    /// The tables' store, for its counters and its problem.
    pub fn bucket(&self) -> &tier::Bucket {
        &self.warehouse.bucket
    }

    async fn supervise(self: Arc<Self>, host: Arc<dyn Host>) {
        let clock = &*self.warehouse.env().clock;
        loop {
            let image = {
                let mut state = self.state.lock();
                // A change from now on may concern a table that this image is the first to have.
                state.has_tables = true;
                state.image.clone()
            };
            let (mut has_tables, mut wanted) = (false, Vec::new());
            for (topic, table, config) in tables_of(&image) {
                wanted.extend(assignments(topic, &table, config, self.node_id));
                has_tables = true;
            }
            drop(image);
            if !self.run_writers(&host, wanted, has_tables) {
                return;
            }
            clock.sleep_until(self.now() + UPDATE_INTERVAL).await;
            self.changed.notified().await;
        }
    }

    /// Ends the writers that are not wanted, and starts the missing ones. Returns false if the broker has stopped.
    fn run_writers(self: &Arc<Self>, host: &Arc<dyn Host>, wanted: Vec<Assignment>, has_tables: bool) -> bool {
        let (env, mut state) = (self.warehouse.env(), self.state.lock());
        if state.is_stopped {
            return false;
        }
        state.has_tables = has_tables;
        let mut before = std::mem::take(&mut state.writers);
        for assignment in wanted {
            let key = (assignment.topic.clone(), assignment.index);
            let kept = before.remove(&key).filter(|running| running.assignment == assignment);
            let running = kept.unwrap_or_else(|| {
                let worker = state.worker.upgrade().unwrap_or_else(|| Arc::new(TableWorker::start(env)));
                state.worker = Arc::downgrade(&worker);
                let ((_stop, stopped), progress) = (oneshot::channel::<()>(), Arc::<Progress>::default());
                let mut writer = Writer::new(self.clone(), host.clone(), worker, assignment.clone(), progress.clone());
                let task = async move {
                    tokio::select! { biased;
                        _ = stopped => {}
                        () = writer.run() => {}
                    }
                };
                env.spawn.task("table writer", Box::pin(task));
                Running { assignment, progress, _stop }
            });
            state.writers.insert(key, running);
        }
        true
    }

    fn table(&self, name: &str, topic: &str, topic_id: TopicId) -> Table {
        Table::new(self.warehouse.clone(), self.catalog.clone(), name, topic, topic_id)
    }

    fn now(&self) -> Instant {
        self.warehouse.env().clock.now()
    }
}

/// Each topic that has a table, in order, with the table's name.
fn tables_of(image: &Image) -> impl Iterator<Item = (&Arc<Topic>, String, TableConfig)> {
    image.configs.tables().filter_map(|(topic, table)| {
        let layers = Layers { topic: image.configs.of(&Resource::topic(topic)), ..Layers::default() };
        Some((image.topics.by_name(topic)?, table, TableConfig::of(&layers)?))
    })
}
