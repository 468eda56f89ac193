//! Decides the changes of cluster links. The controller never contacts the other cluster: whoever sends a change has read
//! it, and names the version of the state that it has planned with.
mod change_draft;
mod demotion;
mod guards;
mod lifecycle;
mod past_truncations;
mod promotion;
#[cfg(test)]
mod tests;
mod updates;
mod verification;

use private_api::admin_messages::{Preview, Response};
use private_api::links::{LinkChange, VerificationCause, check_link_name};

use self::change_draft::ChangeDraft;
pub(crate) use self::change_draft::highest_epoch;
pub use self::guards::{check_acl_change, check_config, check_not_linked, check_registration, forget_topic};
pub use self::verification::note_give_up;
use crate::admin_refusals::refused;
use crate::controller_result::Decision;
use crate::controller_state::ControllerState;

pub fn decide(state: &ControllerState, name: &str, change: &LinkChange) -> Decision<Response> {
    let mut draft = ChangeDraft::new(state, name);
    let decided = check_link_name(name).and_then(|()| apply(&mut draft, change));

    match decided.and_then(|()| draft.finish()) {
        Ok((draft, warnings)) => {
            Decision { draft, response: Response::Accepted(Preview { warnings, ..Preview::default() }), note: None }
        }
        Err(reason) => Decision::nothing(refused(reason)),
    }
}

fn apply(draft: &mut ChangeDraft<'_>, change: &LinkChange) -> Result<(), String> {
    match change {
        LinkChange::Create { settings, source, accepts_shared_producer_ids } => {
            lifecycle::create(draft, settings, source, *accepts_shared_producer_ids)
        }
        LinkChange::Alter { settings, deletes_mirrors } => lifecycle::alter(draft, settings, *deletes_mirrors),
        LinkChange::Pause => lifecycle::set_paused(draft, true),
        LinkChange::Resume => lifecycle::set_paused(draft, false),
        LinkChange::Delete { deletes_mirrors } => lifecycle::delete(draft, *deletes_mirrors),
        LinkChange::Repair(topics) => lifecycle::repair(draft, topics),
        LinkChange::NoteVerified(topics) => verification::note_verified(draft, topics),
        LinkChange::NoteDifferent(topics) => {
            topics.iter().try_for_each(|it| verification::note_unverified(draft, it, VerificationCause::Difference))
        }
        LinkChange::Promote { topics, groups, is_whole } => promotion::promote(draft, topics, groups, *is_whole),
        LinkChange::FailOver { keeps_latest } => promotion::begin_failover(draft, *keeps_latest),
        LinkChange::StartDrill => promotion::start_drill(draft),
        LinkChange::StopDrill => promotion::stop_drill(draft),
        LinkChange::Demote { settings, rebootstraps } => demotion::demote(draft, settings.as_ref(), *rebootstraps),
        LinkChange::UndoDemotion => demotion::undo(draft),
        LinkChange::Reverse { source, topics, groups } => demotion::reverse(draft, source, topics, groups),
        LinkChange::Update { version, updates } => updates::apply_all(draft, *version, updates),
    }
}
