//! Tests parsing of Kafka's OAuth client configs, and the error message for each mistake.
use std::collections::BTreeMap;

use super::*;

const MODULE: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required";
const URL: (&str, &str) = (ENDPOINT_URL, "https://issuer.example/token");

fn read(values: &[(&str, &str)], options: &str) -> Result<TokenSettings, InvalidConfig> {
    let values: BTreeMap<&str, &str> = values.iter().copied().collect();
    let login = JaasConfig::parse(&format!("{MODULE} {options};")).unwrap();
    TokenSettings::read(&|key| values.get(key).map(|value| (*value).to_owned()), &login)
}

fn endpoint(settings: TokenSettings) -> Endpoint {
    match settings.source {
        TokenSource::Provider(endpoint) => *endpoint,
        TokenSource::File(path) => panic!("{}", path.display()),
    }
}

#[test]
fn an_id_and_a_secret_stand_in_the_configuration_or_in_the_login() {
    let keys = [
        URL,
        ("sasl.oauthbearer.client.credentials.client.id", "broker"),
        ("sasl.oauthbearer.client.credentials.client.secret", "s3cret"),
        ("sasl.oauthbearer.scope", "kafka"),
        (
            "sasl.login.callback.handler.class",
            "org.apache.kafka.common.security.oauthbearer.secured.OAuthBearerLoginCallbackHandler",
        ),
    ];
    let by_keys = read(&keys, "extension_logicalCluster=\"one\"").unwrap();
    assert_eq!(by_keys.extensions, [("logicalCluster".to_owned(), Secret::new("one"))]);
    assert!(!format!("{by_keys:?}").contains("s3cret"));
    let by_keys = endpoint(by_keys);
    let options = "clientId=\"broker\" clientSecret=\"s3cret\" scope=\"kafka\" ssl.truststore.location=\"/ca.pem\" ssl.truststore.type=PEM";
    let by_options = endpoint(read(&[URL], options).unwrap());
    assert_eq!(
        by_keys.grant,
        Grant::ClientSecret { id: "broker".to_owned(), secret: Secret::new("s3cret"), is_encoded: false }
    );
    assert_eq!((&by_keys.grant, &by_keys.scope), (&by_options.grant, &by_options.scope));
    assert!(by_keys.tls.truststore.is_none() && by_keys.tls.checks_host);
    assert!(by_options.tls.truststore.is_some());
}

#[test]
fn an_assertion_goes_before_a_secret() {
    let key = ("sasl.oauthbearer.assertion.private.key.file", "/key.pem");
    let issuer = ("sasl.oauthbearer.assertion.claim.iss", "broker");
    let retriever = "sasl.oauthbearer.jwt.retriever.class";
    let signed = endpoint(read(&[URL, key, issuer], "clientSecret=\"s3cret\"").unwrap()).grant;
    let Grant::ClientAssertion { id: None, assertion: AssertionSource::Signed(settings) } = signed else {
        panic!("{signed:?}")
    };
    assert_eq!((settings.algorithm.as_str(), settings.valid_s, settings.valid_before_s), ("RS256", 300, 60));
    assert_eq!(settings.claims, [("iss", "broker".to_owned())]);
    let bearer = (retriever, "org.apache.kafka.common.security.oauthbearer.JwtBearerJwtRetriever");
    let file = ("sasl.oauthbearer.assertion.file", "/assertion");
    let grant = endpoint(read(&[URL, key, bearer, file], "").unwrap()).grant;
    assert_eq!(grant, Grant::JwtBearer(AssertionSource::File("/assertion".into())));
    let settings = read(&[(ENDPOINT_URL, "file:///token")], "").unwrap();
    assert_eq!(settings.source, TokenSource::File("/token".into()));
}

#[test]
fn each_mistake_names_its_key_and_the_remedy() {
    let (handler, retriever) = ("sasl.login.callback.handler.class", "sasl.oauthbearer.jwt.retriever.class");
    let bearer = (retriever, "org.apache.kafka.common.security.oauthbearer.JwtBearerJwtRetriever");
    for (values, key, why) in [
        (vec![], ENDPOINT_URL, "must be set"),
        (vec![URL], "sasl.oauthbearer.client.credentials.client.secret", "must be set"),
        (vec![URL, (handler, "com.example.Own")], handler, "com.example.Own, and Ottla has no JVM"),
        (vec![URL, (retriever, "com.example.Own")], retriever, "com.example.Own, and Ottla has no JVM"),
        (vec![(ENDPOINT_URL, "file:///token"), bearer], ENDPOINT_URL, "must not be a file"),
        (vec![URL, bearer], "sasl.oauthbearer.assertion.private.key.file", "must be set"),
        (vec![URL, ("sasl.login.retry.backoff.ms", "soon")], "sasl.login.retry.backoff.ms", "soon is not"),
    ] {
        let options = if why.contains("soon") { "clientId=a clientSecret=b" } else { "" };
        let (wrong, rule, remedy) = read(&values, options).unwrap_err();
        assert_eq!(wrong, key, "{values:?}: {rule}");
        assert!(rule.contains(why) && !remedy.is_empty(), "{values:?}: {rule}");
    }
}
