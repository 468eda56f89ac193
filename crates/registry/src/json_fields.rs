//! Builds JSON objects and reads their fields. A field that is null counts as absent.
use schemas::json::Json;

/// Leaves out the members that are null.
pub fn object(members: Vec<(&str, Json)>) -> Json {
    let present = members.into_iter().filter(|(_, value)| *value != Json::Null);
    Json::Object(present.map(|(name, value)| (name.to_owned(), value)).collect())
}

pub fn text(text: &str) -> Json {
    Json::String(text.to_owned())
}

pub fn number(number: impl Into<i64>) -> Json {
    Json::Number(number.into().to_string())
}

/// Returns null for an empty list, which [`object`] then leaves out.
pub fn list_or_null(items: Vec<Json>) -> Json {
    if items.is_empty() { Json::Null } else { Json::Array(items) }
}

pub fn field<'a>(json: &'a Json, name: &str) -> Option<&'a Json> {
    json.get(name).filter(|value| **value != Json::Null)
}

pub fn text_field<'a>(json: &'a Json, name: &str) -> Result<Option<&'a str>, String> {
    field(json, name).map(|value| value.as_str().ok_or_else(|| must_be(name, "a string"))).transpose()
}

pub fn list_field<'a>(json: &'a Json, name: &str) -> Result<&'a [Json], String> {
    field(json, name).map_or(Ok(&[]), |value| value.as_array().ok_or_else(|| must_be(name, "a list")))
}

/// A number in quotes is read too, as Jackson does.
pub fn int_field(json: &Json, name: &str) -> Result<Option<i32>, String> {
    let read = |value| scalar(value).and_then(|digits| digits.parse().ok());
    field(json, name).map(|value| read(value).ok_or_else(|| must_be(name, "a 32-bit integer"))).transpose()
}

pub fn bool_field(json: &Json, name: &str) -> Result<bool, String> {
    let read = |value| scalar(value).and_then(|word| word.parse().ok());
    field(json, name).map_or(Ok(false), |value| read(value).ok_or_else(|| must_be(name, "true or false")))
}

/// The text of a string, a number or a boolean.
pub fn scalar(json: &Json) -> Option<&str> {
    match json {
        Json::String(text) | Json::Number(text) => Some(text),
        Json::Bool(value) => Some(if *value { "true" } else { "false" }),
        Json::Null | Json::Array(_) | Json::Object(_) => None,
    }
}

pub fn must_be(name: &str, what: &str) -> String {
    format!("The field '{name}' must be {what}.")
}

/// The error is a sentence about `what`.
pub fn parse_object(bytes: &[u8], what: &str) -> Result<Json, String> {
    let text = str::from_utf8(bytes).map_err(|_| format!("The {what} is not UTF-8."))?;
    match Json::parse(text) {
        Ok(json @ Json::Object(_)) => Ok(json),
        Ok(_) => Err(format!("The {what} is not a JSON object.")),
        Err(error) => Err(format!("The {what} is not JSON: {error}.")),
    }
}
