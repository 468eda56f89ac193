//! Reads a Secret or a ConfigMap from the API server of Kubernetes, as the pod's service account.
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use config_keys::InvalidValue;
use config_keys::providers::{Host, ObjectData, ObjectKind, ObjectName};
use env::Env;
use http_client::{HttpRequest, HttpResponse, Proxies};
use serde::Deserialize;

const ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
/// Kubernetes limits an object's data to 1 MiB, which base64 and the object's metadata enlarge.
const RESPONSE_BYTES_MAX: usize = 4 << 20;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(4);
/// A new pod's network may come up late. Together the attempts end before Strimzi's liveness probe would restart a pod.
const ATTEMPTS_MAX: usize = 5;
const BACKOFF: Duration = Duration::from_secs(1);

#[derive(Deserialize)]
struct Object {
    #[serde(default)]
    data: BTreeMap<String, String>,
}

/// `variables` are those of the process. The error's rule follows the object's name.
pub async fn read_object(
    env: &Env,
    variables: &[(String, String)],
    object: &ObjectName,
) -> Result<ObjectData, InvalidValue> {
    let host = Host::new(Some(&*env.disk), variables);
    let server = server_url(host)?;
    let namespace = object.namespace.clone().map_or_else(|| account_file(host, "namespace"), Ok)?;
    let collection = if object.kind == ObjectKind::Secret { "secrets" } else { "configmaps" };
    let url = format!("{server}/api/v1/namespaces/{namespace}/{collection}/{}", object.name);

    let (token, cas) = (account_file(host, "token")?, account_file(host, "ca.crt")?);
    let tls = http_client::tls_settings(&|key| match key {
        "ssl.truststore.certificates" => Some(cas.clone()),
        "ssl.truststore.type" => Some("PEM".to_owned()),
        _ => None,
    });
    let tls = tls.map_err(|_| unreadable(format!("{ACCOUNT}/ca.crt has no certificate"), "correct that file"))?;
    let (headers, proxies) = ([("Authorization", format!("Bearer {token}"))], Proxies::of(&[]));

    let mut attempts = 1;
    loop {
        let (url, headers, tls, proxies) = (&*url, &headers[..], &tls, &proxies);
        let (timeout, bytes_max) = (REQUEST_TIMEOUT, RESPONSE_BYTES_MAX);
        let request = HttpRequest { method: "GET", url, headers, body: None, tls, proxies, timeout, bytes_max };
        let failure = match http_client::send(env, request).await {
            Ok(HttpResponse { status: status @ (429 | 500..), .. }) => format!("it responds with the status {status}"),
            Ok(HttpResponse { status, body, .. }) => return decode(object.kind, status, &body),
            Err(failure) => failure,
        };
        if attempts == ATTEMPTS_MAX {
            let remedy = "check the API server, and the network policies between it and this pod";
            return Err(unreadable(format!("the API server {server} fails: {failure}"), remedy));
        }
        attempts += 1;
        env.clock.sleep_until(env.clock.now() + BACKOFF).await;
    }
}

fn server_url(host: Host<'_>) -> Result<String, InvalidValue> {
    match host.variable("KUBERNETES_SERVICE_HOST").zip(host.variable("KUBERNETES_SERVICE_PORT")) {
        Some((address, port)) if address.contains(':') => Ok(format!("https://[{address}]:{port}")),
        Some((address, port)) => Ok(format!("https://{address}:{port}")),
        None => Err(unreadable("KUBERNETES_SERVICE_HOST or its port is not set".to_owned(), "run this in a pod")),
    }
}

fn account_file(host: Host<'_>, name: &str) -> Result<String, InvalidValue> {
    let path = Path::new(ACCOUNT).join(name);
    let text = host.read_text(&path).map_err(|error| {
        unreadable(format!("{}: {error}", path.display()), "mount the token of the pod's service account")
    })?;
    Ok(text.trim().to_owned())
}

fn decode(kind: ObjectKind, status: u16, body: &[u8]) -> Result<ObjectData, InvalidValue> {
    let not_kubernetes = |what: &str| unreadable(format!("the response {what}"), "check KUBERNETES_SERVICE_HOST");
    match status {
        200 => {}
        401 | 403 => {
            let reason = format!("the API server refuses the pod's service account with the status {status}");
            return Err(unreadable(reason, "bind a Role to that account which allows `get` on the object"));
        }
        404 => {
            let remedy = "create it, or correct the placeholder".to_owned();
            return Err(InvalidValue { rule: "does not exist".to_owned(), remedy });
        }
        _ => return Err(not_kubernetes(&format!("has the status {status}"))),
    }

    // The parser's error could quote a secret.
    let object: Object = serde_json::from_slice(body).map_err(|_| not_kubernetes("is not a Kubernetes object"))?;
    let decode = |(name, value): (String, String)| match kind {
        ObjectKind::ConfigMap => Ok((name, value.into_bytes())),
        ObjectKind::Secret => Ok((name, BASE64.decode(value).map_err(|_| not_kubernetes("is not in base64"))?)),
    };
    object.data.into_iter().map(decode).collect()
}

fn unreadable(reason: String, remedy: &str) -> InvalidValue {
    InvalidValue { rule: format!("cannot be read: {reason}"), remedy: remedy.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_values_of_a_secret_are_in_base64() {
        let body = br#"{"kind":"Secret","metadata":{"name":"a"},"data":{"key":"dGV4dA=="}}"#;
        assert_eq!(decode(ObjectKind::Secret, 200, body).unwrap()["key"], b"text");
        assert_eq!(decode(ObjectKind::ConfigMap, 200, body).unwrap()["key"], b"dGV4dA==");
        assert!(decode(ObjectKind::Secret, 200, b"{}").unwrap().is_empty());
    }

    #[test]
    fn a_refusal_names_its_remedy_and_quotes_no_response() {
        for (status, body, expected) in [
            (403, "hidden", "bind a Role"),
            (404, "hidden", "create it"),
            (200, r#"{"data":"hidden"}"#, "not a Kubernetes object"),
            (200, r#"{"data":{"key":"hidden!"}}"#, "not in base64"),
        ] {
            let message = decode(ObjectKind::Secret, status, body.as_bytes()).unwrap_err().to_string();
            assert!(message.contains(expected) && !message.contains("hidden"), "{message}");
        }
    }

    #[test]
    fn an_ipv6_address_of_the_api_server_gets_brackets() {
        let variables = [("KUBERNETES_SERVICE_HOST", "fd00::1"), ("KUBERNETES_SERVICE_PORT", "443")];
        let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));
        assert_eq!(server_url(Host::new(None, &variables)).as_deref(), Ok("https://[fd00::1]:443"));
    }
}
