//! The properties of Amazon MSK's IAM authentication. The network is simulated, so no request can leave the test.
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use super::*;

const IAM: &str = "security.protocol=SASL_SSL\nsasl.mechanism=AWS_MSK_IAM\n";
const MODULE: &str = "sasl.jaas.config=software.amazon.msk.auth.iam.IAMLoginModule required";
const BROKER: &str = "b-1.us-west-1.a1b2c3.c2.kafka.eu-west-1.amazonaws.com";
const KEYS: [(&str, &str); 2] = [("AWS_ACCESS_KEY_ID", "AKIDVARIABLES"), ("AWS_SECRET_ACCESS_KEY", "s3cret")];

fn read(env: &Env, text: &str, variables: &[(&str, &str)]) -> Result<ClientConfig, String> {
    let stores = Some(cloud_store::provider(Vec::new()));
    let env = Env { stores, tls: Some(tls::provider(env.disk.clone())), ..env.clone() };
    write(&env, "/ca.pem", include_str!("../../../tls/tests/stores/authority.pem"));
    write(&env, "/msk.properties", &format!("ssl.ca.location=/ca.pem\n{text}"));

    let variables: Vec<_> = variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    let mut warnings = Vec::new();
    let config = read_file(&env, Path::new("/msk.properties"), &variables, &mut warnings);
    assert_eq!(warnings, [""; 0], "{text}");
    config
}

fn write(env: &Env, path: &str, text: &str) {
    env::disk::replace_file(&*env.disk, Path::new(path), text.as_bytes()).expect("the disk has room");
}

/// Returns the URL in the token for a connection to `broker`.
async fn signed_url(config: &ClientConfig, broker: &str) -> Result<String, String> {
    let Some(Credentials::Token { current, .. }) = &config.security.sasl else {
        panic!("the credentials are no token")
    };
    let token = current(broker).await?;
    Ok(String::from_utf8(URL_SAFE_NO_PAD.decode(token.reveal()).expect("a token is base64url")).expect("a URL is text"))
}

#[test]
fn the_properties_of_both_mechanisms_give_a_new_token_for_each_connection() {
    let package = "software.amazon.msk.auth.iam";
    let files = [
        IAM.to_owned(),
        format!(
            "{IAM}{MODULE} awsDebugCreds=false;\nsasl.client.callback.handler.class={package}.IAMClientCallbackHandler"
        ),
        format!(
            "security.protocol=SASL_SSL\nsasl.mechanism=OAUTHBEARER\n\
             sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;\n\
             sasl.login.callback.handler.class={package}.IAMOAuthBearerLoginCallbackHandler\n\
             sasl.client.callback.handler.class={package}.IAMOAuthBearerLoginCallbackHandler"
        ),
    ];
    simulate(Settings::seed(1), |world| async move {
        let env = world.host("broker").env();
        for text in files {
            let config = read(&env, &text, &KEYS).expect("the file is valid");
            let first = signed_url(&config, BROKER).await.unwrap();
            assert!(
                first.starts_with("https://kafka.eu-west-1.amazonaws.com/?Action=kafka-cluster%3AConnect&"),
                "{first}"
            );
            assert!(first.contains("X-Amz-Credential=AKIDVARIABLES%2F202311") && !first.contains("s3cret"), "{first}");

            world.sleep(Duration::from_secs(1)).await;
            assert_ne!(signed_url(&config, BROKER).await.unwrap(), first);
        }
    });
}

#[test]
fn the_region_is_that_of_the_settings_else_of_a_host_name_else_of_the_environment() {
    let bootstrap = "bootstrap.servers=boot-a1.c1.kafka-serverless.us-gov-east-1.amazonaws.com:9098";
    simulate(Settings::seed(1), move |world| async move {
        let env = world.host("broker").env();
        for (line, broker, region) in [
            ("ottla.aws.region=ap-south-2", BROKER, "ap-south-2"),
            (bootstrap, BROKER, "eu-west-1"),
            (bootstrap, "kafka.example.test", "us-gov-east-1"),
            ("", "B-2.a.c2.kafka.cn-north-1.amazonaws.com.cn.", "cn-north-1"),
            ("", "kafka.eu-west-1.example.test", "ca-central-1"),
        ] {
            let config = read(&env, &format!("{IAM}{line}"), &[KEYS[0], KEYS[1], ("AWS_REGION", "ca-central-1")]);
            let url = signed_url(&config.unwrap(), broker).await.unwrap();
            assert!(url.contains(&format!("%2F{region}%2Fkafka-cluster%2F")), "{line} {broker}: {url}");
        }

        let error = signed_url(&read(&env, IAM, &KEYS).unwrap(), "kafka.example.test").await.unwrap_err();
        assert!(error.contains("kafka.example.test has no region") && error.contains("ottla.aws.region"), "{error}");
    });
}

#[test]
fn a_profile_is_named_in_the_jaas_entry_or_is_the_default() {
    simulate(Settings::seed(1), |world| async move {
        let env = world.host("broker").env();
        let profile = |name| format!("[{name}]\naws_access_key_id=AKID{name}\naws_secret_access_key=s3cret\n");
        env.disk.create_dir(Path::new("/.aws")).unwrap();
        write(&env, "/.aws/credentials", &["default", "inline", "file"].map(profile).concat());
        let section = "KafkaClient { software.amazon.msk.auth.iam.IAMLoginModule required awsProfileName=file; };";
        write(&env, "/jaas.conf", section);

        let jaas_file = [("KAFKA_OPTS", "-Djava.security.auth.login.config=/jaas.conf")];
        let inline = format!("{IAM}{MODULE} awsProfileName=\"inline\";");
        for (text, variables, name) in
            [(IAM, &[][..], "default"), (&inline, &KEYS, "inline"), (IAM, &jaas_file, "file")]
        {
            let url = signed_url(&read(&env, text, variables).unwrap(), BROKER).await.unwrap();
            assert!(url.contains(&format!("Credential=AKID{name}%2F")), "{url}");
        }
    });
}

#[test]
fn what_is_not_supported_is_refused() {
    let cases = [
        (
            format!("{MODULE} awsRoleArn=\"arn:aws:iam::1:role/a\";"),
            "awsRoleArn is not supported; Ottla does not assume",
        ),
        (format!("{MODULE} awsRoleSecretAccessKey=\"s3cret\";"), "awsRoleSecretAccessKey is not supported"),
        (format!("{MODULE} awsShouldUseFips=true;"), "awsShouldUseFips is not supported"),
        (format!("{MODULE} awsMskRegionProvider=\"a.B\";"), "set ottla.aws.region instead"),
        (format!("{MODULE} s3cret=\"a\";"), "an option that is not for IAM"),
        (format!("sasl.jaas.config={PLAIN} password=\"s3cret\";"), "is not for IAM"),
        (format!("{MODULE};\nsasl.mechanism=PLAIN"), "need sasl.mechanism=AWS_MSK_IAM or OAUTHBEARER"),
        ("sasl.client.callback.handler.class=a.B".to_owned(), "names the Java class a.B"),
        ("security.protocol=SASL_PLAINTEXT".to_owned(), "set security.protocol=SASL_SSL"),
        ("ottla.aws.region=example.test/".to_owned(), "must be a region of AWS"),
        ("ottla.aws.instance.credentials=maybe".to_owned(), "must be true or false"),
        (String::new(), "set ottla.aws.instance.credentials=true"),
    ];
    simulate(Settings::seed(1), |world| async move {
        let env = world.host("broker").env();
        for (lines, expected) in cases {
            let error = read(&env, &format!("{IAM}{lines}"), &[]).err().unwrap_or_else(|| panic!("{lines}"));
            assert!(error.contains(expected) && !error.contains("s3cret"), "{lines}: {error}");
        }
        assert!(read(&env, &format!("{IAM}ottla.aws.instance.credentials=true"), &[]).is_ok());
    });
}
