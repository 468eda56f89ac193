//! Reads a profile from the `credentials` and `config` files of AWS's tools, if an environment variable asks for that.
use std::io::ErrorKind;

use crate::cloud::{CA_FILE, Cloud};
use crate::files::{Files, unreadable};
use crate::values::{Origin, Values, parse_flag};
use crate::variables::Variables;

pub const VARIABLES: [&str; 4] = [CONFIG_FILE, CREDENTIALS_FILE, DEFAULT_PROFILE, PROFILE];
pub const DEFAULT: &str = "default";
const CONFIG_FILE: &str = "AWS_CONFIG_FILE";
const CREDENTIALS_FILE: &str = "AWS_SHARED_CREDENTIALS_FILE";
const DEFAULT_PROFILE: &str = "AWS_DEFAULT_PROFILE";
const PROFILE: &str = "AWS_PROFILE";
/// The settings that begin like this choose an identity or an endpoint in a way that a node cannot follow.
const UNSUPPORTED: [&str; 7] =
    ["credential_", "login_session", "services", "source_profile", "sso_", "use_dualstack", "use_fips"];

pub fn add_to(variables: Variables<'_>, values: &mut Values, files: &mut Files<'_>) -> Result<(), String> {
    let profile = variables.find(PROFILE).or(variables.find(DEFAULT_PROFILE)).unwrap_or(DEFAULT);
    if !add_named(profile, variables, values, files)? {
        return Err(format!(
            "No readable file has the AWS profile {profile}. Correct {PROFILE}, {CREDENTIALS_FILE} or {CONFIG_FILE}."
        ));
    }
    Ok(())
}

/// Returns whether a file has the profile.
pub fn add_named(
    profile: &str,
    variables: Variables<'_>,
    values: &mut Values,
    files: &mut Files<'_>,
) -> Result<bool, String> {
    let home = variables.find("HOME").unwrap_or_default();

    let mut is_found = false;
    for (variable, file_name) in [(CREDENTIALS_FILE, "credentials"), (CONFIG_FILE, "config")] {
        let named = variables.find(variable);
        let text = match files.read(named.unwrap_or(&format!("{home}/.aws/{file_name}"))) {
            Ok(text) => text,
            Err(ErrorKind::NotFound | ErrorKind::PermissionDenied) if named.is_none() => continue,
            Err(error) => return Err(format!("The environment variable {variable} {}.", unreadable(error))),
        };
        for (setting, text) in settings(&text, profile) {
            is_found = true;
            add_setting(&setting.to_lowercase(), text, values)?;
        }
    }
    Ok(is_found)
}

fn add_setting(setting: &str, text: &str, values: &mut Values) -> Result<(), String> {
    let origin = Origin::Profile(setting.to_owned());
    if UNSUPPORTED.iter().any(|start| setting.starts_with(start)) && parse_flag(text) != Some(false) {
        return Err(format!(
            "{} does not support the {origin}. Use a profile with keys or a web identity.",
            values.owner
        ));
    }

    // The other settings, such as `output`, are for the command line of AWS.
    let name = Cloud::S3.canonical(if setting == "ca_bundle" { CA_FILE } else { setting });
    name.filter(|name| crate::cloud::is_supported(name)).map_or(Ok(()), |name| values.add(&name, text, origin))
}

/// The names and values in the sections `[NAME]` and `[profile NAME]`, without those that are nested for another service.
fn settings<'t>(text: &'t str, profile: &str) -> Vec<(&'t str, &'t str)> {
    let mut settings = Vec::new();
    let mut is_in_profile = false;
    let mut other_service_indent = None;
    for whole_line in text.lines() {
        let line = whole_line.trim_start();
        let indent = whole_line.len() - line.len();
        if line.is_empty() || line.starts_with(['#', ';']) || other_service_indent.is_some_and(|outer| indent > outer) {
            continue;
        }

        other_service_indent = None;
        if let Some((section, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            is_in_profile = section.trim().trim_start_matches("profile ").trim() == profile;
        } else if is_in_profile && let Some((name, value)) = line.split_once('=') {
            match (name.trim(), value.trim()) {
                ("s3", "") => {}
                (_, "") => other_service_indent = Some(indent),
                setting => settings.push(setting),
            }
        }
    }
    settings
}
