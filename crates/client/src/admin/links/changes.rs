//! Sends the changes of a link to the controller, and waits until the brokers have applied them.
use private_api::admin_messages::Operation;
use private_api::links::{DescribeLinks, LinkChange, LinkStatus, Phase, TopicState};

use crate::admin::balancing::{self, Verdict};
use crate::{Error, Session, inspect};

/// Returns the controller's warnings about the change, or its refusal, and changes nothing.
pub async fn preview(session: &Session, name: &str, change: &LinkChange) -> Result<Verdict, Error> {
    balancing::preview(session, &operation(name, change)).await
}

/// After an error it is unknown whether the change was made.
pub async fn run(session: &Session, name: &str, change: &LinkChange) -> Result<Verdict, Error> {
    balancing::run(session, &operation(name, change)).await
}

fn operation(name: &str, change: &LinkChange) -> Operation {
    Operation::Link { name: name.to_owned(), change: Box::new(change.clone()) }
}

/// Waits for some seconds at most until the metadata of each broker that responds has an accepted change, so that the next
/// request sees it. Returns whether all brokers have confirmed that.
pub async fn await_propagation(session: &Session, name: &str, change: &LinkChange) -> bool {
    let deadline = session.propagation_deadline();
    let query = DescribeLinks { name: Some(name.to_owned()) };
    loop {
        if let Ok(responses) = inspect::ask_all(session, &query).await
            && responses.values().flatten().all(|statuses| is_applied(change, statuses.first()))
        {
            return responses.values().all(Result::is_ok);
        }
        if !session.backoff(deadline).await {
            return false;
        }
    }
}

fn is_applied(change: &LinkChange, status: Option<&LinkStatus>) -> bool {
    let Some(LinkStatus { link, topics, open_groups, .. }) = status else {
        return matches!(change, LinkChange::Delete { .. } | LinkChange::UndoDemotion);
    };
    let status_of = |name: &str| topics.iter().find(|topic| topic.name == name);
    let linked = |name: &str| status_of(name).map(|topic| &topic.linked);

    match change {
        LinkChange::Create { .. } | LinkChange::Update { .. } => true,
        LinkChange::Alter { settings, .. } => link.settings == *settings,
        LinkChange::Pause => link.is_paused,
        LinkChange::Resume => !link.is_paused,
        LinkChange::Delete { .. } => false,
        LinkChange::Promote { is_whole: true, .. } => link.phase == Phase::Promoted,
        LinkChange::Promote { topics, groups, .. } => {
            let mut promoted = topics.iter().filter_map(|topic| linked(&topic.name));
            promoted.all(|linked| linked.state == TopicState::Promoted) && *open_groups >= groups.len()
        }
        LinkChange::FailOver { .. } | LinkChange::StartDrill => link.phase != Phase::Mirroring,
        LinkChange::StopDrill => matches!(link.phase, Phase::StoppingDrill | Phase::Mirroring),
        LinkChange::Demote { settings, .. } => {
            link.phase == Phase::Demoted && settings.as_ref().is_none_or(|settings| link.settings == *settings)
        }
        LinkChange::UndoDemotion | LinkChange::Reverse { .. } => link.phase != Phase::Demoted,
        LinkChange::NoteVerified(verified) => {
            verified.iter().all(|it| status_of(&it.topic.name).is_none_or(|topic| topic.needs_verification.is_none()))
        }
        LinkChange::NoteDifferent(different) => {
            different.iter().all(|it| linked(&it.name).is_none_or(|linked| linked.unverified.is_some()))
        }
        LinkChange::Repair(repairs) => {
            repairs.iter().all(|it| linked(&it.topic.name).is_none_or(|linked| linked.version > it.topic.version))
        }
    }
}
