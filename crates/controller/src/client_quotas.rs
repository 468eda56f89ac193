//! Handles AlterClientQuotas, with the rules and messages of Kafka's `ClientQuotaControlManager`. Each entity is
//! altered atomically, and independently of the others.

use std::collections::{BTreeMap, BTreeSet};

use env::collections::ColdSort;
use metadata::{Limit, QuotaEntity, QuotaEntityPart, quota_record};
use protocol::alter_client_quotas_request::{
    AlterClientQuotasRequest, EntityData as RequestEntity, EntryData as RequestEntry,
};
use protocol::alter_client_quotas_response::{AlterClientQuotasResponse, EntityData, EntryData};
use protocol::client_quota_record::ClientQuotaRecord;
use protocol::{ErrorCode, HashOrder};

use crate::api_error::ApiError;
use crate::controller_result::{Decision, ImageDraft};
use crate::controller_state::ControllerState;

/// The type of a quota's value.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum ValueType {
    Double,
    Int,
    Long,
}

const OF_CLIENTS: &[(&str, ValueType)] = &[
    ("consumer_byte_rate", ValueType::Long),
    ("controller_mutation_rate", ValueType::Double),
    ("producer_byte_rate", ValueType::Long),
    ("request_percentage", ValueType::Double),
];
const OF_ADDRESSES: &[(&str, ValueType)] = &[("connection_creation_rate", ValueType::Int)];

/// A value this close to a whole number counts as whole.
const EPSILON: f64 = 1e-6;

pub fn alter_refused(request: &AlterClientQuotasRequest, code: ErrorCode) -> AlterClientQuotasResponse {
    let entries = request.entries.iter().map(|asked| entry(&entity_map(&asked.entity), Err(code.into()))).collect();
    AlterClientQuotasResponse { entries, ..Default::default() }
}

/// A quota entity as a map from entity type to name. If a request repeats a type, the last name wins, as in Kafka.
type EntityMap<'r> = BTreeMap<&'r str, Option<&'r str>>;

fn entity_map(parts: &[RequestEntity]) -> EntityMap<'_> {
    parts.iter().map(|part| (&*part.entity_type, part.entity_name.as_deref())).collect()
}

fn entry(entity: &EntityMap<'_>, outcome: Result<(), ApiError>) -> EntryData {
    let error = outcome.err();
    let parts = entity.iter().map(|(kind, name)| EntityData {
        entity_type: (*kind).to_owned(),
        entity_name: name.map(str::to_owned),
        ..Default::default()
    });
    EntryData {
        error_code: error.as_ref().map_or(ErrorCode::None, |error| error.code).code(),
        error_message: error.and_then(|error| error.message),
        entity: parts.collect(),
        ..Default::default()
    }
}

/// Alters quotas. `unresolved` holds the request's IP entities that could not be resolved to a host.
pub fn alter(
    state: &ControllerState,
    request: &AlterClientQuotasRequest,
    unresolved: &BTreeSet<String>,
) -> Decision<AlterClientQuotasResponse> {
    let mut draft = ImageDraft::of(&state.image);
    let mut outcomes: BTreeMap<EntityMap<'_>, Result<(), ApiError>> = BTreeMap::new();
    for asked in &request.entries {
        let entity = entity_map(&asked.entity);
        let outcome = match outcomes.contains_key(&entity) {
            true => Err(duplicate(&entity)),
            false => alter_one(state, &entity, asked, unresolved).and_then(|new| push(&mut draft, new)),
        };
        outcomes.insert(entity, outcome);
    }
    let draft = if request.validate_only { ImageDraft::default() } else { draft };
    let entries = outcomes.into_iter().map(|(entity, outcome)| entry(&entity, outcome)).collect();
    Decision { draft, response: AlterClientQuotasResponse { entries, ..Default::default() }, note: None }
}

fn invalid(text: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, text)
}

/// The parts of an entity in Kafka's hash map order, which its error messages expose.
fn parts_of<'r>(entity: &EntityMap<'r>) -> Vec<(&'r str, Option<&'r str>)> {
    let order = HashOrder::sized(entity.len());
    let mut parts: Vec<_> = entity.iter().map(|(kind, name)| (*kind, *name)).collect();
    parts.cold_sort_by_key(|(kind, _)| order.place(kind));
    parts
}

fn duplicate(entity: &EntityMap<'_>) -> ApiError {
    let parts = parts_of(entity).into_iter().map(|(kind, name)| format!("{kind}={}", name.unwrap_or("null")));
    invalid(format!(
        "Ignoring duplicate entity ClientQuotaEntity(entries={{{}}})",
        parts.collect::<Vec<_>>().join(", ")
    ))
}

fn push(draft: &mut ImageDraft, new: Vec<ClientQuotaRecord>) -> Result<(), ApiError> {
    if !draft.has_capacity_for(new.len()) {
        return Err(ErrorCode::PolicyViolation.into());
    }
    new.into_iter().for_each(|record| draft.push(record));
    Ok(())
}

fn alter_one(
    state: &ControllerState,
    wanted: &EntityMap<'_>,
    asked: &RequestEntry,
    unresolved: &BTreeSet<String>,
) -> Result<Vec<ClientQuotaRecord>, ApiError> {
    let mut keys = BTreeSet::new();
    if !asked.ops.iter().all(|op| keys.insert(&*op.key)) {
        return Err(duplicate(wanted));
    }
    let entity = entity(wanted)?;
    let known = known_keys(&entity, unresolved)?;
    let mut records = Vec::new();
    let order = HashOrder::sized(asked.ops.len());
    let mut ops: Vec<_> = asked.ops.iter().collect();
    ops.cold_sort_by_key(|op| order.place(&op.key)); // Kafka reports the first invalid key in hash map order.
    for op in ops {
        let limit = match op.remove {
            true => None,
            false => Some(limit(known, &op.key, op.value)?),
        };
        if state.image.quotas.limit(&entity, &op.key) != limit {
            records.push(quota_record(&entity, &op.key, limit.map(Limit::value)));
        }
    }
    Ok(records)
}

fn entity(wanted: &EntityMap<'_>) -> Result<QuotaEntity, ApiError> {
    let mut entity = QuotaEntity::default();
    for (kind, name) in parts_of(wanted) {
        let part =
            entity.part_mut(kind).ok_or_else(|| invalid(format!("Unhandled client quota entity type: {kind}")))?;
        if name == Some("") {
            return Err(invalid(format!("Empty {kind} not supported")));
        }
        *part = QuotaEntityPart::from(name);
    }
    match wanted.is_empty() {
        true => Err(invalid("Invalid empty client quota entity")),
        false => Ok(entity),
    }
}

/// The quota keys that are valid for this entity.
fn known_keys(
    entity: &QuotaEntity,
    unresolved: &BTreeSet<String>,
) -> Result<&'static [(&'static str, ValueType)], ApiError> {
    let is_client = entity.user != QuotaEntityPart::Absent || entity.client_id != QuotaEntityPart::Absent;
    match &entity.ip {
        QuotaEntityPart::Absent => Ok(OF_CLIENTS),
        _ if is_client => {
            let text = "Invalid quota entity combination, IP entity shouldnot be combined with User or ClientId";
            Err(invalid(text))
        }
        QuotaEntityPart::Named(ip) if unresolved.contains(ip) => {
            Err(invalid(format!("{ip} is not a valid IP or resolvable host.")))
        }
        QuotaEntityPart::Default | QuotaEntityPart::Named(_) => Ok(OF_ADDRESSES),
    }
}

fn limit(known: &[(&str, ValueType)], key: &str, value: f64) -> Result<Limit, ApiError> {
    let kind = known.iter().find(|(known, _)| *known == key).map(|(_, kind)| *kind);
    let kind = kind.ok_or_else(|| invalid(format!("Invalid configuration key {key}")))?;
    if !value.is_finite() {
        return Err(invalid(format!("Quota {key} must be a finite number")));
    }
    let limit = Limit::new(value).ok_or_else(|| invalid(format!("Quota {key} must be greater than 0")))?;
    let (max, name) = match kind {
        ValueType::Double => return Ok(limit),
        ValueType::Int => (f64::from(i32::MAX), "an INT"),
        ValueType::Long => (i64::MAX as f64, "a LONG"),
    };
    if value > max {
        return Err(invalid(format!("Proposed value for {key} is too large for {name}.")));
    }
    if ((value + EPSILON).trunc() - value).abs() > EPSILON {
        return Err(invalid(format!("{key} cannot be a fractional value.")));
    }
    Ok(limit)
}
