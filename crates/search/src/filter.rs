//! The conditions of a search, and their compiled form. Most conditions imply that a record contains certain bytes, its
//! clues. A batch or record that lacks a clue is passed over at the speed of `memmem`, unless it has a schema id.
use std::ops::Range;

use memchr::memmem::Finder;
use record::Record;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

use crate::field_condition::{FieldCondition, FieldExpression};
use crate::pattern::{Pattern, TooCostly};
use crate::{KeyType, json_escapes, json_path};

/// The most header and field conditions of one search.
const CONDITIONS_MAX: usize = 16;
const CONDITION_BYTES_MAX: usize = 1024;
/// The most bytes that the field conditions may read of one value, in all their passes.
const FIELD_BYTES_MAX: usize = 64 << 20;

/// A record matches if it meets all conditions. A broker refuses a condition that it does not know.
#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
#[serde(default, deny_unknown_fields)]
pub struct Filter {
    /// The key, the value, or the name or value of a header contains this text, as it is or with the escapes of JSON.
    pub text: Option<String>,
    /// One of those contains a match of this regular expression.
    pub pattern: Option<String>,
    /// It applies to `text` and `pattern`.
    pub ignore_case: bool,
    pub key: Option<String>,
    /// How `key` is written in a record, if not as text.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key_type: Option<KeyType>,
    /// Each is `NAME` or `NAME=VALUE`.
    pub headers: Vec<String>,
    /// Conditions on the fields of a value that is JSON or has a schema.
    pub fields: Vec<String>,
    pub since_ms: Option<i64>,
    /// A record with this timestamp does not match.
    pub until_ms: Option<i64>,
}

impl Filter {
    /// Whether there is a condition on more than the timestamp.
    pub fn tests_content(&self) -> bool {
        self.conditions().next().is_some()
    }

    /// Whether the key, and the value, is tested as its JSON too if it has a schema id.
    pub fn decoded_parts(&self) -> [bool; 2] {
        let is_anywhere = self.text.is_some() || self.pattern.is_some();
        [(is_anywhere || self.key.is_some()) && self.key_type.is_none(), is_anywhere || !self.fields.is_empty()]
    }

    /// Whether the first release that could search understands all conditions.
    pub fn suits_older_brokers(&self) -> bool {
        self.key_type.is_none() && !self.fields.iter().any(|field| field.contains("||"))
    }

    /// Says what is wrong with the conditions, as a broker would.
    pub fn check(&self) -> Result<(), String> {
        Matcher::new(self).map(drop)
    }

    fn conditions(&self) -> impl Iterator<Item = &String> {
        [&self.text, &self.pattern, &self.key].into_iter().flatten().chain(&self.headers).chain(&self.fields)
    }
}

#[derive(Default)]
pub(crate) struct Matcher {
    /// A match contains at least one byte string of each of these lists.
    clues: Vec<Vec<Occurrences>>,
    text: Option<Finder<'static>>,
    /// The spellings of `text` inside a JSON string. It runs only on records that have a backslash.
    escaped_text: Option<Pattern>,
    patterns: Vec<Pattern>,
    /// The key is one of these, if there are any.
    keys: Vec<Vec<u8>>,
    headers: Vec<(String, Option<String>)>,
    fields: Vec<FieldExpression>,
    field_passes: usize,
}

/// Finds a byte string in a batch in one pass, however many records ask for it.
struct Occurrences {
    finder: Finder<'static>,
    /// The position of the next occurrence, or `usize::MAX`. It is `None` before the first search in a batch.
    next: Option<usize>,
}

impl Matcher {
    pub fn new(filter: &Filter) -> Result<Matcher, String> {
        if let Some(long) = filter.conditions().find(|condition| condition.len() > CONDITION_BYTES_MAX) {
            return Err(format!("a condition has {} bytes, and the limit is {CONDITION_BYTES_MAX}", long.len()));
        }
        let keys = match (&filter.key, filter.key_type) {
            (Some(key), Some(key_type)) => key_type.encodings(key)?,
            (key, _) => key.iter().map(|key| key.as_str().into()).collect(),
        };
        let mut matcher = Matcher { keys, ..Matcher::default() };
        for field in filter.fields.iter().take(CONDITIONS_MAX + 1) {
            matcher.fields.push(FieldExpression::parse(field).map_err(|why| {
                format!(
                    "the field condition {field:?} cannot be read: {why}; write it like user.age >= 18 && city = Oslo"
                )
            })?);
        }
        let conditions = || matcher.fields.iter().flat_map(FieldExpression::conditions);
        if conditions().count() + filter.headers.len() > CONDITIONS_MAX {
            return Err(format!("a search has at most {CONDITIONS_MAX} conditions on headers and fields"));
        }
        matcher.field_passes = conditions().map(FieldCondition::passes).sum();
        let mut clues = vec![matcher.keys.clone()];
        let mut patterns = Vec::from_iter(filter.pattern.clone());
        let escaped = filter.text.as_ref().and_then(|text| json_escapes::pattern(text, filter.ignore_case));
        match (&filter.text, escaped) {
            (Some(text), escaped) if filter.ignore_case => {
                patterns.push(escaped.unwrap_or_else(|| regex_syntax::escape(text)));
            }
            (Some(text), None) => clues.push(vec![text.as_str().into()]),
            (Some(text), Some(escaped)) => {
                let compiled =
                    Pattern::new(&escaped, false).map_err(|why| format!("the text cannot be used: {why}"))?;
                clues.extend([vec![text.as_str().into(), vec![b'\\']], vec![compiled.clue.clone()]]);
                matcher.escaped_text = Some(compiled);
            }
            (None, _) => {}
        }
        matcher.text = filter.text.as_ref().filter(|_| !filter.ignore_case).map(|text| Finder::new(text).into_owned());
        for pattern in patterns {
            let compiled = Pattern::new(&pattern, filter.ignore_case);
            let compiled = compiled.map_err(|why| format!("the pattern {pattern:?} cannot be used: {why}"))?;
            clues.push(vec![compiled.clue.clone()]);
            matcher.patterns.push(compiled);
        }
        for header in &filter.headers {
            let (name, value) = header.split_once('=').map_or((&**header, None), |(name, value)| (name, Some(value)));
            clues.push(vec![value.unwrap_or(name).into()]);
            matcher.headers.push((name.to_owned(), value.map(str::to_owned)));
        }
        clues.extend(matcher.fields.iter().flat_map(FieldExpression::clues));
        let occurrences = |bytes: &Vec<u8>| Occurrences { finder: Finder::new(bytes).into_owned(), next: None };
        clues.retain(|choices| !choices.is_empty() && choices.iter().all(|bytes| !bytes.is_empty()));
        matcher.clues = clues.iter().map(|choices| choices.iter().map(occurrences).collect()).collect();
        Ok(matcher)
    }

    /// Whether the time of [`Self::matches`] may be long even for a short record.
    pub fn has_pattern(&self) -> bool {
        !self.patterns.is_empty() || self.escaped_text.is_some()
    }

    /// Must be called before [`Self::has_clues`] gets the body of another batch.
    pub fn begin_batch(&mut self) {
        self.clues.iter_mut().flatten().for_each(|occurrences| occurrences.next = None);
    }

    /// Whether a match may lie in `part` of a batch's body. No part may begin before that of an earlier call.
    #[inline]
    pub fn has_clues(&mut self, body: &[u8], part: Range<usize>) -> bool {
        self.clues.iter_mut().all(|choices| {
            choices.iter_mut().any(|occurrences| {
                let next = occurrences.next.filter(|next| *next >= part.start).unwrap_or_else(|| {
                    occurrences.finder.find(&body[part.start..]).map_or(usize::MAX, |at| part.start + at)
                });
                occurrences.next = Some(next);
                next < part.end
            })
        })
    }

    /// Tests the conditions that no schema can change, so that a record which fails them need not be decoded.
    pub fn may_match(&self, record: &Record<'_>, key_has_schema: bool) -> bool {
        let has_header = |(name, value): &(String, Option<String>)| {
            record.headers.iter().any(|header| {
                header.0 == name.as_bytes() && value.as_ref().is_none_or(|value| header.1 == Some(value.as_bytes()))
            })
        };
        (key_has_schema || self.accepts_key(record.key)) && self.headers.iter().all(has_header)
    }

    fn accepts_key(&self, key: Option<&[u8]>) -> bool {
        self.keys.is_empty() || self.keys.iter().any(|wanted| key == Some(&wanted[..]))
    }

    /// Tests the other conditions but those on the timestamp. Each may be met by the bytes or by what they decode to.
    pub fn matches(
        &mut self,
        record: &Record<'_>,
        [key_json, value_json]: [Option<&[u8]>; 2],
    ) -> Result<bool, TooCostly> {
        let parts = || {
            let of_headers = record.headers.iter().flat_map(|(name, value)| [Some(name), value]);
            [value_json, record.value, key_json, record.key].into_iter().chain(of_headers).flatten()
        };
        let values = || [value_json, record.value].into_iter().flatten();
        if values().any(|value| value.len().saturating_mul(self.field_passes) > FIELD_BYTES_MAX) {
            return Err(TooCostly);
        }
        // Only the few values that meet the conditions are validated, which needs no stack either.
        let has_fields = |value: &[u8]| {
            self.fields.iter().all(|field| field.is_met(value)) && serde_json::from_slice::<IgnoredAny>(value).is_ok()
        };
        let is_candidate = (self.accepts_key(record.key)
            || self.accepts_key(key_json)
            || self.accepts_key(key_json.and_then(json_path::unquoted).as_deref()))
            && (self.text.as_ref().is_none_or(|text| parts().any(|part| text.find(part).is_some()))
                || match &mut self.escaped_text {
                    Some(escaped) => escaped.is_in_any(parts().filter(|part| part.contains(&b'\\')))?,
                    None => false,
                })
            && (self.fields.is_empty() || values().any(has_fields));
        if !is_candidate {
            return Ok(false);
        }
        for pattern in &mut self.patterns {
            if !pattern.is_in_any(parts())? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
