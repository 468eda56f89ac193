//! Writes the state of a cluster as a file for which `ottla plan` shows no change. The same state gives the same bytes.
use std::collections::BTreeSet;

use client::admin::acls::{AclDescription, operation_name};
use client::admin::config_overrides::Overrides;
use client::admin::configs::{Resource, ResourceKind, is_password};

use super::cluster_state::ClusterState;
use super::desired_state::{Acl, Section};
use super::yaml::quoted;
use crate::acl::filter_options::pattern;

/// YAML limits a key that is written without `?` to 1,024 characters.
const SIMPLE_KEY_BYTES_MAX: usize = 1000;

/// Returns the lines of the file.
pub fn lines(state: &ClusterState, sections: &BTreeSet<Section>) -> Vec<String> {
    let mut lines = vec![
        "# `ottla plan FILE` compares this file with a cluster, and `ottla apply FILE` changes the cluster.".to_owned(),
    ];
    for section in sections {
        lines.push(String::new());
        if let Some(reason) = state.unavailable.get(section) {
            lines.push(format!("# {} are left out, because {reason}.", section.name()));
            continue;
        }
        let entries: Vec<Vec<String>> = match section.resource_kind() {
            Some(kind) => {
                let listed = state.configs.iter().filter(|(resource, overrides)| {
                    resource.kind == kind && (kind == ResourceKind::Topic || !overrides.is_empty())
                });
                listed.map(|(resource, overrides)| resource_entry(state, resource, overrides)).collect()
            }
            None if *section == Section::Acls => acl_entries(&state.acls),
            None if *section == Section::Subjects => super::subject_entries::export(&state.subjects),
            None => quota_entries(state),
        };
        lines.push(format!("{}:{}", section.name(), if entries.is_empty() { " []" } else { "" }));
        for (index, line) in entries.iter().flat_map(|entry| entry.iter().enumerate()) {
            lines.push(format!("  {} {line}", if index == 0 { '-' } else { ' ' }));
        }
    }
    lines
}

fn resource_entry(state: &ClusterState, resource: &Resource, overrides: &Overrides) -> Vec<String> {
    let mut lines = vec![match resource.kind {
        ResourceKind::Broker => format!("id: {}", resource.display_name()),
        _ => format!("name: {}", quoted(&resource.name)),
    }];
    if let Some(topic) = state.topics.get(&resource.name).filter(|_| resource.kind == ResourceKind::Topic) {
        lines.push(format!("partitions: {}", topic.partitions));
        lines.push(match topic.replicas {
            Some(count) => format!("replicas: {count}"),
            None => "# replicas is left out, because the partitions differ in it.".to_owned(),
        });
    }
    lines.extend((!overrides.is_empty()).then(|| "configs:".to_owned()));
    for (key, value) in overrides {
        match (quoted(key), value.as_deref().filter(|_| !is_password(key))) {
            (key, None) => lines.push(format!("  # {key} is left out, because its value is a secret.")),
            (key, Some(value)) if key.len() <= SIMPLE_KEY_BYTES_MAX => {
                lines.push(format!("  {key}: {}", config_value(value)))
            }
            (key, Some(value)) => lines.extend([format!("  ? {key}"), format!("  : {}", config_value(value))]),
        }
    }
    lines
}

/// Leaves numbers and booleans without quotes, if they are written as YAML would write them.
fn config_value(text: &str) -> String {
    let is_whole = text.parse::<i64>().is_ok_and(|number| number.to_string() == text);
    let is_fraction = text.parse::<f64>().is_ok_and(|number| number.is_finite() && number.to_string() == text);
    if is_whole || is_fraction || text == "true" || text == "false" { text.to_owned() } else { quoted(text) }
}

/// ACLs that differ only in their operation share an entry.
fn acl_entries(acls: &BTreeSet<Acl>) -> Vec<Vec<String>> {
    let acls: Vec<&Acl> = acls.iter().collect();
    let entry = |acls: &[&Acl]| {
        let AclDescription { resource, name, pattern: kind, principal, permission, host, .. } = acls[0].description();
        let operations: Vec<String> = acls.iter().map(|acl| operation_name(acl.operation)).collect();
        let mut lines =
            vec![format!("{permission}: {}", quoted(&principal)), format!("operations: [{}]", operations.join(", "))];
        let starred = if kind == "prefixed" { format!("{name}*") } else { name.clone() };
        let fits = starred.len() <= client::admin::STRING_BYTES_MAX;
        match resource.as_str() {
            "cluster" if kind == "literal" => lines.push("cluster: true".to_owned()),
            "cluster" => lines.extend(["cluster: true".to_owned(), format!("pattern: {kind}")]),
            _ if fits && pattern(&starred).1 == name => lines.push(format!("{resource}: {}", quoted(&starred))),
            _ => lines.extend([format!("{resource}: {}", quoted(&name)), format!("pattern: {kind}")]),
        }
        lines.extend((host != "*").then(|| format!("host: {}", quoted(&host))));
        lines
    };
    acls.chunk_by(|one, next| Acl { operation: next.operation, ..(*one).clone() } == **next).map(entry).collect()
}

fn quota_entries(state: &ClusterState) -> Vec<Vec<String>> {
    let part = |(kind, name): (&str, Option<&str>)| match name {
        Some(name) => format!("{kind}: {}", quoted(name)),
        None => format!("default-{kind}: true"),
    };
    let entries = state.quotas.iter().map(|(entity, limits)| {
        let limits = limits.iter().map(|(key, limit)| format!("{}: {limit}", quoted(key)));
        entity.parts().into_iter().map(part).chain(limits).collect()
    });
    entries.collect()
}
