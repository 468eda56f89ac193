//! The brokers that get no replicas and leaderships by themselves, because that would spread a mistake in their
//! configuration: they differ from the others ([`metadata::shared_configs`]), or their advertised address is wrong.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use balancer::plan::{Blocked, Cause, Reason};
use env::collections::{ColdSort, Collect};
use metadata::load_report::Reachability;
use metadata::shared_configs::{ACCEPTED_DIFFERENCES, ConfigMismatch};
use metadata::{Broker, Endpoint, Image};
use record::BrokerId;

use crate::absences::Location;
use crate::broker_loads::ClusterLoad;
use crate::controller_state::ControllerState;
use crate::new_brokers::new_brokers;

/// After a broker is unfenced, it and the others have this long to connect to each other and to report that.
const CONNECT_WAIT: Duration = Duration::from_secs(10);
/// The message about a broker names this many of the configs in which it differs.
const MISMATCHES_NAMED_MAX: usize = 5;
const CONSEQUENCE: &str = "It gets no replicas or leaderships by healing, draining or balancing meanwhile.";

#[derive(Clone, Debug, Default)]
pub struct Exclusions {
    /// The brokers that stay excluded until an operator acts.
    lasting: BTreeSet<BrokerId>,
    /// The brokers that the others may still be about to reach.
    unconfirmed: BTreeSet<BrokerId>,
    /// What an operator has to know. It includes the differences between equally common values, which exclude nobody.
    pub findings: Vec<Blocked>,
}

impl Exclusions {
    pub fn of(state: &ControllerState, loads: &ClusterLoad) -> Self {
        let mut exclusions = Self::default();
        exclusions.compare_configs(state);
        exclusions.compare_addresses(state);
        exclusions.count_connections(state, loads);
        exclusions.read_address_reports(state);
        exclusions
    }

    pub fn contains(&self, broker: BrokerId) -> bool {
        self.is_lasting(broker) || self.unconfirmed.contains(&broker)
    }

    pub fn is_lasting(&self, broker: BrokerId) -> bool {
        self.lasting.contains(&broker)
    }

    /// A broker of which the next reports will tell whether it may get replicas.
    pub fn first_unconfirmed(&self) -> Option<BrokerId> {
        self.unconfirmed.difference(&self.lasting).next().copied()
    }

    /// The messages about the brokers that are excluded.
    pub fn messages(&self) -> impl Iterator<Item = String> {
        let is_excluded = |it: &&Blocked| it.broker.is_some_and(|id| self.is_lasting(BrokerId(id)));
        self.findings.iter().filter(is_excluded).map(|it| it.message.clone())
    }

    fn add(&mut self, broker: BrokerId, cause: Cause, mut message: String, excludes: bool) {
        if excludes {
            self.lasting.insert(broker);
            message = format!("{message} {CONSEQUENCE}");
        }
        self.findings.push(Blocked { reason: Reason::Balance, broker: Some(broker.0), cause, partitions: 0, message });
    }

    fn compare_configs(&mut self, state: &ControllerState) {
        let mut all = state.image.config_mismatches();
        all.retain(|it| !(it.is_acceptable() && state.image.accepted_differences(it.broker).contains(it.key.as_str())));
        all.cold_sort_by_key(|it| (it.broker, it.held_at.is_none(), !it.is_outvoted));
        for of_broker in all.chunk_by(|one, other| one.broker == other.broker) {
            let (named, others) = of_broker.split_at(of_broker.len().min(MISMATCHES_NAMED_MAX));
            let mut sentences: Vec<String> = named.iter().map(ToString::to_string).collect();
            sentences.extend((!others.is_empty()).then(|| format!("It differs in {} more configs.", others.len())));
            sentences.extend(acceptance_remedy(&state.image, of_broker));
            let excludes = of_broker.iter().any(|it| it.is_outvoted);
            self.add(of_broker[0].broker, Cause::ConfigMismatch, sentences.join(" "), excludes);
        }
    }

    /// Finds the addresses at which a connection succeeds, but leads to another broker.
    fn compare_addresses(&mut self, state: &ControllerState) {
        let new: BTreeSet<BrokerId> = new_brokers(&state.image).collect_set();
        let mut by_host: BTreeMap<(&str, u16, &str), Vec<BrokerId>> = BTreeMap::new();
        let mut remote_ports: BTreeMap<(&str, u16), BrokerId> = BTreeMap::new();
        for broker in state.image.brokers.unfenced() {
            for endpoint in &broker.endpoints {
                by_host.entry((&endpoint.listener, endpoint.port, &endpoint.host)).or_default().push(broker.id);
                if !endpoint.is_loopback() {
                    remote_ports.entry((&endpoint.listener, endpoint.port)).or_insert(broker.id);
                }
            }
        }
        for broker in state.image.brokers.unfenced() {
            let conflict = broker.endpoints.iter().find_map(|endpoint| {
                let Endpoint { listener, host, port, .. } = endpoint;
                // Of two brokers with one address, a new one is to blame rather than the other.
                let is_rival = |id: &&BrokerId| **id != broker.id && (new.contains(&broker.id) || !new.contains(id));
                let sharing = &by_host[&(&**listener, *port, &**host)];
                let twin = || sharing.iter().find(is_rival);
                // A further listener that the established brokers share is on purpose, such as a load balancer's.
                let is_common = broker.endpoints.len() > 1 && sharing.iter().filter(|id| !new.contains(id)).count() > 1;
                let other = match endpoint.is_loopback() {
                    // Each broker may have a further listener for the tools on its own machine.
                    true => remote_ports
                        .get(&(&**listener, *port))
                        .or_else(|| twin().filter(|_| broker.endpoints.len() == 1)),
                    false => twin().filter(|_| !is_common),
                }?;
                Some(format!(
                    "Broker {} advertises {listener}://{host}:{port}, which also leads to broker {other}. Correct \
                     advertised.listeners, and restart the broker.",
                    broker.id
                ))
            });
            conflict.into_iter().for_each(|message| self.add(broker.id, Cause::Unreachable, message, true));
        }
    }

    /// A broker counts as reachable if at least half of the others that report have reached it. Brokers of older
    /// releases report nothing, so among those alone every broker counts as reachable.
    fn count_connections(&mut self, state: &ControllerState, loads: &ClusterLoad) {
        let report_of = |broker: &Broker| {
            Some((broker.id, loads.of(broker.id).filter(|load| load.epoch == broker.epoch)?.reachability.as_ref()?))
        };
        let reports: Vec<(BrokerId, &Reachability)> =
            state.image.brokers.unfenced().filter_map(|broker| report_of(broker)).collect();
        let named: BTreeSet<BrokerId> = reports.iter().flat_map(|(_, it)| &it.unreached).copied().collect_set();
        let known_to_all = reports.iter().map(|(_, it)| it.newest_epoch).min().unwrap_or(i64::MAX);
        let is_settled = |id| state.now - state.absences.since(Location::of_broker(id), state.now) >= CONNECT_WAIT;
        for broker in state.image.brokers.unfenced().filter(|it| named.contains(&it.id) || it.epoch > known_to_all) {
            let others = || reports.iter().filter(|(id, _)| *id != broker.id);
            let failing: Vec<BrokerId> =
                others().filter(|(_, it)| !it.has_reached(broker)).map(|(id, _)| *id).collect();
            let reaching = others().count() - failing.len();
            let settled: Vec<BrokerId> = failing.iter().copied().filter(|id| is_settled(*id)).collect();
            if is_settled(broker.id) && settled.len() > reaching {
                let addresses = broker.endpoints.iter().map(|it| format!("{}://{}:{}", it.listener, it.host, it.port));
                // The others also check the client listeners of a new broker, and do not report which one has failed.
                let (listener, source) =
                    match broker.endpoints.len() > 1 && state.image.operations.is_new_broker(broker.id) {
                        true => ("all its listeners", "the log"),
                        false => ("its inter-broker listener", "/health/ready"),
                    };
                let message = format!(
                    "Broker {} advertises {}, and {} of {} other brokers have not reached {listener} there. Correct \
                     advertised.listeners or the network; {source} of broker {} has the error.",
                    broker.id,
                    addresses.collect::<Vec<_>>().join(","),
                    failing.len(),
                    others().count(),
                    settled[0],
                );
                self.add(broker.id, Cause::Unreachable, message, true);
            } else if failing.len() > reaching {
                self.unconfirmed.insert(broker.id);
            }
        }
    }

    /// Finds the brokers that were reached once, but are not any more. If most brokers say that of themselves, the
    /// fault more likely lies with the few that have probed them, so nobody is excluded.
    fn read_address_reports(&mut self, state: &ControllerState) {
        let reports = state.sessions.addresses.current(state.now);
        let problem_of = |id: BrokerId| Some((id, reports.get(&id).filter(|it| it.is_lasting)?.broker.problem()?));
        let cut_off: Vec<(BrokerId, &str)> =
            state.image.brokers.unfenced().filter_map(|it| problem_of(it.id)).collect();
        if cut_off.len() * 2 > state.image.brokers.unfenced().count() {
            return;
        }
        for (id, problem) in cut_off {
            if !self.findings.iter().any(|it| it.broker == Some(id.0) && it.cause == Cause::Unreachable) {
                self.add(id, Cause::Unreachable, format!("Broker {id} reports that {problem}."), true);
            }
        }
    }
}

/// The sentence with the command that accepts the differences which exclude one broker, and those accepted before.
fn acceptance_remedy(image: &Image, of_broker: &[ConfigMismatch]) -> Option<String> {
    let excluding = || of_broker.iter().filter(|it| it.is_outvoted && it.is_acceptable());
    let mut keys = image.accepted_differences(excluding().next()?.broker);
    keys.extend(excluding().map(|it| it.key.as_str()));

    let deletes_more = excluding().any(|it| it.held_at.is_some());
    let risk = if deletes_more { "; it deletes by its own values once the other brokers are removed" } else { "" };
    Some(format!(
        "If it differs on purpose, accept that with `ottla config set broker default {ACCEPTED_DIFFERENCES}={}`{risk}.",
        Vec::from_iter(keys).join(",")
    ))
}
