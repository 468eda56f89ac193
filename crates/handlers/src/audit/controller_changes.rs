//! Describes, for the audit log, what a request to the controller changes. Secrets are never included.
use bytes::Bytes;
use data_plane::resource_descriptions::Subjects;
use metadata::{Operation, PatternType, Permission, Resource, ResourceType};
use protocol::add_raft_voter_request::AddRaftVoterRequestView;
use protocol::alter_client_quotas_request::AlterClientQuotasRequestView;
use protocol::alter_configs_request::AlterConfigsRequestView;
use protocol::alter_partition_reassignments_request::AlterPartitionReassignmentsRequestView;
use protocol::alter_user_scram_credentials_request::AlterUserScramCredentialsRequestView;
use protocol::create_acls_request::CreateAclsRequestView;
use protocol::create_delegation_token_request::CreateDelegationTokenRequestView;
use protocol::create_partitions_request::CreatePartitionsRequestView;
use protocol::create_topics_request::CreateTopicsRequestView;
use protocol::delete_acls_request::DeleteAclsRequestView;
use protocol::delete_topics_request::DeleteTopicsRequestView;
use protocol::elect_leaders_request::ElectLeadersRequestView;
use protocol::incremental_alter_configs_request::IncrementalAlterConfigsRequestView;
use protocol::private_fields::ADMIN_MESSAGE;
use protocol::remove_raft_voter_request::RemoveRaftVoterRequestView;
use protocol::unregister_broker_request::UnregisterBrokerRequestView;
use protocol::unregister_controller_request::UnregisterControllerRequestView;
use protocol::update_features_request::UpdateFeaturesRequestView;
use protocol::{ApiKey, RequestFrame, View};

use super::admin_operations;

/// Returns what the request changes, or `None` if it is not an audited request. A malformed body has no subjects.
pub(crate) fn changes_at_controller(frame: &RequestFrame<'_>) -> Option<Subjects> {
    Some(match frame.api_key {
        ApiKey::AlterClientQuotas => Subjects::of(frame, |request: AlterClientQuotasRequestView<'_>| {
            let entities = request.entries.iter().flat_map(|entry| entry.entity);
            entities.map(|part| format!("{} {}", part.entity_type, part.entity_name.unwrap_or("<default>"))).collect()
        }),
        ApiKey::AlterConfigs => Subjects::of(frame, |request: AlterConfigsRequestView<'_>| {
            request.resources.iter().map(|one| resource(one.resource_type, one.resource_name)).collect()
        }),
        ApiKey::AlterUserScramCredentials => {
            Subjects::of(frame, |request: AlterUserScramCredentialsRequestView<'_>| {
                let gone = request.deletions.iter().map(|one| one.name);
                gone.chain(request.upsertions.iter().map(|one| one.name)).map(|name| format!("user {name}")).collect()
            })
        }
        ApiKey::CreateAcls => Subjects::of(frame, |request: CreateAclsRequestView<'_>| {
            let entries = request.creations.iter().map(|acl| {
                let permission = Permission::of(acl.permission_type).map_or("?", |one| match one {
                    Permission::Allow => "allow",
                    Permission::Deny => "deny",
                });
                let operation = Operation::of(acl.operation).map_or("?", Operation::name);
                let resource = ResourceType::of(acl.resource_type).map_or("?".to_owned(), |one| format!("{one:?}"));
                let is_prefix = PatternType::of(acl.resource_pattern_type) == Some(PatternType::Prefixed);
                let (name, star) = (acl.resource_name, if is_prefix { "*" } else { "" });
                format!("{permission} {} from {} {operation} on {resource} {name}{star}", acl.principal, acl.host)
            });
            entries.collect()
        }),
        ApiKey::CreatePartitions => Subjects::of(frame, |request: CreatePartitionsRequestView<'_>| {
            request.topics.iter().map(|topic| format!("topic {}", topic.name)).collect()
        }),
        ApiKey::CreateTopics => Subjects::of(frame, |request: CreateTopicsRequestView<'_>| {
            request.topics.iter().map(|topic| format!("topic {}", topic.name)).collect()
        }),
        ApiKey::DeleteAcls => Subjects::of(frame, |request: DeleteAclsRequestView<'_>| {
            let filters = request.filters.iter().map(|filter| {
                let or_any = |text: Option<&str>| text.unwrap_or("any").to_owned();
                format!("entries of {} on {}", or_any(filter.principal_filter), or_any(filter.resource_name_filter))
            });
            filters.collect()
        }),
        ApiKey::DeleteTopics => Subjects::of(frame, |request: DeleteTopicsRequestView<'_>| {
            let named = request.topic_names.iter().map(str::to_owned);
            let topics =
                request.topics.iter().map(|topic| topic.name.map_or(topic.topic_id.to_string(), str::to_owned));
            named.chain(topics).map(|topic| format!("topic {topic}")).collect()
        }),
        ApiKey::IncrementalAlterConfigs => Subjects::of(frame, |request: IncrementalAlterConfigsRequestView<'_>| {
            request.resources.iter().map(|one| resource(one.resource_type, one.resource_name)).collect()
        }),
        ApiKey::AddRaftVoter => Subjects::of(frame, |request: AddRaftVoterRequestView<'_>| {
            Subjects::one(format!("controller {}", request.voter_id))
        }),
        ApiKey::AlterPartitionReassignments if let Some(json) = admin_request(frame) => {
            admin_operations::subjects(&json)?
        }
        ApiKey::AlterPartitionReassignments => {
            Subjects::of(frame, |request: AlterPartitionReassignmentsRequestView<'_>| {
                let partitions = request.topics.iter().flat_map(|topic| {
                    topic.partitions.iter().map(move |one| format!("partition {}-{}", topic.name, one.partition_index))
                });
                partitions.collect()
            })
        }
        ApiKey::CreateDelegationToken => Subjects::of(frame, |request: CreateDelegationTokenRequestView<'_>| {
            request.owner_principal_name.iter().map(|owner| format!("user {owner}")).collect()
        }),
        ApiKey::ElectLeaders => Subjects::of(frame, |request: ElectLeadersRequestView<'_>| {
            let Some(topics) = request.topic_partitions else { return Subjects::one("all partitions".to_owned()) };
            let partitions = topics.iter().flat_map(|topic| {
                topic.partitions.iter().map(move |index| format!("partition {}-{index}", topic.topic))
            });
            partitions.collect()
        }),
        // These requests identify a token by its HMAC, which is its password and must not be logged.
        ApiKey::ExpireDelegationToken | ApiKey::RenewDelegationToken => Subjects::default(),
        ApiKey::RemoveRaftVoter => Subjects::of(frame, |request: RemoveRaftVoterRequestView<'_>| {
            Subjects::one(format!("controller {}", request.voter_id))
        }),
        ApiKey::UnregisterBroker => Subjects::of(frame, |request: UnregisterBrokerRequestView<'_>| {
            Subjects::one(format!("broker {}", request.broker_id))
        }),
        ApiKey::UnregisterController => Subjects::of(frame, |request: UnregisterControllerRequestView<'_>| {
            Subjects::one(format!("controller {}", request.controller_id))
        }),
        ApiKey::UpdateFeatures => Subjects::of(frame, |request: UpdateFeaturesRequestView<'_>| {
            let updates = request.feature_updates.iter();
            updates.map(|one| format!("feature {} to level {}", one.feature, one.max_version_level)).collect()
        }),
        _ => return None,
    })
}

/// The JSON of an `ottla` command's operation, if an AlterPartitionReassignments request carries one.
fn admin_request(frame: &RequestFrame<'_>) -> Option<Bytes> {
    let request = AlterPartitionReassignmentsRequestView::decode(frame.api_version, frame.body).ok()?;
    let fields = request.unknown_tagged_fields.to_fields(&[]);
    fields.into_iter().find(|field| field.tag == ADMIN_MESSAGE).map(|field| field.value)
}

fn resource(kind: i8, name: &str) -> String {
    let kind = match kind {
        Resource::TOPIC_TYPE => "topic",
        Resource::BROKER_TYPE => "broker",
        Resource::GROUP_TYPE => "group",
        Resource::CLIENT_METRICS_TYPE => "client metrics",
        _ => "resource",
    };
    format!("{kind} {}", if name.is_empty() { "<default>" } else { name })
}
