//! Tests SASL authentication frame by frame, as well as session expiry and re-authentication.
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
use crate::response_sender::Reply;

struct Fixture {
    clock: Arc<ManualClock>,
    sasl: Arc<SaslContext>,
    _runtime: env::real::Runtime,
}

fn fixture(session_max: Option<Duration>) -> Fixture {
    let runtime = env::real::Runtime::new(1).unwrap();
    let clock = Arc::new(ManualClock::default());
    let env = Env { clock: clock.clone(), ..runtime.env() };
    let user = |name: &str| (name.to_owned(), Secret::new(format!("{name}-secret")));
    let settings = SaslSettings {
        mechanisms: vec![Mechanism::Plain, Mechanism::OAuthBearer],
        plain_users: BTreeMap::from([user("alice"), user("bob")]),
        tokens: None,
        gssapi: None,
        token_key: None,
        session_max: session_max.map(|longest| (Mechanism::Plain, longest)).into_iter().collect(),
        message_bytes_max: 1000,
        failure_delay: Duration::from_millis(100),
    };
    let sasl = Arc::new(SaslContext::new(env, settings, Box::new(Default::default)));
    Fixture { clock, sasl, _runtime: runtime }
}

/// Encodes a request without its length prefix.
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

impl SaslAuthenticator {
    fn take_now(&mut self, frame: &[u8], sasl: &SaslContext) -> NextAction {
        let Taken::Now(next) = self.take(frame, sasl) else { panic!("only Kerberos needs another thread") };
        next
    }
}

fn closed(next: NextAction) -> String {
    match next {
        NextAction::Refused { answer: None, reason } => reason,
        _ => panic!("the connection must be closed without a response"),
    }
}

#[test]
fn plain_authenticates_with_a_handshake_and_a_password() {
    let fixture = fixture(None);
    let mut authenticator = SaslAuthenticator::first();
    assert!(matches!(
        authenticator.take_now(&frame(&ApiVersionsRequest::default(), 0), &fixture.sasl),
        NextAction::Versions
    ));
    authenticator.api_versions_sent(true);
    assert!(
        matches!(
            authenticator.take_now(&frame(&ApiVersionsRequest::default(), 0), &fixture.sasl),
            NextAction::Versions
        ),
        "once more"
    );
    authenticator.api_versions_sent(false);
    let NextAction::Respond(answer) = authenticator.take_now(&handshake("PLAIN", 1), &fixture.sasl) else {
        panic!("it is served")
    };
    let answer: SaslHandshakeResponse = decoded::<SaslHandshakeRequest>(&answer, 1);
    assert_eq!((answer.error_code, answer.mechanisms), (0, vec!["PLAIN".to_owned(), "OAUTHBEARER".to_owned()]));
    let NextAction::Proven { answer: Some(answer), proven, ends } =
        authenticator.take_now(&password("alice", "alice-secret"), &fixture.sasl)
    else {
        panic!("the password is right");
    };
    assert_eq!((proven.principal, ends), (Principal::user("alice"), Instant::NEVER));
    let answer: SaslAuthenticateResponse = decoded::<SaslAuthenticateRequest>(&answer, 2);
    assert_eq!((answer.error_code, answer.session_lifetime_ms), (0, 0));
    closed(authenticator.take_now(&handshake("PLAIN", 1), &fixture.sasl));
}

#[test]
fn a_wrong_password_and_an_unknown_mechanism_are_answered_before_the_end() {
    let fixture = fixture(None);
    let mut authenticator = SaslAuthenticator::first();
    authenticator.take_now(&handshake("PLAIN", 1), &fixture.sasl);
    let next = authenticator.take_now(&password("alice", "wrong"), &fixture.sasl);
    let NextAction::Refused { answer: Some(answer), reason } = next else { panic!("an error response is sent") };
    let answer: SaslAuthenticateResponse = decoded::<SaslAuthenticateRequest>(&answer, 2);
    assert_eq!(answer.error_code, ErrorCode::SaslAuthenticationFailed.code());
    assert_eq!(answer.error_message.as_deref(), Some("Authentication failed: Invalid username or password"));
    assert!(!reason.contains("wrong"));
    let next = SaslAuthenticator::first().take_now(&handshake("plain", 1), &fixture.sasl);
    let NextAction::Refused { answer: Some(answer), .. } = next else { panic!("an error response is sent") };
    let answer: SaslHandshakeResponse = decoded::<SaslHandshakeRequest>(&answer, 1);
    assert_eq!((answer.error_code, answer.mechanisms.len()), (ErrorCode::UnsupportedSaslMechanism.code(), 2));
}

#[test]
fn other_requests_before_authentication_close_the_connection() {
    let fixture = fixture(None);
    let metadata = frame(&MetadataRequest::default(), 12);
    closed(SaslAuthenticator::first().take_now(&metadata, &fixture.sasl));
    closed(SaslAuthenticator::first().take_now(&password("alice", "alice-secret"), &fixture.sasl));
    closed(SaslAuthenticator::first().take_now(b"", &fixture.sasl));
    let mut api_versions_sent = SaslAuthenticator::first();
    api_versions_sent.api_versions_sent(false);
    closed(api_versions_sent.take_now(&frame(&ApiVersionsRequest::default(), 0), &fixture.sasl));
    let mut amid = SaslAuthenticator::first();
    amid.take_now(&handshake("PLAIN", 1), &fixture.sasl);
    closed(amid.take_now(&frame(&HeartbeatRequest::default(), 4), &fixture.sasl));
}

/// KafkaJS relies on this ILLEGAL_SASL_STATE response to learn that its token was rejected.
#[test]
fn metadata_during_authentication_gets_illegal_sasl_state() {
    let fixture = fixture(None);
    let topics = vec![MetadataRequestTopic { name: Some("t".into()), ..Default::default() }];
    let mut authenticator = SaslAuthenticator::first();
    authenticator.take_now(&handshake("PLAIN", 1), &fixture.sasl);
    let metadata = frame(&MetadataRequest { topics: Some(topics), ..Default::default() }, 6);
    let NextAction::Refused { answer: Some(answer), .. } = authenticator.take_now(&metadata, &fixture.sasl) else {
        panic!("an error response is sent")
    };
    let answer: MetadataResponse = decoded::<MetadataRequest>(&answer, 6);
    assert_eq!(answer.topics[0].error_code, ErrorCode::IllegalSaslState.code());
}

#[test]
fn after_an_old_handshake_messages_have_no_header() {
    let fixture = fixture(None);
    let mut authenticator = SaslAuthenticator::first();
    assert!(matches!(authenticator.take_now(&handshake("PLAIN", 0), &fixture.sasl), NextAction::Respond(_)));
    let NextAction::Proven { answer: Some(answer), .. } =
        authenticator.take_now(b"\0alice\0alice-secret", &fixture.sasl)
    else {
        panic!("the password is right")
    };
    assert_eq!(answer.bytes(), [0; 4]);
    let mut authenticator = SaslAuthenticator::first();
    authenticator.take_now(&handshake("PLAIN", 0), &fixture.sasl);
    closed(authenticator.take_now(b"\0alice\0wrong", &fixture.sasl));
}

const SECOND: Duration = Duration::from_secs(1);

fn session(fixture: &Fixture, ends: Instant) -> SaslSession {
    SaslSession::new(fixture.sasl.clone(), Mechanism::Plain, Principal::user("alice"), ends)
}

fn answered(fixture: &Fixture, session: &SaslSession, frame: &[u8]) -> Result<Handled, String> {
    let answer = session.answer(frame).expect("it re-authenticates, or the session has expired");
    fixture.clock.advance(SECOND / 10);
    fixture._runtime.block_on(answer).map_err(|Close(reason)| reason)
}

#[test]
fn reauthentication_extends_a_session() {
    let fixture = fixture(Some(10 * SECOND));
    let metadata = frame(&MetadataRequest::default(), 12);
    let session = session(&fixture, Instant::default() + 10 * SECOND);
    fixture.clock.advance(9 * SECOND);
    assert!(session.answer(&metadata).is_none());
    assert!(matches!(answered(&fixture, &session, &handshake("PLAIN", 1)), Ok(Handled::Reply(_))));
    let Ok(Handled::Reply(answer)) = answered(&fixture, &session, &password("alice", "alice-secret")) else { panic!() };
    let answer: SaslAuthenticateResponse = decoded::<SaslAuthenticateRequest>(&answer, 2);
    assert_eq!((answer.error_code, answer.session_lifetime_ms), (0, 10_000));
    fixture.clock.advance(9 * SECOND);
    assert!(session.answer(&metadata).is_none());
    fixture.clock.advance(SECOND);
    assert!(answered(&fixture, &session, &metadata).is_err(), "it has ended");
    assert!(answered(&fixture, &session, &handshake("PLAIN", 1)).is_ok(), "and may still be renewed");
}

#[test]
fn the_first_reauthentication_may_begin_at_once_and_the_next_a_second_later() {
    let fixture = fixture(Some(10 * SECOND));
    let session = session(&fixture, fixture.clock.now() + SECOND / 2);
    for _ in 0..2 {
        assert!(matches!(answered(&fixture, &session, &handshake("PLAIN", 1)), Ok(Handled::Reply(_))));
        assert!(matches!(answered(&fixture, &session, &password("alice", "alice-secret")), Ok(Handled::Reply(_))));
        assert!(session.answer(&handshake("PLAIN", 1)).is_none(), "it is too early, so the API handler rejects it");
        fixture.clock.advance(SECOND);
    }
}

#[test]
fn reauthentication_cannot_change_the_mechanism_or_principal() {
    let fixture = fixture(Some(10 * SECOND));
    for messages in [
        [handshake("OAUTHBEARER", 1), password("alice", "alice-secret")],
        [handshake("PLAIN", 1), frame(&HeartbeatRequest::default(), 4)],
    ] {
        let session = session(&fixture, fixture.clock.now() + 10 * SECOND);
        fixture.clock.advance(2 * SECOND);
        assert!(matches!(answered(&fixture, &session, &messages[0]), Ok(Handled::Reply(_))));
        assert!(answered(&fixture, &session, &messages[1]).is_err());
    }
    for (user, secret) in [("alice", "wrong"), ("bob", "bob-secret")] {
        let session = session(&fixture, fixture.clock.now() + 10 * SECOND);
        fixture.clock.advance(2 * SECOND);
        answered(&fixture, &session, &handshake("PLAIN", 1)).unwrap();
        let told = answered(&fixture, &session, &password(user, secret));
        let Ok(Handled::ReplyAndClose { answer, .. }) = told else { panic!("{user} gets a response before the close") };
        let answer: SaslAuthenticateResponse = decoded::<SaslAuthenticateRequest>(&answer, 2);
        assert_eq!(answer.error_code, ErrorCode::SaslAuthenticationFailed.code(), "{user}");
    }
}

#[test]
fn a_session_without_expiry_intercepts_no_request() {
    let fixture = fixture(None);
    let session = session(&fixture, Instant::NEVER);
    fixture.clock.advance(1000 * SECOND);
    assert!(session.answer(&handshake("PLAIN", 1)).is_none());
}
