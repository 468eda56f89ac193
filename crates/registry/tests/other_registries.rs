//! Topics that Confluent's registry, Karapace and Redpanda have written, and records that cannot be read.
use schemas::SchemaId;

use crate::host::Host;

#[test]
fn confluents_records_are_served() {
    let mut host = Host::new();
    host.run(
        r#"
        > {"keytype":"NOOP","magic":0}
        > {"keytype":"ASSOC","magic":0} {"x":1}
        > {"keytype":"SCHEMA","subject":"s","version":1,"magic":0} {"subject":"s","version":1,"id":5,"schema":$INT}
        > {"keytype":"SCHEMA","subject":"s","version":2,"magic":1} {"id":6,"md5":"ABEiM0RVZneImaq7zN3u/w==","schema":$LONG,"deleted":false}
        > {"keytype":"SCHEMA","subject":"t","version":1,"magic":1} {"id":7,"schema":$BYTES,"deleted":false}
        > {"keytype":"DELETE_SUBJECT","subject":"t","magic":0} {"subject":"t","version":1}
        > {"keytype":"CONFIG","magic":0} {"compatibilityLevel":"FULL"}
        > {"keytype":"CONTEXT","tenant":"default","context":".c","magic":0} {"tenant":"default","context":".c"}
        GET /schemas?deleted=true => 200 [{"id":5},{"guid":"00112233-4455-6677-8899-aabbccddeeff"},{"deleted":true}]
        GET /config => 200 {"compatibilityLevel":"FULL"}
        GET /contexts => 200 [".",".c"]
        > {"keytype":"CLEAR_SUBJECT","subject":null,"magic":0} {"subject":null}
        GET /subjects?deleted=true => 200 ["s"]
        > {"keytype":"MODE","subject":"s","magic":0} {"mode":"READWRITE"}
        > {"keytype":"MODE","subject":null,"magic":0} {"mode":"READONLY_OVERRIDE"}
        DELETE /subjects/s => 42205 ~READONLY_OVERRIDE
        > {"keytype":"MODE","subject":null,"magic":0}
        GET /ottla/problems => 200 []
        "#,
    );
    host.run(
        r#"
        DELETE /subjects/s/versions/2 => 200
        compact
        GET /schemas/guids/00112233-4455-6677-8899-aabbccddeeff => 200 {"schema":$LONG,"deleted":true}
        "#,
    );
}

#[test]
fn karapaces_texts_are_served_unchanged_and_found_by_their_print() {
    let mut host = Host::new();
    host.run(
        r#"
        > {"subject":"s","version":1,"magic":1,"keytype":"SCHEMA"} {"subject":"s","version":1,"id":1,"schema":$SPACED,"deleted":false}
        > {"subject":"t","version":1,"magic":1,"keytype":"SCHEMA"} {"subject":"t","version":1,"id":1,"schema":$EMPTY,"deleted":false}
        > {"subject":"s","magic":0,"keytype":"CONFIG"} {"compatibilityLevel":"NONE"}
        GET /schemas/ids/1/subjects => 200 ["s","t"]
        POST /subjects/s @EMPTY => 200 {"id":1,"schema":$SPACED}
        POST /subjects/s/versions @EMPTY => 200 {"id":1,"version":1}
        GET /config/s => 200
        "#,
    );
    host.append(br#"{"subject":"s","magic":0,"keytype":"CONFIG"}"#, Some(b""));
    host.run("GET /config/s => 40408 \n GET /ottla/problems => 200 []");
}

#[test]
fn a_schema_whose_keys_karapace_has_sorted_is_found_in_the_order_of_its_client() {
    let avro = [r#"{"type":"int","p":{"b":1,"a":2}}"#, r#"{"p": {"a": 2, "b": 1}, "type": "int"}"#];
    let json =
        [r#"{"type":"object","properties":{"b":{},"a":{}}}"#, r#"{"properties":{"a":{},"b":{}},"type":"object"}"#];
    for (format, texts) in [("AVRO", avro), ("JSON", json)] {
        let [sent, stored] = texts.map(schemas::json::quoted);
        let other = sent.replace('a', "c");
        Host::new().run(&format!(
            r#"
            > {{"keytype":"SCHEMA","subject":"s","version":1,"magic":1}} {{"id":7,"schemaType":"{format}","schema":{stored}}}
            POST /subjects/s {{"schemaType":"{format}","schema":{sent}}} => 200 {{"id":7}}
            POST /subjects/s/versions {{"schemaType":"{format}","schema":{sent}}} => 200 {{"id":7,"version":1}}
            POST /subjects/s {{"schemaType":"{format}","schema":{other}}} => 40403
            "#
        ));
    }
}

#[test]
fn redpandas_lost_writes_are_ignored_only_at_their_original_offsets() {
    let records = r#"
        > {"keytype":"SCHEMA","seq":0,"node":0,"subject":"s","version":1,"magic":1} {"id":1,"schema":$INT}
        > {"keytype":"SCHEMA","seq":0,"node":1,"subject":"t","version":1,"magic":1} {"id":1,"schema":$LONG}
        > {"keytype":"SCHEMA","seq":2,"node":1,"subject":"u","version":1,"magic":1} {"id":2,"schema":$LONG}
        > {"keytype":"DELETE_SUBJECT","seq":3,"node":1,"subject":"u","magic":0} {"subject":"u"}
        GET /schemas?deleted=true => 200 [{"subject":"s"},{"subject":"u","deleted":true}]
    "#;
    Host::new().run(records).run("GET /ottla/problems => 200 []");
    Host { next_offset: 100, ..Host::new() }.run(records).run(r#"GET /ottla/problems => 200 [{"offset":101}]"#);

    // A transactional copy keeps the offsets up to its first marker.
    let mut copy = Host::new();
    for seq in 0..3 {
        let key = format!(r#"{{"keytype":"SCHEMA","seq":{seq},"node":0,"subject":"s{seq}","version":1,"magic":1}}"#);
        copy.run(&format!(r#"> {key} {{"id":1,"schema":$INT}}"#)).next_offset += 1;
    }
    copy.run(r#"GET /subjects => 200 ["s0","s1","s2"]"#);
}

#[test]
fn nothing_deleted_returns_from_another_spelling_of_its_key() {
    let mut host = Host::new();
    host.run(
        r#"
        > {"keytype":"SCHEMA","seq":0,"node":0,"subject":"s","version":1,"magic":1} {"id":1,"schema":$INT}
        > {"keytype":"SCHEMA","subject":"s","version":1,"magic":0} {"id":1,"schema":$INT}
        > {"subject":"s","magic":0,"keytype":"CONFIG"} {"compatibilityLevel":"NONE"}
        > {"keytype":"SCHEMA","subject":"t","version":1,"magic":0} {"id":2,"schema":$LONG}
        > {"keytype":"SCHEMA","subject":"t","version":1,"magic":1}
        > {"keytype":"SCHEMA","subject":"u","version":1,"magic":1} {"id":2,"schema":$LONG}
        > {"keytype":"SCHEMA","subject":"u","version":1,"magic":0}
        DELETE /subjects/s/versions/1 => 200
        DELETE /subjects/s/versions/1?permanent=true => 200
        "#,
    );
    let end = host.next_offset;
    assert_eq!(host.run(r#"PUT /mode {"mode":"READONLY"} => 200"#).records_from(end).len(), 1);
    assert_eq!(host.run("compact").records_from(0).len(), 2, "only the highest id and the mode remain");
}

#[test]
fn a_stored_schema_that_is_invalid_today_is_still_served_and_found() {
    let mut host = Host::new();
    host.run(
        r#"
        > {"keytype":"SCHEMA","subject":"s","version":1,"magic":1} {"id":1,"schema":$BAD_DEFAULT}
        > {"keytype":"SCHEMA","subject":"t","version":1,"magic":1} {"id":2,"schema":"{broken"}
        > {"keytype":"SCHEMA","subject":"o","version":1,"magic":1} {"id":3,"schema":$OUTER,"references":[{"name":"R","subject":"r","version":1}]}
        > {"keytype":"SCHEMA","subject":"loop","version":1,"magic":1} {"id":4,"schema":$TOP,"references":[{"name":"O","subject":"loop","version":1}]}
        POST /subjects/s/versions @BAD_DEFAULT => 200 {"id":1}
        POST /subjects/s/versions @REQUIRED => 200 {"version":2}
        GET /schemas/ids/2 => 200 {"schema":"{broken"}
        POST /subjects/t {"schema":"{broken"} => 200 {"id":2}
        POST /subjects/t/versions @INT => 40901 ~UNREADABLE_VERSION
        GET /schemas/ids/4?format=resolved => 42201
        GET /schemas/ids/3?format=resolved => 42201 ~subject 'r'
        > {"keytype":"SCHEMA","subject":"r","version":1,"magic":1} {"id":9,"schema":$EMPTY}
        GET /schemas/ids/3?format=resolved => 200 {"schema":$INLINED}
        > {"keytype":"SCHEMA","subject":"r","version":1,"magic":1}
        GET /schemas/ids/3?format=resolved => 42201
        "#,
    );
    let error = host.registry.schema_for_record(SchemaId::Number(2), "t").err().unwrap();
    assert!(error.starts_with("The schema 2 cannot be read."), "{error}");
}

#[test]
fn a_chain_of_references_is_bounded() {
    let mut host = Host::new();
    for version in 1..=1_002 {
        let references = format!(r#"[{{"name":"n{version}","subject":"s","version":{}}}]"#, version + 1);
        let key = format!(r#"{{"keytype":"SCHEMA","subject":"s","version":{version},"magic":1}}"#);
        host.run(&format!(r#"> {key} {{"id":{version},"schema":$INT,"references":{references}}}"#));
    }
    host.run("GET /schemas/ids/1?format=resolved => 42201 ~more than 1000 others");
    assert_eq!(host.json("GET /schemas?limit=5000").as_array().unwrap().len(), 1_000);
}

#[test]
fn an_unreadable_schema_blocks_writes_until_its_key_is_written_again() {
    let mut host = Host::new();
    host.run(
        r#"
        > {"keytype":"SCHEMA","subject":"s","version":1,"magic":1} {"id":1,"schema":$INT}
        > {"keytype":"SCHEMA","subject":"t","version":1,"magic":1} {"id":8,"schemaType":"XML","schema":"<a/>"}
        > garbage {}
        GET /schemas/ids/1 => 200
        POST /subjects/s/versions @INT => 200
        POST /subjects/s/versions @LONG => 50001 ~offset 1 of its topic
        > {"keytype":"SCHEMA","subject":"t","version":1,"magic":0} {"id":1,"schema":$INT}
        DELETE /subjects/s => 50001 ~offset 2
        > garbage
        > {"keytype":"CONFIG","subject":"s","magic":0} {"compatibilityLevel":7}
        > {"keytype":"FUTURE"} {}
        > {"keytype":"SCHEMA","subject":"u","version":1,"magic":1} {"id":2,"schema":$INT,"metadata":{"sensitive":["a"]}}
        GET /ottla/problems => 200 [{"offset":5,"blocksWrites":false},{"offset":6},{"offset":7}]
        POST /subjects/s/versions @LONG => 200 {"id":9}
        "#,
    );
    assert_eq!(host.registry.ignored_records().iter().map(|it| it.offset).collect::<Vec<_>>(), [5, 6]);
}

#[test]
fn the_operator_dismisses_any_number_of_problems_and_ids_skip_ahead() {
    let mut host = Host::new();
    host.run(
        r#"
        > {"keytype":"SCHEMA","subject":"s","version":1,"magic":1} {"id":1,"schema":$INT}
        > {"keytype":"SCHEMA","subject":"s","version":1,"magic":1} {"id":1,"sche
        > {"keytype":"SCHEMA","subject":":.c:s","version":1,"magic":1} ?
        "#,
    );
    (0..2_000).for_each(|index| host.append(format!("key {index}").as_bytes(), Some(b"\xff")));
    assert_eq!(host.registry.problems().len(), 1_001);
    host.run(
        r#"
        POST /subjects/s/versions @LONG => 50001 ~DELETE /ottla/problems
        DELETE /ottla/problems => 200 ~"offset":1,
        compact
        GET /ottla/problems => 200 []
        POST /subjects/s/versions @LONG => 200 {"id":10002,"version":2}
        POST /subjects/:.c:s/versions @LONG => 200 {"id":10001}
        "#,
    );
}

#[test]
fn compaction_does_not_give_an_id_to_the_record_that_conflicts_with_it() {
    Host::new().run(
        r#"
        > {"keytype":"SCHEMA","subject":"s","version":1,"magic":1} {"id":1,"schema":$INT}
        > {"keytype":"SCHEMA","subject":"t","version":1,"magic":1} {"id":1,"schema":$LONG}
        > {"keytype":"SCHEMA","subject":"u","version":1,"magic":1} {"id":2,"schema":$STRING}
        > {"keytype":"SCHEMA","subject":"u","version":1,"magic":1} {"id":2,"schema":$BYTES}
        GET /schemas => 200 [{"schema":$INT},{"schema":$STRING}]
        GET /ottla/problems => 200 [{"offset":1,"blocksWrites":false},{"offset":3}]
        DELETE /subjects/s => 200
        GET /ottla/problems => 200 [{"offset":1}]
        DELETE /subjects/s?permanent=true => 200
        compact
        GET /schemas => 200 [{"schema":$STRING}]
        "#,
    );
}

#[test]
fn karapace_reads_what_is_written_without_shutting_down_or_changing_its_keys() {
    let mut host = Host::new();
    host.run(
        "POST /subjects/s/versions @INT => 200 \n DELETE /subjects/s => 200 \n DELETE /subjects/s?permanent=true => 200
         DELETE /ottla/problems => 200",
    );
    for record in &host.log {
        let key = schemas::json::Json::parse(std::str::from_utf8(&record.key).unwrap()).unwrap();
        let fields: Vec<_> = key.as_object().unwrap().iter().map(|(name, _)| name.as_str()).collect();
        assert!(
            matches!(fields[..], ["keytype", "subject", "magic"] | ["keytype", "subject", "version", "magic"]),
            "{key}"
        );
        assert!(record.value.is_some() || fields.contains(&"version"), "{key}");
    }
    host.run("compact \n POST /subjects/s/versions @LONG => 200 {\"id\":2} \n compact \n GET /subjects/s/versions => 200 [1]");
}
