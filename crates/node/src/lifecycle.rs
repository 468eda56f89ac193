//! A broker's life in its cluster: it registers, sends heartbeats, is unfenced, and shuts down
//! (`BrokerLifecycleManager`). Knows no partition: `publisher` says how far the metadata has been applied.
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use env::{Env, Instant};
use parking_lot::Mutex;
use protocol::broker_heartbeat_request::BrokerHeartbeatRequest;
use protocol::broker_heartbeat_response::BrokerHeartbeatResponse;
use protocol::broker_registration_request::BrokerRegistrationRequest;
use protocol::{ErrorCode, Uuid};
use server::to_controller::{Purpose, ToController};
use tokio::sync::Notify;

use crate::log_reports::LogReports;
use crate::start_error::StartError;

pub(crate) struct Lifecycle {
    env: Env,
    registration: BrokerRegistrationRequest,
    log_reports: Arc<LogReports>,
    times: Times,
    /// The epoch of the registration; -1 before there is one.
    epoch: AtomicI64,
    state: Mutex<State>,
    /// Wakes the task that sends heartbeats, when the next one must not wait.
    wake: Notify,
    /// Notified when the controller has answered a heartbeat, or the metadata has unfenced or fenced this broker.
    answered: Notify,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Times {
    pub heartbeat_interval: Duration,
    pub registration_max: Duration,
}

struct State {
    /// The last record of the metadata log that this node has applied.
    metadata_offset: i64,
    /// Everything that the metadata wants of this node is in place, so it may lead.
    is_ready: bool,
    /// The metadata has unfenced this process, and this node has applied it.
    is_let_in: bool,
    wants_shutdown: bool,
    offline_directories: Vec<Uuid>,
    cordoned_directories: Vec<Uuid>,
    /// Whether this broker was fenced in the controller's last answer.
    is_fenced: bool,
    /// Whether this broker might stop, by the controller's last answer.
    may_shut_down: bool,
    /// How many of the offline directories the controller knows.
    offline_told: usize,
}

/// The first pause after the controller could not be reached, or did not accept this broker. Each further pause is twice as long.
const RETRY_MIN: Duration = Duration::from_millis(10);
const RETRY_MAX: Duration = Duration::from_millis(500);

impl Lifecycle {
    pub fn new(
        env: Env,
        registration: BrokerRegistrationRequest,
        log_reports: Arc<LogReports>,
        times: Times,
    ) -> Arc<Self> {
        let state = State {
            metadata_offset: -1,
            is_ready: false,
            is_let_in: false,
            wants_shutdown: false,
            offline_directories: Vec::new(),
            cordoned_directories: Vec::new(),
            is_fenced: true,
            may_shut_down: false,
            offline_told: 0,
        };
        Arc::new(Self {
            env,
            registration,
            log_reports,
            times,
            epoch: AtomicI64::new(-1),
            state: Mutex::new(state),
            wake: Notify::new(),
            answered: Notify::new(),
        })
    }

    /// A random id, new at each start. By it the metadata names this very process.
    pub fn incarnation(&self) -> Uuid {
        self.registration.incarnation_id
    }

    pub fn epoch(&self) -> i64 {
        self.epoch.load(Ordering::Acquire)
    }

    /// Registers this broker. Tries again until the controller accepts it, for `registration_max` at most.
    pub async fn register(&self, controller: &ToController) -> Result<(), StartError> {
        let clock = &self.env.clock;
        let give_up_at = clock.now() + self.times.registration_max;
        let mut pause = RETRY_MIN;
        loop {
            let reason = match controller.call(Purpose::Heartbeat, &self.registration).await {
                Ok(answer) => match ErrorCode::from_code(answer.error_code) {
                    Some(ErrorCode::None) => {
                        self.epoch.store(answer.broker_epoch, Ordering::Release);
                        return Ok(());
                    }
                    Some(error) if !may_pass(error) => return Err(refused(error)),
                    error => format!("{error:?}"),
                },
                Err(error) => error.to_string(),
            };
            if clock.now() >= give_up_at {
                let seconds = self.times.registration_max.as_secs();
                return Err(StartError(format!("no controller has taken this broker within {seconds} s: {reason}")));
            }
            tracing::debug!(reason, "the controller has not taken this broker yet");
            clock.sleep_until(clock.now() + pause).await;
            pause = (pause * 2).min(RETRY_MAX);
        }
    }

    /// Sends heartbeats for as long as the node lives.
    pub async fn run(self: Arc<Self>, controller: Arc<ToController>) {
        let mut pause = RETRY_MIN;
        loop {
            let next = match self.beat(&controller).await {
                Some(answer) if answer.is_fenced && self.state.lock().is_ready => {
                    // The controller waits until this broker has applied more of the metadata.
                    pause = (pause * 2).min(self.times.heartbeat_interval);
                    pause
                }
                Some(_) => {
                    pause = RETRY_MIN;
                    self.times.heartbeat_interval
                }
                None => {
                    pause = (pause * 2).min(RETRY_MAX);
                    pause
                }
            };
            let at: Instant = self.env.clock.now() + next;
            tokio::select! { biased;
                () = self.wake.notified() => {}
                () = self.env.clock.sleep_until(at) => {}
            }
        }
    }

    async fn beat(&self, controller: &ToController) -> Option<BrokerHeartbeatResponse> {
        let (mut request, offline_told) = {
            let state = self.state.lock();
            let request = BrokerHeartbeatRequest {
                broker_id: self.registration.broker_id,
                broker_epoch: self.epoch.load(Ordering::Acquire),
                current_metadata_offset: state.metadata_offset,
                want_fence: !state.is_ready,
                want_shut_down: state.wants_shutdown,
                offline_log_dirs: state.offline_directories.clone(),
                cordoned_log_dirs: Some(state.cordoned_directories.clone()),
                ..Default::default()
            };
            (request, state.offline_directories.len())
        };
        let has_more_reports = self.log_reports.add_to(&mut request);
        let answer = match controller.call(Purpose::Heartbeat, &request).await {
            Ok(answer) => answer,
            Err(error) => {
                tracing::debug!(%error, "the controller has not answered a heartbeat");
                return None;
            }
        };
        match ErrorCode::from_code(answer.error_code) {
            Some(ErrorCode::None) => {
                let mut state = self.state.lock();
                if state.is_fenced != answer.is_fenced && !state.wants_shutdown {
                    tracing::info!(is_fenced = answer.is_fenced, "the controller has fenced or unfenced this broker");
                }
                state.is_fenced = answer.is_fenced;
                state.may_shut_down = answer.should_shut_down;
                state.offline_told = state.offline_told.max(offline_told);
                drop(state);
                self.answered.notify_waiters();
                if has_more_reports {
                    self.heartbeat_now();
                }
                Some(answer)
            }
            // The registration is gone: somebody has removed it, or another process has taken it.
            Some(ErrorCode::StaleBrokerEpoch | ErrorCode::BrokerIdNotRegistered) => {
                let _ = self.register(controller).await;
                None
            }
            error => {
                tracing::debug!(?error, "the controller has refused a heartbeat");
                None
            }
        }
    }

    /// Notes that the metadata is applied up to this record, and whether this broker is unfenced there.
    pub fn applied(&self, offset: i64, is_let_in: bool) {
        let mut state = self.state.lock();
        state.metadata_offset = offset;
        if std::mem::replace(&mut state.is_let_in, is_let_in) != is_let_in {
            self.answered.notify_waiters();
        }
        let waits = state.is_fenced && state.is_ready;
        drop(state);
        if waits {
            self.wake.notify_one();
        }
    }

    /// Tells the controller that this broker can lead, and waits until the metadata has unfenced it.
    pub async fn enter(&self) {
        self.state.lock().is_ready = true;
        self.wake.notify_one();
        self.until(|state| !state.is_fenced && state.is_let_in).await;
    }

    /// Sends the next heartbeat without waiting for its time.
    pub fn heartbeat_now(&self) {
        self.wake.notify_one();
    }

    /// Tells the controller which log directories get no new replicas.
    pub fn cordon(&self, directories: Vec<Uuid>) {
        let mut state = self.state.lock();
        if state.cordoned_directories != directories {
            state.cordoned_directories = directories;
            drop(state);
            self.wake.notify_one();
        }
    }

    /// Reports a failed log directory. Waits until the controller knows, and so gives the leaderships there to others.
    pub async fn directory_failed(&self, directory: Uuid) {
        let told = {
            let mut state = self.state.lock();
            state.offline_directories.push(directory);
            state.offline_directories.len()
        };
        self.wake.notify_one();
        self.until(|state| state.offline_told >= told).await;
    }

    /// Asks the controller to give this broker's leaderships to others. Waits until the broker may stop.
    pub async fn leave(&self) {
        self.state.lock().wants_shutdown = true;
        self.wake.notify_one();
        self.until(|state| state.may_shut_down).await;
    }

    async fn until(&self, holds: impl Fn(&State) -> bool) {
        loop {
            let mut answered = std::pin::pin!(self.answered.notified());
            answered.as_mut().enable();
            if holds(&self.state.lock()) {
                return;
            }
            answered.await;
        }
    }
}

/// Errors that time alone can mend: an election, or the session of an earlier process.
fn may_pass(error: ErrorCode) -> bool {
    matches!(
        error,
        ErrorCode::NotController
            | ErrorCode::DuplicateBrokerRegistration
            | ErrorCode::RequestTimedOut
            | ErrorCode::UnknownServerError
    )
}

fn refused(error: ErrorCode) -> StartError {
    let reason = match error {
        ErrorCode::InconsistentClusterId => "it belongs to another cluster".to_owned(),
        ErrorCode::InvalidRegistration => "another broker has the same log directories, or the same id".to_owned(),
        ErrorCode::UnsupportedVersion => {
            "the cluster uses features that this version of Ottla does not have".to_owned()
        }
        other => format!("{other}"),
    };
    StartError(format!("the controller does not take this broker: {reason}"))
}
