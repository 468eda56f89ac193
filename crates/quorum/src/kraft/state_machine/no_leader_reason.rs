//! Says why a controller has no leader, and what an operator can do about it.
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use env::Instant;
use record::BrokerId;

use super::RaftStateMachine;
use super::output_actions::names;
use super::voter_probes::Target;
use crate::kraft::voters::Voter;

#[derive(Clone, Debug, Eq, PartialEq)]
pub enum NoLeaderReason {
    /// This voter has just started, and waits for others that may have a better log.
    AwaitsVoters {
        voters: Vec<BrokerId>,
        wait: Duration,
    },
    /// This node has an empty disk, and knows its cluster but no leader of it.
    AwaitsLeader {
        cluster_id: Arc<str>,
    },
    /// This static voter has lost its log, and needs the epochs of more voters.
    AwaitsEpochs {
        voters: Vec<BrokerId>,
    },
    ListensForFormerPeers {
        wait: Duration,
    },
    /// The quorum is static, and this controller's configuration does not list its voters.
    NoStaticVoters,
    NoMajority {
        voters: Vec<BrokerId>,
        silent: Vec<BrokerId>,
        /// The voters that are running, but whose metadata log is lost or damaged.
        without_log: Vec<BrokerId>,
    },
    /// This static voter has a new disk, and another process fetches with its id.
    VoterIdInUse {
        id: BrokerId,
    },
}

impl RaftStateMachine {
    pub fn notice(&self, now: Instant) -> Option<NoLeaderReason> {
        if let Some(standalone) = self.config.standalone.filter(|it| it.may_form && self.listens_until.is_some()) {
            return Some(NoLeaderReason::ListensForFormerPeers { wait: standalone.listen_for });
        }
        if self.is_log_empty() {
            let is_looking = self.has_no_reachable_leader() && !self.is_forming();
            return self
                .cluster_id
                .clone()
                .filter(|_| is_looking)
                .map(|cluster_id| NoLeaderReason::AwaitsLeader { cluster_id });
        }
        if self.lacks_static_voters() {
            return Some(NoLeaderReason::NoStaticVoters);
        }
        // Only a leader can tell that the other process has stopped.
        if self.recovers_epoch() && self.has_live_leader() && self.predecessor_check.is_running() {
            return Some(NoLeaderReason::VoterIdInUse { id: self.config.own.key.id });
        }
        let voters = self.voters_awaited_for_epoch(now);
        if !voters.is_empty() {
            return Some(NoLeaderReason::AwaitsEpochs { voters });
        }
        // A period without a leader that is shorter than the fetch timeout is normal, and is not reported.
        let probes = self.active_probes().filter(|probes| now >= probes.began_at + self.config.timing.fetch_timeout)?;
        let responding = || probes.targets.iter().filter(|target| target.responds == Some(true));
        let reports = || responding().filter_map(|target| target.identity.as_ref()?.log);
        if reports().any(|report| report.has_leader) {
            return None;
        }
        let can_vote = |voter: &Voter, target: &Target| {
            let identity = target.identity.iter();
            identity.clone().filter_map(|identity| identity.own).all(|own| voter.key.matches(own))
                && identity.filter_map(|identity| identity.log).all(|report| report.is_electable)
        };
        let (mut silent, mut without_log) = (Vec::new(), Vec::new());
        for voter in self.voters.latest().iter() {
            let id = voter.key.id;
            let mut found = responding().filter(|target| target.node() == Some(id)).peekable();
            if self.is_own(id) {
                without_log.extend((!self.log_report().is_electable).then_some(id));
            } else if found.peek().is_none() {
                silent.push(id);
            } else if !found.any(|target| can_vote(voter, target)) {
                without_log.push(id);
            }
        }
        let voters: Vec<BrokerId> = self.voters.latest().iter().map(|voter| voter.key.id).collect();
        if !voters.is_empty() && (silent.len() + without_log.len()) * 2 >= voters.len() {
            return Some(NoLeaderReason::NoMajority { voters, silent, without_log });
        }
        let voters = self.awaited_voters();
        (!voters.is_empty()).then(|| NoLeaderReason::AwaitsVoters { voters, wait: self.config.timing.start_wait() })
    }
}

impl fmt::Display for NoLeaderReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NoLeaderReason::AwaitsVoters { voters, wait } => write!(
                f,
                "this controller has just started, and waits up to {wait:?} for absent voters that may have newer \
                 metadata: {}",
                names(voters)
            ),
            NoLeaderReason::AwaitsLeader { cluster_id } => write!(
                f,
                "this node has no metadata yet, and waits for an active controller of cluster {cluster_id}. A new \
                 cluster needs all nodes of controller.quorum.voters, and an existing one a majority of its voters; if \
                 their disks are lost for good, see `ottla quorum recover --help`"
            ),
            NoLeaderReason::AwaitsEpochs { voters } => write!(
                f,
                "this voter of a static quorum has lost its metadata log, and does not count until more voters have \
                 told it their epochs. Start these with their disks, and check their addresses in \
                 controller.quorum.voters: {}",
                names(voters)
            ),
            NoLeaderReason::NoStaticVoters => f.write_str(
                "this controller cannot be elected: the quorum is static (kraft.version 0), and controller.quorum.voters \
                 is not set. Set it as on the other nodes, and restart this one",
            ),
            NoLeaderReason::VoterIdInUse { id } => write!(
                f,
                "another process fetches the metadata log as voter {id}, so this controller does not count yet: a static \
                 quorum would take both for one voter. Stop the node that this one replaces and disable its service, or \
                 correct node.id"
            ),
            NoLeaderReason::ListensForFormerPeers { wait } => write!(
                f,
                "this controller has an empty disk, and listens for {wait:?} for nodes of an existing cluster before \
                 it forms a new one"
            ),
            NoLeaderReason::NoMajority { voters, silent, without_log } => {
                write!(f, "no controller can be elected without a majority of the voters {}", names(voters))?;
                if !silent.is_empty() {
                    write!(f, "; not responding: {}", names(silent))?;
                }
                if !without_log.is_empty() {
                    write!(f, "; running without their metadata log: {}", names(without_log))?;
                }
                f.write_str(
                    ". Start them with their disks, and check the addresses in controller.quorum.voters or \
                     controller.quorum.bootstrap.servers. If their disks are lost for good, stop all nodes and run \
                     `ottla quorum recover --config FILE` on a controller that has its disk",
                )
            }
        }
    }
}
