//! Responds to the queries about tables, whose ACLs the caller has checked. The futures are boxed, so that the handlers
//! do not compile them again.
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use env::BoxFuture;
use env::collections::ColdSort;
use metadata::Image;
use metadata::configs::TableMode;
use private_api::Int64;
use private_api::health::Notice;
use private_api::tables::{
    CatalogTable, DescribeTables, FlushTable, Flushed, TABLES_MAX, TableContents, TablePage, TableStatus, WriterStatus,
};
use record::TopicId;

use super::contents::abridged;
use super::report::Progress;
use super::schedule::{Assignment, mode_of, writer_count};
use super::{Tables, tables_of};
use crate::warehouse::marker_key;

const FLUSH_WAIT: Duration = Duration::from_secs(2);
const FLUSH_CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// How many tables without a topic are loaded for one page of the catalog.
const LOADS_PER_PAGE_MAX: usize = 16;
const NOTICES_MAX: usize = 3;
/// The topic of a table that names none. Only an ACL for all topics matches it.
const ANY_TOPIC: &str = "*";

/// Tables, each with the topic whose readers may see it, and the `after` of the next page.
type CatalogListing = (Vec<(String, String)>, Option<String>);

impl Tables {
    pub fn describe(&self, image: &Image, query: &DescribeTables, is_visible: &dyn Fn(&str) -> bool) -> TablePage {
        let is_wanted = |topic: &str| {
            query.topic.as_deref().is_none_or(|it| it == topic) && query.after.as_deref().is_none_or(|it| it < topic)
        };
        let (mut page, mut writers_left) = (TablePage::default(), 4 * TABLES_MAX);
        for (topic, name, config) in tables_of(image).filter(|(it, ..)| is_wanted(&it.name) && is_visible(&it.name)) {
            if page.tables.len() == TABLES_MAX || writers_left == 0 {
                page.next = page.tables.last().map(|table| table.topic.clone());
                break;
            }
            let mut table = TableStatus {
                topic: topic.name.to_string(),
                name,
                mode: if config.mode == TableMode::Raw { "raw" } else { "schema" }.to_owned(),
                commit_ms: Int64(config.commit_ms),
                catalog_url: self.catalog_url.clone(),
                writer_count: writer_count(&config, topic.partitions.len()) as u32,
                ..TableStatus::default()
            };
            for (assignment, progress) in self.writers_of(&topic.name, topic.id, &table.name) {
                let writers = vec![self.status_of(&assignment, &progress)];
                let is_list = query.topic.is_none();
                let shown = |contents: &TableContents| if is_list { abridged(contents) } else { contents.clone() };
                let contents = progress.report.lock().contents.as_ref().map(shown);
                table.merge(TableStatus { writers, contents, ..TableStatus::default() });
            }
            writers_left = writers_left.saturating_sub(table.writers.len());
            page.tables.push(table);
        }
        page
    }

    /// The status of each writer on this broker with its topic, for the metrics.
    pub fn writers(&self) -> Vec<(Arc<str>, WriterStatus)> {
        let state = self.state.lock();
        state
            .writers
            .values()
            .map(|it| (it.assignment.topic.clone(), self.status_of(&it.assignment, &it.progress)))
            .collect()
    }

    /// The notices that make the cluster unhealthy, the worst first.
    pub fn problems(&self) -> Vec<Notice> {
        let (state, now) = (self.state.lock(), self.now());
        let problems =
            state.writers.values().flat_map(|it| it.progress.report.lock().problems(&it.assignment.table, now));
        let mut problems: Vec<Notice> = problems.collect();
        problems.dedup();
        problems.cold_sort_by_key(|notice| notice.code);

        if problems.len() > NOTICES_MAX {
            let rest = problems.split_off(NOTICES_MAX - 1);
            let text = format!("{} more writers of tables have a problem; `ottla table list` shows them", rest.len());
            problems.push(Notice::new(rest[0].code, text));
        }
        problems
    }

    pub fn flush(self: &Arc<Self>, query: FlushTable) -> BoxFuture<Flushed> {
        let (tables, deadline, mut writers) = (self.clone(), self.now() + FLUSH_WAIT, Vec::new());
        for (assignment, progress) in self.writers_of(&query.topic, TopicId(query.topic_id), &query.table) {
            let mut report = progress.report.lock();
            for partition in assignment.partitions() {
                let wanted = report.flush_ends.entry(partition).or_default();
                *wanted = query.ends.get(partition as usize).copied().unwrap_or(0).max(*wanted);
            }
            let load_count = report.load_count;
            drop(report);
            progress.wake.notify_one();
            writers.push((assignment, progress, load_count));
        }
        Box::pin(async move {
            loop {
                let mut flushed = Flushed::default();
                for (assignment, progress, load_count) in &writers {
                    let (done, missing): (Vec<i32>, Vec<i32>) = {
                        let report = progress.report.lock();
                        // Positions count only once the writer has seen that the table is still in order, and then that
                        // the logs still have the records below them.
                        let (loads, positions) = &report.checked_positions;
                        let positions = (loads > load_count).then_some(positions);
                        let end = |partition: &i32| query.ends.get(*partition as usize).unwrap_or(&0);
                        assignment.partitions().partition(|it| positions.and_then(|all| all.get(it)) >= Some(end(it)))
                    };
                    flushed.partitions.extend(done);
                    let unfinished = (!missing.is_empty()).then(|| tables.status_of(assignment, progress));
                    flushed.unfinished = flushed.unfinished.into_iter().chain(unfinished).max_by_key(|it| it.state);
                }
                if flushed.unfinished.is_none() || tables.now() >= deadline {
                    flushed.partitions.sort_unstable();
                    return flushed;
                }
                tables.warehouse.env().clock.sleep_until(tables.now() + FLUSH_CHECK_INTERVAL).await;
            }
        })
    }

    /// `ottla table reset --continue`. A table without positions of this topic gets its records from the log start on.
    pub fn reset(&self, image: &Image, topic: &str) -> BoxFuture<Result<String, String>> {
        let found = tables_of(image).find(|(it, ..)| *it.name == *topic);
        let writers = found.as_ref().map(|(it, name, _)| self.writers_of(topic, it.id, name)).unwrap_or_default();
        let found = found.map(|(it, name, config)| (self.table(&name, topic, it.id), name, mode_of(&config)));
        let found = found.ok_or_else(|| format!("the topic '{topic}' has no table"));
        let permit = self.warehouse.permit.clone();
        Box::pin(async move {
            let (mut table, name, mode) = found?;
            permit.generation()?;
            let state = Box::pin(table.reset_continue(mode, BTreeMap::new())).await.map_err(|it| it.to_string())?;
            writers.iter().for_each(|(_, progress)| progress.wake.notify_one());
            let from = if state.positions.partitions.is_empty() { "the start of the log" } else { "its positions" };
            Ok(format!("The table {name} has {} rows, and continues from {from}.", state.description.rows))
        })
    }

    /// The cursor counts the names that were passed, since the last of them may be one that the caller may not see. A name
    /// stays listed after its table is dropped, so a change between two pages can repeat a name, but not skip one.
    pub fn catalog_page(self: &Arc<Self>, after: Option<String>) -> BoxFuture<Result<CatalogListing, String>> {
        let tables = self.clone();
        Box::pin(async move {
            let passed = after.map_or(Ok(0), |after| after.parse::<usize>());
            let passed = passed.map_err(|_| "`after` must be the `next` of the previous page".to_owned())?;
            let stored = match tables.catalog.is_embedded() {
                true => tables.warehouse.tables().await.map_err(|it| tables.withhold(&it))?,
                false => BTreeMap::new(),
            };
            let image = tables.state.lock().image.clone();
            let topics = BTreeMap::from_iter(tables_of(&image).map(|(topic, table, _)| (table, topic)));
            let (mut listed, mut loads) = (Vec::new(), 0);
            for (index, (name, keys)) in stored.into_iter().enumerate().skip(passed) {
                // A topic that has only taken the name of another's table has no marker there.
                match topics.get(&name).filter(|topic| keys.contains(&marker_key(&name, topic.id))) {
                    Some(topic) => listed.push((name.clone(), topic.name.to_string())),
                    None => {
                        listed.extend(tables.load(name.clone()).await?.map(|(_, topic)| (name.clone(), topic)));
                        loads += 1;
                    }
                }
                if listed.len() == TABLES_MAX || loads == LOADS_PER_PAGE_MAX {
                    return Ok((listed, Some((index + 1).to_string())));
                }
            }
            Ok((listed, None))
        })
    }

    /// Loads a table of the embedded catalog, with the name of the topic whose records it has.
    pub fn load(self: &Arc<Self>, name: String) -> BoxFuture<Result<Option<(CatalogTable, String)>, String>> {
        let tables = self.clone();
        Box::pin(async move {
            if !tables.catalog.is_embedded() {
                return Ok(None);
            }
            let Some(table) = tables.catalog.load(&name).await.map_err(|it| tables.withhold(&it))? else {
                return Ok(None);
            };
            let id = table.metadata.positions().map(|positions| positions.topic_id);
            let image = tables.state.lock().image.clone();
            let topic = match (id, id.and_then(|id| image.topics.by_id(id))) {
                (_, Some(topic)) => Some(topic.name.to_string()),
                (Some(id), None) => {
                    let marker =
                        tables.warehouse.object(&marker_key(&name, id)).await.map_err(|it| tables.withhold(&it))?;
                    marker.map(|marker| String::from_utf8_lossy(&marker.bytes).into_owned())
                }
                (None, None) => None,
            };
            let loaded = CatalogTable {
                metadata: table.metadata.json().to_string(),
                metadata_location: table.metadata_location,
            };
            Ok(Some((loaded, topic.unwrap_or_else(|| ANY_TOPIC.to_owned()))))
        })
    }

    /// Writers are replaced some time after the metadata has changed, so the topic's name does not identify them.
    fn writers_of(&self, topic: &str, topic_id: TopicId, table: &str) -> Vec<(Assignment, Arc<Progress>)> {
        let (state, topic) = (self.state.lock(), Arc::<str>::from(topic));
        let own = state.writers.range((topic.clone(), 0)..=(topic, i32::MAX));
        let own = own.filter(|(_, it)| it.assignment.topic_id == topic_id && it.assignment.table == table);
        own.map(|(_, running)| (running.assignment.clone(), running.progress.clone())).collect()
    }

    /// An error of the store may quote a table, and only a table that was loaded says who may see it.
    fn withhold(&self, error: &dyn std::fmt::Display) -> String {
        tracing::warn!("the catalog cannot be read for a client. {error}");
        format!("the catalog cannot be read from the object store; the log of broker {} has the cause", self.node_id)
    }

    fn status_of(&self, assignment: &Assignment, progress: &Progress) -> WriterStatus {
        progress.report.lock().status(assignment.index, self.node_id, self.warehouse.env().clock.wall_ms())
    }
}
