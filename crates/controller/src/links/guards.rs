//! Refuses what would make a mirror differ from its source, and the nodes that would not know the rules of a link.
use metadata::links::{deleted_promoted_record, topic_record};
use metadata::{Image, ResourceType, ottla_version};
use private_api::links::{COPIED_CONFIGS, Phase, TopicState};
use protocol::ErrorCode;
use record::TopicId;

use crate::api_error::ApiError;
use crate::controller_result::ImageDraft;

/// Refuses a change of a topic that a link has not promoted. `change` completes the sentence "it cannot …".
pub fn check_not_linked(image: &Image, topic: &str, change: &str) -> Result<(), ApiError> {
    let Some((_, linked)) = image.linked_topic_by_name(topic) else { return Ok(()) };
    let link = &linked.link;
    let remedy = match linked.state {
        TopicState::Promoted => return Ok(()),
        TopicState::Demoted => format!("Run `ottla link demote {link} --undo` first."),
        TopicState::Drill => format!("Run `ottla link drill stop {link}` to end the drill."),
        _ => format!("Make the change at the source, or see `ottla link promote` and `ottla link alter {link}`."),
    };
    let text = format!("The topic '{topic}' belongs to the link {link}, so it cannot {change}. {remedy}");
    Err(ApiError::new(ErrorCode::PolicyViolation, text))
}

pub fn check_config(image: &Image, topic: &str, key: &str) -> Result<(), ApiError> {
    match image.operations.has_link_state() && COPIED_CONFIGS.contains(&key) {
        true => check_not_linked(image, topic, &format!("have another {key}")),
        false => Ok(()),
    }
}

/// Refuses a change of an ACL that a link would undo within seconds.
pub fn check_acl_change(image: &Image, resource_type: i8) -> Result<(), ApiError> {
    let mut links = image.operations.links().filter(|_| ResourceType::of(resource_type) != Some(ResourceType::Cluster));
    match links.find(|(_, link)| link.settings.copies_acls && !link.has_promoted && link.phase == Phase::Mirroring) {
        None => Ok(()),
        Some((name, _)) => Err(ApiError::new(
            ErrorCode::PolicyViolation,
            format!(
                "The link {name} keeps the ACLs equal to its source's, and would undo this change. Make it at the source, or \
                 run `ottla link alter {name} --no-acls` first."
            ),
        )),
    }
}

/// A node of an earlier release would accept records on a mirror. `features` has the highest level of each.
pub fn check_registration<'a>(
    image: &Image,
    mut features: impl Iterator<Item = (&'a str, i16)>,
) -> Result<(), ApiError> {
    let knows_links = features.any(|(name, level)| name == ottla_version::FEATURE && level >= ottla_version::LINKS);
    match image.operations.links().next().filter(|_| !knows_links) {
        None => Ok(()),
        Some((name, _)) => Err(ApiError::new(
            ErrorCode::UnsupportedVersion,
            format!("The cluster has the link {name}, which this node's release does not know. Upgrade the node."),
        )),
    }
}

/// Removes the state of a topic that is being deleted. Its link must not mirror a promoted one again, since the source's
/// records are stale.
pub fn forget_topic(draft: &mut ImageDraft, id: TopicId) {
    draft.image().operations.forget_given_up_offsets(id).into_iter().for_each(|record| draft.push(record));

    let image = draft.image();
    if let Some((topic, linked)) = image.topics.by_id(id).zip(image.operations.linked_topic(id)) {
        if linked.state == TopicState::Promoted && image.operations.link(&linked.link).is_some() {
            draft.push(deleted_promoted_record(&topic.name, &linked));
        }

        let operations = &draft.image().operations;
        let records = [
            operations.forget_link_truncations(id),
            operations.forget_past_link_truncations(id),
            operations.forget_link_divergences(id),
            operations.forget_link_source_epochs(id),
            operations.set_link_repaired_ends(id, &Default::default()),
        ];
        records.into_iter().flatten().for_each(|record| draft.push(record));
        draft.push(topic_record(id, None));
    }
}
