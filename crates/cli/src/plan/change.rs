//! One change of a plan: the request that makes it, and how it is shown.
use std::fmt;

use client::admin::configs::{self, Resource, ResourceKind};
use client::admin::quotas::{Entity, LimitChange};
use client::admin::topics::{PartitionIncrease, TopicSettings};
use protocol::Uuid;
use serde::Serialize;
use serde_json::{Value, json};

use super::desired_state::{Acl, Place};
use super::subject_planner::{SubjectChange, SubjectRequest};

pub struct Change {
    pub operation: Operation,
    pub settings: Vec<Setting>,
    /// The entry that asks for it. There is none for what is pruned.
    pub place: Option<Place>,
    /// Whether these configs have to change before the defaults that they override.
    pub precedes_defaults: bool,
}

pub enum Operation {
    CreateTopic(String, TopicSettings),
    AddPartitions(PartitionIncrease),
    AlterConfigs(Resource, Vec<configs::Change>),
    SetReplicas(String, i16),
    /// The action says whether the entity gets its first limit, or loses its last.
    AlterQuota(Action, Entity, Vec<LimitChange>),
    DeleteTopic(String, Uuid),
    AddAcl(Acl),
    RemoveAcl(Acl),
    Subject(SubjectChange),
}

#[derive(Clone, Copy, Eq, PartialEq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Action {
    Create,
    Change,
    Delete,
}

/// A count, a config or a limit, with its current and its new value. `None` means that it is not set.
#[derive(Serialize)]
pub struct Setting {
    pub key: String,
    pub old: Option<String>,
    pub new: Option<String>,
    /// The default that applies now, if the config is not set.
    #[serde(skip)]
    pub inherited: Option<String>,
}

impl Setting {
    pub fn new(key: &str, old: Option<impl ToString>, new: Option<impl ToString>) -> Setting {
        Setting {
            key: key.to_owned(),
            old: old.map(|it| it.to_string()),
            new: new.map(|it| it.to_string()),
            inherited: None,
        }
    }
}

impl Change {
    pub fn action(&self) -> Action {
        match self.operation {
            Operation::CreateTopic(..) | Operation::AddAcl(_) => Action::Create,
            Operation::AddPartitions(_) | Operation::AlterConfigs(..) | Operation::SetReplicas(..) => Action::Change,
            Operation::AlterQuota(action, ..) | Operation::Subject(SubjectChange { action, .. }) => action,
            Operation::DeleteTopic(..) | Operation::RemoveAcl(_) => Action::Delete,
        }
    }

    /// The type and the name of what changes.
    pub fn subject(&self) -> (&'static str, String) {
        match &self.operation {
            Operation::CreateTopic(name, _) | Operation::SetReplicas(name, _) | Operation::DeleteTopic(name, _) => {
                ("topic", name.clone())
            }
            Operation::AddPartitions(increase) => ("topic", increase.topic.clone()),
            Operation::AlterConfigs(resource, _) => (resource.kind.name(), resource.display_name().to_owned()),
            Operation::AlterQuota(_, entity, _) => ("quota", entity.to_string()),
            Operation::AddAcl(acl) | Operation::RemoveAcl(acl) => ("acl", acl.description().to_string()),
            Operation::Subject(change) => ("subject", change.subject.clone()),
        }
    }

    /// The position in which the change is applied. ACLs come last, since they may lock the caller out of the rest.
    pub fn rank(&self) -> u8 {
        match &self.operation {
            // The brokers come before new topics, which take their defaults from them.
            Operation::AlterConfigs(resource, _) => match (resource.kind, self.precedes_defaults) {
                (ResourceKind::Topic, true) => 0,
                (ResourceKind::Broker, true) => 1,
                (ResourceKind::Broker, false) if resource.name.is_empty() => 2,
                (ResourceKind::Broker, false) => 3,
                _ => 6,
            },
            Operation::CreateTopic(..) => 4,
            Operation::AddPartitions(_) => 5,
            Operation::SetReplicas(..) => 7,
            Operation::AlterQuota(..) => 8,
            Operation::Subject(SubjectChange { action: Action::Delete, .. }) => 11,
            Operation::Subject(_) => 9,
            Operation::DeleteTopic(..) => 10,
            Operation::AddAcl(_) => 12,
            Operation::RemoveAcl(_) => 13,
        }
    }

    pub fn json(&self) -> Value {
        let (kind, name) = self.subject();
        let mut json = json!({ "action": self.action(), "type": kind, "name": name, "settings": self.settings });
        match &self.operation {
            Operation::AlterQuota(_, entity, _) => json["entity"] = json!(entity),
            Operation::AddAcl(acl) | Operation::RemoveAcl(acl) => json["acl"] = json!(acl.description()),
            Operation::Subject(SubjectChange { request: SubjectRequest::Register(schema), .. }) => {
                json["schema"] = schema.json()
            }
            _ => {}
        }
        json
    }
}

/// Formats a change as in `change topic orders (partitions)`.
impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (kind, name) = self.subject();
        let keys: Vec<&str> = self.settings.iter().map(|setting| setting.key.as_str()).collect();
        match self.action() {
            Action::Create => write!(f, "create {kind} {name}"),
            Action::Change => write!(f, "change {kind} {name} ({})", keys.join(", ")),
            Action::Delete => write!(f, "delete {kind} {name}"),
        }
    }
}
