//! Finds the credentials of AWS for a Kafka client, in the order of AWS's own tools. The library hands credentials out
//! only as a part of a client of S3, so this builds one, which never sends a request to a bucket.
use std::collections::BTreeMap;
use std::sync::Arc;

use env::aws::{AwsCredentials, AwsIdentity, AwsIdentitySettings, INSTANCE_CREDENTIALS_KEY};
use env::objects::ObjectError;
use env::sync::Mutex;
use env::tls::Secret;
use env::{BoxFuture, Disk, Env};
use http_client::Proxies;

use crate::aws_profile;
use crate::client::Client;
use crate::cloud::{CA_FILE, Cloud};
use crate::credentials::{Method, is_credential};
use crate::failure::Failure;
use crate::files::Files;
use crate::options::{Options, check_value};
use crate::store::cause;
use crate::values::{Origin, Owner, Values, parse_flag};
use crate::variables::{METADATA_DISABLED, UNSUPPORTED_CREDENTIALS, Variables, option_of};

const REGION: &str = "region";
/// The options that name an identity. One of them among the variables hides all profiles, so that two never mix.
const IDENTITY_OPTIONS: [&str; 5] =
    ["access_key_id", "role_arn", "secret_access_key", "session_token", "web_identity_token_file"];
/// In AWS's own tools these variables choose another endpoint of STS.
const STS_ENDPOINT_VARIABLES: [&str; 3] = ["AWS_ENDPOINT_URL", "AWS_USE_DUALSTACK_ENDPOINT", "AWS_USE_FIPS_ENDPOINT"];

#[derive(Clone)]
pub struct Identity {
    env: Env,
    settings: Arc<AwsIdentitySettings>,
    client: Arc<Mutex<Arc<Client>>>,
}

impl Identity {
    pub fn find(env: &Env, settings: AwsIdentitySettings) -> Result<Self, String> {
        let client = Client::new(env, options(&*env.disk, &settings)?, Proxies::of(&settings.variables))?;
        Ok(Self { env: env.clone(), settings: Arc::new(settings), client: Arc::new(Mutex::new(Arc::new(client))) })
    }

    /// Reads the files again, since other tools write temporary credentials into profiles.
    fn reload(&self) -> Result<Arc<Client>, String> {
        let old = self.client.lock().clone();
        let options = options(&*self.env.disk, &self.settings)?;
        if options == old.options {
            return Ok(old);
        }

        let client = Arc::new(Client::new(&self.env, options, Proxies::of(&self.settings.variables))?);
        *self.client.lock() = client.clone();
        Ok(client)
    }
}

impl AwsIdentity for Identity {
    fn credentials(&self) -> BoxFuture<Result<AwsCredentials, String>> {
        let identity = self.clone();
        Box::pin(async move {
            let mut client = identity.client.lock().clone();
            if !client.options.file_contents.is_empty() {
                let spawn = identity.env.spawn.clone();
                client = env::run_blocking(&*spawn, "aws-profile", move || identity.reload()).await??;
            }

            let provider = client.aws_credentials.as_ref().expect("a client of S3 has credentials of AWS");
            let found = provider.get_credential().await.map_err(|error| failure(&client.options, &error))?;
            Ok(AwsCredentials {
                access_key_id: found.key_id.clone(),
                secret_access_key: Secret::new(&found.secret_key),
                session_token: found.token.as_ref().map(Secret::new),
            })
        })
    }

    fn region(&self) -> Option<String> {
        self.client.lock().options.values.get(REGION).cloned()
    }
}

fn options(disk: &dyn Disk, settings: &AwsIdentitySettings) -> Result<Options, String> {
    let mut files = Files { disk, contents: Vec::new() };
    let mut values = Values { owner: Owner::KafkaClient, ..Values::default() };
    add_variables(settings, &mut values)?;
    add_profile(settings, &mut values, &mut files)?;

    // The other options are for buckets.
    let is_needed = |name: &str| is_credential(Cloud::S3, name) || [CA_FILE, REGION].contains(&name);
    values.by_name.retain(|name, _| is_needed(name) && name != "skip_signature");
    for (name, value) in &values.by_name {
        check_value(name, &value.text).map_err(|rule| values.refusal(name, rule))?;
    }
    let method = Method::choose(Cloud::S3, &mut values)?;
    check_method(method, &values, settings)?;

    let mut by_name: BTreeMap<_, _> =
        settings.default_region.iter().map(|region| (REGION.to_owned(), region.clone())).collect();
    by_name.extend(values.by_name.into_iter().map(|(name, value)| (name, value.text)));
    Ok(Options {
        owner: values.owner,
        cloud: Cloud::S3,
        bucket: "unused".to_owned(),
        prefix: String::new(),
        ca_file: by_name.remove(CA_FILE),
        values: by_name,
        external_account: None,
        versions_expire: false,
        allows_instance_credentials: settings.allows_instance_credentials,
        unused_variables: values.unused,
        file_contents: files.contents,
    })
}

fn add_variables(settings: &AwsIdentitySettings, values: &mut Values) -> Result<(), String> {
    for (variable, text) in Variables(&settings.variables).of_cloud(Cloud::S3) {
        let Some(name) = option_of(Cloud::S3, variable) else { continue };
        let is_of_identity = is_credential(Cloud::S3, &name) && name != "endpoint_url_sts";
        if !(is_of_identity && settings.profile.is_some()) {
            values.add(&name, text, Origin::Variable(variable.to_owned()))?;
        }
    }
    Ok(())
}

fn add_profile(settings: &AwsIdentitySettings, values: &mut Values, files: &mut Files<'_>) -> Result<(), String> {
    let variables = Variables(&settings.variables);
    let has_identity = |values: &Values| IDENTITY_OPTIONS.iter().any(|name| values.has(name));
    if let Some(profile) = &settings.profile {
        aws_profile::add_named(profile, variables, values, files)?;
        return match has_identity(values) {
            true => Ok(()),
            false => Err(format!(
                "No readable file has credentials for the AWS profile {profile}. Correct awsProfileName, or add the \
                 profile to ~/.aws/credentials."
            )),
        };
    }

    if has_identity(values) {
        Ok(())
    } else if aws_profile::VARIABLES.iter().any(|variable| variables.find(variable).is_some()) {
        aws_profile::add_to(variables, values, files)
    } else {
        aws_profile::add_named(aws_profile::DEFAULT, variables, values, files).map(drop)
    }
}

/// Refuses a method that is not allowed, or that a variable would change in AWS's own tools.
fn check_method(method: &Method, values: &Values, settings: &AwsIdentitySettings) -> Result<(), String> {
    let variables = Variables(&settings.variables);
    let is_set = |variable: &&str| variables.find(variable).is_some_and(|text| parse_flag(text) != Some(false));
    let unsupported = |variable: &str, remedy: &str| {
        Err(format!("{} does not support the environment variable {variable}. Unset it, or {remedy}.", values.owner))
    };

    if method.name == "web_identity"
        && !values.has("endpoint_url_sts")
        && let Some(variable) = STS_ENDPOINT_VARIABLES.into_iter().find(is_set)
    {
        return unsupported(variable, "set AWS_ENDPOINT_URL_STS");
    }
    if !method.asks_metadata_address() {
        return Ok(());
    }

    let keys = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY";
    if let Some(variable) = UNSUPPORTED_CREDENTIALS.into_iter().filter(|it| it.starts_with("AWS_")).find(is_set) {
        return unsupported(variable, keys);
    }
    let remedy = if !settings.allows_instance_credentials {
        format!("set {INSTANCE_CREDENTIALS_KEY}=true")
    } else if method.name == "ec2" && is_set(&METADATA_DISABLED) {
        format!("unset {METADATA_DISABLED}")
    } else {
        return Ok(());
    };
    Err(format!(
        "{} has no credentials of AWS. Name a profile with awsProfileName, {keys}, or {remedy} to request them from \
         the instance metadata address.",
        values.owner
    ))
}

/// The remedies in a store's own errors are about buckets, so this takes only the description of a response.
fn failure(options: &Options, error: &object_store::Error) -> String {
    let of_response = cause::<Failure>(error).map(|failure| failure.description.clone());
    let of_transport = || cause::<ObjectError>(error).map(ObjectError::to_string);
    let why = of_response.or_else(of_transport).unwrap_or_else(|| options.redacted(error));
    format!("AWS has given no credentials. {why} Check the role and who may assume it.")
}
