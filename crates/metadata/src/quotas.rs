//! The client quotas in a metadata image (KIP-546), by user, client id or IP address. Brokers enforce them elsewhere.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::copy_on_write_map::PersistentMap;

/// One dimension of a [`QuotaEntity`]: its user, client id or IP address.
#[derive(Clone, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub enum QuotaEntityPart {
    /// The quota does not depend on this dimension.
    #[default]
    Absent,
    /// The default entity, which applies to every name that has no quota of its own.
    Default,
    Named(String),
}

/// Kafka's `ClientQuotaEntity`.
#[derive(Clone, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct QuotaEntity {
    pub client_id: QuotaEntityPart,
    pub ip: QuotaEntityPart,
    pub user: QuotaEntityPart,
}

impl QuotaEntity {
    pub const CLIENT_ID: &str = "client-id";
    pub const IP: &str = "ip";
    pub const USER: &str = "user";

    /// The entity types and names of this quota entity, as in Kafka's protocol. A `None` name is the default.
    pub fn parts(&self) -> impl Iterator<Item = (&'static str, Option<&str>)> {
        let parts = [(Self::CLIENT_ID, &self.client_id), (Self::IP, &self.ip), (Self::USER, &self.user)];
        parts.into_iter().filter_map(|(kind, part)| match part {
            QuotaEntityPart::Absent => None,
            QuotaEntityPart::Default => Some((kind, None)),
            QuotaEntityPart::Named(name) => Some((kind, Some(name.as_str()))),
        })
    }

    /// The dimension with this entity type. Returns `None` for an unknown type.
    pub fn part_mut(&mut self, kind: &str) -> Option<&mut QuotaEntityPart> {
        match kind {
            Self::CLIENT_ID => Some(&mut self.client_id),
            Self::IP => Some(&mut self.ip),
            Self::USER => Some(&mut self.user),
            _ => None,
        }
    }
}

impl From<Option<&str>> for QuotaEntityPart {
    /// On the wire an entity without a name is the default.
    fn from(name: Option<&str>) -> Self {
        name.map_or(QuotaEntityPart::Default, |name| QuotaEntityPart::Named(name.to_owned()))
    }
}

/// The value of a quota. It is never NaN, so it can implement `Eq`.
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd)]
pub struct Limit(f64);

impl Eq for Limit {}

impl Limit {
    pub fn new(value: f64) -> Option<Self> {
        (value.is_finite() && value > 0.0).then_some(Self(value))
    }

    /// Kafka's log may hold values that [`Limit::new`] refuses: a migration from ZooKeeper copies a quota of 0, and its
    /// controller accepts infinity and NaN. Nothing exceeds NaN, so that is no limit.
    pub(crate) fn of_record(value: f64) -> Option<Self> {
        (!value.is_nan()).then_some(Self(value))
    }

    pub fn value(self) -> f64 {
        self.0
    }
}

/// The limits of one entity by key, such as `producer_byte_rate`.
pub type Limits = BTreeMap<String, Limit>;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Quotas(PersistentMap<QuotaEntity, Arc<Limits>>);

impl Quotas {
    pub fn limit(&self, entity: &QuotaEntity, key: &str) -> Option<Limit> {
        self.0.get(entity)?.get(key).copied()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn iter(&self) -> impl Iterator<Item = (&QuotaEntity, &Limits)> + use<'_> {
        self.0.iter().map(|(entity, limits)| (entity, &**limits))
    }

    pub(crate) fn iter_from(&self, entity: &QuotaEntity) -> impl Iterator<Item = (&QuotaEntity, &Limits)> + use<'_> {
        self.0.range_from(entity).map(|(entity, limits)| (entity, &**limits))
    }

    pub fn set(&mut self, entity: QuotaEntity, key: String, limit: Option<Limit>) {
        let mut limits = self.0.get(&entity).map(|limits| (**limits).clone()).unwrap_or_default();
        match limit {
            Some(limit) => drop(limits.insert(key, limit)),
            None => drop(limits.remove(&key)),
        }
        match limits.is_empty() {
            true => drop(self.0.remove(&entity)),
            false => drop(self.0.insert(entity, Arc::new(limits))),
        }
    }
}
