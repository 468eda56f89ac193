//! Parses the JSON file that `kafka-reassign-partitions.sh` takes with `--reassignment-json-file`.
use private_api::admin_messages::Assignment;
use serde::Deserialize;

use crate::command_error::Failure;

const EXAMPLE: &str = r#"{"version":1,"partitions":[{"topic":"orders","partition":0,"replicas":[1,2,3]}]}"#;

#[derive(Deserialize)]
struct File {
    version: Option<i64>,
    partitions: Vec<Entry>,
}

#[derive(Deserialize)]
struct Entry {
    topic: String,
    partition: i32,
    replicas: Vec<i32>,
    log_dirs: Option<Vec<String>>,
}

/// Parses a file, which error messages call `name`.
pub fn parse(text: &str, name: &str) -> Result<Vec<Assignment>, Failure> {
    let invalid = |what: String| Failure::new(format!("{name}: {what}")).remedy(format!("the format is {EXAMPLE}"));
    let file: File = serde_json::from_str(text).map_err(|error| invalid(error.to_string()))?;
    if let Some(version) = file.version.filter(|version| *version != 1) {
        return Err(invalid(format!("version {version} is unknown")));
    }
    if file.partitions.is_empty() {
        return Err(invalid("it lists no partitions".to_owned()));
    }
    let assignment = |Entry { topic, partition, replicas, log_dirs }| {
        if log_dirs.iter().flatten().any(|directory| directory != "any") {
            let failure = Failure::new(format!("{name}: {topic}-{partition} names a log directory"));
            return Err(failure
                .remedy("this command moves between brokers; kafka-reassign-partitions.sh also chooses directories"));
        }
        Ok(Assignment { topic, partition, replicas })
    };
    file.partitions.into_iter().map(assignment).collect()
}
