//! Tests `ottla schema copy` from a stand-in for another registry into the registry of simulated brokers.
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, Mutex};

use client::registry::RegistryClient;
use client::{Address, ConnectionOptions, Session};
use env::ListenOptions;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::cluster::{Cluster, User, with_brokers};

const COPY: &str = "schema copy --from-config /source.properties";
/// These texts are not as Ottla prints them, so a second run cannot compare them byte for byte.
const LETTER: &str = r#"{ "name": "Letter", "type": "record", "fields": [ {"type": "string", "name": "to"} ] }"#;
const BAG: &str = r#"{ "name": "Bag", "type": "record", "fields": [ {"type": "Letter", "name": "letter"} ] }"#;
const STAMP: &str = r#"syntax="proto3"; message Stamp { int32 cents=1; }"#;

/// A registry with only the oldest routes. It does not say in a version whether that is deleted.
#[derive(Default)]
struct Source {
    /// Each version, and whether it is deleted.
    versions: BTreeMap<(String, i32), (Value, bool)>,
    /// The responses to other paths.
    settings: BTreeMap<&'static str, Value>,
    requests: usize,
}

impl Source {
    fn add(&mut self, subject: &str, version: i32, id: i32, schema: &str, mut more: Value) {
        for (name, value) in [("subject", json!(subject)), ("version", json!(version)), ("id", json!(id))] {
            more[name] = value;
        }
        more["schema"] = json!(schema);
        self.versions.insert((subject.to_owned(), version), (more, false));
    }

    fn delete(&mut self, subject: &str, version: i32) {
        self.versions.get_mut(&(subject.to_owned(), version)).unwrap().1 = true;
    }

    fn respond(&mut self, head: &str) -> (u16, Value) {
        self.requests += 1;
        if !head.contains("authorization: Bearer sesame") {
            return (401, json!({ "error_code": 401, "message": "Unauthorized" }));
        }
        if self.requests.is_multiple_of(20) {
            return (429, json!({ "error_code": 42901, "message": "Too many requests" }));
        }

        let target = head.strip_prefix("GET ").expect("the source is only read").split(' ').next().unwrap();
        let target = target.replace("%3A", ":");
        let path = target.split('?').next().unwrap();
        let listed = self.versions.iter().filter(|(_, (_, is_deleted))| !is_deleted || target.contains("deleted=true"));
        let found = match path.split('/').skip(1).collect::<Vec<_>>()[..] {
            ["subjects"] => Some(listed.map(|((subject, _), _)| json!(subject)).collect()),
            ["subjects", name, "versions"] => {
                let numbers: Vec<_> =
                    listed.filter(|((subject, _), _)| subject == name).map(|(key, _)| key.1).collect();
                (!numbers.is_empty()).then(|| json!(numbers))
            }
            ["subjects", name, "versions", number] => {
                let key = (name.to_owned(), number.parse().unwrap());
                listed.filter(|(other, _)| **other == key).map(|(_, (json, _))| json.clone()).next()
            }
            _ => self.settings.get(path).cloned(),
        };
        found.map_or((404, json!({ "error_code": 40401, "message": "Not found" })), |json| (200, json))
    }
}

struct Registries {
    cluster: Cluster,
    source: Arc<Mutex<Source>>,
    target: RegistryClient,
}

impl Registries {
    fn change_source(&self, change: impl FnOnce(&mut Source)) {
        change(&mut self.source.lock().unwrap());
    }

    /// Returns the changes that a copy prints, each as its cells with spaces between them.
    async fn copy(&self, options: &str) -> Vec<String> {
        let changes = self.cluster.json(&format!("{COPY}{options}")).await;
        let line = |change: &Value| {
            let cells = ["action", "subject", "version", "id", "setting"].map(|key| &change[key]);
            let cells = cells.iter().filter(|cell| !cell.is_null()).map(|cell| cell.to_string().replace('"', ""));
            cells.collect::<Vec<_>>().join(" ")
        };
        changes.as_array().unwrap().iter().map(line).collect()
    }

    async fn get(&self, target: &str) -> Value {
        let response = self.target.call("GET", target.to_owned(), None).await;
        response.unwrap_or_else(|error| json!(error.code))
    }

    async fn put(&self, target: &str, body: Value) {
        self.target.call("PUT", target.to_owned(), Some(body)).await.unwrap();
    }

    /// Returns all records of the target's topic, which shows any write.
    async fn records(&self) -> String {
        self.cluster.expect("consume _schemas --exit", 0, "").await.out
    }
}

fn with_registries(test: impl AsyncFnOnce(Registries) + Send + 'static) {
    with_brokers(3, &[], async |cluster| {
        cluster.overrides.borrow_mut().push("ottla.registry.listener=0.0.0.0:8081".to_owned());
        for id in 1..=3 {
            cluster.kill(id).await;
            cluster.start([id]).await;
        }

        let host = cluster.world.host("source");
        let address = SocketAddr::new(host.ip(), 8081);
        let source = Arc::<Mutex<Source>>::default();
        let mut listener = host.env().net.listen(address, ListenOptions::with_backlog(16)).unwrap();
        let served = source.clone();
        let serve = async move {
            while let Ok(mut connection) = listener.accept().await {
                let mut head = String::new();
                while !head.ends_with("\r\n\r\n") {
                    head.push(connection.receiver.read_u8().await.unwrap().into());
                }
                let (status, body) = served.lock().unwrap().respond(&head);
                let response =
                    format!("HTTP/1.1 {status} X\r\nContent-Length: {}\r\n\r\n{body}", body.to_string().len());
                connection.sender.write_all(response.as_bytes()).await.unwrap();
            }
        };
        host.env().spawn.task("source", Box::pin(serve));

        let properties = format!("schema.registry.url=http://{address}\nbearer.auth.token=sesame\n");
        env::disk::replace_file(&*cluster.env.disk, Path::new("/source.properties"), properties.as_bytes()).unwrap();
        let bootstrap = vec![Address::new(cluster.hosts[&1].ip().to_string(), 9092)];
        let session = Session::new(cluster.env.clone(), bootstrap, ConnectionOptions::default());
        test(Registries { cluster, source, target: RegistryClient::of_brokers(&session) }).await;
    });
}

fn referring_to(subject: &str, version: i32) -> Value {
    json!({ "references": [{ "name": "Letter", "subject": subject, "version": version }] })
}

#[test]
fn everything_is_copied_with_its_id_and_a_second_run_copies_what_is_new() {
    with_registries(async |registries| {
        registries.change_source(|source| {
            source.add("bags", 1, 30, BAG, referring_to("letters", 3));
            source.add("letters", 3, 21, LETTER, json!({}));
            source.add("old-bags", 1, 31, BAG, referring_to("old-letters", 1));
            source.add("old-letters", 1, 21, LETTER, json!({}));
            let metadata = json!({ "properties": { "owner": "post" } });
            source.add("stamps", 1, 7, STAMP, json!({ "schemaType": "PROTOBUF", "metadata": metadata }));
            source.add(":.test:bags", 1, 7, BAG, referring_to("letters", -1));
            source.add(":.test:letters", 2, 8, LETTER, json!({}));
            source.delete("old-bags", 1);
            source.delete("old-letters", 1);
            source.settings.extend([
                ("/config", json!({ "compatibilityLevel": "FULL", "validateRules": false })),
                ("/config/:.test:", json!({ "compatibilityLevel": "FORWARD" })),
                ("/config/mail", json!({ "alias": "letters" })),
                ("/config/stamps", json!({ "compatibilityLevel": "NONE", "normalize": true })),
                ("/mode", json!({ "mode": "READONLY" })),
                ("/mode/stamps", json!({ "mode": "READONLY_OVERRIDE" })),
                ("/schemas", json!([{ "aliases": ["mail"] }])),
            ]);
        });
        let expected = [
            "import :.test:letters 2 8",
            "import :.test:bags 1 7",
            "import letters 3 21",
            "import bags 1 30",
            "import old-letters 1 21",
            "soft-delete old-letters 1 21",
            "import old-bags 1 31",
            "soft-delete old-bags 1 31",
            "import stamps 1 7",
            "set-config compatibilityLevel=FULL",
            "set-config :.test: compatibilityLevel=FORWARD",
            "set-config mail alias=letters",
            "set-config stamps compatibilityLevel=NONE, normalize=true",
            "set-mode stamps READONLY",
        ];
        assert_eq!(registries.copy(" --dry-run").await, expected);
        assert_eq!(registries.get("/subjects?deleted=true").await, json!([]));
        assert_eq!(registries.copy("").await, expected);

        assert_eq!(registries.get("/subjects/mail/versions/3").await["id"], 21);
        assert_eq!(registries.get("/subjects/:.test:bags/versions/1").await["references"][0]["version"], 2);
        assert_eq!(registries.get("/schemas/ids/7").await["metadata"]["properties"]["owner"], "post");
        assert_eq!(registries.get("/subjects?deletedOnly=true").await, json!(["old-bags", "old-letters"]));
        assert_eq!(registries.get("/config").await["compatibilityLevel"], "FULL");
        for (path, mode) in [("/mode", "READWRITE"), ("/mode/stamps", "READONLY")] {
            assert_eq!(registries.get(path).await["mode"], mode);
        }
        assert_eq!(registries.get("/mode/letters").await, 40409);

        let records = registries.records().await;
        let again = registries.cluster.expect(COPY, 0, "copied 0 versions, and made 0 other changes").await;
        assert_eq!(again.err.matches("warning").count(), 1, "{}", again.err);
        again.expect(0, "global mode READONLY is not copied");
        assert_eq!(registries.records().await, records);

        // A target that is read-only between two copies stays so.
        registries.put("/mode", json!({ "mode": "READONLY" })).await;
        registries.change_source(|source| {
            source.add("stamps", 2, 40, "\"int\"", json!({}));
            source.delete("letters", 3);
            source.delete("bags", 1);
            source.settings.insert("/config", json!({ "compatibilityLevel": "NONE" }));
        });
        assert_eq!(
            registries.copy("").await,
            ["soft-delete bags 1 30", "soft-delete letters 3 21", "import stamps 2 40"]
        );
        registries.cluster.expect(COPY, 0, "stays \"FULL\" without --overwrite-settings").await;
        assert_eq!(registries.copy(" --overwrite-settings").await, ["set-config compatibilityLevel=NONE"]);
        for path in ["/mode", "/mode/stamps"] {
            assert_eq!(registries.get(path).await["mode"], "READONLY");
        }
        assert_eq!(registries.get("/mode/bags").await, 40409);
    });
}

#[test]
fn a_conflict_is_named_and_nothing_is_written() {
    with_registries(async |registries| {
        for (subject, schema) in [("own", "\"int\""), ("shared", "\"long\""), ("third", "\"float\"")] {
            let body = Some(json!({ "schema": schema }));
            registries.target.call("POST", format!("/subjects/{subject}/versions"), body).await.unwrap();
        }
        registries.put("/config/mail", json!({ "alias": "own" })).await;
        registries.change_source(|source| {
            source.add("a-harmless", 1, 50, "\"string\"", json!({}));
            source.add("bags", 1, 51, BAG, referring_to("hidden", 4));
            source.add("letters", 1, 1, LETTER, json!({}));
            source.add("mail", 1, 52, LETTER, json!({}));
            source.add("shared", 1, 9, "\"long\"", json!({}));
            source.add("third", 1, 3, "\"double\"", json!({}));
        });

        let records = registries.records().await;
        for line in [COPY.to_owned(), format!("{COPY} --dry-run")] {
            let mut refused = registries.cluster.expect(&line, 1, "nothing was copied, because of 5 conflicts").await;
            for text in [
                "subject letters has the id 1 in the source, but in the target that id has another schema",
                "`ottla schema delete own:1 --permanent`",
                "subject mail has the id 52 in the source, but that subject is an alias in the target",
                "subject shared has the id 9 in the source, but the id 2 in the target",
                "subject third has the id 3 in the source, but in the target that id has another schema",
                "refers to version 4 of the subject hidden",
            ] {
                refused = refused.expect(1, text);
            }
        }
        assert_eq!(registries.records().await, records);
    });
}

#[test]
fn the_mode_is_restored_after_a_failure_and_the_next_run_continues() {
    with_registries(async |registries| {
        registries.put("/mode/letters", json!({ "mode": "READONLY" })).await;
        registries.change_source(|source| {
            source.add("letters", 1, 5, LETTER, json!({}));
            source.add("letters", 2, 6, "{ broken", json!({}));
        });
        let failure = "version 2 of the subject letters, with the id 6, cannot be imported";
        let failed = registries.cluster.expect(&format!("{COPY} -o json"), 1, failure).await;
        assert_eq!(failed.json().as_array().unwrap().len(), 1);
        assert_eq!(registries.get("/mode/letters").await["mode"], "READONLY");

        registries.change_source(|source| source.add("letters", 2, 6, "\"int\"", json!({})));
        assert_eq!(registries.copy("").await, ["import letters 2 6"]);

        registries.put("/mode/letters?force=true", json!({ "mode": "IMPORT" })).await;
        registries.cluster.expect(COPY, 0, "if an earlier copy was killed, send DELETE /mode/letters").await;
    });
}

#[test]
fn the_mode_is_restored_after_ctrl_c() {
    with_registries(async |registries| {
        registries.change_source(|source| (1..=200).for_each(|it| source.add("letters", it, 1, LETTER, json!({}))));
        let user = User::default();
        let interrupt = async {
            while registries.get("/mode/letters").await["mode"] != "IMPORT" {}
            user.press_ctrl_c();
        };
        let (interrupted, ()) = tokio::join!(registries.cluster.run_as(&user, COPY), interrupt);

        interrupted.expect(130, "interrupted");
        assert_eq!(registries.get("/mode/letters").await, 40409);
        assert!((1..200).contains(&registries.copy(" --dry-run").await.len()));
    });
}

#[test]
fn the_source_gets_only_the_credentials_of_its_own_file() {
    with_registries(async |Registries { cluster, .. }| {
        let properties = env::disk::read_file(&*cluster.env.disk, Path::new("/source.properties"), 1000).unwrap();
        let url = str::from_utf8(&properties).unwrap().lines().next().unwrap().split_once('=').unwrap().1;
        let line = format!("schema copy --from {url} --command-config /source.properties");
        cluster.expect(&line, 4, "the source cannot be read").await.expect(4, "in the file of --from-config");
        cluster.expect("schema copy --from-config /missing", 2, "/missing").await;
    });
}
