//! Opens a node's log and metadata directories, by the rules of Kafka's `MetaPropertiesEnsemble` and `KafkaRaftServer`.
//! An unreadable or stuck directory is taken offline, unless it is the last one or holds the metadata log. One that
//! belongs to another node or cluster stops the startup.
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::time::Duration;

use env::disk::Lock;
use env::{Clock, Env};
use legacy_metadata::{Migration, MigrationError};
use node_config::Config;
use protocol::Uuid;
use record::TopicId;
use storage::directory_state::DirectoryState;
use storage::{ConfiguredDir, Identity, LogDir, LogDirs, MetaError, OpenError};

use crate::blocking_disk_tasks::on_worker;
use crate::cluster::bootstrap_metadata::BootstrapMetadata;
use crate::disks::startup_timeout::{DirectoryWork, Outcome, await_all};
use crate::settings::component_settings;
use crate::start_error::StartError;

/// How often a log directory that keeps the node from stopping is named in the log.
const REMIND_EVERY: Duration = Duration::from_secs(15);

pub(crate) struct OpenedLogDirs {
    pub logs: LogDirs,
    /// The lock on the metadata directory, if that is not in `log.dirs`. Log directories hold their own locks.
    _lock: Option<Box<dyn Lock>>,
}

/// The directory of the metadata log, and what was found in it at startup.
pub(crate) struct MetadataDir {
    path: PathBuf,
    /// The cluster's id, from `ottla.cluster.id` or from the directories.
    cluster_id: Option<String>,
    has_lost_its_log: bool,
    /// The ids of the formatted directories.
    directory_ids: Vec<TopicId>,
    /// Whether no node has run in any of the directories yet.
    pub is_new: bool,
    /// Whether this node replaces one of Kafka's.
    pub is_taking_over: bool,
    pub prepared: BootstrapMetadata,
}

impl MetadataDir {
    /// A metadata log that was replaced is renamed to this, with a dot and a number.
    pub const OLD_LOG: &str = "metadata.old";

    /// Whether a replaced metadata log is here, or may be (blocking).
    pub fn has_old_log(&self, disk: &dyn env::Disk) -> bool {
        let entries = disk.read_dir(self.path()).ok();
        let is_old = |name: &str| name.rsplit_once('.').is_some_and(|(front, _)| front == Self::OLD_LOG);
        entries.is_none_or(|entries| entries.iter().any(|entry| is_old(&entry.name)))
    }

    /// Inspects the configured directories without creating any, and migrates a metadata log of the old format 1.
    pub async fn find(env: &Env, config: &Config) -> Result<MetadataDir, StartError> {
        let path = config.metadata_log_dir.as_ref().unwrap_or(&config.log_dirs[0]);
        let (cluster_id, directory_ids) = cluster_of(env, config, path)?;
        let is_formatted = !directory_ids.is_empty();
        let is_there = |path: &Path| env.disk.read_dir(&path.join(quorum::DIRECTORY)).is_ok();
        if let Some(elsewhere) = config.log_dirs.iter().find(|other| *other != path && is_there(other)) {
            return Err(StartError(format!(
                "Found unexpected metadata location in data directory `{}` (the configured metadata directory is {}); name \
                 it first in log.dirs, or in metadata.log.dir",
                elsewhere.join(quorum::DIRECTORY).display(),
                path.display()
            )));
        }
        migrate(env, config, path).await?;
        let has_lost_its_log = is_formatted && !is_there(path);
        let prepared = BootstrapMetadata::read(env, config, path)?;
        let (is_new, is_taking_over) = (!is_formatted, takeover::conversion::is_taking_over(env, config));
        Ok(MetadataDir {
            path: path.clone(),
            cluster_id,
            has_lost_its_log,
            directory_ids,
            is_new,
            is_taking_over,
            prepared,
        })
    }

    /// Locks this directory where it is for no topic logs, and formats it if it is new (blocking).
    pub fn claim_without_logs(&self, env: &Env, identity: &Identity) -> Result<Box<dyn Lock>, StartError> {
        format_if_new(env, self, &self.path, identity, None);
        let (_, lock) = storage::claim_without_logs(env, &self.path, identity).map_err(|error| refused(&error))?;
        keep_kafka_out(env, &self.path);
        Ok(lock)
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn log(&self) -> PathBuf {
        self.path.join(quorum::DIRECTORY)
    }

    pub fn cluster_id(&self) -> Option<&str> {
        self.cluster_id.as_deref()
    }

    /// Whether the directories belong to a cluster already, but there is no metadata log.
    pub fn has_lost_its_log(&self) -> bool {
        self.has_lost_its_log
    }
}

/// Migrates the metadata log in `directory` if it has format 1.
async fn migrate(env: &Env, config: &Config, directory: &Path) -> Result<(), StartError> {
    let migration = Migration {
        env: env.clone(),
        directory: directory.to_owned(),
        others: config.log_dirs.iter().filter(|other| *other != directory).cloned().collect(),
        identity: Identity { cluster_id: config.cluster_id.clone(), node_id: config.node_id },
        is_controller: config.cluster.is_controller,
        min_isr: component_settings::broker_configs(config).value("min.insync.replicas").unwrap_or("1").to_owned(),
    };
    let failed = |error| match error {
        MigrationError::Storage(error) => refused(&error),
        MigrationError::Other(text) => StartError(text),
    };
    if migration.is_needed().map_err(failed)? {
        on_worker(env, "format migration", move || migration.run().map_err(failed)).await?;
    }
    Ok(())
}

/// Reads each log directory on a thread of its own, and returns the configuration without those that are stuck. Only
/// the others may be read by the task that starts the node.
pub async fn without_stuck(env: &Env, config: &Config) -> Box<Config> {
    let mut responsive = Box::new(config.clone());
    // A takeover converts all directories or none.
    if config.log_dirs.len() == 1 || config.is_takeover {
        return responsive;
    }
    let probe = |env: Env, path: PathBuf| async move {
        let disk = env.disk.clone();
        // Errors occur again, and are reported, when the directory is opened.
        let read = move || {
            drop((disk.space(&path), disk.read_dir(&path), DirectoryState::read(&*disk, &path)));
            Ok(())
        };
        drop(on_worker(&env, "probe", read).await);
    };
    let mut probes = Vec::new();
    for path in &config.log_dirs {
        probes.push(DirectoryWork::start(env, path, |env| Box::pin(probe(env, path.clone()))));
    }
    let metadata = config.metadata_log_dir.as_ref().unwrap_or(&config.log_dirs[0]);
    await_all(&*env.clock, &mut probes, metadata, |()| true).await;
    responsive.log_dirs = probes.iter().filter(|it| !it.is_pending()).map(|it| it.path.to_owned()).collect();
    responsive
}

/// The size of the smallest volume that holds, or will hold, a log directory. 0 if no volume reports its size.
pub(crate) fn smallest_volume_bytes(env: &Env, config: &Config) -> u64 {
    let volume = |path: &PathBuf| path.ancestors().find_map(|path| env.disk.space(path).ok());
    let sizes = config.log_dirs.iter().filter_map(volume).map(|space| space.total_bytes);
    sizes.filter(|bytes| *bytes > 0).min().unwrap_or(0)
}

/// Opens the log directories, and formats new ones for this cluster. Those that are not `responsive` stay offline.
pub(crate) async fn open(
    env: &Env,
    config: &Config,
    responsive: &[PathBuf],
    metadata: &MetadataDir,
    cluster_id: &str,
    settings: storage::Settings,
) -> Result<OpenedLogDirs, StartError> {
    let directories = open_without_migration(env, config, responsive, metadata, cluster_id, settings).await?;
    for directory in directories.logs.online() {
        keep_kafka_out(env, directory.path());
        // A directory still has format 1 if it was offline during the migration, or there was no metadata log to migrate.
        if let Err(error) = directory.upgrade_format() {
            tracing::warn!(%error, "the log directory keeps its old format until the next start");
        }
    }
    Ok(directories)
}

async fn open_without_migration(
    env: &Env,
    config: &Config,
    responsive: &[PathBuf],
    metadata: &MetadataDir,
    cluster_id: &str,
    mut settings: storage::Settings,
) -> Result<OpenedLogDirs, StartError> {
    let identity = Identity { cluster_id: Some(cluster_id.to_owned()), node_id: config.node_id };
    let path = &metadata.path;
    let lock = match config.log_dirs.contains(path) {
        false => Some(metadata.claim_without_logs(env, &identity)?),
        true => None,
    };
    settings.memory_bytes_max /= config.log_dirs.len();
    for directory in responsive {
        format_if_new(env, metadata, directory, &identity, Some(&settings));
    }
    let logs = open_all(env, config, responsive, path, &identity, &settings).await?;
    Ok(OpenedLogDirs { logs, _lock: lock })
}

/// Formats `path` if it is new and this node takes over (blocking). Without `settings` it is for no topic logs.
fn format_if_new(
    env: &Env,
    metadata: &MetadataDir,
    path: &Path,
    identity: &Identity,
    settings: Option<&storage::Settings>,
) {
    if !metadata.is_taking_over {
        return;
    }
    // Kafka has one id for a voter and its directory, so the node can be given back as the same voter.
    let log = (path == metadata.path()).then(|| DirectoryState::read(&*env.disk, &metadata.log()).ok()).flatten();
    let voter_id = log.as_ref().and_then(DirectoryState::properties).map(|properties| properties.directory_id);
    // A metadata log that has moved leaves that id with its former directory.
    let voter_id = voter_id.filter(|id| !metadata.directory_ids.contains(id));
    // An error occurs again, and is reported, when the directory is opened.
    let _ = storage::format_for_takeover(env, path, identity, settings, voter_id);
}

/// Makes Kafka refuse a directory that this node has locked (blocking).
fn keep_kafka_out(env: &Env, directory: &Path) {
    if let Err(error) = storage::directory_state::keep_kafka_out(&*env.disk, directory) {
        let directory = directory.display();
        tracing::warn!(%directory, %error, "the file that stops Kafka from starting on this directory cannot be created");
    }
}

/// Refuses to start a single-node cluster that has topic logs but no metadata log. With empty metadata every log would
/// be treated as a stray log, and no other node has a copy of the metadata.
pub(crate) async fn check_without_metadata(
    env: &Env,
    config: &Config,
    metadata: &MetadataDir,
    settings: storage::Settings,
) -> Result<(), StartError> {
    let Some(cluster_id) = metadata.cluster_id() else { return Ok(()) };
    let OpenedLogDirs { logs, _lock } =
        open_without_migration(env, config, &config.log_dirs, metadata, cluster_id, settings).await?;
    let has_logs = logs.online().any(|directory| directory.logs_count() > 0);
    close(&*env.clock, &logs).await;
    match has_logs {
        false => Ok(()),
        true => Err(StartError(format!(
            "there are logs, and no metadata log in {}: without it nobody knows their topics; see metadata.log.dir",
            metadata.path.display()
        ))),
    }
}

/// Returns the cluster id of the directories, or else the configured one, and the ids of those that are formatted.
fn cluster_of(env: &Env, config: &Config, metadata: &PathBuf) -> Result<(Option<String>, Vec<TopicId>), StartError> {
    let mut identity = Identity { cluster_id: config.cluster_id.clone(), node_id: config.node_id };
    let mut known: BTreeMap<TopicId, &Path> = BTreeMap::new();
    let mut formatted = Vec::new();
    // The metadata directory is read first, because its cluster id is the one that new directories get.
    let others = config.log_dirs.iter().filter(|path| *path != metadata);
    for path in std::iter::once(metadata).chain(others) {
        let facts = match LogDir::identify(env, path, &identity) {
            Ok(Some(facts)) => facts,
            Ok(None) => continue,
            Err(error) if path == metadata || is_foreign(&error) => return Err(refused(&error.into())),
            // The same error occurs again, and is reported, when this directory is opened.
            Err(_) => continue,
        };
        if let Some(other) = known.insert(facts.directory_id, path) {
            return Err(StartError(format!(
                "{} and {} have the same directory.id {}: one is a copy of the other; take it out of log.dirs",
                other.display(),
                path.display(),
                facts.directory_id
            )));
        }
        formatted.extend((!facts.is_prepared()).then_some(facts.directory_id));
        identity.cluster_id.get_or_insert(facts.cluster_id);
    }
    Ok((identity.cluster_id, formatted))
}

fn is_foreign(error: &MetaError) -> bool {
    matches!(error, MetaError::Converting { .. } | MetaError::Foreign { .. } | MetaError::Format { .. })
}

async fn open_all(
    env: &Env,
    config: &Config,
    responsive: &[PathBuf],
    metadata: &Path,
    identity: &Identity,
    settings: &storage::Settings,
) -> Result<LogDirs, StartError> {
    let mut opening = Vec::new();
    for path in responsive {
        opening.push(DirectoryWork::start(env, path, |env| {
            Box::pin(LogDir::open_in_background(&env, path.clone(), identity.clone(), settings.clone()))
        }));
    }
    await_all(&*env.clock, &mut opening, metadata, |opened| matches!(opened, Ok(Ok(_)))).await;
    let (mut all, mut fatal, mut last) = (Vec::new(), None, None);
    for path in &config.log_dirs {
        let work = opening.iter().position(|work| work.path == path).map(|index| opening.remove(index));
        let opened = match work.map(|work| work.outcome) {
            Some(Outcome::Done(opened)) => opened.map_err(|_| StartError("the process is exiting".to_owned()))?,
            stuck => {
                if let Some(Outcome::Pending(late)) = stuck {
                    let close = async move {
                        if let Ok(Ok(directory)) = late.await {
                            drop(directory.close());
                        }
                    };
                    env.spawn.task("stuck log directory", Box::pin(close));
                }
                all.push(ConfiguredDir::new(path.clone(), None));
                continue;
            }
        };
        if let Err(error) = &opened {
            let is_fatal = match error {
                OpenError::Locked { .. } => true,
                OpenError::Meta(error) => is_foreign(error),
                _ => path == metadata,
            };
            if is_fatal {
                fatal.get_or_insert(refused(error));
            } else if config.log_dirs.len() > 1 {
                tracing::error!(directory = %path.display(), %error, "the log directory is offline");
            }
            last = Some(refused(error));
        }
        all.push(ConfiguredDir::new(path.clone(), opened.ok()));
    }
    let logs = LogDirs::new(all);
    let error = fatal.or_else(|| if logs.online().next().is_none() { last } else { None });
    match error {
        Some(error) => {
            close(&*env.clock, &logs).await;
            Err(error)
        }
        None => Ok(logs),
    }
}

/// Closes all log directories cleanly, so that the next start has nothing to recover.
pub(crate) async fn close(clock: &dyn Clock, logs: &LogDirs) {
    let closing: Vec<_> = logs.online().map(|directory| (directory, directory.close())).collect();
    for (directory, closed) in closing {
        if !matches!(await_closed(clock, directory.path(), closed).await, Ok(Ok(()))) {
            let path = directory.path().display();
            tracing::error!(directory = %path, "the log directory could not be closed cleanly; the next start recovers it");
        }
    }
}

/// Waits until a log directory is closed, and names the directory while that takes long.
async fn await_closed<T>(clock: &dyn Clock, path: &Path, closed: impl Future<Output = T>) -> T {
    let mut closed = pin!(closed);
    loop {
        tokio::select! { biased;
            result = &mut closed => return result,
            () = clock.sleep_until(clock.now() + REMIND_EVERY) => tracing::info!(
                directory = %path.display(),
                "the node waits until this log directory is closed; if that lasts, check its disk"
            ),
        }
    }
}

pub(crate) fn online_ids(logs: &LogDirs) -> Vec<Uuid> {
    logs.online().map(|directory| Uuid(directory.id().0)).collect()
}

pub(crate) fn refused(error: &OpenError) -> StartError {
    let remedy = match error {
        OpenError::Locked { .. } => "; stop that process, or give this node a directory of its own with log.dirs",
        OpenError::Meta(MetaError::Foreign { .. }) => "; correct the configuration, or choose another log.dirs",
        OpenError::Io { .. } | OpenError::Meta(MetaError::Io { .. }) => "; see log.dirs",
        _ => "",
    };
    match takeover::conversion::permission_remedy(&error.to_string()) {
        Some(owner) => StartError(format!("{error}; {owner}{remedy}")),
        None => StartError(format!("{error}{remedy}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_permission_error_names_the_owner_and_chown() {
        let message = |errno| {
            let error = std::io::Error::from_raw_os_error(errno).to_string();
            refused(&OpenError::Io { path: "data/metadata".to_owned(), error }).0
        };
        assert!(message(13).contains("chown -R") && !message(5).contains("chown"));
    }
}
