//! Tests that a SCRAM challenge does not reveal whether the user exists.
use std::collections::BTreeSet;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use env::sim::Host;
use metadata::ScramCredentials;
use protocol::ErrorCode;
use protocol::alter_configs_request::{self, AlterConfigsRequest};
use protocol::alter_user_scram_credentials_request::{AlterUserScramCredentialsRequest, ScramCredentialUpsertion};
use protocol::describe_configs_request::{DescribeConfigsRequest, DescribeConfigsResource};
use protocol::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use sim_cluster::Launch;

use crate::broker_host::{self, BrokerHost};
use crate::sasl_authentication::{authenticate, config, connect_unauthenticated, handshake};

const SCRAM: &str = "sasl.enabled.mechanisms=SCRAM-SHA-256,SCRAM-SHA-512";
const SALT_OF_JAVA: &[u8] = b"9w2zq0x7k3m5c1v8b4n6l2j0h";

/// Gives a user a credential for SCRAM-SHA-512.
async fn add_user(home: &BrokerHost, name: &str, salt: &[u8], iterations: i32) {
    let (name, salt, salted_password) = (name.to_owned(), salt.to_vec().into(), vec![1; 64].into());
    let user = ScramCredentialUpsertion { name, mechanism: 2, iterations, salt, salted_password, ..Default::default() };
    let request = AlterUserScramCredentialsRequest { upsertions: vec![user], ..Default::default() };
    assert_eq!(home.connect().await.ask(&request, 0).await.expect("a response").results[0].error_code, 0);
}

/// Begins a SCRAM exchange, and returns the salt and the iteration count that the broker sends.
async fn challenge(home: &BrokerHost, at: &Host, bits: u16, user: &str, extension: &str) -> (Vec<u8>, u32) {
    let mut wire = connect_unauthenticated(home, at).await;
    handshake(&mut wire, &format!("SCRAM-SHA-{bits}")).await;
    let response = authenticate(&mut wire, &format!("n,,n={user},r=abc{extension}")).await;
    let text = String::from_utf8(response.auth_bytes.to_vec()).unwrap();
    let (salt, iterations) = text.split_once(",s=").unwrap().1.split_once(",i=").unwrap();
    (BASE64.decode(salt).unwrap(), iterations.parse().unwrap())
}

#[test]
fn an_unknown_user_has_the_same_salt_on_every_broker_and_after_a_restart() {
    broker_host::scenario(|home| async move {
        let voters = format!("controller.quorum.voters=1@{}:9094", home.machine.ip());
        let of_node = |id: i32, machine: &Host, roles: &str, more: &str| {
            let ip = machine.ip();
            config(&[
                SCRAM,
                &voters,
                &format!("node.id={id}"),
                &format!("process.roles={roles}"),
                &format!("listeners=PLAINTEXT://{ip}:9092,CLIENTS://{ip}:9093{more}"),
                "controller.listener.names=C",
                "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CLIENTS:SASL_PLAINTEXT,C:PLAINTEXT",
                "metadata.log.max.record.bytes.between.snapshots=1",
            ])
        };
        let config = of_node(1, &home.machine, "broker,controller", &format!(",C://{}:9094", home.machine.ip()));
        let first = home.start_with(&config).await.expect("the node starts");
        assert_eq!(first.broker().image().scram.decoy_secret(), None, "a cluster without SCRAM users needs none");
        add_user(&home, "alice", SALT_OF_JAVA, 4096).await;
        let decoy = challenge(&home, &home.machine, 512, "eve", "").await;
        add_user(&home, "alice", b"0a2zq0x7k3m5c1v8b4n6l2j0h", 4096).await;

        let other = home.world.host("other");
        let second = Launch::new(&other, &of_node(2, &other, "broker", "")).start().await.expect("it joins");
        assert_eq!(challenge(&home, &other, 512, "eve", "").await, decoy);
        second.stop().await;
        first.stop().await;
        home.machine.kill();
        home.machine.down().await;
        let first = home.start_with(&config).await.expect("its own disk");
        assert_eq!(challenge(&home, &home.machine, 512, "eve", "").await, decoy);

        // The fake salt must differ by user and by mechanism, as a real user's salt would.
        for (bits, user, extension) in [(512, "mallory", ""), (256, "eve", ""), (512, "eve", ",tokenauth=true")] {
            assert_ne!(challenge(&home, &home.machine, bits, user, extension).await, decoy, "{bits} {user}{extension}");
        }
        first.stop().await;
    });
}

#[test]
fn unknown_users_have_the_iterations_and_the_kinds_of_salts_of_real_ones() {
    broker_host::scenario(|home| async move {
        let node = home.start_with(&config(&[SCRAM])).await.expect("the node starts");
        add_user(&home, "alice", SALT_OF_JAVA, 4096).await;
        add_user(&home, "alice", SALT_OF_JAVA, 8192).await;
        add_user(&home, "bob", &[200; 64], 16384).await;
        let mut kinds = BTreeSet::new();
        for number in 0..40 {
            let (salt, iterations) = challenge(&home, &home.machine, 512, &format!("user-{number}"), "").await;
            // A number of 130 bits has at most 26 digits in base 36, and then begins with 1.
            let has_130_bits = (21..=25).contains(&salt.len()) || (salt.len() == 26 && salt[0] == b'1');
            let is_of_java = has_130_bits && salt.iter().all(|byte| byte.is_ascii_digit() || byte.is_ascii_lowercase());
            kinds.insert((iterations, (!is_of_java).then_some(salt.len())));
        }
        assert_eq!(kinds, BTreeSet::from([(8192, None), (16384, Some(64))]));
        node.stop().await;
    });
}

#[test]
fn no_client_reads_or_changes_the_decoy_secret() {
    broker_host::scenario(|home| async move {
        let node = home.start_with(&config(&[SCRAM])).await.expect("the node starts");
        add_user(&home, "alice", SALT_OF_JAVA, 4096).await;
        let secret = node.broker().image().scram.decoy_secret().expect("the first user brings it").to_owned();
        let (mut wire, name) = (home.connect().await, ScramCredentials::DECOY_SECRET);
        for resource_name in ["", "1"].map(str::to_owned) {
            let resource = DescribeConfigsResource { resource_type: 4, resource_name, ..Default::default() };
            let request =
                DescribeConfigsRequest { resources: vec![resource], include_synonyms: true, ..Default::default() };
            let described = format!("{:?}", wire.ask(&request, 4).await.expect("a response"));
            assert!(
                described.contains("min.insync.replicas") && !described.contains(name) && !described.contains(&secret)
            );
        }
        for (config_operation, value) in [(0, Some("known".to_owned())), (1, None)] {
            let configs = vec![AlterableConfig { name: name.into(), config_operation, value, ..Default::default() }];
            let resources = vec![AlterConfigsResource { resource_type: 4, configs, ..Default::default() }];
            let response = wire.ask(&IncrementalAlterConfigsRequest { resources, ..Default::default() }, 1).await;
            assert_eq!(response.expect("a response").responses[0].error_code, ErrorCode::InvalidConfig.code());
        }
        // The legacy AlterConfigs request removes every config that it does not name.
        for (name, error) in [("min.insync.replicas", ErrorCode::None), (name, ErrorCode::InvalidConfig)] {
            let config = alter_configs_request::AlterableConfig {
                name: name.into(),
                value: Some("1".into()),
                ..Default::default()
            };
            let resource = alter_configs_request::AlterConfigsResource {
                resource_type: 4,
                configs: vec![config],
                ..Default::default()
            };
            let response = wire.ask(&AlterConfigsRequest { resources: vec![resource], ..Default::default() }, 2).await;
            assert_eq!(response.expect("a response").responses[0].error_code, error.code(), "{name}");
        }
        assert_eq!(node.broker().image().scram.decoy_secret(), Some(&*secret));
        node.stop().await;
    });
}
