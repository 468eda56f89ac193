//! Remembers that a mirror may differ from its source, until a verification has found that it does not. None of this
//! changes a topic's state, so its version stays.
use metadata::links::{given_up_record, topic_record};
use private_api::admin_messages::{Preview, Response};
use private_api::links::{LinkedTopic, TopicVersion, Unverified, VerificationCause, VerifiedTopic};

use super::change_draft::ChangeDraft;
use crate::admin_refusals::refused;
use crate::controller_result::{Decision, ImageDraft};
use crate::controller_state::ControllerState;
use crate::release_gate;

pub(super) fn note_unverified(
    draft: &mut ChangeDraft<'_>,
    wanted: &TopicVersion,
    cause: VerificationCause,
) -> Result<(), String> {
    let (topic, mut linked) = draft.topic(wanted)?;
    mark(&mut linked, cause, draft.state.wall_ms);
    draft.records.push(topic_record(topic.id, Some(&linked)));
    Ok(())
}

pub(super) fn mark(linked: &mut LinkedTopic, cause: VerificationCause, noted_ms: i64) {
    let cause = linked.unverified.map_or(cause, |earlier| earlier.cause.max(cause));
    linked.unverified = Some(Unverified { cause, noted_ms });
}

/// A topic that was marked again during its verification stays unverified.
pub(super) fn note_verified(draft: &mut ChangeDraft<'_>, topics: &[VerifiedTopic]) -> Result<(), String> {
    for verified in topics {
        let (topic, linked) = draft.topic(&verified.topic)?;
        if linked.unverified.is_some() && linked.unverified != verified.unverified {
            let name = &topic.name;
            return Err(format!("The mirror {name} has fallen behind during its verification. Run the command again."));
        }

        let linked = LinkedTopic { is_verified: true, unverified: None, ..linked };
        draft.records.push(topic_record(topic.id, Some(&linked)));
        draft.image().operations.forget_given_up_offsets(topic.id).into_iter().for_each(|it| draft.records.push(it));
    }
    Ok(())
}

/// The source of a link does not know it, so this is stored for any topic.
pub fn note_give_up(state: &ControllerState, topic_id: &str) -> Decision<Response> {
    let topic = topic_id.parse().ok().and_then(|id| state.image.topics.by_id(id));
    let topic = topic.ok_or_else(|| format!("There is no topic with the id {topic_id:.40}."));

    match release_gate::check_links(state).and(topic) {
        Ok(topic) => {
            let mut draft = ImageDraft::of(&state.image);
            draft.push(given_up_record(topic.id));
            Decision { draft, response: Response::Accepted(Preview::default()), note: None }
        }
        Err(reason) => Decision::nothing(refused(reason)),
    }
}
