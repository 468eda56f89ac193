//! Logins as a client sends them, frame by frame, and sessions that end.
use std::collections::BTreeMap;

use env::tls::Secret;
use env::{Env, Instant};
use protocol::api_versions_request::ApiVersionsRequest;
use protocol::heartbeat_request::HeartbeatRequest;
use protocol::metadata_request::{MetadataRequest, MetadataRequestTopic};
use protocol::metadata_response::MetadataResponse;
use protocol::sasl_authenticate_request::SaslAuthenticateRequest;
use protocol::sasl_authenticate_response::SaslAuthenticateResponse;
use protocol::sasl_handshake_request::SaslHandshakeRequest;
use protocol::sasl_handshake_response::SaslHandshakeResponse;
use protocol::{ErrorCode, Message, Request, decode_response_header};
use security::sasl::Mechanism;

use super::*;
use crate::connection::tests::ManualClock;
use crate::reply::Reply;

struct Rig {
    clock: Arc<ManualClock>,
    sasl: Arc<SaslServer>,
    _runtime: env::real::Runtime,
}

fn rig(session_max: Option<Duration>) -> Rig {
    let runtime = env::real::Runtime::new(1).unwrap();
    let clock = Arc::new(ManualClock::default());
    let env = Env { clock: clock.clone(), ..runtime.env() };
    let user = |name: &str| (name.to_owned(), Secret::new(format!("{name}-secret")));
    let settings = SaslSettings {
        mechanisms: vec![Mechanism::Plain, Mechanism::OAuthBearer],
        plain_users: BTreeMap::from([user("alice"), user("bob")]),
        tokens: None,
        token_key: None,
        session_max: session_max.map(|longest| (Mechanism::Plain, longest)).into_iter().collect(),
        message_bytes_max: 1000,
        failure_delay: Duration::from_millis(100),
    };
    let sasl = Arc::new(SaslServer::new(env, settings, Box::new(Default::default)));
    Rig { clock, sasl, _runtime: runtime }
}

/// A request without its length.
fn frame<R: Request>(request: &R, version: i16) -> Vec<u8> {
    protocol::encode_request(request, version, 7, Some("client")).unwrap().split_off(4)
}

fn handshake(mechanism: &str, version: i16) -> Vec<u8> {
    frame(&SaslHandshakeRequest { mechanism: mechanism.into(), ..Default::default() }, version)
}

fn password(user: &str, password: &str) -> Vec<u8> {
    let auth_bytes = format!("\0{user}\0{password}").into_bytes().into();
    frame(&SaslAuthenticateRequest { auth_bytes, ..Default::default() }, 2)
}

fn decoded<R: Request>(answer: &Reply, version: i16) -> R::Response {
    let (correlation_id, body) = decode_response_header(R::KEY, version, &answer.bytes()[4..]).unwrap();
    assert_eq!(correlation_id, 7);
    R::Response::decode(version, body).unwrap()
}

fn closed(next: Next) -> String {
    match next {
        Next::Refused { answer: None, reason } => reason,
        _ => panic!("the connection is to be closed without an answer"),
    }
}

#[test]
fn a_login_is_a_handshake_and_a_password() {
    let rig = rig(None);
    let mut dialogue = Dialogue::first();
    assert!(matches!(dialogue.take(&frame(&ApiVersionsRequest::default(), 0), &rig.sasl), Next::Versions));
    dialogue.greeted(true);
    assert!(matches!(dialogue.take(&frame(&ApiVersionsRequest::default(), 0), &rig.sasl), Next::Versions), "once more");
    dialogue.greeted(false);
    let Next::Answer(answer) = dialogue.take(&handshake("PLAIN", 1), &rig.sasl) else { panic!("it is served") };
    let answer: SaslHandshakeResponse = decoded::<SaslHandshakeRequest>(&answer, 1);
    assert_eq!((answer.error_code, answer.mechanisms), (0, vec!["PLAIN".to_owned(), "OAUTHBEARER".to_owned()]));
    let Next::Proven { answer, proven, ends } = dialogue.take(&password("alice", "alice-secret"), &rig.sasl) else {
        panic!("the password is right");
    };
    assert_eq!((proven.principal, ends), (Principal::user("alice"), Instant::NEVER));
    let answer: SaslAuthenticateResponse = decoded::<SaslAuthenticateRequest>(&answer, 2);
    assert_eq!((answer.error_code, answer.session_lifetime_ms), (0, 0));
    closed(dialogue.take(&handshake("PLAIN", 1), &rig.sasl));
}

#[test]
fn a_wrong_password_and_an_unknown_mechanism_are_answered_before_the_end() {
    let rig = rig(None);
    let mut dialogue = Dialogue::first();
    dialogue.take(&handshake("PLAIN", 1), &rig.sasl);
    let next = dialogue.take(&password("alice", "wrong"), &rig.sasl);
    let Next::Refused { answer: Some(answer), reason } = next else { panic!("it is told") };
    let answer: SaslAuthenticateResponse = decoded::<SaslAuthenticateRequest>(&answer, 2);
    assert_eq!(answer.error_code, ErrorCode::SaslAuthenticationFailed.code());
    assert_eq!(answer.error_message.as_deref(), Some("Authentication failed: Invalid username or password"));
    assert!(!reason.contains("wrong"));
    let next = Dialogue::first().take(&handshake("plain", 1), &rig.sasl);
    let Next::Refused { answer: Some(answer), .. } = next else { panic!("it is told") };
    let answer: SaslHandshakeResponse = decoded::<SaslHandshakeRequest>(&answer, 1);
    assert_eq!((answer.error_code, answer.mechanisms.len()), (ErrorCode::UnsupportedSaslMechanism.code(), 2));
}

#[test]
fn whatever_else_comes_before_a_login_ends_the_connection_without_a_word() {
    let rig = rig(None);
    let metadata = frame(&MetadataRequest::default(), 12);
    closed(Dialogue::first().take(&metadata, &rig.sasl));
    closed(Dialogue::first().take(&password("alice", "alice-secret"), &rig.sasl));
    closed(Dialogue::first().take(b"", &rig.sasl));
    let mut greeted = Dialogue::first();
    greeted.greeted(false);
    closed(greeted.take(&frame(&ApiVersionsRequest::default(), 0), &rig.sasl));
    let mut amid = Dialogue::first();
    amid.take(&handshake("PLAIN", 1), &rig.sasl);
    closed(amid.take(&frame(&HeartbeatRequest::default(), 4), &rig.sasl));
}

/// So kafkajs learns that its token is refused.
#[test]
fn the_first_requests_of_clients_are_told_that_they_come_amid_a_login() {
    let rig = rig(None);
    let topics = vec![MetadataRequestTopic { name: Some("t".into()), ..Default::default() }];
    let mut dialogue = Dialogue::first();
    dialogue.take(&handshake("PLAIN", 1), &rig.sasl);
    let metadata = frame(&MetadataRequest { topics: Some(topics), ..Default::default() }, 6);
    let Next::Refused { answer: Some(answer), .. } = dialogue.take(&metadata, &rig.sasl) else { panic!("it is told") };
    let answer: MetadataResponse = decoded::<MetadataRequest>(&answer, 6);
    assert_eq!(answer.topics[0].error_code, ErrorCode::IllegalSaslState.code());
}

#[test]
fn after_an_old_handshake_messages_have_no_header() {
    let rig = rig(None);
    let mut dialogue = Dialogue::first();
    assert!(matches!(dialogue.take(&handshake("PLAIN", 0), &rig.sasl), Next::Answer(_)));
    let Next::Proven { answer, .. } = dialogue.take(b"\0alice\0alice-secret", &rig.sasl) else { panic!("it is right") };
    assert_eq!(answer.bytes(), [0; 4]);
    let mut dialogue = Dialogue::first();
    dialogue.take(&handshake("PLAIN", 0), &rig.sasl);
    closed(dialogue.take(b"\0alice\0wrong", &rig.sasl));
}

const SECOND: Duration = Duration::from_secs(1);

fn session(rig: &Rig, ends: Instant) -> Session {
    Session::new(rig.sasl.clone(), Mechanism::Plain, Principal::user("alice"), ends)
}

fn answered(rig: &Rig, session: &Session, frame: &[u8]) -> Result<Handled, String> {
    let answer = session.answer(frame).expect("it belongs to a login, or comes too late");
    rig.clock.advance(SECOND / 10);
    rig._runtime.block_on(answer).map_err(|Close(reason)| reason)
}

#[test]
fn a_session_goes_on_if_its_client_logs_in_again() {
    let rig = rig(Some(10 * SECOND));
    let metadata = frame(&MetadataRequest::default(), 12);
    let session = session(&rig, Instant::default() + 10 * SECOND);
    assert!(session.answer(&handshake("PLAIN", 1)).is_none(), "it is too early, which the API itself says");
    rig.clock.advance(9 * SECOND);
    assert!(session.answer(&metadata).is_none());
    assert!(matches!(answered(&rig, &session, &handshake("PLAIN", 1)), Ok(Handled::Reply(_))));
    let Ok(Handled::Reply(answer)) = answered(&rig, &session, &password("alice", "alice-secret")) else { panic!() };
    let answer: SaslAuthenticateResponse = decoded::<SaslAuthenticateRequest>(&answer, 2);
    assert_eq!((answer.error_code, answer.session_lifetime_ms), (0, 10_000));
    rig.clock.advance(9 * SECOND);
    assert!(session.answer(&metadata).is_none());
    rig.clock.advance(SECOND);
    assert!(answered(&rig, &session, &metadata).is_err(), "it has ended");
    assert!(answered(&rig, &session, &handshake("PLAIN", 1)).is_ok(), "and may still be renewed");
}

#[test]
fn nobody_becomes_somebody_else() {
    let rig = rig(Some(10 * SECOND));
    for messages in [
        [handshake("OAUTHBEARER", 1), password("alice", "alice-secret")],
        [handshake("PLAIN", 1), frame(&HeartbeatRequest::default(), 4)],
    ] {
        let session = session(&rig, rig.clock.now() + 10 * SECOND);
        rig.clock.advance(2 * SECOND);
        assert!(matches!(answered(&rig, &session, &messages[0]), Ok(Handled::Reply(_))));
        assert!(answered(&rig, &session, &messages[1]).is_err());
    }
    for (user, secret) in [("alice", "wrong"), ("bob", "bob-secret")] {
        let session = session(&rig, rig.clock.now() + 10 * SECOND);
        rig.clock.advance(2 * SECOND);
        answered(&rig, &session, &handshake("PLAIN", 1)).unwrap();
        let told = answered(&rig, &session, &password(user, secret));
        let Ok(Handled::Farewell { answer, .. }) = told else { panic!("{user} is told before the end") };
        let answer: SaslAuthenticateResponse = decoded::<SaslAuthenticateRequest>(&answer, 2);
        assert_eq!(answer.error_code, ErrorCode::SaslAuthenticationFailed.code(), "{user}");
    }
}

#[test]
fn a_session_without_an_end_is_never_looked_into() {
    let rig = rig(None);
    let session = session(&rig, Instant::NEVER);
    rig.clock.advance(1000 * SECOND);
    assert!(session.answer(&handshake("PLAIN", 1)).is_none());
}
