//! One request over HTTP, on a connection of its own. Redirections are not followed: they could lead to any server that this process
//! can reach.
use std::time::Duration;

use client::{Address, CallError};
use env::Env;
use env::tls::TlsSettings;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Bytes;
use hyper::client::conn::http1;
use hyper::header::{ACCEPT, CACHE_CONTROL, CONNECTION, HOST, USER_AGENT};
use hyper::{Method, Request, Uri};
use hyper_util::rt::TokioIo;

/// The longest answer.
pub const BYTES_MAX: usize = 1024 * 1024;
/// How long a question may take if nobody says it.
pub const TIME_MAX: Duration = Duration::from_secs(10);

/// What a server is asked for.
pub struct Question<'q> {
    pub url: &'q str,
    /// Headers beside those that every request has.
    pub headers: &'q [(&'static str, String)],
    /// With a form the request is a POST, without one a GET.
    pub form: Option<String>,
    /// For `https://`.
    pub tls: &'q TlsSettings,
    pub time_max: Duration,
}

pub struct Answer {
    pub status: u16,
    pub body: Vec<u8>,
}

/// An error is the end of a sentence that names the server.
pub async fn ask(env: &Env, question: Question<'_>) -> Result<Answer, String> {
    let deadline = env.clock.now() + question.time_max;
    tokio::select! {
        biased;
        answer = exchange(env, question) => answer,
        () = env.clock.sleep_until(deadline) => Err("the answer has not come in time".to_owned()),
    }
}

async fn exchange(env: &Env, question: Question<'_>) -> Result<Answer, String> {
    let url: Uri = question.url.parse().map_err(|_| "it is no address".to_owned())?;
    let is_secured = match url.scheme_str() {
        Some("https") => true,
        Some("http") => false,
        _ => return Err("it must begin with https:// or http://".to_owned()),
    };
    let authority = url.authority().ok_or("it names no host")?;
    let (host, port) = (authority.host().trim_matches(['[', ']']), url.port_u16());
    let port = port.unwrap_or(if is_secured { 443 } else { 80 });
    // `ask` limits the time of the whole exchange.
    let reached = client::reach(env, &Address::new(host, port), Duration::MAX).await;
    let mut connection = reached.map_err(|error| match error {
        CallError::Connect { reason, .. } => reason,
        other => other.to_string(),
    })?;
    if is_secured {
        let tls = env.tls.as_ref().ok_or("this program was built without TLS")?;
        connection = tls.client(question.tls)?.connect(connection, host).await.map_err(|error| error.to_string())?;
    }

    let path = url.path_and_query().map_or("/", |path| path.as_str());
    let mut request =
        Request::builder().uri(path).header(HOST, authority.as_str().rsplit('@').next().unwrap_or_default());
    // Kubernetes serves its keys only as a JWK set, and web firewalls refuse requests without a user agent.
    request = request.header(ACCEPT, "application/json, application/jwk-set+json");
    request = request
        .header(USER_AGENT, concat!("ottla/", env!("CARGO_PKG_VERSION")))
        .header(CACHE_CONTROL, "no-cache")
        .header(CONNECTION, "close");
    for (name, value) in question.headers {
        request = request.header(*name, value);
    }
    let request = request.method(if question.form.is_some() { Method::POST } else { Method::GET });
    let request =
        request.body(Full::new(Bytes::from(question.form.unwrap_or_default()))).map_err(|error| error.to_string())?;

    let stream = TokioIo::new(tokio::io::join(connection.receiver, connection.sender));
    let (mut sender, driver) = http1::handshake(stream).await.map_err(|error| wrong(&error))?;
    let asked = async move {
        let response = sender.send_request(request).await.map_err(|error| wrong(&error))?;
        let status = response.status().as_u16();
        let body = Limited::new(response.into_body(), BYTES_MAX).collect().await;
        let body = body.map_err(|error| format!("its answer cannot be read: {error}"))?.to_bytes().to_vec();
        Ok(Answer { status, body })
    };
    // The driver reads and writes until the answer is complete. What ends it early is told to `asked`.
    let (answer, _) = tokio::join!(asked, driver);
    answer
}

/// An address without what may be secret in it: names and passwords before the host, and questions behind the path.
pub fn shown(url: &str) -> String {
    let (scheme, rest) = url.split_once("://").unwrap_or(("", url));
    let path = rest.split('?').next().unwrap_or_default();
    let (authority, path) = path.split_once('/').unwrap_or((path, ""));
    format!("{scheme}://{}/{path}", authority.rsplit('@').next().unwrap_or_default())
}

fn wrong(error: &hyper::Error) -> String {
    match error.is_parse() {
        true => "the answer is none of HTTP".to_owned(),
        false => error.to_string(),
    }
}
