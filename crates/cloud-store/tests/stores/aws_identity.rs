//! The credentials of AWS for a Kafka client. The test's server stands in for the metadata address.
use env::aws::{AwsIdentity, AwsIdentitySettings};

use super::*;

const KEYS: [(&str, &str); 3] =
    [("AWS_ACCESS_KEY_ID", "of-variables"), ("AWS_SECRET_ACCESS_KEY", SECRET), ("AWS_SESSION_TOKEN", "token")];

fn with_variables(variables: Pairs<'_>) -> AwsIdentitySettings {
    let home = [("HOME", "/nonexistent")];
    let variables = variables.iter().chain(&home).map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    AwsIdentitySettings { variables: variables.collect(), ..AwsIdentitySettings::default() }
}

fn find(env: &Env, settings: AwsIdentitySettings) -> Result<Arc<dyn AwsIdentity>, String> {
    cloud_store::provider(Vec::new()).aws_identity(env, settings)
}

#[test]
fn a_named_profile_replaces_the_variables_and_is_read_again() {
    with_server(async |env, server| {
        let profile = |id| format!("[msk]\naws_access_key_id={id}\naws_secret_access_key=s\nregion=eu-west-3");
        let file = TestFile::new(&env, &profile("first"));
        let for_buckets = [("AWS_SKIP_SIGNATURE", "true"), ("AWS_S3_EXPRESS", "true")];
        let settings =
            with_variables(&[&KEYS[..], &for_buckets, &[("AWS_SHARED_CREDENTIALS_FILE", &file.path)]].concat());
        let of_variables = find(&env, settings.clone()).unwrap().credentials().await.unwrap();
        assert_eq!(of_variables.access_key_id, "of-variables");
        assert_eq!(of_variables.session_token, Some(Secret::new("token")));

        let identity = find(&env, AwsIdentitySettings { profile: Some("msk".to_owned()), ..settings }).unwrap();
        let first = identity.credentials().await.unwrap();
        assert_eq!((first.access_key_id.as_str(), first.session_token), ("first", None));
        assert_eq!(identity.region().as_deref(), Some("eu-west-3"));

        file.write(&profile("second"));
        assert_eq!(identity.credentials().await.unwrap().access_key_id, "second");
        assert!(server.contacts.lock().unwrap().is_empty());
    });
}

#[test]
fn credentials_that_cannot_be_used_are_refused_without_a_request() {
    with_server(async |env, server| {
        let file = TestFile::new(&env, "[default]\nrole_arn=arn\nsource_profile=other\n[empty]\nregion=eu-west-3");
        let config = ("AWS_CONFIG_FILE", &*file.path);
        let fips = [("AWS_ROLE_ARN", "arn"), ("AWS_WEB_IDENTITY_TOKEN_FILE", "t"), ("AWS_USE_FIPS_ENDPOINT", "true")];
        let cases: [(Pairs<'_>, Option<&str>, &str); 7] = [
            (&[], None, "set ottla.aws.instance.credentials=true"),
            (&[("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "/task")], None, "set ottla.aws.instance.credentials=true"),
            (&[("AWS_SECRET_ACCESS_KEY", SECRET)], None, "AWS_SECRET_ACCESS_KEY has no effect without access_key_id"),
            (&[config], None, "does not support the setting source_profile"),
            (&[config], Some("empty"), "has credentials for the AWS profile empty"),
            (&KEYS, Some("missing"), "has credentials for the AWS profile missing"),
            (&fips, None, "does not support the environment variable AWS_USE_FIPS_ENDPOINT"),
        ];
        for (variables, profile, expected) in cases {
            let settings = AwsIdentitySettings { profile: profile.map(str::to_owned), ..with_variables(variables) };
            let refusal = find(&env, settings).err().unwrap();
            assert!(refusal.contains(expected), "{refusal}");
            assert!(!refusal.contains(SECRET) && !refusal.contains("object store"), "{refusal}");
        }
        assert!(server.contacts.lock().unwrap().is_empty());
    });
}

#[test]
fn with_permission_a_container_is_asked_for_its_credentials() {
    with_server(async |env, server| {
        let (url, token) = (server.url(), TestFile::new(&env, SECRET));
        let pod =
            [("AWS_CONTAINER_CREDENTIALS_FULL_URI", &*url), ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", &token.path)];
        let settings = AwsIdentitySettings { allows_instance_credentials: true, ..with_variables(&pod) };
        let identity = find(&env, settings).unwrap();

        server.respond(403, "", SECRET);
        let failure = identity.credentials().await.unwrap_err();
        assert!(failure.contains("403") && !failure.contains(SECRET), "{failure}");

        let body = r#"{"AccessKeyId":"of-pod","SecretAccessKey":"s","Token":"t","Expiration":"2999-01-01T00:00:00Z"}"#;
        server.respond(200, "", body);
        for _ in 0..2 {
            assert_eq!(identity.credentials().await.unwrap().access_key_id, "of-pod");
        }
        assert_eq!(server.requests.lock().unwrap().len(), 2, "the credentials are kept until they expire");
    });
}
