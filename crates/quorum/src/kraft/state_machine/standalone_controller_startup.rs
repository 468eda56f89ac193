//! Startup of a standalone controller, whose configuration names no other node. On an empty disk it forms a new
//! cluster. But the disk may be a replacement, in a cluster that has grown since and still sends requests here. So the
//! controller first waits for such requests, and stops if one arrives after it has formed a cluster.
use std::time::Duration;

use env::Instant;
use record::Offset;

use super::{Anomaly, RECOVERY_EPOCH_GAP, RaftStateMachine};
use crate::kraft::message::{QuorumRequest, RequestBody};

/// The settings of a controller whose configuration names no other node.
#[derive(Clone, Copy, Debug)]
pub struct Standalone {
    /// How long the controller waits for requests from a former cluster before it forms a new one.
    pub listen_for: Duration,
    /// Whether the operator has configured a cluster id. Requests from other clusters are then ignored.
    pub has_configured_cluster_id: bool,
    /// Whether the controller forms a new cluster if no former one contacts it. Otherwise it stops.
    pub may_form: bool,
}

impl RaftStateMachine {
    /// Forms a single-node cluster once the wait for former peers is over. Returns when to call this again.
    pub(super) fn listen_for_former_peers(&mut self, now: Instant) -> Instant {
        if self.listens_until.take_if(|until| *until <= now).is_some() {
            if self.config.standalone.is_some_and(|standalone| standalone.may_form) {
                self.adopt_initial_voters(vec![self.config.own.key], now);
            } else {
                self.duplicate_check.displace();
                self.report_anomaly(Anomaly::NoClusterToJoin);
            }
        }
        self.listens_until.unwrap_or(Instant::NEVER)
    }

    /// Joins the sender's cluster if this node has none yet. Returns true if this node has already formed a second
    /// cluster beside the sender's, and must stop.
    pub(super) fn meet_former_peer(&mut self, request: &QuorumRequest) -> bool {
        let (Some(standalone), Some(theirs)) = (self.config.standalone, &request.cluster_id) else { return false };
        if standalone.has_configured_cluster_id && self.config.cluster_id.as_ref() != Some(theirs) {
            return false;
        }
        let own = self.config.own.key;
        let (names_old_disk, has_log) = match &request.body {
            RequestBody::Vote { voter, .. } | RequestBody::BeginEpoch { voter, .. } => {
                let voter = voter.filter(|voter| voter.id == own.id);
                // A static quorum names no directory, but only an existing cluster is static.
                (voter.is_some_and(|it| !it.matches(own)), voter.is_some_and(|it| it.directory_id.is_zero()))
            }
            RequestBody::Fetch(fetch) => (false, fetch.offset > Offset::ZERO),
            _ => (false, false),
        };
        if self.listens_until.take_if(|_| names_old_disk || has_log).is_some() {
            self.cluster_id = Some(theirs.clone());
            return false;
        }
        // A sender whose epoch is this far behind predates `ottla quorum recover`, so its voter set is obsolete.
        let is_outdated = self.cluster_id.as_ref() == Some(theirs)
            && self.epoch.0.saturating_sub(request.epoch.0) > RECOVERY_EPOCH_GAP / 2;
        let is_second = names_old_disk && !is_outdated && self.voters.latest().is_only(own);
        if is_second {
            self.duplicate_check.displace();
            self.report_anomaly(Anomaly::SecondCluster {
                own: own.id,
                peer: request.from.id,
                cluster_id: theirs.clone(),
            });
        }
        is_second
    }
}
