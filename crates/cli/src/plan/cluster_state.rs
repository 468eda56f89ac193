//! The topics, configs, ACLs and quotas that a cluster has now, as far as a plan or an export needs them.
use std::collections::{BTreeMap, BTreeSet};

use client::Session;
use client::admin::acls;
use client::admin::config_overrides::{self, Overrides};
use client::admin::configs::{Resource, ResourceKind};
use client::admin::quotas::{self, Quotas};
use client::admin::topic_layouts::{self, TopicLayout};
use protocol::ErrorCode;

use super::desired_state::{Acl, DesiredState, Section};
use super::subject_entries::Subjects;
use crate::command_error::Failure;

#[derive(Default)]
pub struct ClusterState {
    pub cluster_id: String,
    /// All topics but the internal ones.
    pub topics: BTreeMap<String, TopicLayout>,
    /// A topic that does not exist and a broker that does not run have no entry.
    pub configs: BTreeMap<Resource, Overrides>,
    pub acls: BTreeSet<Acl>,
    pub quotas: Quotas,
    /// Only an export fills it, since `subject_planner` asks the registry itself.
    pub subjects: Subjects,
    /// The sections that this cluster cannot list, each with the reason.
    pub unavailable: BTreeMap<Section, &'static str>,
}

impl ClusterState {
    /// Reads everything in these sections.
    pub async fn read_all(session: &Session, sections: &BTreeSet<Section>) -> Result<ClusterState, Failure> {
        ClusterState::read(session, sections, &|_| true, &[], true).await
    }

    /// Reads only the configs that matter, so that a team needs no permission on the topics of others.
    pub async fn read_for(
        session: &Session,
        desired: &DesiredState,
        prunes_configs: bool,
    ) -> Result<ClusterState, Failure> {
        let named: Vec<&Resource> = desired.configs.keys().collect();
        let is_wanted =
            |it: &Resource| desired.configs.contains_key(it) || prunes_configs && it.kind != ResourceKind::Topic;
        ClusterState::read(session, &desired.sections, &is_wanted, &named, prunes_configs).await
    }

    /// Any group or subscription can be described, so these are the `named` ones, and all with configs if `lists` is set.
    async fn read(
        session: &Session,
        sections: &BTreeSet<Section>,
        is_wanted: &(dyn Fn(&Resource) -> bool + Sync),
        named: &[&Resource],
        lists: bool,
    ) -> Result<ClusterState, Failure> {
        let (cluster_id, brokers) = topic_layouts::cluster_and_broker_ids(session).await?;
        let (mut state, mut resources) = (ClusterState { cluster_id, ..ClusterState::default() }, BTreeSet::new());
        for &section in sections {
            match section.resource_kind() {
                Some(kind @ ResourceKind::Topic) => {
                    state.topics = topic_layouts::list(session).await?;
                    state.topics.retain(|name, topic| !topic.is_internal && !metadata::is_internal(name));
                    resources.extend(state.topics.keys().map(|name| Resource { kind, name: name.clone() }));
                }
                Some(kind @ ResourceKind::Broker) => {
                    let names = brokers.iter().map(i32::to_string).chain([String::new()]);
                    resources.extend(names.map(|name| Resource { kind, name }));
                }
                Some(kind) => {
                    resources.extend(named.iter().filter(|resource| resource.kind == kind).map(|it| (*it).clone()));
                    match if lists { config_overrides::resources(session, kind).await? } else { Some(Vec::new()) } {
                        Some(listed) => resources.extend(listed),
                        None => _ = state.unavailable.insert(section, "brokers before Kafka 4.1 cannot list them"),
                    }
                }
                None if section == Section::Subjects => {}
                None if section == Section::Quotas => state.quotas = quotas::list(session).await?,
                None => match acls::describe(session).await {
                    Err(error) if error.code == Some(ErrorCode::SecurityDisabled) => {
                        state.unavailable.insert(section, "the cluster has no authorizer");
                    }
                    described => state.acls = described?.into_iter().map(Acl::of).collect(),
                },
            }
        }
        let resources: Vec<Resource> = resources.into_iter().filter(is_wanted).collect();
        state.configs = config_overrides::describe(session, &resources).await?;
        for deleted in resources.iter().filter(|resource| !state.configs.contains_key(resource)) {
            state.topics.remove(&deleted.name);
        }
        Ok(state)
    }
}
