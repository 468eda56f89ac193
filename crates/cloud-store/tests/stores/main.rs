//! Tests of the clouds' stores against a scripted HTTP server on loopback. No other address can be reached.
mod aws_identity;
mod buckets;
mod rotation;
mod settings;
mod sigv4;

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use env::objects::{Condition, ObjectError, StoreSettings, Version};
use env::tls::Secret;
use env::{BoxFuture, Connection, Env, ListenOptions, Listener, Net, Objects};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

const SECRET: &str = "c2VjcmV0LXNlY3JldA==";
const RSA_KEY: &str = include_str!("../../../tls/tests/stores/key-pkcs1.pem");

/// The server, and a network that has nothing else.
struct Server {
    net: Arc<dyn Net>,
    address: SocketAddr,
    /// Each connection and each lookup of a name.
    contacts: Mutex<Vec<String>>,
    responses: Mutex<VecDeque<String>>,
    requests: Mutex<Vec<String>>,
}

impl Net for Server {
    fn listen(&self, _: SocketAddr, _: ListenOptions) -> io::Result<Box<dyn Listener>> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn connect(&self, address: SocketAddr) -> BoxFuture<io::Result<Connection>> {
        self.contacts.lock().unwrap().push(format!("connect {address}"));
        match address == self.address {
            true => self.net.connect(address),
            false => Box::pin(async { Err(io::ErrorKind::ConnectionRefused.into()) }),
        }
    }

    fn resolve(&self, host: &str, port: u16) -> BoxFuture<io::Result<Vec<SocketAddr>>> {
        self.contacts.lock().unwrap().push(format!("resolve {host}"));
        let address = host.parse().map(|ip| vec![SocketAddr::new(ip, port)]);
        Box::pin(async { address.map_err(io::Error::other) })
    }
}

impl Server {
    async fn serve(self: Arc<Self>, mut connection: Connection) -> io::Result<()> {
        loop {
            let mut head = String::new();
            while !head.ends_with("\r\n\r\n") {
                head.push(connection.receiver.read_u8().await?.into());
            }
            let mut body = vec![0; header(&head, "content-length").map_or(0, |length| length.parse().unwrap())];
            connection.receiver.read_exact(&mut body).await?;
            self.requests.lock().unwrap().push(head + &String::from_utf8_lossy(&body));
            let response = self.responses.lock().unwrap().pop_front().unwrap();
            connection.sender.write_all(response.as_bytes()).await?;
            if response.ends_with("truncated") {
                return Ok(());
            }
        }
    }

    fn respond(&self, status: u16, headers: &str, body: &str) {
        let length = body.len() + usize::from(body == "truncated");
        let common = "etag: \"e\"\r\nlast-modified: Thu, 01 Jan 1970 00:00:07 GMT";
        let response = format!("HTTP/1.1 {status} X\r\n{common}\r\n{headers}content-length: {length}\r\n\r\n{body}");
        self.responses.lock().unwrap().push_back(response);
    }

    /// Lets a write succeed, and returns its request.
    async fn write_to(&self, store: &dyn Objects) -> String {
        self.respond(200, "x-goog-generation: 1\r\n", "");
        store.put("a", vec!["x".into()], Condition::Always).await.unwrap();
        self.last_request()
    }

    fn last_request(&self) -> String {
        self.requests.lock().unwrap().last().unwrap().clone()
    }

    fn url(&self) -> String {
        format!("http://{}", self.address)
    }
}

struct TestFile {
    disk: Arc<dyn env::Disk>,
    path: String,
}

impl TestFile {
    fn new(env: &Env, text: &str) -> Self {
        let path = std::env::temp_dir().join(format!("ottla-store-{:x}", env.rng.next_u64()));
        let file = Self { disk: env.disk.clone(), path: path.display().to_string() };
        file.write(text);
        file
    }

    fn write(&self, text: &str) {
        env::disk::replace_file(&*self.disk, self.path.as_ref(), text.as_bytes()).unwrap();
    }
}

impl Drop for TestFile {
    fn drop(&mut self) {
        self.disk.remove_file(self.path.as_ref()).unwrap();
    }
}

fn header<'r>(request: &'r str, name: &str) -> Option<&'r str> {
    request.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
}

fn with_server(test: impl AsyncFnOnce(Env, Arc<Server>)) {
    let runtime = env::real::Runtime::new(1).unwrap();
    let env = runtime.env();
    runtime.block_on(async {
        let mut listener = env.net.listen(([127, 0, 0, 1], 0).into(), ListenOptions::with_backlog(8)).unwrap();
        let (contacts, responses, requests) = Default::default();
        let address = listener.local_address();
        let server = Arc::new(Server { net: env.net.clone(), address, contacts, responses, requests });
        let (serving, spawn) = (server.clone(), env.spawn.clone());
        let accept = async move {
            while let Ok(connection) = listener.accept().await {
                let served = serving.clone().serve(connection);
                spawn.connection(Box::pin(async { served.await.unwrap_or_default() }));
            }
        };
        env.spawn.task("server", Box::pin(accept));
        test(Env { net: server.clone(), tls: Some(tls::provider(env.disk.clone())), ..env }, server).await;
    });
}

type Pairs<'p> = &'p [(&'p str, &'p str)];

fn settings(url: &str, options: Pairs<'_>) -> StoreSettings {
    let options = options.iter().map(|(name, value)| ((*name).to_owned(), Secret::new(*value))).collect();
    StoreSettings { url: url.to_owned(), options, allows_instance_credentials: false }
}

fn open(env: &Env, settings: &StoreSettings, variables: Pairs<'_>) -> Result<Arc<dyn Objects>, String> {
    let variables = variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    cloud_store::provider(variables).open(env, settings)
}

fn s3(env: &Env, server: &Server) -> Arc<dyn Objects> {
    let options = [("endpoint", &*server.url()), ("access.key.id", "id"), ("secret_access_key", SECRET)];
    let variables = [("AWS_SESSION_TOKEN", "another"), ("AWS_REGION", "eu-north-1")];
    open(env, &settings("s3://bucket/prefix", &options), &variables).unwrap()
}

#[test]
fn without_permission_nothing_is_asked_for_instance_credentials() {
    with_server(async |env, server| {
        let url = server.url();
        let pod = [("AWS_CONTAINER_CREDENTIALS_FULL_URI", &*url), ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", "token")];
        let cases: [(&str, Pairs<'_>, Pairs<'_>); 7] = [
            ("s3://bucket", &[], &[]),
            ("s3://bucket", &[("skip_signature", "false")], &[]),
            ("s3://bucket", &[], &[("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "/task")]),
            ("s3://bucket", &[], &pod),
            ("gs://bucket", &[], &[]),
            ("az://bucket", &[("account_name", "a"), ("client_id", "c")], &[("IDENTITY_ENDPOINT", &url)]),
            (
                "az://bucket",
                &[("account_name", "a"), ("credential_type", "managed_identity")],
                &[("AZURE_STORAGE_KEY", SECRET)],
            ),
        ];
        for (url, options, variables) in cases {
            let refusal = open(&env, &settings(url, options), variables).err().unwrap();
            assert!(refusal.contains("ottla.tier.instance.credentials=true"), "{refusal}");
        }
        assert!(server.contacts.lock().unwrap().is_empty());

        // With permission, the server stands in for the metadata address.
        let allowed = settings("s3://bucket", &[("metadata_endpoint", &url), ("endpoint", &url)]);
        let store = open(&env, &StoreSettings { allows_instance_credentials: true, ..allowed }, &[]).unwrap();
        server.respond(404, "", "");
        assert!(matches!(store.get("a", None).await, Err(ObjectError::Refused(_))));
        assert!(server.last_request().starts_with("PUT /latest/api/token "));
    });
}

#[test]
fn a_wrong_setting_is_named_and_its_value_is_not() {
    with_server(async |env, _| {
        let (with_user, two_lines) = (format!("https://me:{SECRET}@host"), format!("{SECRET}\nmore"));
        let cases: [(&str, Pairs<'_>, &str); 10] = [
            ("s3://bucket", &[("acess_key_id", SECRET)], "no option acess_key_id"),
            ("s3://bucket", &[("timeout", "5s")], "no option timeout"),
            ("az://bucket", &[("use_emulator", "true")], "no option use_emulator"),
            ("s3://bucket", &[("endpoint", "host:9000")], "endpoint must be a URL"),
            ("s3://bucket", &[("endpoint", &with_user)], "endpoint must be a URL"),
            ("s3://bucket", &[("token", &two_lines)], "line break"),
            ("s3://bucket", &[("secret_access_key", SECRET)], "without access_key_id"),
            ("gs://bucket", &[("service_account_key", &format!("\"{SECRET}\""))], "not valid"),
            (&format!("s3://me:{SECRET}@bucket"), &[], "only a bucket"),
            ("ftp://bucket", &[], "must begin with"),
        ];
        for (url, options, expected) in cases {
            let refusal = open(&env, &settings(url, options), &[]).err().unwrap();
            assert!(refusal.contains(expected) && !refusal.contains(SECRET), "{refusal}");
        }
    });
}

#[test]
fn failures_are_told_apart_by_their_codes_on_one_connection() {
    with_server(async |env, server| {
        let store = s3(&env, &server);
        for (status, headers, code, expected) in [
            (404, "", "NoSuchKey", "Some(NotFound)"),
            (404, "", "NoSuchBucket", "Refused(\"The server"),
            (404, "", "", "Refused"),
            (404, "x-ms-error-code: ContainerNotFound\r\n", "", "bucket does not exist"),
            (503, "", "SlowDown", "Some(Throttled("),
            (503, "", "", "OutcomeUnknown"),
            (500, "", "InternalError", "OutcomeUnknown"),
            (403, "", "SignatureDoesNotMatch", "Check the credentials"),
            (403, "date: Thu, 01 Jan 2015 00:00:00 GMT\r\n", "AuthenticationFailed", "s ahead of the server's"),
            (301, "x-amz-bucket-region: eu-west-1\r\n", "PermanentRedirect", "region to eu-west-1"),
        ] {
            server.respond(status, headers, &format!("<Error><Code>{code}</Code><Message>{SECRET}</Message></Error>"));
            let error = format!("{:?}", store.get("a", None).await.err());
            assert!(error.contains(expected) && !error.contains(SECRET), "{error}");
        }
        assert_eq!(server.contacts.lock().unwrap().iter().filter(|contact| contact.starts_with("connect")).count(), 1);
        server.respond(200, "", "truncated");
        assert!(matches!(store.get("a", None).await, Err(ObjectError::OutcomeUnknown(_))));
    });
}

#[test]
fn an_error_has_the_whole_code_the_request_id_and_the_cause() {
    with_server(async |env, server| {
        let store = s3(&env, &server);
        let [aws, azure, google] = ["x-amz-request-id", "x-ms-request-id", "x-guploader-uploadid"];
        for (id_header, status, code, message, kind, cause) in [
            (aws, 403, "InvalidObjectState", "", "Refused", "is archived"),
            (aws, 400, "KMS.DisabledException", "", "Refused", "key in the KMS"),
            (aws, 403, "AccessDenied", "no policy allows kms:Decrypt", "Refused", "key in the KMS"),
            (aws, 403, "AccessDenied", "", "Refused", "may read, write"),
            (aws, 400, "KMS.ThrottlingException", "", "Throttled", ""),
            (aws, 400, "InvalidRequest", "Content-MD5 is required", "Refused", "Object Lock"),
            (aws, 400, "ExpiredToken", "", "Refused", "has expired"),
            (aws, 409, "OperationAborted", "", "OutcomeUnknown", ""),
            (aws, 507, "XMinioStorageFull", "", "OutcomeUnknown", "is full"),
            (aws, 404, "NoSuchKey", "", "Refused", "does not fit the request"),
            (azure, 409, "BlobArchived", "", "Refused", "is archived"),
            (azure, 409, "BlobImmutableDueToPolicy", "", "Refused", "retention policy"),
            (azure, 412, "LeaseIdMissing", "", "Refused", "lease"),
            (azure, 403, "AuthorizationFailure", "", "Refused", "firewall"),
            (google, 403, "RetentionPolicyNotMet", "", "Refused", "retention policy"),
            (google, 400, "CloudKmsDisabledKey", "", "Refused", "key in the KMS"),
        ] {
            let body = format!("<Error><Code>{code}</Code><Message>{message} {SECRET}</Message></Error>");
            server.respond(status, &format!("{id_header}: A-1_b\r\n"), &body);
            let error = format!("{:?}", store.put("a", Vec::new(), Condition::Always).await.unwrap_err());
            assert!(error.contains(&format!("{status} {code} (request id A-1_b).")), "{error}");
            assert!(error.starts_with(kind) && error.contains(cause) && !error.contains(SECRET), "{error}");
        }
    });
}

#[test]
fn a_write_to_s3_has_its_condition_and_a_checksum_of_all_its_parts() {
    with_server(async |env, server| {
        let store = s3(&env, &server);
        server.respond(409, "", "<Code>ConditionalRequestConflict</Code>");
        let written = store.put("a/b", vec!["x".into(), "y".into()], Condition::IfVersion(Version("\"d\"".into())));
        assert_eq!(written.await, Err(ObjectError::ConditionFailed));
        let request = server.last_request();
        assert!(request.starts_with("PUT /bucket/prefix/a/b ") && request.ends_with("\r\nxy"), "{request}");
        assert_eq!(header(&request, "if-match"), Some("\"d\""));
        assert_eq!(header(&request, "x-amz-content-sha256"), Some("UNSIGNED-PAYLOAD"));
        assert_eq!(header(&request, "x-amz-checksum-sha256"), Some("dppObQADGJx+lsXZt+gQoNEcOhKDJSfslLD4bSd/Uco="));
        assert!(request.contains("/eu-north-1/s3/"), "{request}");
        assert_eq!(header(&request, "x-amz-security-token"), None);

        // MinIO closes the connection of a refused write a moment later, so the next request must not use it.
        server.contacts.lock().unwrap().clear();
        server.respond(206, "content-range: bytes 2-1/2\r\n", "");
        assert!(store.get("a/b", Some(2..9)).await.unwrap().bytes.is_empty());
        assert!(!server.contacts.lock().unwrap().is_empty());
    });
}

#[test]
fn google_gets_a_signed_token_and_conditions_on_generations() {
    with_server(async |env, server| {
        let account = format!(r#"{{"private_key":{RSA_KEY:?},"private_key_id":"k","client_email":"a@example.com"}}"#);
        let options = [("service_account_key", &*account), ("base_url", &server.url())];
        let store = open(&env, &settings("gs://bucket", &options), &[]).unwrap();
        server.respond(200, "x-goog-generation: 17\r\n", "");
        assert_eq!(store.put("a", vec!["x".into()], Condition::IfAbsent).await, Ok(Version("17".into())));
        let request = server.last_request();
        assert_eq!(header(&request, "x-goog-if-generation-match"), Some("0"));
        let token = header(&request, "authorization").unwrap().strip_prefix("Bearer ").unwrap();
        let (message, signature) = token.rsplit_once('.').unwrap();
        let expected = env.tls.as_ref().unwrap().sign("RS256", &Secret::new(RSA_KEY), None, message.as_bytes());
        assert_eq!(URL_SAFE_NO_PAD.decode(signature).unwrap(), expected.unwrap());

        server.respond(200, "x-goog-generation: 17\r\n", "x");
        let object = store.get("a", None).await.unwrap();
        assert_eq!((&*object.bytes, object.modified_ms), (&b"x"[..], 7000));
        server.respond(412, "", "");
        let written = store.put("a", Vec::new(), Condition::IfVersion(object.version)).await;
        assert_eq!(written, Err(ObjectError::ConditionFailed));
        assert_eq!(header(&server.last_request(), "x-goog-if-generation-match"), Some("17"));
        server.respond(404, "", "<Code>NoSuchKey</Code>");
        assert_eq!(store.delete("a").await, Ok(()));

        let options = [("bearer_token", SECRET), ("base_url", &server.url())];
        server.respond(404, "", "<Code>NoSuchBucket</Code>");
        let deleted = open(&env, &settings("gs://bucket", &options), &[]).unwrap().delete("a").await;
        assert!(matches!(deleted, Err(ObjectError::Refused(text)) if text.contains("does not exist")));
    });
}

#[test]
fn a_shallow_listing_has_one_key_for_each_directory() {
    with_server(async |env, server| {
        let directory = "<CommonPrefixes><Prefix>prefix/topics/a/</Prefix></CommonPrefixes>";
        server.respond(200, "", &format!("<ListBucketResult>{directory}</ListBucketResult>"));
        let listing = s3(&env, &server).list_shallow("topics/", None).await.unwrap();
        assert_eq!(Vec::from_iter(listing.objects.iter().map(|object| &*object.key)), ["topics/a/"]);
        assert!(server.last_request().contains("delimiter=%2F"));
    });
}
