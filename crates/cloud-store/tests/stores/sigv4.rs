//! A store signs requests to other services. The test verifies what its server has received, with code that shares
//! nothing with the signer, and that passes the test suite which AWS has published for Signature Version 4.
use env::objects::AwsRequest;
use hmac::{Hmac, KeyInit, Mac};
use http_client::{HttpRequest, Proxies};
use sha2::{Digest, Sha256};

use super::rotation::wait_until;
use super::*;

const SUITE_SECRET: &str = "wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY";

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn hmac(key: &[u8], text: &str) -> Vec<u8> {
    Hmac::<Sha256>::new_from_slice(key).unwrap().chain_update(text).finalize().into_bytes().to_vec()
}

/// Every service but S3 encodes the path as it was sent once more.
fn encoded_again(path: &str) -> String {
    let is_kept = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~/".contains(&byte);
    path.bytes().map(|byte| if is_kept(byte) { char::from(byte).to_string() } else { format!("%{byte:02X}") }).collect()
}

/// Returns the key id and the scope of a request whose signature is right.
fn verify<'r>(request: &'r str, secret: &str) -> Option<&'r str> {
    let (head, body) = request.split_once("\r\n\r\n")?;
    let [method, target, _] = head.lines().next()?.split(' ').collect::<Vec<_>>()[..] else { return None };
    let fields = header(head, "authorization")?.strip_prefix("AWS4-HMAC-SHA256 ")?;
    let field = |name: &str| fields.split(", ").find_map(|field| field.strip_prefix(name));
    let credential = field("Credential=")?;
    let names = field("SignedHeaders=")?;

    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let mut parameters: Vec<_> = query.split('&').collect();
    parameters.sort_by_key(|parameter| parameter.split_once('='));
    let mut headers = String::new();
    for name in names.split(';') {
        let words: Vec<_> = header(head, name)?.split_whitespace().collect();
        headers += &format!("{name}:{}\n", words.join(" "));
    }
    let (path, query, body_hash) = (encoded_again(path), parameters.join("&"), hex(&Sha256::digest(body)));
    let canonical = format!("{method}\n{path}\n{query}\n{headers}\n{names}\n{body_hash}");

    let (_, scope) = credential.split_once('/')?;
    let time = header(head, "x-amz-date")?;
    let key = scope.split('/').fold(format!("AWS4{secret}").into_bytes(), |key, part| hmac(&key, part));
    let signed = format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{}", hex(&Sha256::digest(canonical)));
    (hex(&hmac(&key, &signed)) == field("Signature=")?).then_some(credential)
}

#[test]
fn the_verifier_passes_the_published_test_vectors() {
    // These are get-vanilla, get-vanilla-query-order-key-case and post-x-www-form-urlencoded.
    for (line, names, body, signature) in [
        ("GET /", "host;x-amz-date", "", "5fa00fa31553b73ebf1942676e86291e8372ff2a2260956d9b8aae1d763fbf31"),
        (
            "GET /?Param2=value2&Param1=value1",
            "host;x-amz-date",
            "",
            "b97d918cfa904a5beff61c982a1b6f458b799221646efd99d3219ec94cdf2500",
        ),
        (
            "POST /",
            "content-type;host;x-amz-date",
            "Param1=value1",
            "ff11897932ad3f4e8b18135d722051e5ac45fc38421b1da7b9d196a0fe09473a",
        ),
    ] {
        let credential = "AKIDEXAMPLE/20150830/us-east-1/service/aws4_request";
        let request = format!(
            "{line} HTTP/1.1\r\nhost: example.amazonaws.com\r\nx-amz-date: 20150830T123600Z\r\n\
             content-type: application/x-www-form-urlencoded\r\n\
             authorization: AWS4-HMAC-SHA256 Credential={credential}, SignedHeaders={names}, Signature={signature}\r\n\
             \r\n{body}"
        );

        assert_eq!(verify(&request, SUITE_SECRET), Some(credential), "{line}");
        assert_eq!(verify(&request, SECRET), None);
        assert_eq!(verify(&(request + "0"), SUITE_SECRET), None);
    }
}

fn to_glue(url: String, body: &str) -> AwsRequest {
    AwsRequest {
        service: "glue".to_owned(),
        region: None,
        method: if body.is_empty() { "GET" } else { "POST" },
        url,
        headers: vec![("x-team".to_owned(), Secret::new("data  lake"))],
        body: body.to_owned(),
    }
}

/// Signs and sends a request, and returns what the server has received.
async fn send(env: &Env, server: &Server, store: &dyn Objects, request: AwsRequest) -> String {
    let (method, body) = (request.method, Some(request.body.clone()));
    let signed = store.sign(request).await.unwrap();
    let headers = signed.headers.iter().map(|(name, value)| (name.as_str(), value.reveal().to_owned()));

    let request = HttpRequest {
        method,
        url: &signed.url,
        headers: &headers.collect::<Vec<_>>(),
        body,
        tls: &env::tls::TlsSettings::default(),
        proxies: &Proxies::default(),
        timeout: std::time::Duration::from_secs(90),
        bytes_max: 0,
    };
    server.respond(200, "", "");
    http_client::send(env, request).await.unwrap();
    server.last_request()
}

#[test]
fn a_request_is_signed_with_its_path_its_query_its_headers_and_its_body() {
    with_server(async |env, server| {
        let store = s3(&env, &server);
        for (path, body) in [
            ("config?warehouse=123%3Alake%2Fnorth%20east", ""),
            ("catalogs/123:lake%2Fnorth/namespaces/kafka/tables/flights", ""),
            ("catalogs/123/namespaces", r#"{"namespace":["zürich"]}"#),
        ] {
            let url = format!("{}/iceberg/v1/{path}", server.url());
            let received = send(&env, &server, &*store, to_glue(url, body)).await;

            let credential = verify(&received, SECRET).unwrap_or_else(|| panic!("{received}"));
            assert!(credential.starts_with("id/") && credential.ends_with("/eu-north-1/glue/aws4_request"));
            assert!(received.contains(path) && received.ends_with(body), "{received}");
            assert_eq!(verify(&received.replace("data  lake", "other"), SECRET), None);
        }

        let elsewhere = AwsRequest { region: Some("south".to_owned()), ..to_glue(server.url(), "") };
        let received = send(&env, &server, &*store, elsewhere).await;
        assert!(verify(&received, SECRET).unwrap().contains("/south/glue/"));

        // The header Host must have the spelling that was signed.
        let signed = store.sign(to_glue("https://Glue.example:443/iceberg".to_owned(), "")).await.unwrap();
        assert_eq!(signed.url, "https://glue.example/iceberg");
    });
}

#[test]
fn a_signature_has_the_credentials_that_are_current() {
    with_server(async |env, server| {
        let profile = |name| {
            format!("[default]\naws_access_key_id={name}\naws_secret_access_key=s{name}\naws_session_token=t{name}")
        };
        let file = TestFile::new(&env, &profile("old"));
        let variables = [("AWS_PROFILE", "default"), ("AWS_SHARED_CREDENTIALS_FILE", &file.path)];
        let store = open(&env, &settings("s3://bucket", &[("endpoint", &server.url())]), &variables).unwrap();

        let is_signed_by = async |name: &str| {
            let received = send(&env, &server, &*store, to_glue(server.url(), "")).await;
            let has_token = header(&received, "x-amz-security-token") == Some(&format!("t{name}"));
            let signs_token = header(&received, "authorization").unwrap().contains(";x-amz-security-token");
            has_token && signs_token && verify(&received, &format!("s{name}")).is_some()
        };
        assert!(is_signed_by("old").await);

        file.write(&profile("new"));
        wait_until(&env, async || is_signed_by("new").await).await;
    });
}

#[test]
fn a_store_without_credentials_of_aws_signs_nothing() {
    with_server(async |env, server| {
        let endpoint = ("endpoint", &*server.url());
        let cases: [(&str, Pairs<'_>, &str); 2] = [
            ("s3://bucket", &[endpoint, ("skip_signature", "true")], "With the option skip_signature"),
            ("az://bucket", &[endpoint, ("account_name", "a"), ("account_key", SECRET)], "begins with s3://"),
        ];
        for (url, options, expected) in cases {
            let store = open(&env, &settings(url, options), &[]).unwrap();
            let error = store.sign(to_glue(server.url(), "")).await.unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
        assert!(server.contacts.lock().unwrap().is_empty());
    });
}
