//! Ends a takeover. The active controller writes the marker that ends the way back, and responds once every node has
//! it. Only then do the feature levels rise. Each step finds its state in the cluster, so all can be repeated.
use std::collections::BTreeSet;

use env::collections::Collect;
use private_api::admin_messages::{Operation, Request};
use protocol::ErrorCode;
use protocol::unregister_controller_request::UnregisterControllerRequest;
use protocol::update_features_request::{FeatureUpdateKey, UpdateFeaturesRequest};
use serde::Serialize;

use super::nodes::{ControllerRole, NodeState, TakeoverNode};
use super::survey::Survey;
use super::{FeatureLevel, KRAFT_VERSION, NodeKind, TakeoverState, TakeoverStatus, levels, named};
use crate::admin::balancing::{self, Refusal};
use crate::admin::{permissions, quorum};
use crate::{Error, ErrorKind, Session};

const ELR_VERSION: &str = "eligible.leader.replicas.version";
/// Kafka's `FeatureUpdate.UpgradeType.UPGRADE`.
const UPGRADE: i8 = 1;

#[derive(Serialize)]
pub struct FinishPlan {
    pub state: TakeoverState,
    /// The levels that rise, in their order.
    pub levels: Vec<FeatureLevel>,
    /// The nodes whose dead registrations are removed.
    pub unregister: Vec<i32>,
    /// The value that holds for all brokers from now on, if eligible leader replicas are being enabled.
    pub min_insync_replicas: Option<i32>,
    pub refusals: Vec<String>,
    /// Whether the cluster has the topic in which Kafka keeps track of its remote segments.
    #[serde(skip)]
    pub has_tiered_storage: bool,
    #[serde(skip)]
    is_retriable: bool,
    /// Those of `unregister` that are registered as controllers, and are no voters.
    #[serde(skip)]
    dead_controllers: Vec<i32>,
}

pub enum Outcome {
    Finished,
    /// Nothing was changed.
    Refused(Refusal),
    /// The marker is written, but for these reasons no level was raised.
    Unconfirmed(Vec<String>),
}

pub async fn plan(session: &Session, unregister: &[i32]) -> Result<FinishPlan, Error> {
    let survey = Survey::take(session).await?;
    let mut plan = FinishPlan::of(&survey, unregister);
    if !plan.has_work() {
        return Ok(plan);
    }
    permissions::check_cluster_alter(session).await?;
    if let Err(error) = &survey.quorum {
        plan.refusals.push(format!("No active controller responds: {error}."));
        return Ok(plan);
    }
    match balancing::verdict(session, &Request::Preview(plan.operation())).await? {
        Some(Ok(_)) => {}
        Some(Err(Refusal { reasons, is_retriable })) => {
            plan.refusals.splice(..0, reasons);
            plan.is_retriable &= is_retriable;
        }
        None => {
            let nodes = TakeoverStatus::of(&survey).nodes.into_iter().filter(|node| node.kind != NodeKind::Ottla);
            let ids = named(nodes.map(|node| node.id)).unwrap_or_else(|| "the active controller".to_owned());
            plan.refusals = vec![format!("These nodes do not run Ottla yet: {ids}. Replace them first.")];
            plan.is_retriable = false;
        }
    }
    Ok(plan)
}

impl FinishPlan {
    /// Plans, and checks what the controller cannot see: the controllers that are no voters, and the brokers' configs.
    pub(super) fn of(survey: &Survey, unregister: &[i32]) -> FinishPlan {
        let TakeoverStatus { state, mut levels, nodes, .. } = TakeoverStatus::of(survey);
        levels.retain(FeatureLevel::rises);
        let mut plan = FinishPlan {
            state,
            levels,
            unregister: Vec::new(),
            min_insync_replicas: None,
            refusals: Vec::new(),
            has_tiered_storage: survey.cluster.topic("__remote_log_metadata").is_some(),
            is_retriable: true,
            dead_controllers: Vec::new(),
        };
        nodes.iter().for_each(|node| plan.check_registrations(survey, node, unregister.contains(&node.id)));
        if plan.levels.iter().any(|level| level.feature == ELR_VERSION) {
            plan.choose_min_isr(survey);
        }
        plan
    }

    fn check_registrations(&mut self, survey: &Survey, node: &TakeoverNode, is_named: bool) {
        let id = node.id;
        let is_registered_broker = survey.metadata().is_some_and(|it| it.brokers.iter().any(|it| it.id == id));
        let is_observer = node.controller == Some(ControllerRole::Observer);
        // The fetches of a running broker say nothing about a controller that the same node once was.
        let is_dead_controller = is_observer && (node.state == NodeState::Down || is_named && node.is_broker());
        if is_named && (is_dead_controller || is_registered_broker && node.address.is_none()) {
            self.unregister.push(id);
            self.dead_controllers.extend(is_dead_controller.then_some(id));
        } else if is_named {
            self.refusals.push(format!("Node {id} runs or is a voter, so it has no registration to remove."));
            self.is_retriable = false;
        } else if is_dead_controller && node.kind == NodeKind::Ottla && !node.is_broker() {
            self.refusals
                .push(format!("Controller {id} is down. Start it, or if it is gone for good, add --unregister {id}."));
        }
    }

    /// The ELR (KIP-966) needs one `min.insync.replicas` for all brokers, and no topic may silently get another.
    fn choose_min_isr(&mut self, survey: &Survey) {
        let silent = survey.cluster.brokers.keys().filter(|id| survey.report(**id).is_none());
        self.refusals.extend(named(silent).map(|ids| format!("These brokers do not respond: {ids}.")));
        let of_brokers = survey.reports().filter_map(|(_, report)| Some(report.metadata.as_ref()?.min_isr));
        let values: BTreeSet<i32> = of_brokers.chain(survey.metadata().and_then(|it| it.cluster_min_isr)).collect_set();
        if values.len() > 1 {
            self.refusals.push(format!(
                "The brokers differ in min.insync.replicas ({}), and eligible leader replicas need one value for all. \
                 Choose it with `ottla config set broker default min.insync.replicas=N`, and unset the dynamic values \
                 of single brokers.",
                named(&values).unwrap_or_default()
            ));
            self.is_retriable = false;
        } else {
            self.min_insync_replicas = values.first().copied();
        }
    }

    pub fn has_work(&self) -> bool {
        let is_over = matches!(self.state, TakeoverState::None | TakeoverState::Finished);
        !is_over || !self.levels.is_empty() || !self.unregister.is_empty() || !self.refusals.is_empty()
    }

    pub fn refusal(&self) -> Option<Refusal> {
        (!self.refusals.is_empty()).then(|| Refusal { reasons: self.refusals.clone(), is_retriable: self.is_retriable })
    }

    fn operation(&self) -> Operation {
        Operation::FinishTakeover { unregister: self.unregister.clone(), min_insync_replicas: self.min_insync_replicas }
    }
}

pub async fn execute(session: &Session, plan: &FinishPlan) -> Result<Outcome, Error> {
    match balancing::run(session, &plan.operation()).await? {
        Err(refusal) => return Ok(Outcome::Refused(refusal)),
        Ok(accepted) if !accepted.warnings.is_empty() => return Ok(Outcome::Unconfirmed(accepted.warnings)),
        Ok(_) => {}
    }
    // The quorum stores its own level, so that one cannot be part of the batch in which all others rise at once.
    let (of_quorum, others): (Vec<_>, Vec<_>) = plan.levels.iter().partition(|level| level.feature == KRAFT_VERSION);
    for levels in [of_quorum, others].into_iter().filter(|levels| !levels.is_empty()) {
        let update = |level: &&FeatureLevel| FeatureUpdateKey {
            feature: level.feature.clone(),
            max_version_level: level.target.unwrap_or(level.level),
            upgrade_type: UPGRADE,
            ..Default::default()
        };
        let request = UpdateFeaturesRequest {
            timeout_ms: session.timeout_ms(),
            feature_updates: levels.iter().map(update).collect(),
            ..Default::default()
        };
        let raise = || async {
            let response = session.call_any(&request, 1..=2).await?;
            let checked = check("the feature levels", response.error_code, response.error_message.as_deref());
            // After an election, each voter needs some seconds to report which levels of the quorum it supports.
            checked.map_err(|error| match error.code {
                Some(ErrorCode::InvalidUpdateVersion) if levels[0].feature == KRAFT_VERSION => retriable(error),
                _ => error,
            })
        };
        session.across_restarts(raise).await?;
    }
    for &controller_id in &plan.dead_controllers {
        let request = UnregisterControllerRequest { controller_id, ..Default::default() };
        let unregister = || async {
            let response = session.call_any(&request, 0..=0).await?;
            match ErrorCode::from_code(response.error_code) {
                Some(ErrorCode::ControllerIdNotRegistered) => Ok(()),
                _ => check(
                    &format!("controller {controller_id}"),
                    response.error_code,
                    response.error_message.as_deref(),
                ),
            }
        };
        session.across_restarts(unregister).await?;
    }
    // The next command should see the new levels, but they hold whether or not the brokers show them in time.
    let deadline = session.propagation_deadline();
    let lags = |survey: Survey| levels(&survey).iter().any(FeatureLevel::rises);
    while Survey::take(session).await.is_ok_and(lags) && session.backoff(deadline).await {}
    Ok(Outcome::Finished)
}

/// Checks a controller's response. The request is retried if the controller has changed.
fn check(subject: &str, code: i16, message: Option<&str>) -> Result<(), Error> {
    Error::check(subject, code, message)
        .map_err(|error| if quorum::is_transient(code) { retriable(error) } else { error })
}

fn retriable(error: Error) -> Error {
    Error { kind: ErrorKind::Unreachable, ..error }
}
