//! Shows a plan as a diff, or as JSON.
use client::admin::config_units;
use client::admin::configs::ResourceKind;
use env::collections::ColdSort;
use serde_json::{Value, json};

use super::change::{Action, Change, Operation, Setting};
use super::desired_state::Prune;
use super::execution::Status;
use super::planner::Plan;
use crate::table_output::{counted, printable};

/// Returns the lines of the diff, in which all changes of one topic or subject are together.
pub fn diff(plan: &Plan) -> Vec<String> {
    let mut changes: Vec<((&str, String), &Change)> = plan.changes.iter().map(|it| (it.subject(), it)).collect();
    let order = |kind: &str| {
        ["broker", "topic", "group", "client-metrics", "subject", "quota", "acl"].iter().position(|it| *it == kind)
    };
    changes.cold_sort_by(|((kind, name), _), ((other_kind, other), _)| {
        (order(kind), name).cmp(&(order(other_kind), other))
    });
    let (mut lines, mut counts) = (Vec::new(), [0; 3]);
    for together in changes.chunk_by(|one, next| one.0 == next.0 && matches!(one.0.0, "topic" | "subject")) {
        let ((kind, name), first) = &together[0];
        let action = first.action();
        counts[action as usize] += 1;
        let loss = if matches!(first.operation, Operation::DeleteTopic(..)) { ", with all its records" } else { "" };
        lines.push(format!("{} {kind} {name}{loss}", ['+', '~', '-'][action as usize]));
        let resource_kind = ResourceKind::ALL.into_iter().find(|it| it.name() == *kind);
        for Setting { key, old, new, inherited } in together.iter().flat_map(|(_, change)| &change.settings) {
            let definition = resource_kind.and_then(|kind| config_units::definition(kind, key));
            let noted = |value: &Option<String>, origin: Option<&str>| {
                let Some(value) = value else { return "(not set)".to_owned() };
                let with_unit = definition.and_then(|definition| config_units::with_unit(definition, value));
                let notes: Vec<&str> = with_unit.as_deref().into_iter().chain(origin).collect();
                let value = if value.is_empty() { "\"\"" } else { value };
                if notes.is_empty() { value.to_owned() } else { format!("{value} ({})", notes.join(", ")) }
            };
            let shown = |value: &Option<String>| noted(value, None);
            lines.push(match action {
                Action::Create => format!("    {key}: {}", shown(new)),
                Action::Change if inherited.is_some() => {
                    format!("    {key}: {} -> {}", noted(inherited, Some("default")), shown(new))
                }
                Action::Change => format!("    {key}: {} -> {}", shown(old), shown(new)),
                Action::Delete => format!("    {key}: {}", shown(old)),
            });
        }
    }
    let [created, changed, deleted] = counts;
    match lines.is_empty() {
        true if plan.refusals.is_empty() => lines.push("no changes".to_owned()),
        true => {}
        false => lines.push(format!("{created} to create, {changed} to change, {deleted} to delete")),
    }
    lines.iter().map(|line| printable(line)).collect()
}

/// Says what the files lack but stays, if there is anything.
pub fn kept(plan: &Plan) -> Option<String> {
    let noun = |kind: Prune| ["topic", "config", "ACL", "quota limit", "subject"][kind as usize];
    let counts: Vec<String> = plan.kept.iter().map(|(kind, count)| counted(*count, noun(*kind))).collect();
    let flags: Vec<&str> = plan.kept.keys().map(|kind| kind.name()).collect();
    (!counts.is_empty())
        .then(|| format!("not in the file, and kept without --prune {}: {}", flags.join(","), counts.join(", ")))
}

/// `statuses` are those of the changes after `ottla apply`, and empty for `ottla plan`.
pub fn json(plan: &Plan, statuses: &[Status]) -> String {
    let mut changes: Vec<Value> = plan.changes.iter().map(Change::json).collect();
    changes.iter_mut().zip(statuses).for_each(|(change, status)| change["status"] = json!(status));
    let refusals: Vec<&str> = plan.refusals.iter().map(|refusal| refusal.what.as_str()).collect();
    json!({ "changes": changes, "kept": plan.kept, "refusals": refusals, "warnings": plan.warnings }).to_string()
}
