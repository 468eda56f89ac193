//! A host with its topic in memory, and the scripts that drive it.
use std::collections::BTreeMap;

use private_api::registry::{CallRegistry, RegistryResponse};
use registry::{Caller, Permission, Registry, Request, WriteConditions};
use serde_json::{Value, json};

/// Scripts write `$NAME` for one of these texts as a JSON string. The Avro texts are as the registry prints them.
const SCHEMAS: &[(&str, &str)] = &[
    ("INT", r#""int""#),
    ("LONG", r#""long""#),
    ("STRING", r#""string""#),
    ("BYTES", r#""bytes""#),
    ("EMPTY", r#"{"type":"record","name":"R","fields":[]}"#),
    ("SPACED", r#"{ "name": "R", "type": "record", "fields": [] }"#),
    ("OPTIONAL", r#"{"type":"record","name":"R","fields":[{"name":"a","type":"int","default":0}]}"#),
    ("REQUIRED", r#"{"type":"record","name":"R","fields":[{"name":"a","type":"int"}]}"#),
    ("BAD_DEFAULT", r#"{"type":"record","name":"R","fields":[{"name":"a","type":"int","default":"x"}]}"#),
    ("OUTER", r#"{"type":"record","name":"O","fields":[{"name":"r","type":"R"}]}"#),
    (
        "INLINED",
        r#"{"type":"record","name":"O","fields":[{"name":"r","type":{"type":"record","name":"R","fields":[]}}]}"#,
    ),
    ("TOP", r#"{"type":"record","name":"T","fields":[{"name":"o","type":"O"}]}"#),
    ("XY", r#"{"type":"int","a":1,"b":2}"#),
    ("YX", r#"{"type":"int","b":2,"a":1}"#),
    ("JSON_OPEN", r#"{"type":"object"}"#),
    ("JSON_WIDER", r#"{"type":"object","properties":{"a":{"type":"string"}}}"#),
    ("PROTO_A", "syntax = \"proto3\";\n\nmessage A {\n  int32 n = 1;\n}\n"),
    ("PROTO_B", "syntax = \"proto3\"; import \"a.proto\"; message B { A a = 1; }"),
];

#[derive(Clone)]
pub struct Stored {
    pub offset: i64,
    pub key: Vec<u8>,
    pub value: Option<Vec<u8>>,
}

pub struct Host {
    pub registry: Registry,
    pub log: Vec<Stored>,
    pub next_offset: i64,
    /// The highest id of each context, as the controller stores it.
    pub reserved_ids: BTreeMap<String, i32>,
    pub state_bytes_max: usize,
    pub batch_bytes_max: usize,
    pub allows: fn(Permission<'_>) -> bool,
}

impl Host {
    pub fn new() -> Host {
        Host {
            registry: Registry::default(),
            log: Vec::new(),
            next_offset: 0,
            reserved_ids: BTreeMap::new(),
            state_bytes_max: usize::MAX,
            batch_bytes_max: usize::MAX,
            allows: |_| true,
        }
    }

    /// Runs a script, whose lines are:
    /// - `METHOD TARGET BODY => CODE EXPECTED`. CODE is the `error_code`, or else the status. EXPECTED is `~TEXT` for a part
    ///   of the body, or JSON in which an object lists only some fields, and null stands for an absent one.
    /// - `> KEY VALUE` for a record of another registry, and `> KEY` for a tombstone.
    /// - `compact`, which compacts the topic and loads it again.
    #[track_caller]
    pub fn run(&mut self, script: &str) -> &mut Host {
        for line in script.lines().map(str::trim).filter(|line| !line.is_empty()) {
            let expanded = expand(line);
            if line == "compact" {
                self.compact(i64::MAX);
            } else if let Some(record) = expanded.strip_prefix("> ") {
                let (key, value) = record.split_once(' ').map_or((record, None), |(key, value)| (key, Some(value)));
                self.append(key.as_bytes(), value.map(str::as_bytes));
            } else {
                let (call, expected) = expanded.split_once(" => ").expect(line);
                let (code, expected) = expected.split_once(' ').unwrap_or((expected, ""));
                let response = self.call(call);
                let body: Value = serde_json::from_str(&response.body).unwrap_or_default();
                let has_code = body["error_code"].as_u64().unwrap_or(response.status.into()).to_string() == code;
                let has_body = match expected.strip_prefix('~') {
                    Some(part) => response.body.contains(part),
                    None => expected.is_empty() || matches(&body, &serde_json::from_str(expected).expect(line)),
                };
                assert!(has_code && code.starts_with(&response.status.to_string()) && has_body, "{line}\n{response:?}");
            }
        }
        self
    }

    pub fn call(&mut self, call: &str) -> RegistryResponse {
        let request = match request(call) {
            Ok(request) if request.is_write() => request,
            Ok(request) => return self.registry.read(&request, &Caller { allows: &self.allows, cluster_id: "c1" }),
            Err(response) => return response,
        };
        if let Err(response) = self.registry.authorize(&request, &self.allows) {
            return response;
        }
        let conditions = WriteConditions {
            reserved_id: &|context| self.reserved_ids.get(context).copied().unwrap_or(0),
            state_bytes_max: self.state_bytes_max,
            batch_bytes_max: self.batch_bytes_max,
        };
        let decision = self.registry.decide(&request, &conditions);
        self.reserved_ids.extend(decision.new_id.into_iter().chain(decision.raised_ids));
        decision.records.iter().for_each(|record| self.append(&record.key, record.value.as_deref()));
        decision.response
    }

    pub fn json(&mut self, call: &str) -> Value {
        serde_json::from_str(&self.call(call).body).unwrap_or_default()
    }

    pub fn append(&mut self, key: &[u8], value: Option<&[u8]>) {
        self.registry.apply(self.next_offset, 7, 1_000, key, value);
        self.log.push(Stored { offset: self.next_offset, key: key.to_vec(), value: value.map(<[u8]>::to_vec) });
        self.next_offset += 1;
    }

    /// Compacts the records below `end`, drops their tombstones, and loads the topic again.
    pub fn compact(&mut self, end: i64) {
        let cleaned = self.log.iter().filter(|record| record.offset < end);
        let last: BTreeMap<Vec<u8>, i64> = cleaned.map(|record| (record.key.clone(), record.offset)).collect();
        self.log.retain(|record| record.offset >= end || record.value.is_some() && last[&record.key] == record.offset);
        self.load();
    }

    /// Loses the records from `offset` on, as an unclean election does.
    pub fn lose(&mut self, offset: i64) {
        self.log.retain(|record| record.offset < offset);
        self.next_offset = offset;
        self.load();
    }

    pub fn load(&mut self) {
        self.registry = Registry::default();
        for record in &self.log {
            self.registry.apply(record.offset, 7, 1_000, &record.key, record.value.as_deref());
        }
    }

    /// The records from `offset` on, as a script writes them.
    pub fn records_from(&self, offset: i64) -> Vec<String> {
        let line = |record: &Stored| {
            let parts = [Some(&record.key), record.value.as_ref()].into_iter().flatten();
            parts.map(|part| String::from_utf8_lossy(part)).collect::<Vec<_>>().join(" ")
        };
        self.log.iter().filter(|record| record.offset >= offset).map(line).collect()
    }
}

pub fn request(call: &str) -> Result<Request, RegistryResponse> {
    let mut words = call.splitn(3, ' ').map(str::to_owned);
    let mut next = || words.next().unwrap_or_default();
    Request::parse(&CallRegistry { method: next(), target: next(), body: next() })
}

/// `@NAME` is short for a body that has only that schema.
fn expand(line: &str) -> String {
    SCHEMAS.iter().fold(line.to_owned(), |line, (name, text)| {
        let line = line.replace(&format!("@{name}"), &json!({"schema": text}).to_string());
        line.replace(&format!("${name}"), &json!(text).to_string())
    })
}

fn matches(actual: &Value, expected: &Value) -> bool {
    match (actual, expected) {
        (Value::Object(_), Value::Object(fields)) => fields.iter().all(|(name, field)| matches(&actual[name], field)),
        (Value::Array(actual), Value::Array(expected)) => {
            actual.len() == expected.len() && actual.iter().zip(expected).all(|(actual, item)| matches(actual, item))
        }
        _ => actual == expected,
    }
}
