//! Reports the principals that are denied requests which only brokers and controllers send. Kafka's authorizer log has
//! such denials at INFO among those of all clients, and does not say that `super.users` is the remedy.
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use env::sync::Mutex;
use env::{Clock, Instant};
use metadata::Operation;
use protocol::ApiKey;
use security::Principal;

use crate::logging_rate_limit::LogLimit;

/// Any client can cause an entry, so further principals and hosts are only in the authorizer log.
const REFUSALS_MAX: usize = 8;
/// A node retries much more often, so a refusal that has not recurred for this long has ended.
const ENDED_AFTER: Duration = Duration::from_secs(10);

pub struct RefusedNodes {
    clock: Arc<dyn Clock>,
    refusals: Mutex<Vec<Refusal>>,
}

/// The latest denied request of one principal at one host.
#[derive(Clone)]
pub(super) struct RefusedRequest {
    pub principal: Principal,
    pub host: IpAddr,
    pub api: ApiKey,
    pub operation: Operation,
    /// Whether this node had loaded the ACLs. Before that, only `super.users` are allowed.
    pub has_acls: bool,
}

struct Refusal {
    request: RefusedRequest,
    since: Instant,
    last_at: Instant,
    warnings: LogLimit,
}

impl RefusedNodes {
    pub fn new(clock: Arc<dyn Clock>) -> RefusedNodes {
        RefusedNodes { clock, refusals: Mutex::default() }
    }

    /// Notes a denial, and warns of it once a minute for each principal and host.
    pub(super) fn record(&self, request: RefusedRequest) {
        let (now, mut refusals) = (self.clock.now(), self.refusals.lock());
        let is_same = |it: &Refusal| it.request.principal == request.principal && it.request.host == request.host;
        if !refusals.iter().any(is_same) {
            refusals.retain(|refusal| !refusal.has_ended(now));
            if refusals.len() < REFUSALS_MAX {
                let (request, warnings) = (request.clone(), LogLimit::default());
                refusals.push(Refusal { request, since: now, last_at: now, warnings });
            }
        }
        let Some(index) = refusals.iter().position(is_same) else { return };
        let refusal = &mut refusals[index];
        if refusal.has_ended(now) {
            refusal.since = now;
        }
        (refusal.request, refusal.last_at) = (request, now);
        if refusal.is_lasting() && refusal.warnings.allow(now).is_some() {
            let request = refusal.request.clone();
            drop(refusals);
            tracing::warn!("{request}");
        }
    }

    /// Returns the requests that are being refused.
    pub(super) fn current(&self) -> Vec<RefusedRequest> {
        let (now, refusals) = (self.clock.now(), self.refusals.lock());
        let current = refusals.iter().filter(|refusal| refusal.is_lasting() && !refusal.has_ended(now));
        current.map(|refusal| refusal.request.clone()).collect()
    }
}

impl Refusal {
    fn has_ended(&self, now: Instant) -> bool {
        now >= self.last_at + ENDED_AFTER
    }

    /// Nodes that have their permissions by ACLs are refused for a moment at each start of this one.
    fn is_lasting(&self) -> bool {
        self.request.has_acls || self.last_at >= self.since + connections::LASTING_AFTER
    }
}

impl std::fmt::Display for RefusedRequest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let RefusedRequest { principal, host, api, has_acls, .. } = self;
        let reason = match has_acls {
            true => "no ACL allows it ClusterAction on the cluster",
            false => "no ACL is known until the controllers have elected a leader",
        };
        write!(
            f,
            "this node refuses the {} requests of {principal} from {host}: that principal is not in super.users, and \
             {reason}; if it belongs to a broker or a controller, add it to super.users on all nodes",
            api.name()
        )
    }
}
