//! The environment variables with which the Docker images of Apache Kafka and Confluent name a keystore, a truststore
//! and their password files (see the images' script `configure`).
use std::path::Path;

use config_keys::providers::Host;

use crate::default_value_overrides::Profile;
use crate::errors::Problem;
use crate::raw_config_values::{Settings, Source};

const DIRECTORY: &str = "/etc/kafka/secrets";
/// Each variable, with the key that it sets. A location key gets the named file's path, a password key its content.
const VARIABLES: [(&str, &str); 5] = [
    ("KAFKA_SSL_KEYSTORE_FILENAME", "ssl.keystore.location"),
    ("KAFKA_SSL_KEYSTORE_CREDENTIALS", "ssl.keystore.password"),
    ("KAFKA_SSL_KEY_CREDENTIALS", "ssl.key.password"),
    ("KAFKA_SSL_TRUSTSTORE_FILENAME", "ssl.truststore.location"),
    ("KAFKA_SSL_TRUSTSTORE_CREDENTIALS", "ssl.truststore.password"),
];

pub(crate) fn reads(variable: &str) -> bool {
    VARIABLES.iter().any(|(known, _)| *known == variable)
}

/// Returns the settings with the values of these variables added. A key that is already set keeps its value.
pub(crate) fn add(
    profile: Profile,
    host: Host<'_>,
    settings: &Settings,
    notes: &mut Vec<String>,
) -> Result<Settings, Vec<Problem>> {
    let (mut completed, mut problems) = (settings.clone(), Vec::new());
    for (variable, key) in VARIABLES.into_iter().filter(|_| profile != Profile::Strimzi) {
        let Some(name) = host.variable(variable).map(str::trim).filter(|name| !name.is_empty()) else { continue };
        let path = format!("{DIRECTORY}/{name}");
        let value = match key.ends_with(".location") {
            true => host.real_path(Path::new(&path)).map(|_| path.clone()),
            false => host.read_text(Path::new(&path)).map(|password| password.trim().to_owned()),
        };
        match (settings.some_text(key), value) {
            (Some(set), Ok(value)) if set == value => {}
            (Some(_), _) => notes.push(format!("variable {variable} has no effect, because {key} is set")),
            _ if key.starts_with("ssl.truststore.") && !asks_for_certificates(settings) => notes.push(format!(
                "variable {variable} has no effect without ssl.client.auth, as in Kafka's image; set {key} instead"
            )),
            (None, Ok(value)) => completed.set(key, value, Source::Variable(variable.to_owned())),
            (None, Err(error)) => problems.push(Problem {
                subject: format!("variable {variable}"),
                rule: format!("names the file {path}, which cannot be read: {error}"),
                remedy: format!("put the file there, or set {key} instead"),
            }),
        }
    }
    if problems.is_empty() { Ok(completed) } else { Err(problems) }
}

fn asks_for_certificates(settings: &Settings) -> bool {
    let of_listeners = settings.of_listeners().filter(|(name, ..)| name.ends_with(".ssl.client.auth"));
    of_listeners.map(|(_, value, _)| value).chain(settings.text("ssl.client.auth")).any(|value| value != "none")
}
