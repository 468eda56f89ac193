//! Tests the content, timing and failures of token requests against a simulated identity provider.
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use env::sim::{Host, Settings, World, simulate};
use env::tls::Secret;
use env::{BoxFuture, Connection, Env, ListenOptions, Listener, Net};
use http_client::Proxies;
use oauth::{AssertionSource, Endpoint, Grant, RefreshSettings, TokenRefresher, TokenSettings, TokenSource};
use security::jaas::JaasConfig;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

const SECOND: Duration = Duration::from_secs(1);

/// The HTTP requests that the simulated identity provider has received.
type Requests = Arc<Mutex<Vec<String>>>;

/// Starts a simulated identity provider. `answer` builds each response from the request number and the time.
fn provide(machine: &Host, answer: fn(usize, i64) -> String) -> Requests {
    let (requests, env) = (Requests::default(), machine.env());
    let address = SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), 80);
    let mut listener = env.net.listen(address, ListenOptions::with_backlog(9)).expect("a free port");
    let (notes, clock) = (requests.clone(), env.clock.clone());
    let serve = async move {
        while let Ok(mut connection) = listener.accept().await {
            let mut request = String::new();
            while !is_whole(&request) {
                let mut bytes = [0; 4096];
                let len = connection.receiver.read(&mut bytes).await.expect("a request");
                assert!(len > 0, "it ends early: {request}");
                request.push_str(std::str::from_utf8(&bytes[..len]).expect("text"));
            }
            let number = {
                let mut notes = notes.lock().unwrap();
                notes.push(request);
                notes.len()
            };
            connection.sender.write_all(answer(number, clock.wall_ms()).as_bytes()).await.expect("it is read");
        }
    };
    env.spawn.task("provider", Box::pin(serve));
    requests
}

fn is_whole(request: &str) -> bool {
    let Some((head, form)) = request.split_once("\r\n\r\n") else { return false };
    let length =
        head.lines().find_map(|line| line.to_lowercase().strip_prefix("content-length: ")?.parse::<usize>().ok());
    form.len() >= length.expect("a form has a length")
}

/// Builds a JWT with the subject `broker-{number}` that is valid for ten minutes.
fn token(number: usize, now_ms: i64) -> String {
    let claims = format!(r#"{{"sub":"broker-{number}","iat":{},"exp":{}}}"#, now_ms / 1000, now_ms / 1000 + 600);
    format!("{}.{}.c2lnbmVk", BASE64.encode("{}"), BASE64.encode(claims))
}

fn http_response(status: &str, body: &str) -> String {
    format!("HTTP/1.1 {status}\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}", body.len())
}

fn given(number: usize, now_ms: i64) -> String {
    http_response("200 OK", &format!(r#"{{"access_token":"{}","token_type":"Bearer"}}"#, token(number, now_ms)))
}

fn settings(provider: &Host, grant: Grant) -> TokenSettings {
    let endpoint = Endpoint {
        url: format!("http://{}/oauth/token?of=kafka", provider.ip()),
        tls: Default::default(),
        proxies: Proxies::default(),
        grant,
        scope: Some("kafka brokers".to_owned()),
        timeout: 5 * SECOND,
        backoff: SECOND / 10,
        retry_timeout: 10 * SECOND,
    };
    TokenSettings {
        source: TokenSource::Provider(Box::new(endpoint)),
        refresh: RefreshSettings { factor: 0.8, jitter: 0.05, min_period_s: 60, buffer_s: 60 },
        extensions: Vec::new(),
    }
}

fn by_secret() -> Grant {
    Grant::ClientSecret { id: "broker".to_owned(), secret: Secret::new("s3cret"), is_encoded: false }
}

/// Returns the `sub` claim of a JWT.
fn subject(token: &Secret) -> String {
    let claims = BASE64.decode(token.reveal().split('.').nth(1).expect("three parts")).expect("claims");
    String::from_utf8(claims).expect("text").split('"').nth(3).expect("a subject").to_owned()
}

fn scenario<F: Future<Output = ()> + Send + 'static>(test: impl FnOnce(World, Host, Host) -> F + Send + 'static) {
    simulate(Settings::seed(5), |world| async move {
        let (node, provider) = (world.host("node"), world.host("provider"));
        test(world, node, provider).await;
    });
}

#[test]
fn a_token_is_requested_in_the_form_of_its_grant() {
    scenario(|world, node, provider| async move {
        let requests = provide(&provider, given);
        let file = node.env();
        env::disk::replace_file(&*file.disk, std::path::Path::new("/assertion"), b" a.b.c \n").expect("an empty disk");
        let assertion = || AssertionSource::File("/assertion".into());
        for (grant, form) in [
            (by_secret(), "grant_type=client_credentials&scope=kafka brokers"),
            (
                Grant::ClientAssertion { id: Some("broker".to_owned()), assertion: assertion() },
                "client_assertion_type=urn%3Aietf%3Aparams%3Aoauth%3Aclient-assertion-type%3Ajwt-bearer&client_assertion=a.b.c\
                 &grant_type=client_credentials&client_id=broker&scope=kafka+brokers",
            ),
            (
                Grant::JwtBearer(assertion()),
                "grant_type=urn%3Aietf%3Aparams%3Aoauth%3Agrant-type%3Ajwt-bearer&assertion=a.b.c&scope=kafka+brokers",
            ),
        ] {
            let has_secret = matches!(grant, Grant::ClientSecret { .. });
            TokenRefresher::start(&node.env(), settings(&provider, grant)).get().await.expect("a token");
            let request = requests.lock().unwrap().last().cloned().expect("a request");
            let (head, body) = request.split_once("\r\n\r\n").expect("a head");
            assert!(head.starts_with("POST /oauth/token?of=kafka HTTP/1.1\r\n"), "{head}");
            assert_eq!(head.to_lowercase().contains("authorization: basic ynjva2vyonmzy3jlda=="), has_secret, "{head}");
            assert_eq!(body, form);
        }
        world.sleep(SECOND).await;
    });
}

#[test]
fn a_token_is_replaced_before_it_ends() {
    scenario(|world, node, provider| async move {
        let requests = provide(&provider, given);
        let own = TokenRefresher::start(&node.env(), settings(&provider, by_secret()));
        let began = world.now();
        for (at, number) in [(0, 1), (479, 1), (511, 2), (2 * 511, 3)] {
            world.sleep((SECOND * at).saturating_sub(world.now() - began)).await;
            assert_eq!(subject(&own.get().await.expect("a token")), format!("broker-{number}"), "after {at} s");
        }
        assert_eq!(requests.lock().unwrap().len(), 3);
    });
}

#[test]
fn a_provider_that_is_down_is_retried_and_one_that_refuses_is_not() {
    fn late(number: usize, now_ms: i64) -> String {
        if number < 5 { http_response("503 Service Unavailable", "") } else { given(number, now_ms) }
    }
    fn refused(_: usize, _: i64) -> String {
        http_response("401 Unauthorized", r#"{"error":"invalid_client","error_description":"no such client"}"#)
    }
    fn useless(_: usize, _: i64) -> String {
        http_response("200 OK", r#"{"access_token":"opaque"}"#)
    }
    fn expired(number: usize, now_ms: i64) -> String {
        given(number, now_ms - 700_000)
    }
    scenario(|world, node, provider| async move {
        let requests = provide(&provider, late);
        let own = TokenRefresher::start(&node.env(), settings(&provider, by_secret()));
        assert_eq!(subject(&own.get().await.expect("it comes up in time")), "broker-5");
        assert_eq!(requests.lock().unwrap().len(), 5);
        for (answer, why) in [
            (refused as fn(usize, i64) -> String, "status 401: invalid_client no such client"),
            (useless, "not a JSON web token"),
            (expired, "has expired"),
        ] {
            let other = world.host(&format!("provider that says {why}"));
            let requests = provide(&other, answer);
            let own = TokenRefresher::start(&node.env(), settings(&other, by_secret()));
            let error = own.get().await.expect_err(why);
            assert!(error.contains(why) && !error.contains("s3cret"), "{error}");
            assert_eq!(requests.lock().unwrap().len(), 1);
            world.sleep(11 * SECOND).await;
            assert_eq!(requests.lock().unwrap().len(), 2, "it is retried after ten seconds");
        }
        let silent = world.host("nobody");
        let error = TokenRefresher::start(&node.env(), settings(&silent, by_secret()))
            .get()
            .await
            .expect_err("nobody is there");
        assert!(error.contains("gives no token"), "{error}");
    });
}

/// Parses token settings from these config keys, with the simulated host `provider` as the token endpoint.
fn configured(keys: &[(&str, &str)]) -> TokenSettings {
    let common = [
        ("sasl.oauthbearer.token.endpoint.url", "http://provider/token"),
        ("sasl.oauthbearer.client.credentials.client.id", "broker"),
        ("sasl.oauthbearer.client.credentials.client.secret", "s3cret"),
    ];
    let value = |key: &str| keys.iter().chain(&common).find(|(name, _)| *name == key).map(|(_, value)| (*value).into());
    let login = JaasConfig::parse("org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;");
    TokenSettings::read(&value, &login.expect("it is valid")).expect("they are valid")
}

const NO_RETRY: (&str, &str) = ("sasl.login.retry.backoff.max.ms", "0");

#[test]
fn the_request_for_a_token_has_what_the_keys_say() {
    scenario(|_, node, provider| async move {
        let requests = provide(&provider, given);
        TokenRefresher::start(&node.env(), configured(&[("sasl.oauthbearer.scope", "kafka")]))
            .get()
            .await
            .expect("a token");
        let request = requests.lock().unwrap()[0].clone();
        assert!(request.starts_with("POST /token ") && request.ends_with("&scope=kafka"), "{request}");
        assert!(request.contains("Basic YnJva2VyOnMzY3JldA=="), "{request}");
    });
}

#[test]
fn the_keys_of_the_refresh_say_when_a_token_is_replaced() {
    let (factor, jitter) = ("sasl.login.refresh.window.factor", "sasl.login.refresh.window.jitter");
    let (period, buffer) = ("sasl.login.refresh.min.period.seconds", "sasl.login.refresh.buffer.seconds");
    // The test tokens are valid for 600 s. With the default configs they would be refreshed after 300 s.
    for (keys, earliest_s, latest_s) in [
        ([(factor, "0.6"), (jitter, "0"), (period, "0"), (buffer, "0")], 358, 361),
        ([(factor, "0.6"), (jitter, "0"), (period, "400"), (buffer, "0")], 398, 401),
        ([(factor, "0.9"), (jitter, "0"), (period, "0"), (buffer, "150")], 448, 451),
    ] {
        scenario(move |world, node, provider| async move {
            let requests = provide(&provider, given);
            let _refresher = TokenRefresher::start(&node.env(), configured(&keys));
            world.sleep(SECOND * earliest_s).await;
            assert_eq!(requests.lock().unwrap().len(), 1, "{keys:?}");
            world.sleep(SECOND * (latest_s - earliest_s)).await;
            assert_eq!(requests.lock().unwrap().len(), 2, "{keys:?}");
        });
    }
    scenario(move |world, node, provider| async move {
        let requests = provide(&provider, given);
        let mut refreshers = Vec::new();
        for _ in 0..20 {
            let settings = configured(&[(factor, "0.5"), (jitter, "0.25"), (buffer, "0")]);
            refreshers.push(TokenRefresher::start(&node.env(), settings));
            world.sleep(SECOND / 10).await;
        }
        world.sleep(SECOND * 375).await;
        assert!((21..40).contains(&requests.lock().unwrap().len()), "the clients are spread from 300 s to 450 s");
        world.sleep(SECOND * 80).await;
        assert_eq!(requests.lock().unwrap().len(), 40);
    });
}

#[test]
fn the_keys_of_timeouts_and_retries_say_when_a_request_fails() {
    scenario(|world, node, provider| async move {
        let requests = provide(&provider, |_, _| http_response("503 Service Unavailable", ""));
        let retries = [("sasl.login.retry.backoff.ms", "1000"), ("sasl.login.retry.backoff.max.ms", "5000")];
        let began = world.now();
        TokenRefresher::start(&node.env(), configured(&retries)).get().await.expect_err("the provider is down");
        assert_eq!((requests.lock().unwrap().len(), (world.now() - began).as_secs()), (4, 5));

        world.partition(&node, &provider);
        let timeouts = [("sasl.login.connect.timeout.ms", "1000"), ("sasl.login.read.timeout.ms", "2000"), NO_RETRY];
        let began = world.now();
        TokenRefresher::start(&node.env(), configured(&timeouts)).get().await.expect_err("nothing arrives");
        assert_eq!((world.now() - began).as_secs(), 3);
    });
}

#[test]
fn a_proxy_gets_the_request_and_one_that_fails_is_left_out() {
    scenario(|world, node, provider| async move {
        let direct = provide(&provider, given);
        let through = provide(&world.host("proxy"), given);
        provide(&world.host("strict"), |_, _| http_response("407 Proxy Authentication Required", ""));
        let token = async |variable: &str, value: &str| {
            let proxies = Proxies::of(&[(variable.to_owned(), value.to_owned())]);
            TokenRefresher::start(&node.env(), configured(&[NO_RETRY]).with_proxies(&proxies)).get().await
        };
        token("KAFKA_OPTS", "-Dhttp.proxyHost=proxy").await.expect("a token");
        let request = through.lock().unwrap()[0].clone();
        assert!(request.starts_with("POST http://provider/token HTTP/1.1\r\n"), "{request}");
        assert!(direct.lock().unwrap().is_empty());

        for (variable, value) in [
            ("KAFKA_OPTS", "-Dhttp.proxyHost=proxy -Dhttp.nonProxyHosts=provider"),
            ("KAFKA_OPTS", "-Dhttp.proxyHost=strict"),
            ("KAFKA_OPTS", "-Dhttp.proxyHost=proxy -Dhttp.proxyPort=81"),
            ("HTTP_PROXY", "proxy:80"),
        ] {
            token(variable, value).await.expect(value);
        }
        assert_eq!((through.lock().unwrap().len(), direct.lock().unwrap().len()), (1, 4));

        world.partition(&node, &provider);
        let error = token("KAFKA_OPTS", "-Dhttp.proxyHost=strict").await.expect_err("there is no way");
        assert!(error.contains("the proxy strict:80 responds with the status 407; without a proxy:"), "{error}");
    });
}

#[test]
fn a_redirect_is_followed_within_the_server_and_named_otherwise() {
    fn redirect(status: u16, to: &str) -> String {
        format!("HTTP/1.1 {status} Moved\r\nLocation: {to}\r\nContent-Length: 0\r\n\r\n")
    }
    scenario(|world, node, provider| async move {
        let requests = provide(&provider, |number, now_ms| match number {
            1 => redirect(308, "/new"),
            2 => given(number, now_ms),
            3 => redirect(307, "http://other/token?key=s3cret"),
            _ => redirect(307, "/again"),
        });
        let other = provide(&world.host("other"), given);
        let token = async || TokenRefresher::start(&node.env(), configured(&[NO_RETRY])).get().await;
        token().await.expect("a token");
        assert!(requests.lock().unwrap()[1].starts_with("POST /new "));
        let error = token().await.expect_err("the secret stays with its server");
        assert!(error.contains("307 to http://other/token; configure") && other.lock().unwrap().is_empty(), "{error}");
        assert!(token().await.expect_err("it never ends").contains("more than 5 times"));
    });
}

/// A network wrapper that resolves every host name to the given addresses.
struct Resolving(Arc<dyn Net>, Vec<SocketAddr>);

impl Net for Resolving {
    fn listen(&self, address: SocketAddr, wanted: ListenOptions) -> io::Result<Box<dyn Listener>> {
        self.0.listen(address, wanted)
    }

    fn connect(&self, address: SocketAddr) -> BoxFuture<io::Result<Connection>> {
        self.0.connect(address)
    }

    fn resolve(&self, _: &str, _: u16) -> BoxFuture<io::Result<Vec<SocketAddr>>> {
        Box::pin(std::future::ready(Ok(self.1.clone())))
    }
}

#[test]
fn an_address_that_never_responds_does_not_hold_up_the_next() {
    scenario(|world, node, provider| async move {
        provide(&provider, given);
        let (silent, refusing) = (world.host("silent"), world.host("refusing"));
        world.partition(&node, &silent);
        let addresses = [&silent, &refusing, &provider].map(|machine| SocketAddr::new(machine.ip(), 80));
        let env = Env { net: Arc::new(Resolving(node.env().net, addresses.to_vec())), ..node.env() };
        let began = world.now();
        TokenRefresher::start(&env, configured(&[NO_RETRY])).get().await.expect("a token");
        assert!(world.now() - began < SECOND);
    });
}
