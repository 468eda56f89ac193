//! Promotes mirrors once their link's coordinator finds no obstacle. Only the coordinator reads the source.
use std::time::Duration;

use env::Instant;
use private_api::links::{LinkChange, Phase, PlanPromotion, PromotionPlan};

use super::changes;
use super::query_routing::ask_coordinator;
use super::status::stored;
use crate::{Error, ErrorKind, Session};

const POLL_INTERVAL: Duration = Duration::from_millis(200);

pub enum Promotion {
    Made {
        change: LinkChange,
        warnings: Vec<String>,
    },
    /// Nothing was promoted, and these obstacles were left at the deadline.
    TimedOut(Vec<String>),
    /// Nothing was promoted.
    Failed(Error),
}

/// Is told the obstacles of each plan.
pub type ObstacleSink<'a> = &'a mut (dyn FnMut(&[String]) + Send);

/// Repeats the plan until it has no obstacle and the controller accepts it. After an error it is unknown whether the
/// promotion was made.
pub async fn promote(
    session: &Session,
    query: &PlanPromotion,
    deadline: Instant,
    on_obstacles: ObstacleSink<'_>,
) -> Result<Promotion, Error> {
    loop {
        let PromotionPlan { change, obstacles, mut warnings } = match plan(session, query, deadline, on_obstacles).await
        {
            Ok(plan) => plan,
            Err(error) => return Ok(Promotion::Failed(error)),
        };
        if !obstacles.is_empty() {
            return Ok(Promotion::TimedOut(obstacles));
        }

        let refusal = match changes::run(session, &query.name, &change).await? {
            Ok(accepted) => {
                warnings.extend(accepted.warnings);
                return Ok(Promotion::Made { change, warnings });
            }
            Err(refusal) => refusal,
        };

        // While the link mirrors, a refusal means that a topic has changed since the plan.
        if stored(session, &query.name).await?.is_none_or(|status| status.link.phase != Phase::Mirroring) {
            return Ok(Promotion::Failed(Error::new(refusal.reasons.join(" "))));
        }
        on_obstacles(&refusal.reasons);
        if !session.backoff(deadline).await {
            return Ok(Promotion::TimedOut(refusal.reasons));
        }
    }
}

/// Returns the first plan without an obstacle, or else the last one before the deadline.
pub async fn plan(
    session: &Session,
    query: &PlanPromotion,
    deadline: Instant,
    on_obstacles: ObstacleSink<'_>,
) -> Result<PromotionPlan, Error> {
    let clock = &session.env.clock;
    loop {
        let next_at = clock.now() + POLL_INTERVAL;
        let within_deadline = session.with_retry_time_max(deadline.since(clock.now().min(deadline)));
        let outcome = ask_coordinator(&within_deadline, &query.name, query).await;

        let is_late = clock.now().max(next_at) > deadline;
        match outcome {
            Ok(plan) if plan.obstacles.is_empty() || is_late => return Ok(plan),
            Ok(plan) => on_obstacles(&plan.obstacles),
            Err(error) if is_retriable(&error) && !is_late => on_obstacles(&[error.message]),
            Err(error) => return Err(error),
        }
        clock.sleep_until(next_at).await;
    }
}

fn is_retriable(error: &Error) -> bool {
    error.kind == ErrorKind::Unreachable || error.code == Some(protocol::ErrorCode::BrokerNotAvailable)
}
