//! Reads the JAAS file that `KAFKA_OPTS` names. An unusable file stops the startup only if the node needs it.
use config_keys::providers::Host;
use security::jaas::JaasFile;

use crate::errors::Problem;
use crate::raw_config_values::Settings;

pub(crate) fn read(host: Host<'_>, notes: &mut Vec<String>) -> Option<JaasFile> {
    let file = JaasFile::named_in(host.variable("KAFKA_OPTS")?, |path| host.read_text(path))?;
    notes.extend(file.error.iter().map(|error| format!("{} is ignored, because it {error}", subject(&file))));
    Some(file)
}

/// Extends errors about a missing `sasl.jaas.config` with the reason why the JAAS file does not provide it.
pub(crate) fn mention(settings: &Settings, problems: &mut [Problem]) {
    let Some(file) = &settings.jaas_file else { return };
    for problem in problems {
        if let Some((listener, key)) = config_keys::split_listener_key(&problem.subject)
            && key.ends_with(".sasl.jaas.config")
            && settings.of_listener(&problem.subject).is_none()
        {
            let other_remedy = match &file.error {
                Some(error) => format!(" or repair {}, which {error}", subject(file)),
                None => format!(" or put that into the section {} of {}", file.server_section(listener), subject(file)),
            };
            problem.remedy.push_str(&other_remedy);
        }
    }
}

fn subject(file: &JaasFile) -> String {
    format!("the JAAS file {} (variable KAFKA_OPTS)", file.path)
}
