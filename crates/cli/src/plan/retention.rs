//! Guards records against the configs of a plan. A topic and the defaults that it inherits change in separate requests,
//! and in between its retention has to be the old or the new one: a mixture may delete what both would keep.
use std::collections::BTreeSet;

use client::admin::configs::{Resource, ResourceKind};
use env::collections::Collect;

use super::change::{Change, Operation, Setting};
use super::cluster_state::ClusterState;
use super::planner::Plan;
use crate::command_error::Failure;

/// The topic configs that decide which records are deleted.
const KEYS: [&str; 5] =
    ["cleanup.policy", "retention.ms", "retention.bytes", "min.compaction.lag.ms", "delete.retention.ms"];

/// Returns the one of [`KEYS`] that a config of a topic or a broker sets.
fn topic_key(name: &str) -> Option<&'static str> {
    KEYS.into_iter()
        .find(|key| *key == name || config_keys::topic_key(key).is_some_and(|it| it.synonyms.contains(&name)))
}

/// Returns the resource of a change and its settings that concern retention, if it has any.
fn retention_of(change: &Change) -> Option<(&Resource, Vec<&Setting>)> {
    let Operation::AlterConfigs(resource, _) = &change.operation else { return None };
    let settings: Vec<&Setting> = change.settings.iter().filter(|it| topic_key(&it.key).is_some()).collect();
    (!settings.is_empty()).then_some((resource, settings))
}

/// Decides for each change of retention whether it precedes that of its defaults.
pub fn order(plan: &mut Plan, state: &ClusterState) {
    // The keys that change in the default of all brokers, and those that change there or in a single broker.
    let (mut of_default, mut of_brokers) = (BTreeSet::new(), BTreeSet::new());
    for (resource, settings) in
        plan.changes.iter().filter_map(retention_of).filter(|(it, _)| it.kind == ResourceKind::Broker)
    {
        let keys = || settings.iter().filter_map(|setting| topic_key(&setting.key));
        of_brokers.extend(keys());
        of_default.extend(keys().filter(|_| resource.name.is_empty()));
    }
    for change in &mut plan.changes {
        let Some((resource, settings)) = retention_of(change) else { continue };
        let inherited = match resource.kind {
            ResourceKind::Topic => &of_brokers,
            _ if resource.name.is_empty() => continue,
            _ => &of_default,
        };
        let old = state.configs.get(resource).into_iter().flat_map(|configs| configs.keys());
        let old: BTreeSet<&str> = old.filter_map(|key| topic_key(key)).collect_set();
        let mut new = old.clone();
        for setting in &settings {
            new.retain(|key| topic_key(&setting.key) != Some(*key));
            new.extend(topic_key(&setting.key).filter(|_| setting.new.is_some()));
        }
        // While a resource overrides every default that changes, it does not notice that change.
        if inherited.is_subset(&old) {
            continue;
        }
        if !inherited.is_subset(&new) {
            let what = format!(
                "the retention of {resource} and a default that it inherits cannot both change: the state in between might delete records"
            );
            let failure = change.place.as_ref().map_or_else(|| Failure::new(&what), |place| place.failure(&what));
            let keys: Vec<&str> = inherited.difference(&new).copied().collect();
            plan.refusals.push(
                failure.remedy(format!("give it its own {}, or apply one change after the other", keys.join(" and "))),
            );
        }
        change.precedes_defaults = true;
    }
}
