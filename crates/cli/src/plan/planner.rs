//! Compares the desired state with the cluster's, and returns the changes between them. It sends no request.
use std::collections::{BTreeMap, BTreeSet};

use client::admin::acls;
use client::admin::config_overrides::Overrides;
use client::admin::config_units::{self, definition, known_keys};
use client::admin::configs::{self as admin_configs, Resource, ResourceKind, is_password};
use client::admin::quotas::LimitChange;
use client::admin::topic_layouts::TopicLayout;
use client::admin::topics::{PartitionIncrease, TopicSettings};
use config_keys::{ConfigKey, nearest};
use env::collections::{ColdSort, Collect};
use metadata::ResourceType;

use super::change::{Action, Change, Operation, Setting};
use super::cluster_state::ClusterState;
use super::desired_state::{DesiredState, DesiredTopic, Place, Placed, Prune, Section};
use super::yaml::{quoted, shortened};
use crate::command_error::Failure;

/// Without this topic no record with a schema can be read, so not even `owns` lets it be pruned.
const REGISTRY_TOPIC: &str = "_schemas";
const SPARED_TOPICS_NAMED_MAX: usize = 5;

#[derive(Default)]
pub struct Plan {
    pub cluster_id: String,
    /// The state that the plan is made for: a description of all that the files name or that may be pruned.
    pub basis: BTreeMap<String, String>,
    /// The changes in the order in which they are applied.
    pub changes: Vec<Change>,
    /// Why the plan cannot be applied.
    pub refusals: Vec<Failure>,
    pub warnings: Vec<String>,
    /// How many things of each kind the files lack, but stay.
    pub kept: BTreeMap<Prune, u64>,
}

struct Planner<'a> {
    desired: &'a DesiredState,
    state: &'a ClusterState,
    prune: &'a [Prune],
    plan: Plan,
}

pub fn plan(desired: &DesiredState, state: &ClusterState, prune: &[Prune]) -> Plan {
    let mut planner =
        Planner { desired, state, prune, plan: Plan { cluster_id: state.cluster_id.clone(), ..Plan::default() } };
    planner.topics();
    planner.configs();
    planner.acls();
    planner.quotas();
    super::retention::order(&mut planner.plan, state);
    planner.plan.changes.cold_sort_by_key(Change::rank);
    planner.plan
}

impl Planner<'_> {
    fn add(&mut self, operation: Operation, settings: Vec<Setting>, place: Option<&Place>) {
        self.plan.changes.push(Change { operation, settings, place: place.cloned(), precedes_defaults: false });
    }

    /// Decides whether to delete something that the files lack, and counts it if not.
    fn prunes(&mut self, kind: Prune) -> bool {
        let prunes = self.prune.contains(&kind);
        if !prunes {
            *self.plan.kept.entry(kind).or_default() += 1;
        }
        prunes
    }

    fn topics(&mut self) {
        let (desired, state) = (self.desired, self.state);
        // Kafka's metric names do not tell `.` from `_`, so it refuses such twins.
        let mut twins: BTreeMap<String, &str> =
            state.topics.keys().map(|it| (it.replace('.', "_"), &**it)).collect_map();
        for (name, wanted) in &desired.topics {
            if let Some(topic) = state.topics.get(name) {
                self.existing_topic(name, wanted, topic);
            } else if let Some(twin) = twins.insert(name.replace('.', "_"), name) {
                let what = format!("topic {name} collides with {twin}, from which it differs only in . and _");
                self.plan.refusals.push(wanted.place.failure(what));
            } else {
                self.new_topic(name, wanted);
            }
        }
        let mut spared: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for (name, topic) in &state.topics {
            let is_listed = desired.topics.contains_key(name);
            if !is_listed {
                if name == REGISTRY_TOPIC || !desired.scope.has(&[name]) {
                    continue;
                }
                if let Some(tool) = desired.scope.tool_of(name) {
                    spared.entry(tool).or_default().push(name);
                    continue;
                }
                if !self.prunes(Prune::Topics) {
                    continue;
                }
            }
            let replicas = topic.replicas.map_or("mixed".to_owned(), |count| count.to_string());
            let layout = format!("id {}, partitions {}, replicas {replicas}", topic.id, topic.partitions);
            self.plan.basis.insert(format!("topic {name}"), layout);
            if !is_listed {
                let settings = vec![Setting::new("partitions", Some(topic.partitions), None::<i32>)];
                self.add(Operation::DeleteTopic(name.clone(), topic.id), settings, None);
            }
        }
        for (tool, names) in spared.into_iter().filter(|_| self.prune.contains(&Prune::Topics)) {
            let (named, more) = names.split_at(names.len().min(SPARED_TOPICS_NAMED_MAX));
            let more = if more.is_empty() { String::new() } else { format!(" and {} more", more.len()) };
            self.plan.warnings.push(format!(
                "--prune spares what seems to belong to {tool}: {}{more}; list it under `ignores` to keep it, or by its \
                 full name under `owns` to delete it",
                named.join(", ")
            ));
        }
    }

    fn new_topic(&mut self, name: &str, wanted: &DesiredTopic) {
        let resource = Resource { kind: ResourceKind::Topic, name: name.to_owned() };
        let configs = self.changed_configs(&resource, &Overrides::new());
        let (partitions, replicas) =
            (wanted.partitions.as_ref().map(|it| it.1), wanted.replicas.as_ref().map(|it| it.1));
        let settings = TopicSettings {
            partitions,
            replicas,
            configs: configs.iter().filter_map(|it| Some((it.key.clone(), it.new.clone()?))).collect(),
        };
        let counts = [("partitions", partitions), ("replicas", replicas.map(i32::from))];
        let counts = counts.into_iter().filter(|(_, count)| count.is_some());
        let shown = counts.map(|(key, count)| Setting::new(key, None::<i32>, count)).chain(configs).collect();
        self.add(Operation::CreateTopic(resource.name, settings), shown, Some(&wanted.place));
    }

    fn existing_topic(&mut self, name: &str, wanted: &DesiredTopic, topic: &TopicLayout) {
        let old = topic.partitions;
        match wanted.partitions {
            Some((ref place, new)) if new < old => {
                let failure =
                    place.failure(format!("topic {name} has {old} partitions, which cannot be reduced to {new}"));
                self.plan.refusals.push(failure.remedy(format!("write {old}, or copy the records to a new topic")));
            }
            Some((ref place, new)) if new > old => {
                let increase = PartitionIncrease { topic: name.to_owned(), old, new };
                self.add(
                    Operation::AddPartitions(increase),
                    vec![Setting::new("partitions", Some(old), Some(new))],
                    Some(place),
                );
                self.plan.warnings.push(format!("keys of topic {name} may go to other partitions afterwards"));
            }
            _ => {}
        }
        let Some((place, new)) = wanted.replicas.as_ref().filter(|(_, new)| topic.replicas != Some(*new)) else {
            return;
        };
        if topic.is_moving {
            let failure =
                place.failure(format!("the replicas of topic {name} cannot change while it is being reassigned"));
            self.plan.refusals.push(failure.remedy("`ottla partition list --moving` shows the progress"));
            return;
        }
        let old = topic.replicas.map_or("mixed".to_owned(), |count| count.to_string());
        self.add(
            Operation::SetReplicas(name.to_owned(), *new),
            vec![Setting::new("replicas", Some(old), Some(new))],
            Some(place),
        );
    }

    fn configs(&mut self) {
        let (desired, state) = (self.desired, self.state);
        for (resource, (place, _)) in &desired.configs {
            if resource.kind == ResourceKind::Broker && !state.configs.contains_key(resource) {
                let failure = place.failure(format!("{resource} does not run, so its configs cannot be read"));
                self.plan.refusals.push(failure.remedy("`ottla broker list` lists the brokers"));
            }
        }
        for (section, reason) in state.unavailable.iter().filter(|(section, _)| **section != Section::Acls) {
            self.plan
                .refusals
                .push(Failure::new(format!("the configs of {} cannot be pruned: {reason}", section.name())));
        }
        for (resource, current) in &state.configs {
            let wanted = desired.configs.get(resource);
            if wanted.is_none() && !desired.scope.has(&[resource.display_name()]) {
                continue;
            }
            let mut settings = self.changed_configs(resource, current);
            // A secret cannot be in the file, so its absence means nothing.
            for (key, value) in
                current.iter().filter_map(|(key, value)| Some((key, value.as_ref().filter(|_| !is_password(key))?)))
            {
                self.plan.basis.insert(format!("{key} of {resource}"), quoted(value));
                if wanted.is_none_or(|(_, configs)| !configs.contains_key(key)) && self.prunes(Prune::Configs) {
                    settings.push(Setting::new(key, Some(value), None::<&str>));
                }
            }
            if !settings.is_empty() {
                let changes =
                    settings.iter().map(|it| admin_configs::Change { key: it.key.clone(), value: it.new.clone() });
                self.add(
                    Operation::AlterConfigs(resource.clone(), changes.collect()),
                    settings,
                    wanted.map(|it| &it.0),
                );
            }
        }
    }

    /// Returns the configs that the files set to another value than the current one.
    fn changed_configs(&mut self, resource: &Resource, current: &Overrides) -> Vec<Setting> {
        let mut settings = Vec::new();
        for (key, wanted) in self.desired.configs.get(resource).into_iter().flat_map(|(_, configs)| configs) {
            let old = current.get(key).and_then(Option::as_deref);
            // What a cluster has is valid there, whatever this release knows about the key.
            if old == Some(&wanted.1) {
                continue;
            }
            let definition = definition(resource.kind, key);
            let new = match definition {
                Some(definition) => normalized(definition, key, wanted),
                // A broker would accept the key, hide its value, and ignore it.
                None if resource.kind == ResourceKind::Broker && old.is_none() => Err(Failure {
                    remedy: suggestion(resource.kind, key),
                    ..wanted.0.failure(format!("a broker has no config {}", shortened(key)))
                }),
                // The cluster may be of another release, so its validation decides.
                None => Ok(wanted.1.clone()),
            };
            match new {
                Ok(new) if definition.zip(old).is_some_and(|(key, old)| key.read(old).as_ref() == Ok(&new)) => {}
                Ok(new) => settings.push(Setting::new(key, old, Some(new))),
                Err(failure) => self.plan.refusals.push(failure),
            }
        }
        settings
    }

    fn acls(&mut self) {
        let (desired, state) = (self.desired, self.state);
        if let Some((reason, place)) = state.unavailable.get(&Section::Acls).zip(desired.acls.values().next()) {
            let failure = place.failure(format!("ACLs cannot be created, because {reason}"));
            self.plan.refusals.push(failure.remedy("set authorizer.class.name on all nodes"));
            return;
        }
        let mut warnings = BTreeSet::new();
        for (acl, place) in desired.acls.iter().filter(|(acl, _)| !state.acls.contains(acl)) {
            let operation = metadata::Operation::of(acl.operation).filter(|it| *it != metadata::Operation::All);
            let is_idle = operation
                .zip(ResourceType::of(acl.resource_type))
                .is_some_and(|(it, on)| !on.operations().contains(&it));
            let idle = is_idle.then(|| format!("no request needs the ACL {}", acl.description()));
            warnings
                .extend(idle.or_else(|| acls::warning(&acl.binding())).map(|warning| format!("{place}: {warning}")));
            self.add(Operation::AddAcl(acl.clone()), Vec::new(), Some(place));
        }
        self.plan.warnings.extend(warnings);
        for acl in &state.acls {
            if !desired.acls.contains_key(acl) {
                if !desired.scope.has(&[&acl.resource_name, &acl.principal]) || !self.prunes(Prune::Acls) {
                    continue;
                }
                self.add(Operation::RemoveAcl(acl.clone()), Vec::new(), None);
            }
            self.plan.basis.insert(format!("the ACL {}", acl.description()), "present".to_owned());
        }
    }

    fn quotas(&mut self) {
        let (desired, state, none) = (self.desired, self.state, BTreeMap::new());
        for entity in desired.quotas.keys().chain(state.quotas.keys()).collect_set() {
            let (wanted, old) = (desired.quotas.get(entity), state.quotas.get(entity).unwrap_or(&none));
            let names: Vec<&str> = entity.parts().into_iter().filter_map(|(_, name)| name).collect();
            // An entity of only defaults has no name, and only a star matches the empty one.
            if wanted.is_none() && !desired.scope.has(if names.is_empty() { &[""] } else { &names }) {
                continue;
            }
            let new = wanted.map_or(&none, |(_, limits)| limits);
            let mut changes = Vec::new();
            for key in new.keys().chain(old.keys()).collect_set() {
                let change = LimitChange { key: key.clone(), old: old.get(key).copied(), new: new.get(key).copied() };
                if change.new.is_none() && !self.prunes(Prune::Quotas) {
                    continue;
                }
                self.plan.basis.extend(change.old.map(|limit| (format!("{key} of {entity}"), limit.to_string())));
                changes.extend(Some(change).filter(|change| change.old != change.new));
            }
            if !changes.is_empty() {
                let action = if old.is_empty() {
                    Action::Create
                } else if new.is_empty() {
                    Action::Delete
                } else {
                    Action::Change
                };
                let warning = wanted.zip(entity.warning());
                self.plan.warnings.extend(warning.map(|((place, _), warning)| format!("{place}: {warning}")));
                let settings = changes.iter().map(|it| Setting::new(&it.key, it.old, it.new)).collect();
                self.add(Operation::AlterQuota(action, entity.clone(), changes), settings, wanted.map(|it| &it.0));
            }
        }
    }
}

/// Names the known key that an unknown one may be a misspelling of.
pub fn suggestion(kind: ResourceKind, name: &str) -> Option<String> {
    let near = nearest(name, known_keys(kind).into_iter().map(|key| key.name))?;
    definition(kind, name).is_none().then(|| format!("did you mean {near}?"))
}

fn normalized(definition: &ConfigKey, key: &str, (place, text): &Placed<String>) -> Result<String, Failure> {
    config_units::read(definition, text).map_err(|invalid| {
        let failure = place.failure(format!("{key} is {}, but {}", shortened(text), invalid.rule));
        failure.remedy(invalid.remedy.replacen('=', ": ", 1))
    })
}
