//! Adds to a plan what its changes cost, by the rule that the commands and the console use too.
use std::collections::BTreeMap;

use client::Session;
use client::admin::change_risks;
use client::admin::configs::{self as admin_configs, Resource, ResourceKind};

use super::change::Operation;
use super::planner::Plan;
use crate::command_error::Failure;

/// Warns of the risks, and notes the values that resources inherit now, so that the diff can show them.
pub async fn add(session: &Session, plan: &mut Plan) -> Result<(), Failure> {
    let (mut new_replicas, mut new_defaults) = (BTreeMap::new(), BTreeMap::new());
    for change in &plan.changes {
        match &change.operation {
            Operation::SetReplicas(topic, count) => _ = new_replicas.insert(topic.clone(), *count as usize),
            Operation::AlterConfigs(Resource { kind: ResourceKind::Broker, name }, changes) if name.is_empty() => {
                new_defaults.extend(changes.iter().map(|it| (it.key.clone(), it.value.clone())));
            }
            _ => {}
        }
    }
    for change in &mut plan.changes {
        let risks: Vec<String> = match &change.operation {
            Operation::AlterConfigs(resource, changes) => {
                let mut previews = admin_configs::preview(session, resource, changes).await?;
                for (setting, preview) in change.settings.iter_mut().zip(&mut previews) {
                    setting.inherited = preview.old.clone().filter(|_| setting.old.is_none());
                    // A config that is reset inherits the default of this plan, and not the present one.
                    let default_key = match resource.kind {
                        ResourceKind::Topic => {
                            config_keys::topic_key(&setting.key).and_then(|it| it.synonyms.first().copied())
                        }
                        _ => (!resource.name.is_empty()).then_some(setting.key.as_str()),
                    };
                    if let Some(default) = default_key.and_then(|key| new_defaults.get(key))
                        && setting.new.is_none()
                    {
                        preview.new = default.clone();
                    }
                }
                let replicas =
                    new_replicas.get(&resource.name).copied().filter(|_| resource.kind == ResourceKind::Topic);
                change_risks::of_configs(session, resource, &previews, replicas).await
            }
            Operation::CreateTopic(_, settings) => change_risks::of_new_topic(session, settings).await,
            Operation::SetReplicas(_, count) => {
                let old = change.settings[0].old.as_deref().and_then(|old| old.parse().ok());
                change_risks::of_replicas(old, *count as usize).into_iter().collect()
            }
            Operation::DeleteTopic(name, _) => change_risks::of_deletion(session, name).await.into_iter().collect(),
            _ => continue,
        };
        let (kind, name) = change.subject();
        plan.warnings.extend(risks.iter().map(|risk| format!("{kind} {name}: {risk}")));
    }
    Ok(())
}
