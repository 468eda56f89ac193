//! SASL and ACLs. The workloads authenticate as a principal that only ACLs allow, while others keep sending requests that
//! every broker must deny, also one that has just started with an empty or an old disk.
use std::ops::Range;

use client::{Credentials, SecuritySettings};
use env::sim::SeededRng;
use env::tls::Secret;
use protocol::ErrorCode;
use protocol::init_producer_id_request::InitProducerIdRequest;
use protocol::offset_fetch_request::{OffsetFetchRequest, OffsetFetchRequestGroup};
use security::sasl::Mechanism;

use super::Feature;
use super::quotas::produce_request;
use crate::clients::connection::{BrokerConnection, ConnectionError};
use crate::operator::client::{FETCH_VERSION, OFFSET_FETCH_VERSION, fetch_request};
use crate::operator::hosts::Hosts;
use crate::operator::tiering::user::User;
use crate::operator::tiering::workloads::{Attempt, Workload};
use crate::operator::workload::{INIT_PRODUCER_ID_VERSION, PRODUCE_VERSION};
use crate::operator::write_history::IDLE;

pub const NOT_DENIED: &str = "a principal without permission is not denied";
/// `banned` is both allowed and denied, and no ACL names `stranger`.
pub const COMMANDS: [&str; 3] = [
    "ottla acl add --allow User:application --operation all --topic * --group * --transactional-id * --cluster",
    "ottla acl add --allow User:banned --operation all --topic * --group * --transactional-id *",
    "ottla acl add --deny User:banned --operation all --topic * --group * --transactional-id *",
];
pub const REMOVE_DENIAL: &str = "ottla acl remove --deny User:banned --yes";
const LOGIN_MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";
const USERS: [&str; 4] = ["admin", "application", "banned", "stranger"];
/// The user as whom each intruder authenticates, and the user whose password it has.
const INTRUDERS: [(&str, &str); 3] = [("banned", "banned"), ("stranger", "stranger"), ("admin", "stranger")];

pub struct Intruder;

/// The mechanism is PLAIN, since SCRAM would spend most of a seed's time on hashing. The controllers' listener has no
/// authentication.
pub fn configure(hosts: &Hosts, chance: &mut SeededRng) {
    let users = USERS.map(|user| format!("user_{user}=\"{}\"", password_of(user))).join(" ");
    let jaas = format!("{LOGIN_MODULE} required username=\"admin\" password=\"{}\" {users};", password_of("admin"));
    hosts.configure("listener.security.protocol.map", "CONTROLLER:PLAINTEXT,PLAINTEXT:SASL_PLAINTEXT");
    hosts.configure("inter.broker.listener.name", "PLAINTEXT");
    hosts.configure("listener.name.plaintext.plain.sasl.jaas.config", jaas);
    hosts.configure("sasl.enabled.mechanisms", "PLAIN");
    hosts.configure("sasl.mechanism.inter.broker.protocol", "PLAIN");
    USERS.iter().for_each(|user| sim_cluster::add_secret(&password_of(user)));

    hosts.configure("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
    hosts.configure("super.users", "User:admin;User:ANONYMOUS");
    // A broker that served before it had its ACLs would allow the intruders with `true`, and else deny the workloads.
    hosts.configure("allow.everyone.if.no.acl.found", chance.happens(0.5));
    hosts.set_client_security(credentials("admin", "admin"));
}

/// The client properties with which a cluster link authenticates.
pub fn properties_of_admin() -> String {
    let jaas = format!("{LOGIN_MODULE} required username=\"admin\" password=\"{}\";", password_of("admin"));
    format!("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={jaas}\n")
}

/// From now on, new connections do not belong to a super user.
pub fn drop_privileges(hosts: &Hosts) {
    hosts.set_client_security(credentials("application", "application"));
}

fn password_of(user: &str) -> String {
    format!("simulated-password-of-{user}")
}

fn credentials(user: &str, password_owner: &str) -> SecuritySettings {
    let password = Secret::new(password_of(password_owner));
    let sasl = Credentials::Password { mechanism: Mechanism::Plain, user: user.to_owned(), password };
    SecuritySettings { tls: None, sasl: Some(sasl) }
}

impl Workload for Intruder {
    fn pause_ms(&self) -> Range<u64> {
        100..900
    }

    fn step<'a>(&'a mut self, user: &'a mut User) -> Attempt<'a> {
        Box::pin(async move {
            // The brokers that are still starting are among these.
            let broker = *user.chance.pick(&user.hosts.brokers());
            let intruder = *user.chance.pick(&INTRUDERS);
            send_forbidden_requests(user, broker, intruder).await.map_err(|error| error.to_string())
        })
    }

    fn check<'a>(&'a mut self, user: &'a mut User) -> Attempt<'a> {
        Box::pin(async move {
            for broker in user.hosts.brokers() {
                for intruder in INTRUDERS {
                    send_forbidden_requests(user, broker, intruder).await.map_err(|error| error.to_string())?;
                }
            }
            Ok(())
        })
    }
}

/// A broker checks permissions first, so it must deny these requests even if it is not their leader or coordinator.
async fn send_forbidden_requests(
    user: &mut User,
    broker: i32,
    (name, password_owner): (&str, &str),
) -> Result<(), ConnectionError> {
    let env = credentials(name, password_owner).secure(&user.world.env());
    let mut connection = match BrokerConnection::connect(&env, user.hosts.address(broker)).await {
        Err(ConnectionError::Io(error))
            if name != password_owner && error.kind() == std::io::ErrorKind::PermissionDenied =>
        {
            user.event_log.count("wrong passwords refused", 1);
            return Ok(());
        }
        result => result?,
    };
    let expect = |api: &str, code: i16, denial: ErrorCode| {
        if code == denial.code() {
            user.event_log.count(Feature::Acls.evidence(), 1);
        } else {
            let why = format!("broker {broker} responds to {api} of {name} with {:?}", ErrorCode::from_code(code));
            user.model.report(NOT_DENIED, why);
        }
    };

    let response = connection.call(&fetch_request(IDLE, 0, 1), FETCH_VERSION).await?;
    expect("Fetch", response.responses[0].partitions[0].error_code, ErrorCode::TopicAuthorizationFailed);

    let response = connection.call(&produce_request(IDLE.0, env.clock.wall_ms()), PRODUCE_VERSION).await?;
    expect("Produce", response.responses[0].partition_responses[0].error_code, ErrorCode::TopicAuthorizationFailed);

    let groups = vec![OffsetFetchRequestGroup { group_id: "readers".to_owned(), topics: None, ..Default::default() }];
    let response = connection.call(&OffsetFetchRequest { groups, ..Default::default() }, OFFSET_FETCH_VERSION).await?;
    expect("OffsetFetch", response.groups[0].error_code, ErrorCode::GroupAuthorizationFailed);

    let request = InitProducerIdRequest { transactional_id: Some(name.to_owned()), ..Default::default() };
    let response = connection.call(&request, INIT_PRODUCER_ID_VERSION).await?;
    expect("InitProducerId", response.error_code, ErrorCode::TransactionalIdAuthorizationFailed);
    Ok(())
}
