//! Reads whole files on a simulated host. A broker does so again and again, so no secret may reach its log, and no task
//! may be left behind.
mod msk_iam;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use client::Credentials;
use client_config::{ClientConfig, read_file};
use env::sim::{Settings, simulate};
use env::{BoxFuture, Env, Spawn, Worker, WorkerHandle};

const SASL: &str = "security.protocol=SASL_PLAINTEXT\n";
const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";

fn read(env: &Env, text: &str, warnings: &mut Vec<String>) -> Result<ClientConfig, String> {
    let file = Path::new("/source.properties");
    env::disk::replace_file(&*env.disk, file, text.as_bytes()).expect("the disk has room");
    read_file(env, file, &[("JAAS".to_owned(), format!("{PLAIN} password=\"s3cret\";"))], warnings)
}

#[test]
fn no_error_or_warning_contains_a_secret() {
    let plain = format!("{SASL}sasl.mechanism=PLAIN\n");
    let oauth = format!("{SASL}sasl.mechanism=OAUTHBEARER\n");
    let provider = "config.providers=env\n\
                    config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider\n";
    let cases = [
        (format!("{plain}sasl.jaas.config={PLAIN} password=\"s3cret\""), "must end with a semicolon"),
        (format!("{plain}sasl.jaas.config={PLAIN} password=\"s3cret\";"), "no username or no password"),
        (format!("{plain}sasl.jaas.config={PLAIN} s3cret;"), "option number 1 has no value"),
        (format!("{plain}sasl.jaas.config={PLAIN} password=\"a\"s3cret=\";"), "lacks its closing"),
        (format!("{plain}sasl.jaas.config=s3cret"), "its login module must be one of"),
        (format!("{plain}sasl.username=a\nsasl.password=s3cret\\u12"), "line 4 has a wrong escape"),
        (format!("{provider}{plain}sasl.password=${{env:UNSET:-s3cret}}"), "has the placeholder"),
        (format!("{plain}sasl.username=a\nsasl.password=${{s3cret:s3cret}}"), "used as it is written"),
        (format!("{SASL}sasl.mechanism=PLAIN\\\nsasl.password=s3cret"), "sasl.mechanism contains another property"),
        (format!("{SASL}sasl.mechanism={PLAIN} password=\"s3cret\";"), "sasl.mechanism contains a JAAS entry"),
        (format!("{provider}{SASL}sasl.mechanism=${{env:JAAS}}"), "sasl.mechanism contains a JAAS entry"),
        ("security.protocol=SSL ssl.key.password = s3cret".to_owned(), "security.protocol contains another"),
        ("ssl.key.location=-----BEGIN PRIVATE KEY-----s3cret".to_owned(), "contains a private key"),
        ("sasl.password=s3cret".to_owned(), "have no effect"),
        ("sasl.passwords3cret".to_owned(), ": sasl.password..."),
        ("bootstrap.servers=user:s3cret@broker".to_owned(), "must not have a user or a password"),
        ("bootstrap.servers=broker\\\nsasl.password=s3cret".to_owned(), "bootstrap.servers contains another"),
        ("bearer.auth.credentials.source=X bearer.auth.token=s3cret".to_owned(), "contains another property"),
        (format!("{oauth}sasl.oauthbearer.client.secret=s3cret"), "endpoint.url must be set"),
        (
            format!("{oauth}sasl.oauthbearer.token.endpoint.url=file:/token\nsasl.oauthbearer.extensions=s3cret"),
            "must be NAME=VALUE",
        ),
    ];
    simulate(Settings::seed(1), |world| async move {
        let env = world.host("broker").env();
        for (text, expected) in cases {
            let mut messages = Vec::new();
            match read(&env, &text, &mut messages) {
                Ok(config) => messages.extend(config.bootstrap.err().into_iter().chain(config.registry.err())),
                Err(error) => messages.push(error),
            }

            let messages = messages.join("\n");
            assert!(messages.starts_with("/source.properties: ") && messages.contains(expected), "{text}: {messages}");
            assert!(!messages.to_lowercase().contains("s3cret"), "{text}: {messages}");
        }
    });
}

/// Each running task holds a clone of `running`.
struct CountingSpawn {
    inner: Arc<dyn Spawn>,
    running: Arc<()>,
}

impl Spawn for CountingSpawn {
    fn task(&self, name: &'static str, future: BoxFuture<()>) {
        let running = self.running.clone();
        let counted = async move {
            future.await;
            drop(running);
        };
        self.inner.task(name, Box::pin(counted));
    }

    fn worker(&self, name: &'static str, worker: Box<dyn Worker>) -> WorkerHandle {
        self.inner.worker(name, worker)
    }
}

#[test]
fn dropping_the_settings_ends_the_task_that_renews_their_credentials() {
    let oauth = "sasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url=file:/missing.token";
    let kerberos = "sasl.kerberos.keytab=/missing.keytab\nsasl.kerberos.principal=link@EXAMPLE.TEST";
    for properties in [oauth, kerberos] {
        simulate(Settings::seed(1), move |world| async move {
            let plain = world.host("broker").env();
            let spawn = Arc::new(CountingSpawn { inner: plain.spawn.clone(), running: Arc::default() });
            let env = Env { spawn: spawn.clone(), ..plain };
            let tasks = || Arc::strong_count(&spawn.running) - 1;

            // A Kerberos login starts its task when it is first used.
            let config = read(&env, &format!("{SASL}{properties}"), &mut Vec::new()).expect("the file is valid");
            if let Some(Credentials::Kerberos(login)) = &config.security.sasl {
                login.check().await.expect_err("the keytab is missing");
            }

            let secured = config.security.clone().secure(&env);
            drop(config);
            world.sleep(Duration::from_millis(100)).await;
            assert_eq!(tasks(), 1, "connections may still need the credentials: {properties}");

            drop(secured);
            world.sleep(Duration::from_millis(1)).await;
            assert_eq!(tasks(), 0, "{properties}");
        });
    }
}
