//! No id is given twice, whatever is compacted or lost.
use crate::host::Host;

#[test]
fn the_highest_id_is_recorded_in_the_batch_of_its_schema() {
    let mut host = Host::new();
    host.run("POST /subjects/:.c:s/versions @INT => 200");
    host.run(r#"PUT /config {"compatibility":"FULL"} => 200"#);
    host.run("PUT /mode/s {\"mode\":\"IMPORT\"} => 200 \n DELETE /subjects/:.c:s => 200");
    assert_eq!(
        host.records_from(0),
        [
            r#"{"keytype":"NOOP","subject":"ottla.highestId:.c","magic":0} {"id":1}"#,
            r#"{"keytype":"CONTEXT","tenant":"default","context":".c","magic":0} {"tenant":"default","context":".c"}"#,
            r#"{"keytype":"SCHEMA","subject":":.c:s","version":1,"magic":1} {"subject":":.c:s","version":1,"id":1,"schemaType":"AVRO","schema":"\"int\"","deleted":false}"#,
            r#"{"keytype":"CONFIG","subject":null,"magic":0} {"compatibilityLevel":"FULL"}"#,
            r#"{"keytype":"MODE","subject":"s","magic":0} {"subject":"s","mode":"IMPORT"}"#,
            r#"{"keytype":"DELETE_SUBJECT","subject":":.c:s","magic":0} {"subject":":.c:s","version":1}"#,
        ]
    );
    assert_eq!(host.reserved_ids, [(".c".to_owned(), 1)].into());
    assert_eq!(host.registry.highest_ids(), host.reserved_ids);
}

#[test]
fn the_ids_of_another_registry_stay_taken_after_their_deletion() {
    let mut host = Host::new();
    host.run(
        r#"
        > {"keytype":"SCHEMA","subject":":.c:s","version":1,"magic":1} {"id":41,"schema":$INT,"deleted":true}
        DELETE /subjects/:.c:s?permanent=true => 200
        compact
        "#,
    );
    assert_eq!(host.reserved_ids.remove(".c"), Some(41));
    host.run(r#"POST /subjects/:.c:s/versions @LONG => 200 {"id":42}"#);
}

#[test]
fn ids_go_on_after_those_that_were_lost_in_every_context() {
    let mut host = Host::new();
    let kept = host.run("POST /subjects/s/versions @INT => 200").next_offset;
    for round in 1..=3 {
        host.run(&format!(r#"POST /subjects/t/versions @LONG => 200 {{"id":{}}}"#, 1 + round));
        host.run(&format!(r#"POST /subjects/:.c:t/versions @LONG => 200 {{"id":{round}}}"#));
        host.lose(kept);
    }
    host.run(r#"PUT /mode/i {"mode":"IMPORT"} => 200"#);
    host.run(r#"POST /subjects/i/versions {"id":70,"schema":$LONG} => 200"#);
    host.run(r#"POST /subjects/i/versions {"id":9,"schema":$STRING} => 200"#).lose(kept);
    host.run(r#"POST /subjects/u/versions @BYTES => 200 {"id":71}"#);
}

#[test]
fn the_last_id_and_the_last_version_do_not_wrap_around() {
    Host::new().run(
        r#"
        > {"keytype":"SCHEMA","subject":"s","version":2147483647,"magic":1} {"id":2147483647,"schema":$INT}
        POST /subjects/t/versions @LONG => 42205 ~used up its ids
        POST /subjects/s/versions @LONG => 42202
        "#,
    );
}
