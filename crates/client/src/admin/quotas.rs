//! Lists and changes client quotas (KIP-546): those of users, client ids and IP addresses, and their defaults.
use std::collections::BTreeMap;
use std::fmt;

use config_keys::{Unit, nearest, with_suffix};
use env::collections::Collect;
use protocol::alter_client_quotas_request::{AlterClientQuotasRequest, EntityData, EntryData, OpData};
use protocol::describe_client_quotas_request::DescribeClientQuotasRequest;
use serde::Serialize;

use crate::request_routing::first_error;
use crate::{Error, Session};

/// Whom a quota applies to: a user, a client id, a client id of a user, or an IP address. In place of each name there
/// may be the default, which applies to every name that has no quota of its own.
#[derive(Clone, Debug, Default, Eq, Ord, PartialEq, PartialOrd, Serialize)]
pub struct Entity {
    pub ip: Option<String>,
    pub default_ip: bool,
    pub user: Option<String>,
    pub default_user: bool,
    pub client_id: Option<String>,
    pub default_client_id: bool,
}

/// The limits of each entity, by key.
pub type Quotas = BTreeMap<Entity, BTreeMap<String, f64>>;

/// A limit with its current and its new value. `None` stands for no limit.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct LimitChange {
    pub key: String,
    pub old: Option<f64>,
    pub new: Option<f64>,
}

impl Entity {
    /// Kafka's entity types.
    pub const TYPES: [&str; 3] = ["user", "client-id", "ip"];
    pub const CLIENT_KEYS: &[&str] =
        &["producer_byte_rate", "consumer_byte_rate", "request_percentage", "controller_mutation_rate"];
    pub const IP_KEYS: &[&str] = &["connection_creation_rate"];

    /// Builds an entity from types and names, in which `None` is the default. Returns `None` for an unknown type.
    pub fn of<'a>(parts: impl IntoIterator<Item = (&'a str, Option<String>)>) -> Option<Entity> {
        let mut entity = Entity::default();
        for (kind, name) in parts {
            let (named, is_default) = match kind {
                "user" => (&mut entity.user, &mut entity.default_user),
                "client-id" => (&mut entity.client_id, &mut entity.default_client_id),
                "ip" => (&mut entity.ip, &mut entity.default_ip),
                _ => return None,
            };
            match name {
                Some(name) => *named = Some(name),
                None => *is_default = true,
            }
        }
        Some(entity)
    }

    /// The inverse of [`Entity::of`].
    pub fn parts(&self) -> Vec<(&'static str, Option<&str>)> {
        let names =
            [(&self.user, self.default_user), (&self.client_id, self.default_client_id), (&self.ip, self.default_ip)];
        let mut parts = Vec::new();
        for (kind, (name, is_default)) in Entity::TYPES.into_iter().zip(names) {
            parts.extend(name.as_deref().map(|name| (kind, Some(name))));
            parts.extend(is_default.then_some((kind, None)));
        }
        parts
    }

    pub fn check(&self) -> Result<(), Error> {
        let problem = match self.parts()[..] {
            [] => "a quota needs a user, a client id or an IP address, or the default of one".to_owned(),
            [_] | [("user", _), ("client-id", _)] => {
                return self
                    .parts()
                    .into_iter()
                    .filter_map(|(_, name)| name)
                    .try_for_each(|name| super::check_name("the user, client id or IP address of a quota", name));
            }
            [.., (other, _), ("ip", _)] if other != "ip" => {
                "the quota of an IP address cannot have a user or a client id".to_owned()
            }
            _ => "a quota cannot have both a name and the default of the same kind".to_owned(),
        };
        Err(Error::invalid_argument(problem))
    }

    /// Returns why a quota that a broker accepts would hardly match a client, if there is such a reason.
    pub fn warning(&self) -> Option<String> {
        self.parts().into_iter().find_map(|(kind, name)| {
            let name = name?;
            let reason = match name.split_once(':') {
                Some((prefix, bare)) if kind == "user" && prefix.eq_ignore_ascii_case("User") => {
                    format!("unlike an ACL, a quota names the user without `{prefix}:`, as in {bare}")
                }
                _ if name.contains('*') || name == "<default>" => {
                    format!("a quota has no patterns, and default-{kind} stands for all without a quota of their own")
                }
                _ => return None,
            };
            Some(format!("the quota applies only to a {kind} whose name is exactly `{name}`: {reason}"))
        })
    }

    /// The keys of the limits that this entity can have.
    pub fn keys(&self) -> &'static [&'static str] {
        if self.ip.is_some() || self.default_ip { Entity::IP_KEYS } else { Entity::CLIENT_KEYS }
    }

    pub fn check_key(&self, key: &str) -> Result<(), Error> {
        if self.keys().contains(&key) {
            return Ok(());
        }
        let hint = match nearest(key, self.keys().iter().copied()) {
            Some(known) => format!("did you mean {known}?"),
            None => format!("its keys are {}", self.keys().join(", ")),
        };
        Err(Error::invalid_argument(format!("the quota of {self} has no key {key}")).hint(hint))
    }

    /// Parses the value of one of this entity's limits. A byte rate may have a unit, as in `10MiB`.
    pub fn parse_limit(&self, key: &str, text: &str) -> Result<f64, Error> {
        self.check_key(key)?;
        let (text, is_bytes) = (text.trim(), key.ends_with("byte_rate"));
        let with_unit = with_suffix(text, if is_bytes { Unit::Bytes } else { Unit::Count }).map(|bytes| bytes as f64);
        // In a limit that has to be whole, `1.000` is more likely a thousand than one.
        let has_separator = text.split_once('.').is_some_and(|(front, back)| front.len() <= 3 && back.len() == 3);
        let is_ambiguous = has_separator && (is_bytes || Entity::IP_KEYS.contains(&key));
        let value = with_unit.or_else(|| text.parse().ok().filter(|_| !is_ambiguous));
        value.filter(|value| value.is_finite() && *value > 0.0).ok_or_else(|| {
            let example = if is_bytes { "1048576 or 1MiB, which is for each second" } else { "50" };
            Error::invalid_argument(format!("{key} must be a number above 0, not `{text}`"))
                .hint(format!("write a number such as {example}"))
        })
    }
}

/// Formats an entity as in `user alice, default client-id`.
impl fmt::Display for Entity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let part = |(kind, name): (&str, Option<&str>)| match name {
            Some(name) => format!("{kind} {name}"),
            None => format!("default {kind}"),
        };
        f.write_str(&self.parts().into_iter().map(part).collect::<Vec<_>>().join(", "))
    }
}

pub async fn list(session: &Session) -> Result<Quotas, Error> {
    let response = session.call_any(&DescribeClientQuotasRequest::default(), 0..=1).await?;
    Error::check("the quotas", response.error_code, response.error_message.as_deref())?;
    let quotas = response.entries.into_iter().flatten().filter(|entry| !entry.values.is_empty()).filter_map(|entry| {
        let entity = Entity::of(entry.entity.iter().map(|part| (&*part.entity_type, part.entity_name.clone())))?;
        Some((entity, entry.values.into_iter().map(|limit| (limit.key, limit.value)).collect_map()))
    });
    Ok(quotas.collect_map())
}

/// Plans to set the limits of `entity` that `limits` has, as keys and unparsed values.
pub async fn plan_set(
    session: &Session,
    entity: &Entity,
    limits: &[(String, String)],
) -> Result<Vec<LimitChange>, Error> {
    entity.check()?;
    let mut wanted = BTreeMap::new();
    for (key, text) in limits {
        if wanted.insert(key.clone(), entity.parse_limit(key, text)?).is_some() {
            return Err(Error::invalid_argument(format!("{key} is given twice")));
        }
    }
    if wanted.is_empty() {
        return Err(Error::invalid_argument(format!("the quota needs one of {}", entity.keys().join(", "))));
    }
    let old = list(session).await?.remove(entity).unwrap_or_default();
    Ok(wanted.into_iter().map(|(key, new)| LimitChange { old: old.get(&key).copied(), key, new: Some(new) }).collect())
}

/// Plans to remove the limits of `entity` that `keys` names, or all. Limits that are not set are left out.
pub async fn plan_unset(session: &Session, entity: &Entity, keys: &[String]) -> Result<Vec<LimitChange>, Error> {
    entity.check()?;
    let old = list(session).await?.remove(entity).unwrap_or_default();
    keys.iter().filter(|key| !old.contains_key(*key)).try_for_each(|key| entity.check_key(key))?;
    let removed = old.into_iter().filter(|(key, _)| keys.is_empty() || keys.contains(key));
    Ok(removed.map(|(key, old)| LimitChange { key, old: Some(old), new: None }).collect())
}

/// Changes the limits of one entity atomically.
pub async fn alter(
    session: &Session,
    entity: &Entity,
    changes: &[LimitChange],
    validate_only: bool,
) -> Result<(), Error> {
    let part = |(kind, name): (&str, Option<&str>)| EntityData {
        entity_type: kind.to_owned(),
        entity_name: name.map(str::to_owned),
        ..Default::default()
    };
    let operation = |change: &LimitChange| OpData {
        key: change.key.clone(),
        value: change.new.unwrap_or_default(),
        remove: change.new.is_none(),
        ..Default::default()
    };
    let entry = EntryData {
        entity: entity.parts().into_iter().map(part).collect(),
        ops: changes.iter().map(operation).collect(),
        ..Default::default()
    };
    let request = AlterClientQuotasRequest { entries: vec![entry], validate_only, ..Default::default() };
    let response =
        session.call_controller(&request, 0..=1, |it| first_error(it.entries.iter().map(|it| it.error_code))).await?;
    let subject = format!("the quota of {entity}");
    let result =
        response.entries.first().ok_or_else(|| Error::new(format!("the broker's response lacks {subject}")))?;
    Error::check(&subject, result.error_code, result.error_message.as_deref())
}

/// Waits for a few seconds until a broker shows the changes, because brokers lag behind the controller.
pub async fn await_altered(session: &Session, entity: &Entity, changes: &[LimitChange]) {
    let deadline = session.propagation_deadline();
    while let Ok(mut quotas) = list(session).await {
        let limits = quotas.remove(entity).unwrap_or_default();
        if changes.iter().all(|it| limits.get(&it.key).copied() == it.new) || !session.backoff(deadline).await {
            return;
        }
    }
}
