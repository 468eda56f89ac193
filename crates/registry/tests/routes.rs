//! Each route with its responses and error codes.
use registry::{BODY_BYTES_MAX, Caller, Counts, ErrorCode, Position};
use schemas::{Guid, SchemaId, TEXT_BYTES_MAX};

use crate::host::{Host, request};

#[test]
fn a_schema_is_served_by_version_id_and_guid() {
    Host::new().run(
        r#"
        POST /subjects/a%2Fb/versions @INT => 200 {"id":1,"version":1,"schemaType":"AVRO","schema":$INT,"references":null}
        POST /subjects/a%2Fb/versions?unknown=1 {"schema":$LONG,"id":-1,"version":0,"references":null,"x":1} => 200 {"id":2}
        POST /subjects/c/versions @INT => 200 {"id":1,"version":1}
        GET /subjects/ => 200 ["a/b","c"]
        GET /subjects?subjectPrefix=a => 200 ["a/b"]
        GET /subjects?offset=1&limit=-1 => 200 ["c"]
        GET /subjects/a%2Fb/versions => 200 [1,2]
        GET /subjects/a%2Fb/versions?limit=1 => 200 [1]
        GET /subjects/a%2Fb/versions/1 => 200 {"subject":"a/b","version":1,"id":1,"schema":$INT,"ts":1000,"deleted":false}
        GET /subjects/a%2Fb/versions/latest => 200 {"version":2}
        GET /subjects/a%2Fb/versions/-1/schema => 200 "long"
        POST /subjects/a%2Fb @INT => 200 {"subject":"a/b","version":1,"id":1}
        GET /schemas => 200 [{"id":1},{"id":2},{"subject":"c"}]
        GET /schemas?latestOnly=true&subjectPrefix=a => 200 [{"id":2}]
        GET /schemas?offset=1&limit=1 => 200 [{"id":2}]
        GET /schemas/ids/1 => 200 {"schema":$INT,"id":null,"maxId":null,"guid":"ef524ea1-b91e-7317-3d93-8ade36c1db32"}
        GET /schemas/ids/1?subject=c&fetchMaxId=true => 200 {"subject":"c","maxId":2}
        GET /schemas/ids/1?subject=unknown&format=serialized => 200 {"schema":$INT}
        GET /schemas/ids/1/schema => 200 "int"
        GET /schemas/ids/1/subjects => 200 ["a/b","c"]
        GET /schemas/ids/2/versions => 200 [{"subject":"a/b","version":2}]
        GET /schemas/guids/ef524ea1-b91e-7317-3d93-8ade36c1db32 => 200 {"schema":$INT}
        GET /schemas/guids/ef524ea1-b91e-7317-3d93-8ade36c1db32/ids => 200 [{"context":".","id":1}]
        "#,
    );
}

#[test]
fn what_is_missing_or_malformed_has_its_error_code() {
    Host::new().run(
        r#"
        POST /subjects/s/versions @INT => 200
        GET /subjects/x/versions => 40401 ~Subject 'x' not found.
        GET /subjects/x/versions/1 => 40401
        POST /subjects/x @INT => 40401
        DELETE /subjects/x => 40401
        DELETE /subjects/x/versions/1 => 40401
        GET /subjects/s/versions/2 => 40402
        GET /subjects/s/versions/2/referencedby => 40402
        DELETE /subjects/s/versions/2 => 40402
        POST /subjects/s @LONG => 40403
        GET /schemas/ids/2 => 40403
        GET /schemas/ids/2/versions => 40403
        GET /schemas/ids/99999999999 => 40403
        GET /schemas/guids/00000000-0000-0000-0000-000000000000 => 40403
        GET /schemas/guids/00000000-0000-0000-0000-000000000000/ids => 40403
        POST /subjects/s/versions {"schema":"{"} => 42201
        POST /subjects/s {"schema":"{"} => 42201
        POST /subjects/s/versions {} => 42201 ~'schema' is missing
        POST /subjects/s/versions {"schema":{"type":"int"}} => 42201 ~'schema' must be a string
        POST /subjects/s/versions {"schema":$INT,"schemaType":"XML"} => 42201 ~AVRO, JSON or PROTOBUF
        POST /subjects/s/versions {"schema":$INT,"references":[{"name":"R"}]} => 42201
        POST /subjects/t/versions @BAD_DEFAULT => 42201
        GET /subjects/s/versions/0 => 42202
        GET /subjects/s/versions/-2 => 42202
        PUT /config {"compatibility":"SIDEWAYS"} => 42203 ~FULL_TRANSITIVE
        PUT /config {"compatibilityLevel":"FULL"} => 42203
        PUT /mode {"mode":"READONLY_OVERRIDE"} => 42204
        POST /subjects/a%00b/versions @INT => 42208
        POST /subjects/:.c:/versions @INT => 42208
        POST /subjects/:.__GLOBAL:s/versions @INT => 42208
        PUT /config/__GLOBAL {"compatibility":"FULL"} => 42208
        POST /subjects/s/versions { => 400 ~line 1
        GET /subjects/%FF/versions => 400
        GET /nothing => 404
        PUT /subjects/s/versions => 405
        PATCH /config => 405
        "#,
    );
    assert_eq!(ErrorCode::NoLeader.response("").status, 500);
}

#[test]
fn the_routes_that_clients_probe_have_fixed_responses() {
    Host::new().run(
        r#"
        GET / => 200 ~{}
        GET /schemas/types => 200 ["AVRO","JSON","PROTOBUF"]
        GET /contexts => 200 ["."]
        GET /v1/metadata/id => 200 {"scope":{"clusters":{"kafka-cluster":"c1"}}}
        GET /v1/metadata/version => 200 {"version":"8.3.1"}
        GET /associations/resources/-/orders?resourceType=topic => 200 []
        POST /associations {} => 42205
        POST /subjects/s/versions/1/tags {} => 42205
        POST /dek-registry/v1/keks {} => 42205
        GET /dek-registry/v1/keks/k => 404
        "#,
    );
}

#[test]
fn configs_and_modes_are_inherited_field_by_field() {
    Host::new().run(
        r#"
        GET /config => 200 {"compatibilityLevel":"BACKWARD"}
        GET /config/s => 40408
        DELETE /config/s => 40401
        PUT /config/:.__GLOBAL: {"compatibility":"none"} => 200 {"compatibility":"NONE","compatibilityLevel":null}
        GET /config/:.c:s?defaultToGlobal=true => 200 {"compatibilityLevel":"NONE"}
        PUT /config {"compatibility":"FULL"} => 200
        GET /config/:.c:s?defaultToGlobal=true => 200 {"compatibilityLevel":"NONE"}
        PUT /contexts/.c/config {"compatibility":"FORWARD"} => 200
        GET /config/:.c:s?defaultToGlobal=true => 200 {"compatibilityLevel":"FORWARD"}
        PUT /config/s {"normalize":true} => 200 {"normalize":true,"compatibility":null}
        GET /config/s => 200 {"compatibilityLevel":"FULL","normalize":true}
        PUT /config/s {"compatibility":"NONE"} => 200
        GET /config/s => 200 {"compatibilityLevel":"NONE","normalize":true}
        PUT /config/s {"normalize":null} => 200
        DELETE /config/s => 200 {"compatibilityLevel":"NONE","normalize":null}
        GET /config/s => 40408
        DELETE /config => 200 {"compatibilityLevel":"FULL"}
        GET /config => 200 {"compatibilityLevel":"NONE"}
        GET /mode => 200 {"mode":"READWRITE"}
        GET /mode/s => 40409
        DELETE /mode/s => 40401
        PUT /mode {"mode":"READONLY"} => 200 {"mode":"READONLY"}
        GET /mode/s?defaultToGlobal=true => 200 {"mode":"READONLY"}
        GET /mode/:.c:s?defaultToGlobal=true => 200 {"mode":"READWRITE"}
        PUT /mode/s {"mode":"IMPORT"} => 200
        GET /mode/s => 200 {"mode":"IMPORT"}
        DELETE /mode/s => 200 {"mode":"IMPORT"}
        DELETE /mode => 200 {"mode":"READONLY"}
        GET /mode => 200 {"mode":"READWRITE"}
        "#,
    );
}

#[test]
fn a_compatibility_check_names_the_rule_the_path_and_the_reader() {
    Host::new().run(
        r#"
        POST /compatibility/subjects/s/versions/latest @EMPTY => 200 {"is_compatible":true,"messages":null}
        POST /compatibility/subjects/s/versions/1 @EMPTY => 40402
        POST /subjects/s/versions @EMPTY => 200
        POST /subjects/s/versions @REQUIRED => 40901 ~READER_FIELD_MISSING_DEFAULT_VALUE at /fields/0
        POST /compatibility/subjects/s/versions @REQUIRED => 200 ~The reader is the new schema, and the writer is version 1.
        POST /subjects/s/versions @OPTIONAL => 200
        POST /compatibility/subjects/s/versions?verbose=true @REQUIRED => 200 {"is_compatible":true,"messages":[]}
        POST /compatibility/subjects/s/versions/1 @REQUIRED => 200 {"is_compatible":false}
        POST /compatibility/subjects/s/versions {"schema":"{"} => 42201
        POST /compatibility/subjects/s/versions?verbose=true {"schema":"{"} => 200 ~false,"messages":["Invalid schema.
        PUT /config/s {"compatibility":"FORWARD"} => 200
        POST /compatibility/subjects/s/versions @INT => 200 ~The reader is version 2, and the writer is the new schema.
        "#,
    );
}

#[test]
fn a_request_says_where_it_may_run() {
    for (call, expected) in [
        ("GET /schemas/ids/1", "cheap stale"),
        ("GET /schemas/ids/1?format=resolved", "stale"),
        ("GET /schemas/ids/1?fetchMaxId=true", "cheap"),
        ("GET /schemas/ids/1/versions", ""),
        ("GET /associations/resources/-/t", "cheap stale"),
        ("GET /subjects/s/versions/1", "cheap"),
        ("GET /config/s", "cheap"),
        ("GET /subjects", ""),
        ("POST /subjects/s {}", ""),
        ("POST /subjects/s/versions {}", "write"),
        ("DELETE /subjects/s/versions/latest", "write"),
    ] {
        let it = request(call).unwrap();
        let facts = [it.is_cheap(), it.allows_stale_success(), it.is_write()];
        let words = ["cheap", "stale", "write"].into_iter().zip(facts).filter(|(_, holds)| *holds);
        assert_eq!(words.map(|(word, _)| word).collect::<Vec<_>>().join(" "), expected, "{call}");
    }
}

#[test]
fn a_stale_state_answers_only_what_newer_records_cannot_change() {
    let mut host = Host::new();
    host.run("POST /subjects/s/versions @INT => 200 \n POST /subjects/:.c:t/versions @LONG => 200");
    let caller = Caller { allows: &|_| true, cluster_id: "" };
    let is_known = |call| host.registry.read_if_known(&request(call).unwrap(), &caller).is_some();
    assert!(is_known("GET /schemas/ids/1") && is_known("GET /schemas/ids/1?subject=s"));
    assert!(!is_known("GET /schemas/ids/2") && !is_known("GET /schemas/ids/1?subject=t"));
    assert!(!is_known("GET /subjects/s/versions/1"));
    assert_eq!(["s", "t"].map(|it| host.registry.schema_if_known(SchemaId::Number(1), it).is_some()), [true, false]);
}

#[test]
fn a_record_finds_its_schema_in_the_context_of_its_subject() {
    let mut host = Host::new();
    host.run("POST /subjects/s/versions @INT => 200 \n POST /subjects/:.c:t/versions @EMPTY => 200");
    let name = |id, subject| host.registry.schema_for_record(id, subject).map(|(id, schema)| (id, schema.name()));
    assert_eq!(name(SchemaId::Number(1), "t"), Ok((1, Some("R".to_owned()))));
    assert_ne!(name(SchemaId::Number(1), "other").unwrap().1.as_deref(), Some("R"));
    assert_eq!(
        name(SchemaId::Guid(Guid::parse("ef524ea1-b91e-7317-3d93-8ade36c1db32").unwrap()), "t"),
        name(SchemaId::Number(1), "s")
    );
    assert_eq!(name(SchemaId::Number(2), "s"), Err("The registry has no schema with the id 2.".to_owned()));
    assert_eq!(host.registry.counts(), Counts { subjects: 2, versions: 2, schemas: 2, problems: 0 });
    assert_eq!(host.registry.position(), Some(Position { offset: host.next_offset - 1, leader_epoch: 7 }));
}

#[test]
fn sizes_are_bounded_and_a_shared_text_counts_once() {
    let schema = |bytes| format!(r#"{{"schema":"{{\"type\":\"int\",\"x\":\"{}\"}}"}}"#, "x".repeat(bytes));
    let mut host = Host::new();
    assert_eq!(host.json(&format!("POST /subjects/s/versions {}", schema(TEXT_BYTES_MAX)))["error_code"], 42209);
    assert_eq!(host.json(&format!("POST /subjects/s {}", schema(BODY_BYTES_MAX)))["error_code"], 42209);
    for subject in ["s", "t", ":.c:s"] {
        assert_eq!(host.json(&format!("POST /subjects/{subject}/versions {}", schema(50_000)))["id"], 1);
    }
    assert!((50_000..55_000).contains(&host.registry.size_bytes()));
    host.state_bytes_max = host.registry.size_bytes();
    host.run(
        r#"
        POST /subjects/u/versions @INT => 42209 ~The registry is full
        PUT /config/u {"compatibility":"FULL"} => 42209
        DELETE /subjects/s/versions/1 => 200
        DELETE /subjects/s?permanent=true => 200
        POST /subjects/u/versions @INT => 200
        "#,
    );
    host.batch_bytes_max = 1_000;
    host.run("DELETE /subjects/t/versions/1 => 42209 ~the limit is 1000");
}

#[test]
fn neither_a_growing_config_nor_metadata_takes_the_state_beyond_its_limit() {
    let mut host = Host::new();
    host.run(r#"PUT /config/s {"compatibility":"FULL"} => 200"#);
    host.state_bytes_max = host.registry.size_bytes() + 4_000;
    let metadata = format!(r#"{{"properties":{{"note":"{}"}}}}"#, "x".repeat(1_000));
    host.run(&format!(
        r#"
        PUT /config/s {{"defaultMetadata":{metadata}}} => 42209 ~The registry is full
        POST /subjects/s/versions {{"schema":$INT,"metadata":{metadata}}} => 42209 ~The registry is full
        "#
    ));
    host.state_bytes_max = 0;
    host.run(r#"PUT /config/s {"compatibility":"NONE"} => 200"#);
}
