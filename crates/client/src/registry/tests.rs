//! Tests the client and the cache against a fake transport.
use std::time::Duration;

use env::sim::{Settings, simulate};
use env::sync::Mutex;
use env::{BoxFuture, Env};
use schemas::{EncodeOptions, Format, JsonStyle, Part, Validation};

use super::schema_cache::FAILURES_MAX;
use super::*;

type Script = fn(&str) -> Option<Result<(u16, Value), Error>>;

/// Answers each request by its target, or never if the script has no answer.
struct FakeTransport {
    script: Script,
    targets: Mutex<Vec<String>>,
}

impl Transport for FakeTransport {
    fn call(&self, request: CallRegistry) -> BoxFuture<Result<RegistryResponse, Error>> {
        let answer = (self.script)(&request.target);
        self.targets.lock().push(request.target);
        let response = |(status, body): (u16, Value)| RegistryResponse { status, body: body.to_string() };
        match answer {
            Some(answer) => Box::pin(std::future::ready(answer.map(response))),
            None => Box::pin(std::future::pending()),
        }
    }
}

struct Fixture {
    env: Env,
    schemas: Schemas,
    transport: Arc<FakeTransport>,
}

impl Fixture {
    async fn decode(&self, part: Part, id: i32, payload: &[u8]) -> Decoded {
        let data = [&SchemaId::prefix(id)[..], payload].concat();
        self.schemas.decode(RecordPart { topic: "t", part, data: &data, header: None }, JsonStyle::Plain).await
    }

    fn requests(&self) -> usize {
        self.transport.targets.lock().len()
    }

    async fn wait_a_minute(&self) {
        self.env.clock.sleep_until(self.env.clock.now() + Duration::from_secs(60)).await;
    }
}

fn with_registry(script: Script, test: fn(Fixture) -> BoxFuture<()>) {
    simulate(Settings::seed(1), move |world| {
        let (env, transport) = (world.env(), Arc::new(FakeTransport { script, targets: Mutex::new(Vec::new()) }));
        test(Fixture { schemas: Schemas::new(RegistryClient::new(transport.clone()), env.clone()), env, transport })
    });
}

fn refusal(code: u16) -> (u16, Value) {
    (code / 100, json!({ "error_code": code, "message": "Refused." }))
}

/// Schema 1 is in a context, and refers to `Cents`. Schema 2 refers to a version that refers to itself.
fn small_registry(target: &str) -> Option<Result<(u16, Value), Error>> {
    let to = |subject: &str| json!([{ "name": "Cents", "subject": subject, "version": 1 }]);
    let order = r#"{"type":"record","name":"Order","fields":[{"name":"price","type":"Cents"}]}"#;
    let cents = r#"{"type":"record","name":"Cents","fields":[{"name":"n","type":"long"}]}"#;
    Some(Ok(match target.split('?').next()? {
        "/schemas/ids/1" => (200, json!({ "subject": ":.eu:t-value", "schema": order, "references": to("a/b") })),
        "/subjects/%3A.eu%3Aa%2Fb/versions/1" => (200, json!({ "schema": cents })),
        "/schemas/ids/2" | "/subjects/loop/versions/1" => (200, json!({ "schema": order, "references": to("loop") })),
        _ => refusal(40403),
    }))
}

fn reason(decoded: Decoded) -> String {
    let Decoded::Undecodable { reason, .. } = decoded else { panic!("{decoded:?}") };
    reason
}

#[test]
fn a_schema_and_its_references_are_fetched_once_and_numbers_stay_exact() {
    with_registry(small_registry, |it| {
        Box::pin(async move {
            let json = r#"{"price":{"n":9007199254740993}}"#.to_owned();
            let encoder = it.schemas.encoder_of_id(1, "t-value").await.unwrap();
            let bytes = encoder.encode(&json, &EncodeOptions::default()).unwrap();
            let expected = Decoded::Json { id: SchemaId::Number(1), format: Format::Avro, json };
            assert_eq!(it.decode(Part::Value, 1, &bytes[5..]).await, expected);
            assert!(!reason(it.decode(Part::Value, 1, &bytes[5..7]).await).is_empty());
            assert_eq!(it.requests(), 2);
        })
    });
}

#[test]
fn a_cycle_of_references_is_refused() {
    with_registry(small_registry, |it| {
        Box::pin(async move {
            let (registry, none) = (it.schemas.registry(), BTreeMap::new());
            let entry = registry.schema(SchemaId::Number(2), None).await.unwrap();
            let error = registry.parse("", &entry.definition, &none, Validation::Lenient).await.err().unwrap();
            assert_eq!(error.to_string(), "version 1 of loop refers to itself");
        })
    });
}

#[test]
fn keys_that_are_numbers_cause_few_look_ups_and_leave_values_alone() {
    with_registry(small_registry, |it| {
        Box::pin(async move {
            for id in [0].into_iter().chain(1000..2000) {
                assert_eq!(it.decode(Part::Key, id, &[1, 2, 3]).await, Decoded::NoSchema);
            }
            assert_eq!(it.requests(), FAILURES_MAX);
            assert!(matches!(it.decode(Part::Value, 1, &[2]).await, Decoded::Json { .. }));
        })
    });
}

#[test]
fn an_unknown_id_is_looked_up_again_only_later() {
    with_registry(small_registry, |it| {
        Box::pin(async move {
            for requests in [1, 2] {
                for _ in 0..3 {
                    assert!(reason(it.decode(Part::Value, 9, &[]).await).contains("no schema with the id 9"));
                }
                assert_eq!(it.requests(), requests);
                it.wait_a_minute().await;
            }
        })
    });
}

#[test]
fn a_registry_that_hangs_delays_only_one_record() {
    with_registry(
        |_| None,
        |it| {
            Box::pin(async move {
                let start = it.env.clock.now();
                for id in 1..100 {
                    assert!(reason(it.decode(Part::Value, id, &[]).await).contains("does not respond"));
                }
                assert!(it.env.clock.now().since(start) < Duration::from_secs(6));
                it.wait_a_minute().await;
                it.decode(Part::Value, 1, &[]).await;
                assert_eq!(it.requests(), 2);
            })
        },
    );
}

#[test]
fn brokers_without_a_registry_are_asked_once_and_give_no_error() {
    let script: Script = |_| Some(Err(Error::from_code("broker 1", ErrorCode::UnsupportedVersion.code(), None)));
    with_registry(script, |it| {
        Box::pin(async move {
            for id in 1..10 {
                assert_eq!(it.decode(Part::Value, id, &[]).await, Decoded::NoSchema);
            }
            assert_eq!(it.requests(), 1);
        })
    });
}

#[test]
fn an_older_registry_is_understood_and_errors_keep_their_code() {
    let script: Script = |target| {
        Some(Ok(match target.split('?').next()? {
            "/subjects/s/versions" => (200, json!({ "id": 7 })),
            "/subjects/s" => (200, json!({ "subject": "s", "id": 7, "version": 3, "schema": "\"int\"" })),
            "/compatibility/subjects/s/versions/latest" => (200, json!({ "is_compatible": false, "messages": ["m"] })),
            "/subjects/locked/versions" => refusal(42205),
            _ => (404, json!("a page of a proxy")),
        }))
    };
    with_registry(script, |it| {
        Box::pin(async move {
            let registry = it.schemas.registry();
            let schema = Definition { format: Format::Avro, text: "\"int\"".to_owned(), references: Vec::new() };
            let entry = registry.register("s", &schema, false).await.unwrap();
            assert_eq!((entry.id, entry.version), (7, 3));
            assert_eq!(registry.check("s", &schema, None, false).await.unwrap().messages, ["m"]);
            let error = registry.register("locked", &schema, false).await.unwrap_err();
            assert_eq!((error.code, &*error.cause.message), (Some(42205), "Refused."));
            // A wrong URL must not pass for a new subject, with which everything is compatible.
            assert_eq!(registry.check("other", &schema, None, false).await.unwrap_err().code, Some(404));
        })
    });
}

#[test]
fn a_small_cache_counts_the_parsed_size_and_keeps_two_schemas() {
    let dense: Script = |_| {
        let schema = format!(r#"{{"type":"int","x":[{}0]}}"#, "0,".repeat(40_000));
        Some(Ok((200, json!({ "schema": schema }))))
    };
    with_registry(dense, |it| {
        Box::pin(async move {
            let it = Fixture { schemas: it.schemas.with_small_cache(), ..it };
            for (id, requests) in [(1, 1), (2, 2), (1, 2), (3, 3), (1, 4)] {
                assert!(matches!(it.decode(Part::Value, id, &[2]).await, Decoded::Json { .. }));
                assert_eq!(it.requests(), requests);
            }
        })
    });
}
