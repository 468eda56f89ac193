//! Tests the client and the server of each SASL mechanism, with valid and invalid credentials.
use super::*;

struct Users;

const ITERATIONS: u32 = 4096;

impl CredentialProvider for Users {
    fn check_password(&self, user: &str, password: &str) -> bool {
        (user, password) == ("alice", "a-secret")
    }

    fn scram(&self, hash: ScramHash, user: &str) -> Option<ScramCredential> {
        let password = match user {
            "alice" => "a-secret",
            "b,o=b" => "b-secret",
            "weak" => return Some(ScramCredential::of_password(hash, "a-secret", vec![1; 16], ITERATIONS - 1)),
            _ => return None,
        };
        Some(ScramCredential::of_password(hash, password, vec![1; 16], ITERATIONS))
    }

    fn delegation_token(&self, hash: ScramHash, id: &str) -> Option<TokenCredential> {
        let credential = ScramCredential::of_password(hash, "hmac", vec![2; 16], ITERATIONS);
        (id == "id").then(|| TokenCredential { owner: Principal::user("owner"), credential, expires_ms: 7 })
    }

    fn bearer_token(&self, token: &str) -> Result<Authenticated, String> {
        let authenticated =
            Authenticated { principal: Principal::user("sub"), is_token_authenticated: false, expires_ms: Some(9) };
        if token == "good" { Ok(authenticated) } else { Err("it is not good".to_owned()) }
    }

    fn random(&self, bytes: &mut [u8]) {
        bytes.fill(7);
    }

    fn claimed_user(&self, _token: &str) -> Option<String> {
        Some("claimed".to_owned())
    }

    fn decoy(&self, _hash: ScramHash, _user: &str, _is_by_token: bool) -> DecoyCredential {
        DecoyCredential { salt: b"decoy!".to_vec(), iterations: 8192 }
    }
}

const SCRAM: Mechanism = Mechanism::Scram(ScramHash::Sha256);

fn authenticate(mechanism: Mechanism, user: &str, password: &str) -> Result<Authenticated, String> {
    let (mut client, mut server) = (SaslClient::new(mechanism, user, password), SaslServer::new(mechanism));
    let mut message = client.begin([9; 24]);
    loop {
        match server.evaluate(&message, &Users) {
            SaslStep::Challenge(response) => message = client.next(&response)?.expect("the server waits for a message"),
            SaslStep::Authenticated { response, authenticated } => {
                assert_eq!(client.next(&response), Ok(None), "{mechanism}");
                return Ok(authenticated);
            }
            SaslStep::Failed(text) => return Err(text),
        }
    }
}

#[test]
fn the_right_password_authenticates_by_every_mechanism() {
    for mechanism in [Mechanism::Plain, SCRAM, Mechanism::Scram(ScramHash::Sha512)] {
        let authenticated = authenticate(mechanism, "alice", "a-secret").unwrap();
        assert_eq!(
            authenticated,
            Authenticated { principal: Principal::user("alice"), is_token_authenticated: false, expires_ms: None }
        );
        for (user, password) in [("alice", "b-secret"), ("eve", "a-secret"), ("weak", "a-secret"), ("alice", "")] {
            assert!(authenticate(mechanism, user, password).is_err(), "{mechanism} {user} {password}");
        }
    }
    assert_eq!(authenticate(SCRAM, "b,o=b", "b-secret").unwrap().principal, Principal::user("b,o=b"));
    assert_eq!(authenticate(Mechanism::OAuthBearer, "", "good").unwrap().expires_ms, Some(9));
}

/// Checks the SCRAM-SHA-256 test vector of RFC 7677, section 3.
#[test]
fn proofs_are_those_of_the_rfc() {
    use base64::Engine;
    let base64 = base64::engine::general_purpose::STANDARD;
    let salt = base64.decode("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap();
    let salted = ScramHash::Sha256.salted(b"pencil", &salt, ITERATIONS);
    let nonce = "rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
    let exchanged =
        format!("n=user,r=rOprNGfwEbeRWgbNEkqO,r={nonce},s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096,c=biws,r={nonce}");
    let (proof, signature) = ScramHash::Sha256.proof(&salted, exchanged.as_bytes());
    assert_eq!(base64.encode(proof), "dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=");
    assert_eq!(base64.encode(signature), "6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");
}

fn texts(mechanism: Mechanism, messages: &[&str]) -> Vec<String> {
    let mut server = SaslServer::new(mechanism);
    let response = |message: &&str| match server.evaluate(message.as_bytes(), &Users) {
        SaslStep::Challenge(response) => String::from_utf8(response).unwrap(),
        SaslStep::Authenticated { authenticated, .. } => authenticated.principal.to_string(),
        SaslStep::Failed(text) => text,
    };
    messages.iter().map(response).collect()
}

#[test]
fn plain_fails_with_the_words_of_kafka() {
    for (message, text) in [
        ("alice\0alice\0a-secret", "User:alice"),
        ("\0\0a-secret", "Authentication failed: username not specified"),
        ("\0alice\0", "Authentication failed: password not specified"),
        ("\0alice\0x", "Authentication failed: Invalid username or password"),
        ("bob\0alice\0x", "Authentication failed: Invalid username or password"),
        (
            "bob\0alice\0a-secret",
            "Authentication failed: Client requested an authorization id that is different from username",
        ),
        ("alice", "Authentication failed during authentication due to invalid credentials with SASL mechanism PLAIN"),
        (
            "\0a\0b\0c",
            "Authentication failed during authentication due to invalid credentials with SASL mechanism PLAIN",
        ),
    ] {
        assert_eq!(texts(Mechanism::Plain, &[message]), [text], "{message:?}");
    }
}

const INVALID: &str =
    "Authentication failed during authentication due to invalid credentials with SASL mechanism SCRAM-SHA-256";

#[test]
fn a_malformed_scram_message_fails_at_once() {
    for message in [
        "",
        "n,,",
        "n,,n=,r=abc",
        "n,,n=alice",
        "n,,n=alice,r=",
        "n,,n=al=ice,r=abc",
        "n,,m=x,n=alice,r=abc",
        "y,,n=alice,r=abc",
        "p=tls-unique,,n=alice,r=abc",
        "n,a=bob,n=alice,r=abc",
    ] {
        assert_eq!(texts(SCRAM, &[message]), [INVALID], "{message}");
    }
}

#[test]
fn the_last_message_belongs_to_its_challenge() {
    let first = "n,,n=alice,r=abc";
    let mut client = SaslClient::new(SCRAM, "alice", "a-secret");
    client.begin([9; 24]);
    for last in ["c=biws,r=abc,p=AAAA", "c=biws,r=abcBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcH", "p=", "c=biws", ""] {
        let [challenge, failed] = &texts(SCRAM, &[first, last])[..] else { panic!("two messages have two responses") };
        assert!(challenge.starts_with("r=abcBwcH") && failed == INVALID, "{last}: {challenge}, {failed}");
    }
    // A client proof is rejected in a session with another nonce, and when it is replayed.
    let (mut client, mut server) = (SaslClient::new(SCRAM, "alice", "a-secret"), SaslServer::new(SCRAM));
    let SaslStep::Challenge(response) = server.evaluate(&client.begin([9; 24]), &Users) else {
        panic!("a challenge is due")
    };
    let last = client.next(&response).unwrap().unwrap();
    let mut other = SaslServer::new(SCRAM);
    other.evaluate(&SaslClient::new(SCRAM, "alice", "a-secret").begin([8; 24]), &Users);
    assert!(matches!(other.evaluate(&last, &Users), SaslStep::Failed(_)), "it was made for another nonce");
    assert!(matches!(server.evaluate(&last, &Users), SaslStep::Authenticated { .. }));
    assert!(matches!(server.evaluate(&last, &Users), SaslStep::Failed(_)), "an authentication completes only once");
}

#[test]
fn the_nonce_of_an_old_librdkafka_is_accepted() {
    use base64::Engine;
    let Mechanism::Scram(hash) = SCRAM else { unreachable!() };
    for (front, is_accepted) in [("", true), ("abc", true), ("xyz", false)] {
        let mut server = SaslServer::new(SCRAM);
        let SaslStep::Challenge(challenge) = server.evaluate(b"n,,n=alice,r=abc", &Users) else {
            panic!("a challenge is due")
        };
        let challenge = String::from_utf8(challenge).unwrap();
        let last = format!("c=biws,r={front}{}", scram::attribute(&challenge, "r=").unwrap());
        let salted = hash.salted(b"a-secret", &[1; 16], ITERATIONS);
        let (proof, _) = hash.proof(&salted, format!("n=alice,r=abc,{challenge},{last}").as_bytes());
        let last = format!("{last},p={}", base64::engine::general_purpose::STANDARD.encode(proof));
        assert_eq!(
            matches!(server.evaluate(last.as_bytes(), &Users), SaslStep::Authenticated { .. }),
            is_accepted,
            "{front}"
        );
    }
}

#[test]
fn an_unknown_user_is_challenged_like_a_known_one() {
    let [challenge, failed] = &texts(SCRAM, &["n,,n=eve,r=abc", "c=biws,r=abc,p=AAAA"])[..] else { panic!("two") };
    assert!(challenge.ends_with(",s=ZGVjb3kh,i=8192") && failed == INVALID, "{challenge}");
}

#[test]
fn an_attempt_names_its_user_and_never_a_password() {
    for (mechanism, message, user, token_error) in [
        (Mechanism::Plain, "\0eve\0wrong", Some("eve"), None),
        (Mechanism::Plain, "alice\0a-secret", None, None),
        (SCRAM, "n,,n=e=2Cve,r=abc", Some("e,ve"), None),
        (Mechanism::OAuthBearer, "n,,\u{1}auth=Bearer bad\u{1}\u{1}", Some("claimed"), Some("it is not good")),
    ] {
        let mut server = SaslServer::new(mechanism);
        server.evaluate(message.as_bytes(), &Users);
        server.evaluate(b"\x01", &Users);
        let attempt = server.attempt();
        assert_eq!((attempt.user.as_deref(), attempt.token_error.as_deref()), (user, token_error), "{message:?}");
    }
}

#[test]
fn a_delegation_token_authenticates_as_its_owner() {
    let mut server = SaslServer::new(SCRAM);
    let SaslStep::Challenge(response) = server.evaluate(b"n,,n=id,r=abc,tokenauth=true", &Users) else {
        panic!("a challenge")
    };
    let response = String::from_utf8(response).unwrap();
    let nonce = scram::attribute(&response, "r=").unwrap();
    let without_proof = format!("c=biws,r={nonce}");
    let exchanged = format!("n=id,r=abc,tokenauth=true,{response},{without_proof}");
    let salted = ScramHash::Sha256.salted(b"hmac", &[2; 16], ITERATIONS);
    let (proof, _) = ScramHash::Sha256.proof(&salted, exchanged.as_bytes());
    use base64::Engine;
    let proof = base64::engine::general_purpose::STANDARD.encode(proof);
    let SaslStep::Authenticated { authenticated, .. } =
        server.evaluate(format!("{without_proof},p={proof}").as_bytes(), &Users)
    else {
        panic!("the token is right");
    };
    assert_eq!(
        authenticated,
        Authenticated { principal: Principal::user("owner"), is_token_authenticated: true, expires_ms: Some(7) }
    );
    assert_eq!(
        texts(SCRAM, &["n,,n=id,r=abc", "c=biws,r=abc,p=AAAA"])[1],
        INVALID,
        "without the extension it is a user"
    );
}

#[test]
fn the_client_authenticates_with_both_kinds_of_tokens() {
    let mut client = SaslClient::with_delegation_token(SCRAM, "id", "hmac");
    let mut server = SaslServer::new(SCRAM);
    let SaslStep::Challenge(response) = server.evaluate(&client.begin([9; 24]), &Users) else { panic!("a challenge") };
    let proof = client.next(&response).unwrap().unwrap();
    let SaslStep::Authenticated { response, authenticated } = server.evaluate(&proof, &Users) else {
        panic!("the token is right")
    };
    assert!(authenticated.is_token_authenticated && client.next(&response) == Ok(None));

    let extensions = [("trace".to_owned(), env::tls::Secret::new("7"))];
    let mut client = SaslClient::with_token("good", &extensions);
    let SaslStep::Authenticated { response, .. } =
        SaslServer::new(Mechanism::OAuthBearer).evaluate(&client.begin([9; 24]), &Users)
    else {
        panic!("the token is good");
    };
    assert_eq!(client.next(&response), Ok(None));
    let (mut client, mut server) = (SaslClient::with_token("bad", &[]), SaslServer::new(Mechanism::OAuthBearer));
    let SaslStep::Challenge(response) = server.evaluate(&client.begin([9; 24]), &Users) else {
        panic!("the client must acknowledge the error")
    };
    let noted = client.next(&response).unwrap().unwrap();
    assert!(matches!(server.evaluate(&noted, &Users), SaslStep::Failed(_)));
    assert!(client.next(b"").is_err(), "a server cannot accept a token that it has refused");
}

#[test]
fn the_client_acknowledges_a_refused_token_before_authentication_fails() {
    let refused = "n,,\u{1}auth=Bearer bad\u{1}\u{1}";
    let json = r#"{"status":"invalid_token"}"#;
    assert_eq!(texts(Mechanism::OAuthBearer, &[refused, "\u{1}"]), [json, json]);
    let good = "n,a=sub,\u{1}auth=bearer good\u{1}trace=7\u{1}\u{1}";
    assert_eq!(texts(Mechanism::OAuthBearer, &[refused, good]), [json, "User:sub"], "another token may be tried");
    for wrong in [
        "",
        "n,,",
        "n,,\u{1}\u{1}",
        "n,,\u{1}auth=Basic good\u{1}\u{1}",
        "n,,\u{1}auth=Bearer good\u{1}auth=Bearer good\u{1}\u{1}",
        "n,a=eve,\u{1}auth=Bearer good\u{1}\u{1}",
        "y,,\u{1}auth=Bearer good\u{1}\u{1}",
    ] {
        let answers = texts(Mechanism::OAuthBearer, &[wrong]);
        assert!(answers[0].contains("due to invalid credentials"), "{wrong:?}: {answers:?}");
    }
}
