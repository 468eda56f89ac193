//! Tests of the REST catalog's client, against a simulated catalog that keeps its tables in the embedded one.
use std::collections::VecDeque;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use env::sim::{Settings, simulate};
use env::sync::Mutex;
use env::{Connection, ListenOptions};
use iceberg_format::{Commit, Manifest, ManifestEntry, Mode, Snapshot, TableSchema};
use oauth::{RefreshSettings, TokenSettings, TokenSource};
use record::TopicId;
use serde_json::{Value, json};
use tier::simulated_store::SimulatedStore;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::fixture::{Cluster, HOUR_S, METADATA, NAME, URL, append, run_due_upkeep, stop_reason, work};
use crate::catalog::{Catalog, CatalogError, EmbeddedCatalog, RestCatalog, RestSettings};
use crate::table::snapshot::Draft;
use crate::{Table, TableError, UpkeepStep};

#[derive(Default)]
struct Server {
    token: String,
    has_namespace: bool,
    /// For each of the next commits, whether it takes effect, and its status. The status 0 closes the connection.
    commits: VecDeque<(bool, u16)>,
    /// Fields that replace those of the table's metadata.
    overrides: serde_json::Map<String, Value>,
    /// For each of the next requests, the updates that another writer commits just before it.
    rival: VecDeque<Vec<Value>>,
}

async fn respond(catalog: &EmbeddedCatalog, server: &Mutex<Server>, head: &str, body: &Value) -> (u16, Value) {
    if !head.contains(&format!("authorization: Bearer {}\r\n", server.lock().token)) {
        return (401, json!({"error": {"message": "Not authorized"}}));
    }
    let updates = server.lock().rival.pop_front().unwrap_or_default();
    if !updates.is_empty() {
        let table = catalog.load(NAME).await.unwrap().unwrap();
        catalog.commit(NAME, &table, &Commit { requirements: Vec::new(), updates }).await.unwrap();
    }
    match (head.split(" HTTP").next().unwrap(), catalog.load(NAME).await.unwrap()) {
        ("GET /api/v1/config?warehouse=our%20lake", _) => (200, json!({"defaults": {}, "overrides": {"prefix": "p"}})),
        ("POST /api/v1/p/namespaces", _) => {
            server.lock().has_namespace = body["namespace"] == json!(["kafka"]);
            (200, json!({}))
        }
        ("POST /api/v1/p/namespaces/kafka/tables", None) if body["location"].is_string() => (400, json!({})),
        ("POST /api/v1/p/namespaces/kafka/tables", None) if server.lock().has_namespace => {
            let schema = TableSchema::from_json(&body["schema"], 0, None).unwrap();
            catalog.create(NAME, &schema, &body["properties"]).await.unwrap();
            (200, json!({}))
        }
        ("GET /api/v1/p/namespaces/kafka/tables/flights", Some(table)) => {
            let mut metadata = table.metadata.json().as_object().unwrap().clone();
            metadata.extend(server.lock().overrides.clone());
            (200, json!({"metadata": metadata, "metadata-location": table.metadata_location}))
        }
        ("POST /api/v1/p/namespaces/kafka/tables/flights", Some(table)) => {
            let (takes_effect, status) = server.lock().commits.pop_front().unwrap_or((true, 200));
            if takes_effect {
                let [requirements, updates] =
                    ["requirements", "updates"].map(|it| body[it].as_array().unwrap().clone());
                if let Err(error) = catalog.commit(NAME, &table, &Commit { requirements, updates }).await {
                    assert_eq!(error, CatalogError::Conflict);
                    return (409, json!({}));
                }
            }
            (status, json!({}))
        }
        _ => (404, json!({})),
    }
}

async fn serve(catalog: &EmbeddedCatalog, server: &Mutex<Server>, mut connection: Connection) {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        head.push(connection.receiver.read_u8().await.unwrap().into());
    }
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    let mut body = vec![0; length.unwrap_or(0)];
    connection.receiver.read_exact(&mut body).await.unwrap();
    let (status, body) = respond(catalog, server, &head, &serde_json::from_slice(&body).unwrap_or_default()).await;
    if status > 0 {
        let response = format!("HTTP/1.1 {status} -\r\ncontent-length: {}\r\n\r\n{body}", body.to_string().len());
        connection.sender.write_all(response.as_bytes()).await.unwrap();
    }
}

fn renew_token(cluster: &Cluster, server: &Mutex<Server>, token: &str) {
    env::disk::replace_file(&*cluster.env.disk, Path::new("/token"), token.as_bytes()).unwrap();
    server.lock().token = token.to_owned();
}

fn with_catalog<F: Future<Output = ()> + Send + 'static>(
    test: impl FnOnce(Cluster, Arc<Mutex<Server>>, Table) -> F + Send + 'static,
) {
    simulate(Settings::seed(1), |world| async move {
        let (node, host) = (world.host("node"), world.host("catalog"));
        let (cluster, server) =
            (Cluster { env: node.env(), store: SimulatedStore::new(1) }, Arc::<Mutex<Server>>::default());
        let address = SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), 80);
        let mut listener = host.env().net.listen(address, ListenOptions::with_backlog(9)).unwrap();
        let (catalog, shared) = (EmbeddedCatalog::new(cluster.warehouse()), server.clone());
        let accept = async move {
            while let Ok(connection) = listener.accept().await {
                serve(&catalog, &shared, connection).await;
            }
        };
        host.env().spawn.task("catalog", Box::pin(accept));
        let refresh = RefreshSettings { factor: 0.8, jitter: 0.05, min_period_s: 60, buffer_s: 60 };
        let token = Some(TokenSettings { source: TokenSource::File("/token".into()), refresh, extensions: Vec::new() });
        let (url, warehouse) = (format!("http://{}/api", host.ip()), Some("our lake".to_owned()));
        let settings =
            RestSettings { url, warehouse, token, tls: env::tls::TlsSettings::default(), allows_upkeep: true };
        let catalog = Arc::new(RestCatalog::new(cluster.warehouse(), settings));
        let table = Table::new(cluster.warehouse(), catalog, NAME, "flights", TopicId([1; 16]));
        renew_token(&cluster, &server, "first");
        // The check for orphans expects a hint, which an external catalog does not write.
        table.warehouse.put(&format!("{METADATA}version-hint.text"), vec![Bytes::new()]).await.unwrap();
        test(cluster, server, table).await;
    });
}

#[test]
fn an_external_catalog_gets_each_record_once_whatever_it_responds() {
    with_catalog(|cluster, server, mut table| async move {
        append(&mut table).await;
        renew_token(&cluster, &server, "second");
        for commit in [(true, 0), (true, 503), (true, 409), (false, 0), (false, 503), (false, 409), (false, 200)] {
            server.lock().commits.push_back(commit);
            append(&mut table).await;
        }
        assert_eq!((cluster.check_rows(), cluster.metadata().snapshots().len()), (16, 8));
        server.lock().commits.extend([(false, 200); 8]);
        assert!(table.open(Mode::Schema).await.unwrap_err().to_string().contains("does not keep them"));
        table.open(Mode::Schema).await.unwrap();
        cluster.sleep(30 * 3600).await;
        run_due_upkeep(&mut table).await.unwrap();
        assert_eq!((cluster.check_rows(), cluster.metadata().snapshots().len()), (16, 1));

        for (field, value, reason) in [
            ("format-version", json!(3), "has format version 3"),
            ("location", json!("s3://elsewhere/flights"), "is not below ottla.table.url"),
            ("partition-specs", json!([]), "no partition spec without fields"),
        ] {
            server.lock().overrides = [(field.to_owned(), value)].into_iter().collect();
            assert!(stop_reason(&mut table).await.contains(reason), "{reason}");
        }
        cluster.store.lose("ottla-catalog/kafka/flights/pointer");
        assert!(stop_reason(&mut table).await.contains("was dropped"));
        server.lock().token = "revoked".to_owned();
        let Err(TableError::Retry(reason)) = table.open(Mode::Raw).await else { panic!("the token is not valid") };
        assert!(reason.contains("Not authorized. Check ottla.table.catalog.oauth"), "{reason}");
    });
}

/// Commits a snapshot with only these manifests.
async fn overwrite(table: &mut Table, manifests: Vec<Manifest>) {
    let ((base, _), mut draft) = (table.load().await.unwrap(), Draft::new(&table.warehouse, "overwrite"));
    let commit = table.prepare(&base, &mut draft, manifests, None).await.unwrap();
    table.catalog.commit(NAME, &base, &commit).await.unwrap();
}

fn current_manifests(cluster: &Cluster) -> Vec<Manifest> {
    cluster.manifests(cluster.metadata().current_snapshot().unwrap())
}

#[test]
fn upkeep_leaves_the_files_of_other_writers_and_of_the_catalog_alone() {
    with_catalog(|cluster, server, mut table| async move {
        // The mock's metadata files have names like ours, and it lists none of them.
        server.lock().overrides.insert("metadata-log".to_owned(), json!([]));
        let state = append(&mut table).await;
        let keys = ["data/0-spark.parquet", "metadata/1-spark.stats", "metadata/spark-m0.avro"];
        let keys = keys.map(|key| format!("kafka/flights/{key}"));
        // Nothing reaches the file that this uploads, so the sweep must delete it.
        let failed = work(&mut table, &state, 9, 1).await.unwrap().files.remove(0);
        let mark = state.positions.snapshot.unwrap();
        let entries = [ManifestEntry::added(mark.id, &format!("{URL}/{}", keys[0]), &failed.file)];
        let manifest = Bytes::from(Manifest::write(&cluster.metadata(), 0, &entries));
        let foreign = Manifest::new(&format!("{URL}/{}", keys[2]), manifest.len() as u64, 0, &entries, mark);
        for (key, file) in keys.iter().zip([cluster.file(&failed.url), Bytes::new(), manifest]) {
            table.warehouse.put(key, vec![file]).await.unwrap();
        }
        overwrite(&mut table, [current_manifests(&cluster), vec![foreign.clone()]].concat()).await;
        for _ in 0..31 {
            append(&mut table).await;
        }
        run_due_upkeep(&mut table).await.unwrap();
        let [merged, carried] = &current_manifests(&cluster)[..] else { panic!("the files are not merged") };
        assert_eq!((merged.live_files(), &carried.path), (1, &foreign.path));

        overwrite(&mut table, vec![merged.clone()]).await;
        table.load().await.unwrap();
        cluster.sleep(100 * HOUR_S).await;
        run_due_upkeep(&mut table).await.unwrap();
        assert_eq!((cluster.check_rows(), cluster.metadata().snapshots().len()), (64, 1));
        assert_eq!(cluster.orphans(), keys);
    });
}

/// Leaves a table whose two snapshots with rows are due to expire, and returns the first.
async fn emptied(cluster: &Cluster, table: &mut Table) -> Snapshot {
    append(table).await;
    let first = cluster.metadata().current_snapshot().unwrap().clone();
    append(table).await;
    overwrite(table, Vec::new()).await;
    cluster.sleep(30 * HOUR_S).await;
    first
}

fn set_ref(kind: &str, id: i64) -> Value {
    json!({"action": "set-snapshot-ref", "ref-name": "audit", "type": kind, "snapshot-id": id})
}

fn data_file_count(cluster: &Cluster) -> usize {
    cluster.store.keys().iter().filter(|key| key.ends_with(".parquet")).count()
}

#[test]
fn a_tag_or_branch_that_moves_during_an_expiry_keeps_its_snapshot() {
    for kind in ["tag", "branch"] {
        with_catalog(move |cluster, server, mut table| async move {
            let first = emptied(&cluster, &mut table).await;
            cluster.update(vec![set_ref(kind, cluster.metadata().current_snapshot().unwrap().id)]).await;
            server.lock().rival.extend([Vec::new(), vec![set_ref(kind, first.id)]]);
            table.upkeep(UpkeepStep::Expire).await.unwrap();
            assert_eq!(cluster.metadata().history("audit"), [&first]);
            assert_eq!((cluster.orphans(), data_file_count(&cluster)), (Vec::new(), 1));
        });
    }
}

#[test]
fn a_commit_on_an_expiring_snapshot_keeps_its_files_whenever_it_lands() {
    // An expiry loads the table, commits, and loads it twice more.
    for requests_before in 0..4 {
        with_catalog(move |cluster, server, mut table| async move {
            let (first, list) = (emptied(&cluster, &mut table).await, format!("{METADATA}snap-7.avro"));
            table.warehouse.put(&list, vec![cluster.file(&first.manifest_list)]).await.unwrap();
            let snapshot = json!({
                "snapshot-id": 7, "parent-snapshot-id": first.id, "sequence-number": 4,
                "timestamp-ms": cluster.env.clock.wall_ms(), "manifest-list": format!("{URL}/{list}"),
            });
            let updates = vec![json!({"action": "add-snapshot", "snapshot": snapshot}), set_ref("branch", 7)];
            server.lock().rival.extend(vec![Vec::new(); requests_before].into_iter().chain([updates]));
            table.upkeep(UpkeepStep::Expire).await.unwrap();
            assert_eq!((cluster.metadata().history("audit").len(), cluster.metadata().snapshots().len()), (1, 2));
            assert_eq!((cluster.orphans(), data_file_count(&cluster)), (Vec::new(), 1));
        });
    }
}

#[test]
fn no_file_is_deleted_once_the_table_forbids_it() {
    with_catalog(|cluster, server, mut table| async move {
        emptied(&cluster, &mut table).await;
        let forbid = json!({"action": "set-properties", "updates": {"gc.enabled": "false"}});
        server.lock().rival.extend([Vec::new(), Vec::new(), Vec::new(), vec![forbid]]);
        table.upkeep(UpkeepStep::Expire).await.unwrap();
        assert_eq!((cluster.metadata().snapshots().len(), data_file_count(&cluster)), (1, 2));
    });
}
