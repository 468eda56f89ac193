//! What the YAML files ask for, with the line of each part. `file_reader` builds it.
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use clap::ValueEnum;
use client::admin::acls::{AclBinding, AclDescription};
use client::admin::configs::{Resource, ResourceKind};
use client::admin::quotas::Entity;
use serde::{Deserialize, Serialize};

use super::prune_scope::PruneScope;
use super::subject_entries::DesiredSubject;
use crate::command_error::Failure;

#[derive(Debug, Default)]
pub struct DesiredState {
    /// The sections that the files have. The others are neither read nor changed.
    pub sections: BTreeSet<Section>,
    pub topics: BTreeMap<String, DesiredTopic>,
    /// It has an entry for each topic too.
    pub configs: BTreeMap<Resource, Placed<BTreeMap<String, Placed<String>>>>,
    pub acls: BTreeMap<Acl, Place>,
    pub quotas: BTreeMap<Entity, Placed<BTreeMap<String, f64>>>,
    pub subjects: BTreeMap<String, DesiredSubject>,
    pub scope: PruneScope,
}

/// A count that is `None` is the broker's default for a new topic, and stays as it is for an existing one.
#[derive(Debug)]
pub struct DesiredTopic {
    pub place: Place,
    pub partitions: Option<Placed<i32>>,
    pub replicas: Option<Placed<i16>>,
}

pub type Placed<T> = (Place, T);

#[derive(Clone, Debug)]
pub struct Place {
    pub file: Arc<str>,
    pub line: usize,
}

/// A top-level key of the file.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd, ValueEnum)]
pub enum Section {
    Topics,
    Brokers,
    Groups,
    ClientMetrics,
    Acls,
    Quotas,
    Subjects,
}

/// What is deleted if the files lack it.
#[derive(Clone, Copy, Debug, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum Prune {
    /// Topics, with all their records, except those of well-known tools
    Topics,
    /// Configs of the file's topics, and of brokers, groups and client metrics if it has their section
    Configs,
    /// ACLs
    Acls,
    /// Quotas, and single limits of the file's quotas
    Quotas,
    /// Subjects of the schema registry, by a soft delete
    Subjects,
}

/// An ACL as the protocol's codes, in the order in which files and plans list them.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct Acl {
    pub principal: String,
    pub permission_type: i8,
    pub resource_type: i8,
    pub resource_name: String,
    pub pattern_type: i8,
    pub host: String,
    pub operation: i8,
}

impl Place {
    pub fn failure(&self, what: impl fmt::Display) -> Failure {
        Failure::new(format!("{self}: {what}"))
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, line {}", self.file, self.line)
    }
}

impl Section {
    pub const ALL: [Section; 7] = [
        Section::Topics,
        Section::Brokers,
        Section::Groups,
        Section::ClientMetrics,
        Section::Acls,
        Section::Quotas,
        Section::Subjects,
    ];

    pub fn name(self) -> &'static str {
        ["topics", "brokers", "groups", "client-metrics", "acls", "quotas", "subjects"][self as usize]
    }

    /// The kind of resource whose configs this section has.
    pub fn resource_kind(self) -> Option<ResourceKind> {
        match self {
            Section::Topics => Some(ResourceKind::Topic),
            Section::Brokers => Some(ResourceKind::Broker),
            Section::Groups => Some(ResourceKind::Group),
            Section::ClientMetrics => Some(ResourceKind::ClientMetrics),
            Section::Acls | Section::Quotas | Section::Subjects => None,
        }
    }
}

impl Prune {
    pub fn name(self) -> &'static str {
        ["topics", "configs", "acls", "quotas", "subjects"][self as usize]
    }
}

impl Acl {
    pub fn of(binding: AclBinding) -> Acl {
        let AclBinding {
            principal, permission_type, resource_type, resource_name, pattern_type, host, operation, ..
        } = binding;
        Acl { principal, permission_type, resource_type, resource_name, pattern_type, host, operation }
    }

    pub fn binding(&self) -> AclBinding {
        let Acl { principal, permission_type, resource_type, resource_name, pattern_type, host, operation } =
            self.clone();
        AclBinding {
            principal,
            permission_type,
            resource_type,
            resource_name,
            pattern_type,
            host,
            operation,
            ..Default::default()
        }
    }

    pub fn description(&self) -> AclDescription {
        AclDescription::from(&self.binding())
    }
}
