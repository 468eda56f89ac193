//! Signs the OAUTHBEARER token of Amazon MSK's IAM authentication. It is a URL for the action `kafka-cluster:Connect`,
//! presigned by AWS Signature Version 4. Nobody requests that URL: the broker has AWS verify its signature.
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use chrono::DateTime;
use env::aws::AwsCredentials;
use env::tls::Secret;
use hmac::{Hmac, KeyInit, Mac};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use sha2::{Digest, Sha256};

const ALGORITHM: &str = "AWS4-HMAC-SHA256";
const SERVICE: &str = "kafka-cluster";
const LIFETIME_SECONDS: &str = "900";
/// SigV4 encodes all but the unreserved characters of RFC 3986.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

pub fn sign(credentials: &AwsCredentials, region: &str, now_ms: i64) -> Secret {
    let now = DateTime::from_timestamp_millis(now_ms).unwrap_or_default();
    let time = now.format("%Y%m%dT%H%M%SZ").to_string();
    let scope = format!("{}/{region}/{SERVICE}/aws4_request", now.format("%Y%m%d"));
    let host = format!("kafka.{region}.amazonaws.com");

    // The signature covers the parameters in the order of their names.
    let credential = format!("{}/{scope}", credentials.access_key_id);
    let parameters = [
        ("Action", Some("kafka-cluster:Connect")),
        ("X-Amz-Algorithm", Some(ALGORITHM)),
        ("X-Amz-Credential", Some(&credential)),
        ("X-Amz-Date", Some(&time)),
        ("X-Amz-Expires", Some(LIFETIME_SECONDS)),
        ("X-Amz-Security-Token", credentials.session_token.as_ref().map(Secret::reveal)),
        ("X-Amz-SignedHeaders", Some("host")),
    ];
    let encoded =
        |(name, value): (&str, Option<&str>)| Some(format!("{name}={}", utf8_percent_encode(value?, ENCODED)));
    let query = parameters.into_iter().filter_map(encoded).collect::<Vec<_>>().join("&");

    let canonical_request = format!("GET\n/\n{query}\nhost:{host}\n\nhost\n{}", hex(&Sha256::digest("")));
    let string_to_sign = format!("{ALGORITHM}\n{time}\n{scope}\n{}", hex(&Sha256::digest(canonical_request)));
    let secret = format!("AWS4{}", credentials.secret_access_key.reveal());
    let signing_key = scope.split('/').fold(secret.into_bytes(), |key, part| hmac(&key, part));
    let signature = hex(&hmac(&signing_key, &string_to_sign));

    // AWS's own signers add their name too, outside the signature.
    let agent = utf8_percent_encode(http_client::AGENT, ENCODED);
    let url = format!("https://{host}/?{query}&X-Amz-Signature={signature}&User-Agent={agent}");
    Secret::new(URL_SAFE_NO_PAD.encode(url))
}

fn hmac(key: &[u8], text: &str) -> Vec<u8> {
    let state = Hmac::<Sha256>::new_from_slice(key).expect("HMAC takes a key of any length");
    state.chain_update(text).finalize().into_bytes().to_vec()
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// This is 2026-03-04T05:06:07Z.
    const NOW_MS: i64 = 1_772_600_767_000;

    /// The URLs are from `aws-msk-iam-sasl-signer-python` 1.0.2 on botocore 1.45.12, without its `User-Agent`.
    #[test]
    fn a_token_equals_that_of_the_signer_of_aws() {
        let permanent = "https://kafka.us-east-1.amazonaws.com/?Action=kafka-cluster%3AConnect\
            &X-Amz-Algorithm=AWS4-HMAC-SHA256\
            &X-Amz-Credential=AKIDEXAMPLE%2F20260304%2Fus-east-1%2Fkafka-cluster%2Faws4_request\
            &X-Amz-Date=20260304T050607Z&X-Amz-Expires=900&X-Amz-SignedHeaders=host\
            &X-Amz-Signature=41a1627e299bbbe8ba12d36df96ec50bff2521831823f19a8f6942bab0c5446f";
        let temporary = "https://kafka.eu-central-2.amazonaws.com/?Action=kafka-cluster%3AConnect\
            &X-Amz-Algorithm=AWS4-HMAC-SHA256\
            &X-Amz-Credential=AKIDEXAMPLE%2F20260304%2Feu-central-2%2Fkafka-cluster%2Faws4_request\
            &X-Amz-Date=20260304T050607Z&X-Amz-Expires=900&X-Amz-SignedHeaders=host\
            &X-Amz-Security-Token=a%2Fb%2Bc%3Dd%20e~\
            &X-Amz-Signature=6100eccffb2a8a8d004d9fe5978b7c3acd9a67644eb49810488fb17d3cca5a1a";

        for (region, session_token, expected) in
            [("us-east-1", None, permanent), ("eu-central-2", Some("a/b+c=d e~"), temporary)]
        {
            let credentials = AwsCredentials {
                access_key_id: "AKIDEXAMPLE".to_owned(),
                secret_access_key: Secret::new("wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY"),
                session_token: session_token.map(Secret::new),
            };
            let token = sign(&credentials, region, NOW_MS);
            let url = String::from_utf8(URL_SAFE_NO_PAD.decode(token.reveal()).unwrap()).unwrap();

            // The order of the parameters in the URL has no meaning.
            let sorted = |url: &str| url.split('&').map(str::to_owned).collect::<std::collections::BTreeSet<_>>();
            assert_eq!(sorted(url.split_once("&User-Agent=ottla").unwrap().0), sorted(expected));
        }
    }
}
