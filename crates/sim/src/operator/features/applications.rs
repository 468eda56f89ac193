//! The clients that run as tasks of their own and bring their own checker: the members of all kinds of groups, and the
//! clients of the schema registry. They work during the incidents. In between, only the members of classic and consumer
//! groups stay, and send heartbeats.
use std::sync::Arc;
use std::time::Duration;

use env::sim::SeededRng;
use tokio::sync::OwnedRwLockWriteGuard;

use super::{Feature, Step};
use crate::clients::admin::Admin;
use crate::clients::consumer_groups::{ConsumerGroups, GroupProtocol};
use crate::clients::registry::{Brokers, RegistryClients};
use crate::clients::retrying_client::in_time;
use crate::clients::share_groups::ShareGroups;
use crate::clients::shared_client_state::{ClientContext, Phase};
use crate::clients::streams_groups::StreamsGroups;
use crate::invariant_checks::broker_restart_history::BrokerHistory;
use crate::invariant_checks::record_invariants::RecordChecker;
use crate::operator::{EventLog, Failure, Operator, POLL_INTERVAL};

/// A group recovers within this time, which covers the default session, record lock and rebalance timeout.
const RECOVERY_MAX: Duration = Duration::from_secs(150);
/// Every member has seen the phase `Over` after this time.
const MEMBERS_END: Duration = Duration::from_secs(6);
const REGISTRY_PAUSE_MAX: Duration = Duration::from_secs(4);

pub trait Application: Send + Sync {
    /// Begins the load of an incident.
    fn resume(&mut self);

    /// Lets the clients finish their work, without new records and without crashes.
    fn drain(&mut self) {}

    /// Checks the guarantees in a cluster without faults, and leaves the clients at rest. It may be called again.
    fn check(&mut self) -> Step<'_>;

    /// Adds what the clients have done to the counts of the seed.
    fn count(&self, event_log: &EventLog);
}

struct Groups {
    shared: ClientContext,
    members: Members,
}

enum Members {
    Consumers(ConsumerGroups, GroupProtocol),
    Share(ShareGroups),
    Streams(StreamsGroups),
}

struct Registry {
    clients: RegistryClients,
    chance: SeededRng,
    paused: Option<OwnedRwLockWriteGuard<()>>,
}

pub(super) async fn group(operator: &mut Operator, protocol: GroupProtocol) -> Box<dyn Application> {
    let (shared, mut admin) = connect(operator);
    let mut group = ConsumerGroups::prepare(&shared.env, &shared, &mut admin, protocol, operator.chance.fork()).await;
    shared.set_phase(Phase::Drain);
    group.load_on(|_| shared.env.clone());
    Box::new(Groups { shared, members: Members::Consumers(group, protocol) })
}

pub(super) async fn share_groups(operator: &mut Operator) -> Box<dyn Application> {
    let (shared, mut admin) = connect(operator);
    let groups = ShareGroups::prepare(&shared.env, &shared, None, &mut admin, operator.chance.fork()).await;
    Box::new(Groups { shared, members: Members::Share(groups) })
}

pub(super) async fn streams_group(operator: &mut Operator) -> Box<dyn Application> {
    let (shared, mut admin) = connect(operator);
    let group = StreamsGroups::prepare(&shared.env, &shared, &mut admin, operator.chance.fork()).await;
    Box::new(Groups { shared, members: Members::Streams(group) })
}

pub(super) async fn registry(operator: &mut Operator) -> Result<Box<dyn Application>, Failure> {
    let hosts = operator.hosts.clone();
    let env = hosts.client_env();
    let brokers: Brokers = Arc::new(move || hosts.serving().into_iter().map(|it| hosts.address(it)).collect());

    let clients = RegistryClients::start(env, brokers, REGISTRY_PAUSE_MAX, operator.chance.fork()).await?;
    let paused = Some(clients.pause().await);
    Ok(Box::new(Registry { clients, chance: operator.chance.fork(), paused }))
}

/// Each kind of group has a context of its own, so that it has its own phase.
fn connect(operator: &mut Operator) -> (ClientContext, Admin) {
    let brokers = operator.hosts.brokers();
    let addresses = brokers.iter().map(|broker| operator.hosts.address(*broker)).collect();
    let checker = RecordChecker::new(BrokerHistory::new(brokers.len(), 1, None), Duration::ZERO);

    let shared = ClientContext::new(operator.hosts.client_env(), addresses, checker);
    let admin = Admin::new(shared.env.clone(), shared.clone(), operator.chance.fork());
    (shared, admin)
}

impl Application for Groups {
    fn resume(&mut self) {
        self.shared.set_phase(Phase::Load);
        match &mut self.members {
            Members::Consumers(..) => {}
            Members::Share(groups) => groups.load_on(|_| self.shared.env.clone()),
            Members::Streams(group) => group.load_on(|_| self.shared.env.clone()),
        }
    }

    fn drain(&mut self) {
        if self.shared.phase() == Phase::Load {
            self.shared.set_phase(Phase::Drain);
        }
    }

    fn check(&mut self) -> Step<'_> {
        Box::pin(async move {
            // The members have ended after an earlier check in this incident, so new ones must find the group's state.
            if self.shared.phase() == Phase::Over {
                self.resume();
                self.drain();
            }

            let Self { shared, members } = self;
            in_time(&shared.env, RECOVERY_MAX, "a producer does not finish", async {
                while shared.clients_at_work() > 0 {
                    shared.idle(POLL_INTERVAL).await;
                }
                Ok(())
            })
            .await;

            match members {
                Members::Consumers(group, _) => {
                    group.verify_within(&shared.env, RECOVERY_MAX).await;
                    return Ok(());
                }
                Members::Share(groups) => groups.verify_within(&shared.env, RECOVERY_MAX).await,
                Members::Streams(group) => group.verify_within(&shared.env, RECOVERY_MAX).await,
            }
            shared.set_phase(Phase::Over);
            shared.idle(MEMBERS_END).await;
            Ok(())
        })
    }

    fn count(&self, event_log: &EventLog) {
        let (feature, counts) = match &self.members {
            Members::Consumers(group, GroupProtocol::Classic) => (Feature::ClassicGroups, group.counts()),
            Members::Consumers(group, GroupProtocol::Consumer) => (Feature::ConsumerGroups, group.counts()),
            Members::Share(groups) => {
                return event_log.count(Feature::ShareGroups.evidence(), groups.counts().accepted);
            }
            Members::Streams(group) => (Feature::StreamsGroups, group.counts()),
        };
        event_log.count(feature.evidence(), counts.tasks_taken);
        event_log.count("groups: members fenced", counts.fenced);
        event_log.count("groups: offsets committed", counts.commits);
    }
}

impl Application for Registry {
    fn resume(&mut self) {
        self.paused = None;
    }

    fn check(&mut self) -> Step<'_> {
        Box::pin(async move {
            // The check holds the clients itself.
            self.paused = None;
            self.clients.verify(None, self.chance.fork()).await?;
            self.paused = Some(self.clients.pause().await);
            Ok(())
        })
    }

    fn count(&self, event_log: &EventLog) {
        self.clients.counts().into_iter().for_each(|(what, times)| event_log.count(format!("registry: {what}"), times));
    }
}
