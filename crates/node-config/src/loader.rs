//! Loads a [`Config`] from its sources, and collects all errors and warnings.
use config_keys::providers::Host;
use env::Disk;

use crate::config::{self, Config};
use crate::config_value_sources::{SourceFindings, Sources};
use crate::default_value_overrides::Profile;
use crate::errors::ConfigErrors;
use crate::raw_config_values::Settings;
use crate::{class_name_configs, docker_secrets, jaas_file, strimzi};

impl Config {
    /// Like [`Config::load_from`], but without a disk, so that no file that the configuration refers to can be read.
    pub fn load(sources: &Sources<'_>) -> Result<Config, ConfigErrors> {
        Config::load_from(sources, None)
    }

    /// Loads the configuration, or returns all its errors. Files that it refers to are read from `disk`.
    pub fn load_from(sources: &Sources<'_>, disk: Option<&dyn Disk>) -> Result<Config, ConfigErrors> {
        Config::load_on(sources, Host::new(disk, sources.variables))
    }

    /// Like [`Config::load_from`], on a host whose config providers may also reach Kubernetes.
    pub fn load_on(sources: &Sources<'_>, host: Host<'_>) -> Result<Config, ConfigErrors> {
        Config::build(sources, host).map_err(|mut errors| {
            errors.problems.iter_mut().for_each(strimzi::name_replacement);
            errors
        })
    }

    fn build(sources: &Sources<'_>, host: Host<'_>) -> Result<Config, ConfigErrors> {
        let mut settings = Settings::defaults(sources.file.map_or("", |(name, _)| name));
        let SourceFindings { mut problems, mut notes, .. } = SourceFindings::gather(sources, host, &mut settings);
        problems.extend(class_name_configs::refused(&settings));
        if !problems.is_empty() {
            return Err(ConfigErrors { problems });
        }
        settings.jaas_file = jaas_file::read(host, &mut notes);
        let unsupported_classes = class_name_configs::unsupported(&settings);
        // No earlier release has run under Strimzi, so none has ignored the classes there.
        if sources.profile == Profile::Strimzi && !unsupported_classes.is_empty() {
            return Err(ConfigErrors { problems: unsupported_classes });
        }
        let completed = docker_secrets::add(sources.profile, host, &settings, &mut notes);
        let loaded = completed.and_then(|completed| config::config(sources, completed)).or_else(|problems| {
            // Earlier releases ignored the Docker secret variables, so a configuration that works without them must
            // load.
            let Ok(config) = config::config(sources, settings.clone()) else { return Err(problems) };
            let ignored = "the variables that name files in /etc/kafka/secrets are ignored";
            notes.extend(problems.iter().map(|problem| format!("{ignored}: {problem}")));
            Ok(config)
        });
        match loaded {
            Ok(mut config) => {
                notes.append(&mut config.notes);
                Ok(Config { notes, unsupported_classes, ..config })
            }
            Err(mut problems) => {
                jaas_file::mention(&settings, &mut problems);
                problems.extend(unsupported_classes);
                Err(ConfigErrors { problems })
            }
        }
    }

    /// A test configuration like `ottla dev`: one listener on 127.0.0.1, and no HTTP. Port 0 picks a free port.
    pub fn for_tests(log_dir: &str, port: u16) -> Config {
        Config::for_tests_at(log_dir, "127.0.0.1", port)
    }

    /// Like [`Config::for_tests`], but with the listener on the given host.
    pub fn for_tests_at(log_dir: &str, host: &str, port: u16) -> Config {
        let overrides = [
            format!("listeners=PLAINTEXT://{host}:{port}"),
            format!("log.dirs={log_dir}"),
            "ottla.http.listener=".to_owned(),
        ];
        let sources = Sources {
            profile: Profile::Dev,
            file: None,
            variables: &[],
            overrides: &overrides,
            strict: true,
            ephemeral: false,
        };
        Config::load(&sources).unwrap_or_else(|errors| panic!("{errors}"))
    }
}
