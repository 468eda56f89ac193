//! Lists, sets and removes client quotas.
use std::collections::BTreeMap;

use client::admin::quotas::{self, Entity, LimitChange};
use serde::{Deserialize, Serialize};

use crate::{ApiError, Caller, Change, Command, NoArguments, Outcome, Page, Paging};

/// Whom a quota applies to: a user, a client id, both together, or an IP address. In place of each name there may be
/// the default, which applies to every name without a quota of its own.
#[derive(Default, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
struct QuotaEntity {
    user: Option<String>,
    default_user: bool,
    client_id: Option<String>,
    default_client_id: bool,
    ip: Option<String>,
    default_ip: bool,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Quota {
    entity: QuotaEntity,
    /// The limits for each broker, by key, as decimal numbers.
    limits: BTreeMap<String, String>,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct NewLimits {
    entity: QuotaEntity,
    /// By key: `producer_byte_rate` and `consumer_byte_rate` (such as `10MiB`), `request_percentage` and
    /// `controller_mutation_rate`; for an IP address `connection_creation_rate`. Other limits stay.
    limits: BTreeMap<String, String>,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct RemovedLimits {
    entity: QuotaEntity,
    /// The limits to remove, by default all.
    #[serde(default)]
    keys: Vec<String>,
}

impl From<QuotaEntity> for Entity {
    fn from(QuotaEntity { user, default_user, client_id, default_client_id, ip, default_ip }: QuotaEntity) -> Entity {
        Entity { user, default_user, client_id, default_client_id, ip, default_ip }
    }
}

pub async fn list(caller: Caller, _: NoArguments, paging: Paging) -> Result<Page<Quota>, ApiError> {
    let quotas =
        quotas::list(&caller.session).await?.into_iter().filter(|(entity, _)| paging.matches(&entity.to_string()));
    let page = paging.page(quotas.collect(), &[("entity", |a, b| a.0.cmp(&b.0))])?;
    Ok(page.map(|(Entity { user, default_user, client_id, default_client_id, ip, default_ip }, limits)| Quota {
        entity: QuotaEntity { user, default_user, client_id, default_client_id, ip, default_ip },
        limits: limits.into_iter().map(|(key, limit)| (key, limit.to_string())).collect(),
    }))
}

pub async fn set(caller: Caller, NewLimits { entity, limits }: NewLimits) -> Result<Outcome, ApiError> {
    let (entity, limits) = (Entity::from(entity), limits.into_iter().collect::<Vec<_>>());
    let changes = quotas::plan_set(&caller.session, &entity, &limits).await?;
    let command = command("quota set", &entity).arguments(limits.iter().map(|(key, text)| format!("{key}={text}")));
    let outcome = Outcome::new(&caller, format!("Set the quota of {entity}."), command).warnings(entity.warning());
    alter(&caller, &entity, &changes, outcome).await
}

pub async fn delete(caller: Caller, RemovedLimits { entity, keys }: RemovedLimits) -> Result<Outcome, ApiError> {
    let entity = Entity::from(entity);
    let changes = quotas::plan_unset(&caller.session, &entity, &keys).await?;
    if changes.is_empty() {
        return Err(ApiError::not_found(format!("{entity} has no such limit")));
    }
    let summary = format!("Remove {} of {entity}.", if keys.is_empty() { "the quota" } else { "limits" });
    alter(&caller, &entity, &changes, Outcome::new(&caller, summary, command("quota unset", &entity).arguments(&keys)))
        .await
}

async fn alter(
    caller: &Caller,
    entity: &Entity,
    changes: &[LimitChange],
    outcome: Outcome,
) -> Result<Outcome, ApiError> {
    quotas::alter(&caller.session, entity, changes, caller.is_dry_run).await?;
    if !caller.is_dry_run {
        quotas::await_altered(&caller.session, entity, changes).await;
    }
    let text = |limit: Option<f64>| limit.map(|limit| limit.to_string());
    let changed = changes.iter().filter(|it| it.old != it.new);
    Ok(outcome.changes(changed.map(|it| Change { subject: it.key.clone(), before: text(it.old), after: text(it.new) })))
}

fn command(words: &str, entity: &Entity) -> Command {
    entity.parts().into_iter().fold(Command::new(words), |command, (kind, name)| match name {
        Some(name) => command.flag(&format!("--{kind}"), name),
        None => command.switch(&format!("--default-{kind}"), true),
    })
}
