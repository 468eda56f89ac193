//! Describes, for the audit log, the operation of an `ottla` command (`private_api::admin_messages`).
use data_plane::resource_descriptions::Subjects;
use private_api::admin_messages::{Operation, RegistryOperation, Request};
use private_api::deleted_topics::TopicOperation;
use private_api::links::{Acl, LinkChange, LinkUpdate};

/// Returns what the request changes, or `None` if it only reads.
pub(super) fn subjects(json: &[u8]) -> Option<Subjects> {
    let operation = match Request::from_json(json) {
        Ok(Request::Run(operation)) => operation,
        Ok(
            Request::Status
            | Request::BucketStatus
            | Request::DeletedTopics { .. }
            | Request::Preview(_)
            | Request::PreviewFactorChange { .. },
        ) => {
            return None;
        }
        Err(_) => return Some(Subjects::one("unreadable operation".to_owned())),
    };
    let forced = |force: bool| if force { " (forced)" } else { "" };
    Some(match operation {
        Operation::Balance { .. } => Subjects::one("balance cluster".to_owned()),
        Operation::CancelBalance => Subjects::one("cancel balance of cluster".to_owned()),
        Operation::ClaimBucket => Subjects::one("claim bucket".to_owned()),
        Operation::Drain { brokers, remove, force } => {
            let verb = if remove { "remove" } else { "drain" };
            brokers.iter().map(|id| format!("{verb} broker {id}{}", forced(force))).collect()
        }
        Operation::CancelDrain { brokers } => brokers.iter().map(|id| format!("cancel drain of broker {id}")).collect(),
        Operation::Move { assignments, force } => assignments
            .iter()
            .map(|one| format!("move partition {}-{} to {:?}{}", one.topic, one.partition, one.replicas, forced(force)))
            .collect(),
        Operation::Unpin { topic, partitions } if partitions.is_empty() => {
            Subjects::one(format!("unpin topic {topic}"))
        }
        Operation::Unpin { topic, partitions } => {
            partitions.iter().map(|index| format!("unpin partition {topic:.249}-{index}")).collect()
        }
        Operation::BeginMaintenance { broker, force } => {
            Subjects::one(format!("begin maintenance of node {broker}{}", forced(force)))
        }
        Operation::EndMaintenance { broker } => Subjects::one(format!("end maintenance of node {broker}")),
        Operation::FinishTakeover { unregister, min_insync_replicas } => {
            let min_isr = min_insync_replicas.map(|count| format!("set default min.insync.replicas to {count}"));
            let unregistered = unregister.iter().map(|id| format!("unregister node {id}"));
            ["finish takeover".to_owned()].into_iter().chain(min_isr).chain(unregistered).collect()
        }
        Operation::NoteGiveUp { topic_id } => Subjects::one(format!("note give-up in topic with id {topic_id:.40}")),
        Operation::Link { name, change } => match &*change {
            LinkChange::Update { updates, .. } => updates.iter().filter_map(|it| of_link_update(&name, it)).collect(),
            change => Subjects::one(format!("{} link {name:.64}", change.verb())),
        },
        Operation::Topic(operation) => Subjects::one(match operation {
            TopicOperation::Purge { id, topic } => format!("purge topic {topic:.249} with id {id:.40}"),
            TopicOperation::EndRestore { topic } => format!("end restore of topic {topic:.249}"),
            TopicOperation::RestoreRecords { topic, name: None, .. } => {
                format!("restore records of topic {topic:.249}")
            }
            TopicOperation::RestoreRecords { topic, name: Some(name), .. } => {
                format!("copy topic {topic:.249} to {name:.249}")
            }
            TopicOperation::Restore { id, topic, name, omissions, .. } => {
                let gives_up_records = omissions.skips_tail || omissions.stops_at_gap;
                format!("restore topic {topic:.249} with id {id:.40} as {name:.249}{}", forced(gives_up_records))
            }
        }),
        Operation::Registry(operation) => Subjects::one(match operation {
            RegistryOperation::Claim { topic, .. } => format!("claim topic {topic:.249} for schema registry"),
            RegistryOperation::ClaimEmpty { topic_id, .. } => {
                format!("claim empty topic {topic_id:.40} for schema registry")
            }
            RegistryOperation::RaiseFloor { id } => format!("skip schema ids up to {id}"),
            RegistryOperation::RaiseMarks { marks, .. } => {
                let subjects =
                    marks.iter().map(|(name, id)| format!("skip schema ids up to {id} in context {name:.255}"));
                return Some(subjects.collect());
            }
            RegistryOperation::Release => "release topic of schema registry".to_owned(),
            RegistryOperation::Reserve { context, id, .. } => {
                format!("reserve schema id {id} in context {context:.255}")
            }
        }),
    })
}

/// Names the updates that a client would need a permission for.
fn of_link_update(link: &str, update: &LinkUpdate) -> Option<String> {
    let of_acl = |verb: &str, acl: &Acl| format!("{verb} ACL of {:.200} on {:.249}", acl.principal, acl.resource_name);
    let change = match update {
        LinkUpdate::CreateTopic { name, .. } => format!("create topic {name:.249}"),
        LinkUpdate::ReshapeTopic { topic, .. } => format!("alter topic {:.249}", topic.name),
        LinkUpdate::CreateAcl(acl) => of_acl("create", acl),
        LinkUpdate::DeleteAcl(acl) => of_acl("delete", acl),
        _ => return None,
    };
    Some(format!("{change} for link {link:.64}"))
}
