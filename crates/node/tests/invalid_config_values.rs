//! Gives every broker key the same invalid values through each source: file, environment variable, flag and
//! AlterConfigs. Each must reject what Kafka 4.4 rejects, and name the key, the value, the source and a remedy.

use std::collections::BTreeMap;

use config_keys::{ConfigKey, ConfigType, UpdateMode, broker_key, broker_keys};
use node_config::{Config, Profile, Sources};
use protocol::ErrorCode;
use protocol::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};

use crate::test_client::{TestConnection, with_broker};

const FILE: &str = "server.properties";

/// For each sample value, the keys for which Kafka rejects it.
fn refused() -> BTreeMap<&'static str, Vec<&'static ConfigKey>> {
    let mut lines = include_str!("../../node-config/tests/kafka/broker-values.tsv").lines().skip(1);
    let samples: Vec<&str> = lines.next().unwrap().split('\t').skip(1).collect();
    let mut refused: BTreeMap<&str, Vec<&ConfigKey>> = BTreeMap::new();
    for line in lines {
        let mut fields = line.split('\t');
        let key = broker_key(fields.next().unwrap()).unwrap();
        // Skipped: class keys, which Kafka validates by loading them, and quorum keys, which depend on other keys.
        let others = ["controller.listener.names", "controller.quorum.bootstrap.servers", "controller.quorum.voters"];
        if key.kind != ConfigType::Class && !others.contains(&key.name) {
            let wrong = samples.iter().zip(fields).filter(|(_, made)| *made == "!");
            wrong.for_each(|(sample, _)| refused.entry(sample).or_default().push(key));
        }
    }
    assert!(refused.values().map(Vec::len).sum::<usize>() > 3000, "the table has as many");
    refused
}

#[derive(Clone, Copy, Debug)]
enum ConfigSource {
    File,
    Flag,
    Variable,
}

impl ConfigSource {
    /// Loads a configuration with these values from this source, and returns its error messages.
    fn problems(self, written: &[(&str, &str)]) -> Vec<String> {
        let line = |(name, value): &(&str, &str)| format!("{name}={}", value.replace(' ', "\\ "));
        let file: String = written.iter().map(|pair| line(pair) + "\n").collect();
        let overrides: Vec<String> = written.iter().map(|(name, value)| format!("{name}={value}")).collect();
        let variables: Vec<(String, String)> =
            written.iter().map(|(name, value)| (variable(name), (*value).to_owned())).collect();
        let sources = Sources {
            profile: Profile::Server,
            file: matches!(self, ConfigSource::File).then_some((FILE, file.as_bytes())),
            variables: if matches!(self, ConfigSource::Variable) { &variables } else { &[] },
            overrides: if matches!(self, ConfigSource::Flag) { &overrides } else { &[] },
            strict: true,
            ephemeral: false,
        };
        let problems = Config::load(&sources).expect_err("all of this is wrong").problems;
        problems.iter().map(ToString::to_string).collect()
    }

    fn place(self, name: &str, line: usize) -> String {
        match self {
            ConfigSource::File => format!("({FILE}, line {line})"),
            ConfigSource::Flag => "(--override)".to_owned(),
            ConfigSource::Variable => format!("(variable {})", variable(name)),
        }
    }
}

fn variable(name: &str) -> String {
    format!("KAFKA_{}", name.replace('_', "__").replace('.', "_").to_uppercase())
}

#[test]
fn a_file_a_variable_and_a_flag_refuse_what_kafka_refuses_and_say_all_of_it() {
    for (value, keys) in refused() {
        let written: Vec<(&str, &str)> = keys.iter().map(|key| (key.name, value)).collect();
        for source in [ConfigSource::File, ConfigSource::Flag, ConfigSource::Variable] {
            let problems = source.problems(&written);
            assert_eq!(problems.len(), keys.len(), "{source:?}, {value:?}: one problem for each key");
            for (at, (key, problem)) in keys.iter().zip(&problems).enumerate() {
                let shown = if key.kind == ConfigType::Password { "***" } else { value };
                let subject = format!("{}={shown} {}", key.name, source.place(key.name, at + 1));
                let rest = problem.strip_prefix(&subject);
                let rest = rest.unwrap_or_else(|| panic!("{source:?}: {problem:?} does not begin with {subject:?}"));
                let (rule, remedy) = rest.split_once("; ").unwrap_or_else(|| panic!("no remedy in {problem:?}"));
                assert!(rule.starts_with(" must "), "{problem}");
                assert!(!remedy.is_empty(), "{problem}");
            }
        }
    }
}

#[test]
fn alter_configs_refuses_what_kafka_refuses_and_names_it() {
    with_broker(|_, broker| async move {
        let mut wire = broker.connect().await;
        let mut asked = 0;
        for (value, keys) in refused() {
            for key in keys.iter().filter(|key| key.update_mode != UpdateMode::ReadOnly) {
                let resource = if key.update_mode == UpdateMode::PerBroker { "1" } else { "" };
                let (code, text) = alter(&mut wire, resource, key.name, value).await;
                let refusals = [ErrorCode::InvalidRequest.code(), ErrorCode::InvalidConfig.code()];
                assert!(refusals.contains(&code), "{}={value:?}: {code} {text}", key.name);
                assert!(text.contains(key.name), "{}={value:?}: {text}", key.name);
                asked += 1;
            }
        }
        assert!(asked > 500, "{asked}");
        for key in broker_keys().iter().filter(|key| key.update_mode == UpdateMode::ReadOnly) {
            let (code, text) = alter(&mut wire, "1", key.name, key.default.unwrap_or("1")).await;
            let told = format!("Cannot update these configs dynamically: [{}]", key.name);
            assert_eq!((code, text), (ErrorCode::InvalidRequest.code(), told));
        }
    });
}

async fn alter(wire: &mut TestConnection, resource_name: &str, name: &str, value: &str) -> (i16, String) {
    let config = AlterableConfig { name: name.to_owned(), value: Some(value.to_owned()), ..Default::default() };
    let resource = AlterConfigsResource {
        resource_type: 4,
        resource_name: resource_name.to_owned(),
        configs: vec![config],
        ..Default::default()
    };
    let request =
        IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: true, ..Default::default() };
    let response = wire.ask(&request, 1).await.expect("a response").responses.remove(0);
    (response.error_code, response.error_message.unwrap_or_default())
}
