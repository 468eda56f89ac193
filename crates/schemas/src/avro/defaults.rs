//! The default values of fields: which are valid, and how Java prints their numbers.
use super::{Kind, Type, TypeId};
use crate::json::Json;
use crate::{COMPARISON_STEPS_MAX, DEPTH_MAX};

/// How many branches of a union are tried to find the type of a default that is normalized.
const NORMALIZED_BRANCHES_MAX: usize = 64;

/// Java also reads the default of a `float` or `double` field from a string.
pub(super) fn parse(default: &Json, kind: &Kind) -> Json {
    let number = default
        .as_str()
        .filter(|_| matches!(kind, Kind::Float | Kind::Double))
        .and_then(|text| text.trim().parse::<f64>().ok().filter(|number| number.is_finite()));
    number.map_or_else(|| with_java_numbers(default), java_double)
}

/// Checks the defaults of the types from `first` on, as loosely as Java does: any string passes for an enum or a fixed.
pub(super) fn check(types: &[Type], first: TypeId) -> Result<(), String> {
    let mut steps = 0;
    for record in &types[first..] {
        let Kind::Record(fields) = &record.kind else { continue };
        for field in fields {
            let Some(default) = &field.default else { continue };
            let field_type = &types[field.type_id];
            let is_float = matches!(field_type.kind, Kind::Float | Kind::Double);
            if is_float && default.as_str().and_then(non_finite).is_some()
                || is_valid(types, field.type_id, default, 0, &mut steps)
            {
                continue;
            }
            let fault = if steps > COMPARISON_STEPS_MAX {
                "is too complex to check. Simplify it".to_owned()
            } else {
                format!("is {default}, which is not a value of its type, {}", field_type.description())
            };
            return Err(format!("the default of the field {}.{} {fault}", record.full_name(), field.name));
        }
    }
    Ok(())
}

fn is_valid(types: &[Type], id: TypeId, value: &Json, depth: usize, steps: &mut usize) -> bool {
    *steps += 1;
    if depth > DEPTH_MAX || *steps > COMPARISON_STEPS_MAX {
        return false;
    }
    match (&types[id].kind, value) {
        (Kind::Null, Json::Null) | (Kind::Boolean, Json::Bool(_)) | (Kind::Float | Kind::Double, Json::Number(_)) => {
            true
        }
        (Kind::String | Kind::Bytes | Kind::Enum { .. } | Kind::Fixed(_), Json::String(_)) => true,
        (Kind::Int, _) => as_int(value).is_some(),
        (Kind::Long, Json::Number(digits)) => digits.parse::<i64>().is_ok(),
        (Kind::Array(id), Json::Array(items)) => items.iter().all(|item| is_valid(types, *id, item, depth + 1, steps)),
        (Kind::Map(id), Json::Object(members)) => {
            members.iter().all(|(_, value)| is_valid(types, *id, value, depth + 1, steps))
        }
        (Kind::Union(union), _) => union.branches.iter().any(|id| is_valid(types, *id, value, depth, steps)),
        (Kind::Record(fields), Json::Object(members)) => fields.iter().all(|field| {
            *steps += members.len() / 64;
            let value = value.get(&field.name).or(field.default.as_ref());
            value.is_some_and(|value| is_valid(types, field.type_id, value, depth + 1, steps))
        }),
        _ => false,
    }
}

/// Sorts the keys of objects, and writes each number as the type `id` has it, if there is a type.
pub(super) fn normalized(types: &[Type], id: Option<TypeId>, value: &Json) -> Json {
    let fits = |id: &TypeId| match (&types[*id].kind, value) {
        (Kind::Int | Kind::Long, Json::Number(digits)) => digits.parse::<i64>().is_ok(),
        (Kind::Float | Kind::Double, Json::Number(_)) | (Kind::Array(_), Json::Array(_)) => true,
        (Kind::Map(_) | Kind::Record(_), Json::Object(_)) => true,
        _ => false,
    };
    let id = id.and_then(|id| match &types[id].kind {
        Kind::Union(union) => union.branches.iter().copied().take(NORMALIZED_BRANCHES_MAX).find(fits),
        _ => Some(id),
    });
    let inner = |key: &str| match &types[id?].kind {
        Kind::Array(inner) | Kind::Map(inner) => Some(*inner),
        Kind::Record(fields) => Some(fields[types[id?].position(key)?].type_id),
        _ => None,
    };
    match (id.map(|id| &types[id].kind), value) {
        (Some(Kind::Double), Json::Number(digits)) => java_double(digits.parse().unwrap_or_default()),
        (Some(Kind::Float), Json::Number(digits)) => {
            java_double(digits.parse::<f32>().unwrap_or_default().to_string().parse().unwrap_or_default())
        }
        (_, Json::Array(items)) => Json::Array(items.iter().map(|item| normalized(types, inner(""), item)).collect()),
        (_, Json::Object(members)) => {
            let mut members: Vec<_> =
                members.iter().map(|(key, value)| (key.clone(), normalized(types, inner(key), value))).collect();
            members.sort_unstable_by(|left, right| left.0.cmp(&right.0));
            Json::Object(members)
        }
        _ => value.clone(),
    }
}

pub(super) fn as_int(json: &Json) -> Option<i32> {
    if let Json::Number(digits) = json { digits.parse().ok() } else { None }
}

/// Reads the strings that stand for the numbers that JSON lacks.
pub(super) fn non_finite(text: &str) -> Option<f64> {
    match text {
        "NaN" => Some(f64::NAN),
        "Infinity" => Some(f64::INFINITY),
        "-Infinity" => Some(f64::NEG_INFINITY),
        _ => None,
    }
}

/// Jackson keeps the digits of an integer, and reads any other number into a `double`.
pub(super) fn with_java_numbers(json: &Json) -> Json {
    match json {
        Json::Number(digits) if digits == "-0" => Json::Number("0".to_owned()),
        Json::Number(digits) if digits.contains(['.', 'e', 'E']) => java_double(digits.parse().unwrap_or_default()),
        Json::Array(items) => Json::Array(items.iter().map(with_java_numbers).collect()),
        Json::Object(members) => {
            Json::Object(members.iter().map(|(key, value)| (key.clone(), with_java_numbers(value))).collect())
        }
        other => other.clone(),
    }
}

/// Writes a number as `Double.toString` does.
fn java_double(number: f64) -> Json {
    if number.is_infinite() {
        return Json::String(if number < 0.0 { "-Infinity" } else { "Infinity" }.to_owned());
    }
    if number == 0.0 || (1e-3..1e7).contains(&number.abs()) {
        return Json::Number(format!("{number:?}"));
    }
    let shortest = format!("{number:E}");
    Json::Number(if shortest.contains('.') { shortest } else { format!("{number:.1E}") })
}
