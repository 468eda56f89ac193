//! Reads the properties of Amazon MSK's IAM authentication, as its library for Java takes them. MSK accepts the same
//! signature by the mechanisms AWS_MSK_IAM and OAUTHBEARER, so Ottla uses the second for the properties of both.
use std::sync::Arc;

use client::{Address, Credentials};
use config_keys::providers::Host;
use env::aws::{AwsIdentitySettings, INSTANCE_CREDENTIALS_KEY, NOT_LINKED};
use env::{BoxFuture, Env};
use security::jaas::{CLIENT_SECTION, JaasConfig, JaasFile, LoginModule};

use crate::client_properties::ClientProperties;
use crate::{msk_token, sasl_properties};

pub const MECHANISM: &str = "AWS_MSK_IAM";
const MECHANISM_KEYS: [&str; 2] = ["sasl.mechanism", "sasl.mechanisms"];
const PACKAGE: &str = "software.amazon.msk.auth.iam.";
const HANDLER_KEYS: [&str; 2] = ["sasl.client.callback.handler.class", "sasl.login.callback.handler.class"];
const HANDLERS: [&str; 2] = ["IAMClientCallbackHandler", "IAMOAuthBearerLoginCallbackHandler"];
const JAAS_KEY: &str = "sasl.jaas.config";
const REGION_KEY: &str = "ottla.aws.region";
const PROFILE_OPTION: &str = "awsProfileName";
/// With these values, the JAAS options ask for nothing that Ottla does not do anyway.
const HARMLESS_OPTIONS: [(&str, &str); 3] =
    [("awsAddDefaultProviders", "true"), ("awsDebugCreds", "false"), ("awsShouldUseFips", "false")];
/// The host name of a broker of MSK ends with its region and one of these domains.
const DOMAINS: [&str; 4] = [".amazonaws.com", ".amazonaws.com.cn", ".api.aws", ".on.aws"];

pub fn is_chosen(properties: &ClientProperties) -> bool {
    let names_class = |key: &&str| properties.peek(key).is_some_and(|value| value.starts_with(PACKAGE));
    MECHANISM_KEYS.iter().any(|key| properties.peek(key) == Some(MECHANISM))
        || HANDLER_KEYS.iter().chain(&[JAAS_KEY]).any(names_class)
}

pub fn credentials(
    env: &Env,
    host: Host<'_>,
    properties: &ClientProperties,
    bootstrap: &[Address],
) -> Result<Credentials, String> {
    check_mechanism_and_handlers(properties)?;
    let profile = login(host, properties)?.as_ref().map(profile).transpose()?.flatten();
    let allows_instance_credentials = match properties.given(INSTANCE_CREDENTIALS_KEY) {
        Some(text) => {
            text.to_lowercase().parse().map_err(|_| format!("{INSTANCE_CREDENTIALS_KEY} must be true or false"))?
        }
        None => false,
    };
    let configured = properties.given(REGION_KEY).map(str::to_owned);
    if configured.as_deref().is_some_and(|region| !is_region(region)) {
        return Err(format!("{REGION_KEY} must be a region of AWS, such as eu-west-1"));
    }

    let of_bootstrap = bootstrap.iter().find_map(|address| region_in(&address.host));
    let default_region = configured.clone().or(of_bootstrap.clone());
    let variables = host.variables.to_vec();
    let settings = AwsIdentitySettings { variables, profile, default_region, allows_instance_credentials };
    let identity = env.stores.as_ref().ok_or(NOT_LINKED)?.aws_identity(env, settings)?;

    let clock = env.clock.clone();
    let current = move |broker: &str| {
        // The environment comes last, because it names this host's region, and the cluster may be in another.
        let of_cluster = configured.clone().or_else(|| region_in(broker)).or_else(|| of_bootstrap.clone());
        let region = of_cluster.or_else(|| identity.region()).ok_or_else(|| {
            format!("the host name {broker} has no region of AWS; set {REGION_KEY}, or the variable AWS_REGION")
        });
        let (identity, clock) = (identity.clone(), clock.clone());
        Box::pin(async move {
            let region = region?;
            let credentials = identity.credentials().await?;
            Ok(msk_token::sign(&credentials, &region, clock.host_wall_ms()))
        }) as BoxFuture<_>
    };
    Ok(Credentials::Token { current: Arc::new(current), extensions: Vec::new() })
}

fn check_mechanism_and_handlers(properties: &ClientProperties) -> Result<(), String> {
    let mechanism = MECHANISM_KEYS.iter().find_map(|key| properties.given(key));
    if !matches!(mechanism, Some(MECHANISM | "OAUTHBEARER")) {
        return Err(format!("the classes of IAM authentication need sasl.mechanism={MECHANISM} or OAUTHBEARER"));
    }

    for key in HANDLER_KEYS {
        let is_known = |class: &str| class.strip_prefix(PACKAGE).is_some_and(|name| HANDLERS.contains(&name));
        if let Some(class) = properties.given(key).filter(|class| !is_known(class)) {
            return Err(format!("{key} names the Java class {class}, and Ottla has no JVM to load it; remove the key"));
        }
    }
    Ok(())
}

/// Returns the JAAS entry, which is optional, since only its options matter.
fn login(host: Host<'_>, properties: &ClientProperties) -> Result<Option<JaasConfig>, String> {
    let modules = [LoginModule::AwsMskIam, LoginModule::OAuthBearer];
    if let Some(text) = properties.given(JAAS_KEY) {
        let login = sasl_properties::parse(text)?;
        return match modules.contains(&login.module) {
            true => Ok(Some(login)),
            false => Err(format!("the login module of {JAAS_KEY} is not for IAM; write {PACKAGE}IAMLoginModule")),
        };
    }

    match host.variable("KAFKA_OPTS").and_then(|options| JaasFile::named_in(options, |path| host.read_text(path))) {
        Some(JaasFile { path, error: Some(why), .. }) => {
            Err(format!("the JAAS file {path} (variable KAFKA_OPTS) {why}"))
        }
        Some(file) => Ok(modules.into_iter().find_map(|module| file.login(CLIENT_SECTION, module))),
        None => Ok(None),
    }
}

/// Returns the profile that the entry names. Most other options choose an identity, so none may be ignored.
fn profile(login: &JaasConfig) -> Result<Option<String>, String> {
    for (name, value) in login.options() {
        if name == PROFILE_OPTION || HARMLESS_OPTIONS.contains(&(name, &value.reveal().to_lowercase())) {
            continue;
        }

        let remedy = match name {
            "awsMskRegionProvider" => format!("set {REGION_KEY} instead"),
            _ if name.starts_with("awsRole") || name == "awsStsRegion" => format!(
                "Ottla does not assume roles, so put the role's temporary credentials into a profile, and name it with \
                 {PROFILE_OPTION}"
            ),
            _ if name.starts_with("aws") => "remove it".to_owned(),
            // An unknown name may be a part of a secret with a misplaced quotation mark.
            _ => return Err(format!("the JAAS entry has an option that is not for IAM; keep only {PROFILE_OPTION}")),
        };
        return Err(format!("the JAAS option {name} is not supported; {remedy}"));
    }
    Ok(login.option(PROFILE_OPTION).map(|profile| profile.reveal().to_owned()))
}

fn region_in(host: &str) -> Option<String> {
    let host = host.trim_end_matches('.').to_lowercase();
    let before_domain = DOMAINS.iter().find_map(|domain| host.strip_suffix(domain))?;
    before_domain.rsplit('.').next().filter(|label| is_region(label)).map(str::to_owned)
}

/// Whether a text has the form of `eu-west-1` or `us-gov-east-1`.
fn is_region(text: &str) -> bool {
    let Some((area, number)) = text.rsplit_once('-') else { return false };
    let is_word = |word: &str| !word.is_empty() && word.bytes().all(|letter| letter.is_ascii_lowercase());
    area.contains('-') && area.split('-').all(is_word) && number.parse::<u8>().is_ok()
}
