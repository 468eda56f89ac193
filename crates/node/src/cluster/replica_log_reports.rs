//! The reports about its logs that a broker sends to the controller, so that leader elections can pick the replica with
//! the most data. The registration describes the previous run. Heartbeats carry the position of each journal
//! (write-ahead log), the log ends of leaderless partitions, damaged replicas, and the load report for balancing.
use std::sync::Arc;
use std::time::Duration;

use env::sync::Mutex;
use env::{Env, Instant};
use metadata::damage_report::DamageReport;
use metadata::load_report::{LoadReceipt, LoadReport};
use metadata::ottla_version;
use metadata::replica_log_comparison::{self, REPORTS_MAX};
use metadata::{Image, JournalPositions, LastRun, PartitionId};
use protocol::Uuid;
use protocol::broker_heartbeat_request::BrokerHeartbeatRequest;
use protocol::broker_heartbeat_response::BrokerHeartbeatResponse;
use protocol::broker_registration_request::{BrokerRegistrationRequest, Feature};
use replication::Replicas;
use storage::{BrokerEpoch, LogDir};

use crate::cluster::reached_brokers::ReachedBrokers;

/// How often journal positions are reported. A disk restored from a copy younger than this is not detected as old.
const POSITIONS_INTERVAL: Duration = Duration::from_secs(5);
/// A start waits no longer for a store that is slow or down.
const BUCKET_WAIT_MAX: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

pub(crate) struct LogReports {
    env: Env,
    replicas: Arc<Replicas>,
    reached: Arc<ReachedBrokers>,
    sent: Mutex<ReportProgress>,
}

struct ReportProgress {
    /// The content of the file `broker-epoch`, if it is the same in every log directory.
    noted: Option<BrokerEpoch>,
    positions_due: Instant,
    /// The last partition reported, if the previous heartbeat could not hold all reports.
    cursor: Option<PartitionId>,
}

impl LogReports {
    /// Reads the state of the previous run from the log directories, blocking, and adds it to the registration.
    pub fn new(
        env: Env,
        replicas: Arc<Replicas>,
        reached: Arc<ReachedBrokers>,
        registration: &mut BrokerRegistrationRequest,
    ) -> Arc<Self> {
        let directories = replicas.directories();
        let found: Vec<_> = directories.online().map(LogDir::read_broker_epoch).collect();
        let noted = found.first().copied().flatten().filter(|first| found.iter().all(|other| *other == Some(*first)));
        let is_whole = directories.offline_count() == 0 && !directories.online().any(may_have_lost_an_end);
        // An adoption begins a new journal. The metadata may still have the positions of one that was given back.
        let mut found_positions = positions(&replicas, LogDir::recovered_journal_position);
        for directory in
            directories.online().filter(|it| it.properties().is_takeover && it.recovered_journal_position() <= 1)
        {
            found_positions.0.remove(&Uuid(directory.id().0));
        }
        let last_run = LastRun {
            broker_epoch: noted.filter(|_| is_whole).map_or(-1, |noted| noted.epoch),
            has_crashed: !directories.online().all(|directory| directory.properties().was_clean),
            positions: found_positions,
        };
        // Kafka's `previous_broker_epoch` claims that no log lost data, which a crash with unsynced logs rules out.
        if !(last_run.has_crashed && noted.is_some_and(|noted| noted.has_relaxed_logs)) {
            registration.previous_broker_epoch = last_run.broker_epoch;
        }
        last_run.add_to(registration);
        registration.features.push(Feature {
            name: ottla_version::FEATURE.to_owned(),
            min_supported_version: *ottla_version::LEVELS.start(),
            max_supported_version: *ottla_version::LEVELS.end(),
            ..Default::default()
        });
        let sent = ReportProgress { noted, positions_due: env.clock.now(), cursor: None };
        Arc::new(Self { env, replicas, reached, sent: Mutex::new(sent) })
    }

    /// Starts writing the broker epoch to every log directory, unless it is there. The future awaits the write.
    pub fn note_epoch(&self, epoch: i64) -> Option<impl Future<Output = ()> + Send + use<>> {
        let wanted = BrokerEpoch { epoch, has_relaxed_logs: self.replicas.has_had_relaxed_logs() };
        if self.sent.lock().noted.replace(wanted) == Some(wanted) {
            return None;
        }
        let write = |directory: &LogDir| (directory.path().to_owned(), directory.write_broker_epoch(wanted));
        let writes: Vec<_> = self.replicas.directories().online().map(write).collect();
        Some(async move {
            for (directory, written) in writes {
                if let Ok(Err(error)) = written.await {
                    tracing::warn!(
                        directory = %directory.display(), %error,
                        "the broker epoch cannot be written; after a restart this broker's replicas must catch up \
                         before they can lead"
                    );
                }
            }
        })
    }

    /// Adds the reports to a heartbeat. Returns whether more are waiting for the next one.
    pub fn add_to(&self, request: &mut BrokerHeartbeatRequest) -> bool {
        // The write runs in the background, because a heartbeat must never wait for a disk.
        if let Some(written) = self.note_epoch(request.broker_epoch) {
            self.env.spawn.task("broker epoch", Box::pin(written));
        }
        self.replicas.damage_report().add_to(&mut request.unknown_tagged_fields);
        let (mut sent, now) = (self.sent.lock(), self.env.clock.now());
        if sent.positions_due <= now || request.want_shut_down {
            sent.positions_due = now + POSITIONS_INTERVAL;
            positions(&self.replicas, LogDir::journal_position).add_to(&mut request.unknown_tagged_fields);
        }
        let load = LoadReport { reachability: self.reached.report(), ..self.replicas.load_report() };
        load.add_to(&mut request.unknown_tagged_fields);
        let reports = self.replicas.log_reports(sent.cursor);
        replica_log_comparison::set_reports(request, &reports);
        sent.cursor = reports.get(REPORTS_MAX - 1).map(|last| last.partition);
        sent.cursor.is_some()
    }

    /// Waits for the reports that the bucket holds back, so that the heartbeat which unfences this process also elects
    /// its replicas, and a node that says it is ready serves them.
    pub async fn until_bucket_is_consulted(&self, incarnation: Uuid, applied_offset: impl Fn() -> i64) {
        let (clock, replicas) = (&self.env.clock, &self.replicas);
        if replicas.tier().is_none() {
            return;
        }

        // The registration ends the leader epochs of the last process. An image is visible before it is applied.
        let is_registered = |image: &Image| {
            image.brokers.iter().any(|it| it.incarnation == incarnation)
                && image.position.offset.0 <= applied_offset() + 1
        };
        while !is_registered(&replicas.image()) {
            clock.sleep_until(clock.now() + POLL_INTERVAL).await;
        }

        let deadline = clock.now() + BUCKET_WAIT_MAX;
        let is_any_withheld = || replicas.log_reports(None).len() < replicas.leaderless_count().min(REPORTS_MAX);
        while clock.now() < deadline && is_any_withheld() {
            clock.sleep_until(clock.now() + POLL_INTERVAL).await;
        }
    }

    /// Returns when a report should not wait for the heartbeat interval.
    pub async fn until_urgent(&self) {
        self.replicas.until_damage_report_is_due().await;
    }

    /// Handles the outcome of a heartbeat. Returns whether more of the load report is waiting for the next one.
    pub fn answered(&self, response: Option<&BrokerHeartbeatResponse>) -> bool {
        let reporter = self.replicas.load_reporter();
        let Some(response) = response.filter(|response| response.error_code == 0) else {
            reporter.lost();
            return false;
        };
        self.replicas.damage_reported(DamageReport::from_fields(&response.unknown_tagged_fields));
        reporter.answered(LoadReceipt::from_fields(&response.unknown_tagged_fields))
    }
}

fn positions(replicas: &Replicas, position: fn(&LogDir) -> u64) -> JournalPositions {
    let entry = |directory: &LogDir| (Uuid(directory.id().0), position(directory) as i64);
    JournalPositions(replicas.directories().online().map(entry).collect())
}

/// Whether damage to the journal may have destroyed the newest records of a log, or a whole log.
fn may_have_lost_an_end(directory: &LogDir) -> bool {
    directory.may_lack_logs() || directory.logs().iter().any(|log| log.has_unknown_end())
}
