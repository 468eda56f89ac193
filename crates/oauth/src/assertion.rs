//! JWT assertions (RFC 7523): signed tokens with which an OAuth client proves its identity to the identity provider.
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use env::Env;
use env::disk::read_file;
use env::tls::Secret;
use http_client::BYTES_MAX;
use serde_json::{Map, Value, json};

use crate::settings::{AssertionSettings, AssertionSource};

type JsonObject = Map<String, Value>;

/// Reads or signs an assertion. Files are read on every call, so that a rotated key or assertion takes effect at once.
pub fn assertion(env: &Env, source: &AssertionSource) -> Result<Secret, String> {
    match source {
        AssertionSource::File(path) => Ok(Secret::new(read_text(env, path)?.trim())),
        AssertionSource::Signed(settings) => sign(env, settings),
    }
}

pub fn read_text(env: &Env, path: &std::path::Path) -> Result<String, String> {
    let wrong = |why: String| format!("{} cannot be read: {why}", path.display());
    let bytes = read_file(&*env.disk, path, BYTES_MAX as u64).map_err(|error| wrong(error.to_string()))?;
    String::from_utf8(bytes).map_err(|_| wrong("it is not UTF-8".to_owned()))
}

fn sign(env: &Env, settings: &AssertionSettings) -> Result<Secret, String> {
    let (header, claims) = parts(env, settings)?;
    let part = |value: JsonObject| BASE64.encode(Value::Object(value).to_string());
    let content = format!("{}.{}", part(header), part(claims));
    let key = Secret::new(read_text(env, &settings.key)?);
    let tls = env.tls.as_ref().ok_or("this program was built without TLS, and cannot sign")?;
    let signature = tls.sign(&settings.algorithm, &key, settings.key_password.as_ref(), content.as_bytes());
    let signature = signature.map_err(|why| format!("{} {why}", settings.key.display()))?;
    Ok(Secret::new(format!("{content}.{}", BASE64.encode(signature))))
}

/// Builds the JWT header and claims. As in Kafka, the template overrides the configs, and timestamps override both.
fn parts(env: &Env, settings: &AssertionSettings) -> Result<(JsonObject, JsonObject), String> {
    let mut header = Map::new();
    let mut claims: JsonObject =
        settings.claims.iter().map(|(name, value)| ((*name).to_owned(), json!(value))).collect();
    if let Some(path) = &settings.template {
        let wrong = |why: String| format!("{} is not an assertion template: {why}", path.display());
        let template: Value = serde_json::from_str(&read_text(env, path)?).map_err(|error| wrong(error.to_string()))?;
        for (name, part) in [("header", &mut header), ("payload", &mut claims)] {
            match &template[name] {
                Value::Null => {}
                Value::Object(more) => part.extend(more.clone()),
                _ => return Err(wrong(format!("its {name} is not an object"))),
            }
        }
    }
    header.extend([("alg".to_owned(), json!(settings.algorithm)), ("typ".to_owned(), json!("JWT"))]);
    let now_s = env.clock.wall_ms() / 1000;
    claims.extend([
        ("iat".to_owned(), json!(now_s)),
        ("exp".to_owned(), json!(now_s + settings.valid_s)),
        ("nbf".to_owned(), json!(now_s - settings.valid_before_s)),
    ]);
    if settings.has_id {
        let mut id = [0; 16];
        env.rng.fill(&mut id);
        claims.insert("jti".to_owned(), json!(BASE64.encode(id)));
    }
    Ok((header, claims))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use env::disk::replace_file;
    use env::sim::{Settings, simulate};

    use super::*;

    fn settings(template: Option<&str>) -> AssertionSettings {
        AssertionSettings {
            algorithm: "ES256".to_owned(),
            key: "/key.pem".into(),
            key_password: None,
            claims: vec![("iss", "broker".to_owned()), ("aud", "issuer".to_owned())],
            template: template.map(Into::into),
            valid_s: 300,
            valid_before_s: 60,
            has_id: true,
        }
    }

    #[test]
    fn a_template_adds_claims_and_cannot_change_the_times() {
        simulate(Settings::seed(3), |world| async move {
            let env = world.host("node").env();
            let write = |path: &str, text: &str| replace_file(&*env.disk, Path::new(path), text.as_bytes()).unwrap();
            write("/good", r#"{"header": {"kid": "one", "alg": "none"}, "payload": {"aud": "other", "exp": 1}}"#);
            write("/bad", r#"{"payload": 7}"#);
            let now_s = env.clock.wall_ms() / 1000;
            let (header, mut claims) = parts(&env, &settings(Some("/good"))).unwrap();
            assert_eq!(Value::Object(header), json!({"kid": "one", "alg": "ES256", "typ": "JWT"}));
            assert_eq!(claims.remove("jti").and_then(|id| Some(id.as_str()?.len())), Some(22));
            let times = json!({"iss": "broker", "aud": "other", "iat": now_s, "exp": now_s + 300, "nbf": now_s - 60});
            assert_eq!(Value::Object(claims), times);
            for (path, why) in [("/bad", "its payload is not an object"), ("/none", "/none cannot be read")] {
                let error = parts(&env, &settings(Some(path))).unwrap_err();
                assert!(error.contains(why), "{error}");
            }
        });
    }
}
