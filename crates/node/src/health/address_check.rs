//! Finds out whether the other nodes reach this one at its advertised addresses, and tells the active controller. A
//! follower only opens connections, so a wrong address would otherwise first show when the node has to lead. The node
//! asks others to connect to it: its own attempt would prove nothing about `localhost`, a firewall or NAT.
use std::sync::Arc;
use std::time::Duration;

use broker_services::logging_rate_limit::LogLimit;
use connections::Address;
use env::collections::ColdSort;
use env::sync::Mutex;
use env::{Backoff, Clock, Env, Instant};
use private_api::advertised_addresses::{AddressProbe, AddressState, EndpointType, ProbeAddresses, ReportAddresses};
use quorum::kraft::ReplicaKey;
use record::{BrokerId, Offset};
use tokio::sync::Notify;

use super::peer_queries::PeerQueries;

/// How many nodes are asked before an address counts as unreachable.
const PEERS_ASKED_MAX: usize = 3;
/// It covers a peer's wait for the metadata and its probe.
const PROBE_TIMEOUT: Duration = Duration::from_secs(15);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// How often an accepted address is checked again, since a firewall or a DNS name may change at any time.
const RECHECK_INTERVAL: Duration = Duration::from_secs(30);
/// A broker whose probes fail for this long gets no replicas. That cancels the moves to it, which a blip should not.
const EXCLUDED_AFTER: Duration = Duration::from_secs(30);
/// How long a starting voter waits for its new address to appear in the metadata. After that the old one is probed.
const ANNOUNCEMENT_WAIT_MAX: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The active controller forgets a report that is not repeated within ten seconds.
const REPORT_INTERVAL: Duration = Duration::from_secs(2);
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) struct AddressCheck {
    env: Env,
    peers: Arc<PeerQueries>,
    /// The advertised address of the listener at which the nodes reach controllers.
    controller_address: Option<Address>,
    states: Mutex<ReportAddresses>,
    changed: Notify,
}

impl AddressCheck {
    /// Starts the reports, and the check of the controller listener if this node has one.
    pub fn start(env: &Env, peers: Arc<PeerQueries>, controller_address: Option<Address>) -> Arc<AddressCheck> {
        let (node, accepted) = (peers.node_id.0, AddressState::Accepted);
        let states =
            Mutex::new(ReportAddresses { node, broker: accepted.clone(), controller: accepted, is_lasting: false });
        let check =
            Arc::new(AddressCheck { env: env.clone(), peers, controller_address, states, changed: Notify::new() });
        if check.controller_address.is_some() {
            check.begin(EndpointType::Controller);
        }
        let reporting = check.clone();
        check.spawn("address reports", async move { reporting.keep_reporting().await });
        check
    }

    /// Starts the check of a listener that accepts connections now.
    pub fn begin(self: &Arc<Self>, endpoint_type: EndpointType) {
        self.set(endpoint_type, AddressState::Pending);
        let checking = self.clone();
        self.spawn("address check", async move { checking.keep_checking(endpoint_type).await });
    }

    /// Describes the addresses at which no node reaches this one.
    pub fn problems(&self) -> Vec<String> {
        let states = self.states.lock();
        [&states.controller, &states.broker].into_iter().filter_map(|it| Some(it.problem()?.to_owned())).collect()
    }

    /// Says that the first check has not ended, which takes only milliseconds if the addresses are right.
    pub fn pending(&self) -> Option<String> {
        let ReportAddresses { broker, controller, .. } = self.current();
        [broker, controller]
            .contains(&AddressState::Pending)
            .then(|| "no other node has reached this one at its advertised address yet".to_owned())
    }

    /// An address is not pending if there is nobody to ask.
    fn current(&self) -> ReportAddresses {
        let mut states = self.states.lock().clone();
        let ReportAddresses { broker, controller, .. } = &mut states;
        for (endpoint_type, state) in [(EndpointType::Broker, broker), (EndpointType::Controller, controller)] {
            if *state == AddressState::Pending && self.peers_to_ask(endpoint_type).is_empty() {
                *state = AddressState::Accepted;
            }
        }
        states
    }

    async fn keep_checking(&self, endpoint_type: EndpointType) {
        if endpoint_type == EndpointType::Controller {
            self.wait_until_announced().await;
        }
        let (mut backoff, mut failing_since, warnings) = (RETRY_INTERVAL, None, LogLimit::default());
        loop {
            let delay = match Box::pin(self.check(endpoint_type)).await {
                Some(Ok(())) => {
                    if failing_since.take().is_some() {
                        tracing::info!("other nodes reach this one at its advertised address now");
                    }
                    self.set(endpoint_type, AddressState::Accepted);
                    RECHECK_INTERVAL
                }
                Some(Err(problem)) => {
                    let now = self.clock().now();
                    let since = *failing_since.get_or_insert(now);
                    if now >= since + connections::LASTING_AFTER && warnings.allow(now).is_some() {
                        tracing::warn!("{problem}");
                    }
                    self.set(endpoint_type, AddressState::Unreachable(problem));
                    if endpoint_type == EndpointType::Broker && now >= since + EXCLUDED_AFTER {
                        self.states.lock().is_lasting = true;
                    }
                    RETRY_INTERVAL
                }
                // The peers that have found the address unreachable may only be restarting.
                None if failing_since.is_some() && !self.peers_to_ask(endpoint_type).is_empty() => RETRY_INTERVAL,
                // The others are down, or run Kafka or an older release. That says nothing against this node.
                None => {
                    failing_since = None;
                    self.set(endpoint_type, AddressState::Accepted);
                    let doubled = Backoff::new(RETRY_INTERVAL, RECHECK_INTERVAL).after(backoff);
                    std::mem::replace(&mut backoff, doubled)
                }
            };
            self.sleep(delay).await;
        }
    }

    /// Waits until this node has loaded the metadata, and that has its controller's present address.
    async fn wait_until_announced(&self) {
        let PeerQueries { node_id, quorum, controller, .. } = &*self.peers;
        while !self.has_metadata() {
            self.sleep(POLL_INTERVAL).await;
        }
        let is_announced = || {
            let image = controller.image();
            let announced = match quorum.kraft_version() {
                0 if !image.metadata_version().has_controller_registration() => return true,
                0 => self.peers.registered_address(&image, *node_id),
                _ => self.peers.voter_address(*node_id),
            };
            announced == self.controller_address
        };
        let deadline = self.clock().now() + ANNOUNCEMENT_WAIT_MAX;
        while !is_announced() && self.clock().now() < deadline {
            self.sleep(POLL_INTERVAL).await;
        }
    }

    /// Asks peers in turn until one reaches this node. Returns `None` if none has tried, and else the first problem.
    async fn check(&self, endpoint_type: EndpointType) -> Option<Result<(), String>> {
        let PeerQueries { node_id, quorum, controller, .. } = &*self.peers;
        let (log_end, applied_end) = (quorum.role().log_end.0, controller.image().position.offset.0);
        let (query, mut first_problem) = (ProbeAddresses { node: node_id.0, log_end, applied_end }, None);
        for peer in self.peers_to_ask(endpoint_type) {
            let probes = self.peers.ask(endpoint_type, &peer, &query, PROBE_TIMEOUT).await;
            let Some(probes) = probes.ok().flatten().filter(|probes| !probes.is_empty()) else { continue };
            match probes.into_iter().find_map(|probe| self.problem_of(endpoint_type, peer.0, probe)) {
                Some(problem) => first_problem = first_problem.or(Some(problem)),
                None => return Some(Ok(())),
            }
        }
        first_problem.map(Err)
    }

    fn problem_of(&self, endpoint_type: EndpointType, peer: BrokerId, probe: AddressProbe) -> Option<String> {
        let cause = match probe.found {
            Err(cause) => cause,
            Ok(other) if other.node != self.peers.node_id.0 => format!("node {} responds there", other.node),
            Ok(other) if other.process != self.peers.process => "another process with its id responds there".to_owned(),
            Ok(own) if own.endpoint_type != endpoint_type => {
                "the ports of broker and controller are mixed up".to_owned()
            }
            Ok(_) => return None,
        };
        let (kind, effect, keys) = match endpoint_type {
            EndpointType::Broker => ("inter-broker", "no follower can fetch from it", "advertised.listeners"),
            EndpointType::Controller => {
                ("controller", "it counts for no majority", "advertised.listeners or controller.quorum.voters")
            }
        };
        Some(format!(
            "no other node reaches this one at its {kind} address {}, so {effect} (node {peer} has tried: {cause}); \
             correct the address in {keys} and restart the node, or let the others connect to it",
            probe.address
        ))
    }

    /// The nodes that need this listener. Those that follow this one by id come first, which spreads the probes.
    fn peers_to_ask(&self, endpoint_type: EndpointType) -> Vec<(BrokerId, Address)> {
        let PeerQueries { node_id, quorum, controller, .. } = &*self.peers;
        let (image, voters) = (controller.image(), quorum.voters());
        let mut ids: Vec<BrokerId> = match endpoint_type {
            EndpointType::Broker => image.brokers.unfenced().map(|broker| broker.id).collect(),
            EndpointType::Controller if voters.contains(ReplicaKey::new(*node_id, quorum.directory_id())) => {
                voters.iter().map(|voter| voter.key.id).collect()
            }
            EndpointType::Controller => Vec::new(),
        };
        ids.retain(|id| id != node_id);
        ids.cold_sort_by_key(|id| (id < node_id, *id));
        let with_address = ids.into_iter().filter_map(|id| match endpoint_type {
            EndpointType::Broker => Some((id, self.peers.broker_address(&image, id)?)),
            EndpointType::Controller => Some((id, self.peers.voter_address(id)?)),
        });
        with_address.take(PEERS_ASKED_MAX).collect()
    }

    /// Reports each change. While an address is not accepted, the report is repeated, and at once to a new controller.
    async fn keep_reporting(&self) {
        let mut last: Option<(ReportAddresses, BrokerId, Instant)> = None;
        loop {
            let (report, role, now) = (self.current(), self.peers.quorum.role(), self.clock().now());
            let Some(leader) = role.leader_id.filter(|_| self.has_metadata()) else {
                self.sleep(POLL_INTERVAL * 2).await;
                continue;
            };
            let is_known = last.as_ref().is_some_and(|(reported, to, at)| {
                *reported == report && (report.is_accepted() || *to == leader && now < *at + REPORT_INTERVAL)
            });
            if !is_known {
                if leader == self.peers.node_id {
                    self.peers.controller.report_addresses(report.clone());
                } else if let Some(address) = role.leader_endpoints.of(&self.peers.controller_listener) {
                    // A lost report is repeated or expires, and the node's other requests show why it was lost.
                    let peer = (leader, address.clone());
                    drop(Box::pin(self.peers.ask(EndpointType::Controller, &peer, &report, REPORT_TIMEOUT)).await);
                }
                last = Some((report, leader, now));
                continue;
            }
            let is_settled = self.states.lock().is_accepted();
            tokio::select! { biased;
                () = self.changed.notified() => {}
                () = self.sleep(POLL_INTERVAL * 2), if !is_settled => {}
            }
        }
    }

    fn set(&self, endpoint_type: EndpointType, state: AddressState) {
        let mut states = self.states.lock();
        match endpoint_type {
            EndpointType::Broker => {
                states.is_lasting &= state.problem().is_some();
                states.broker = state;
            }
            EndpointType::Controller => states.controller = state,
        }
        drop(states);
        self.changed.notify_one();
    }

    fn has_metadata(&self) -> bool {
        self.peers.controller.image().position.offset > Offset::ZERO
    }

    /// Runs a task until the node stops.
    fn spawn(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        let (controller, task) = (self.peers.controller.clone(), Box::pin(task));
        let until_stopped = async move {
            tokio::select! { biased;
                () = controller.ended() => {}
                () = task => {}
            }
        };
        self.env.spawn.task(name, Box::pin(until_stopped));
    }

    fn clock(&self) -> &dyn Clock {
        &*self.env.clock
    }

    async fn sleep(&self, time: Duration) {
        self.clock().sleep_until(self.clock().now() + time).await;
    }
}
