//! Fuzzes every SASL mechanism, and the parsers of JAAS configs, JWKS and principal mapping rules.
#[path = "../../../fuzz/mutate.rs"]
mod mutate;

use security::jwt::{JsonWebKeySet, JwtValidator};
use security::sasl::{
    Authenticated, CredentialProvider, DecoyCredential, Mechanism, SaslServer, SaslStep, ScramCredential, ScramHash,
    TokenCredential,
};
use security::{MappingRules, Principal, jaas};

/// A credential provider for which every user exists and every JWT signature is valid.
struct AcceptAll(JwtValidator);

impl CredentialProvider for AcceptAll {
    fn check_password(&self, _: &str, password: &str) -> bool {
        password.len() < 5
    }

    fn scram(&self, _: ScramHash, _: &str) -> Option<ScramCredential> {
        Some(ScramCredential { salt: vec![1; 8], stored_key: vec![2; 32], server_key: vec![3; 32], iterations: 4096 })
    }

    fn delegation_token(&self, hash: ScramHash, id: &str) -> Option<TokenCredential> {
        let credential = self.scram(hash, id)?;
        Some(TokenCredential { owner: Principal::user(id), credential, expires_ms: 1 })
    }

    fn bearer_token(&self, token: &str) -> Result<Authenticated, String> {
        self.0.check(token, 0, &|_, _, _, _| true)
    }

    fn random(&self, bytes: &mut [u8]) {
        bytes.fill(7);
    }

    fn claimed_user(&self, token: &str) -> Option<String> {
        self.0.claimed_user(token)
    }

    fn decoy(&self, _: ScramHash, _: &str, _: bool) -> DecoyCredential {
        DecoyCredential { salt: vec![0; 32], iterations: 4096 }
    }
}

fn as_it_is(_: &mut [u8]) {}

#[test]
fn any_bytes_as_a_sasl_message() {
    let rules = JwtValidator::new(vec!["a".into()], Some("b".into()), "sub".into(), "scope".into(), 0);
    let keys = br#"{"keys":[{"kty":"RSA","kid":"one","n":"AQAB","e":"AQAB"}]}"#;
    rules.set_keys(JsonWebKeySet::parse(keys).unwrap());
    let (provider, mut answered, mut refused) = (AcceptAll(rules), 0, 0);
    mutate::run("login", as_it_is, |bytes| {
        for mechanism in Mechanism::ALL {
            let mut exchange = SaslServer::new(mechanism);
            for _ in 0..2 {
                match exchange.evaluate(bytes, &provider) {
                    SaslStep::Challenge(_) | SaslStep::Authenticated { .. } => answered += 1,
                    SaslStep::Failed(text) => {
                        assert!(!text.is_empty());
                        refused += 1;
                    }
                }
            }
        }
        let text = String::from_utf8_lossy(bytes);
        let _ = (jaas::JaasConfig::parse(&text), JsonWebKeySet::parse(bytes));
        let _ = security::KerberosRules::parse(&format!("RULE:[2:{text}")).map(|rules| rules.map("a/b@C", "C"));
        if let Ok(rules) = MappingRules::parse(&text) {
            let _ = rules.map("CN=a,OU=b");
        }
    });
    println!("{answered} answered, {refused} refused");
    assert!(answered > 0 && refused > 0, "{answered} answered, {refused} refused");
}
