//! Tests `ottla schema`, records with schemas, and subjects in plans. With OTTLA_TEST_BOOTSTRAP the broker may have no
//! registry, so those that need one do nothing then.
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;

use cli::completions::NameKind;
use serde_json::{Value, json};

use crate::harness::{RunningCommand, fed, keys, live, ok, parsed, ran, row, topic};

const ORDER: &str = r#"{"type":"record","name":"Order","fields":[{"name":"id","type":"long"}]}"#;
const LARGE: &str = r#"{"id":9007199254740993}"#;

fn is_external() -> bool {
    std::env::var("OTTLA_TEST_BOOTSTRAP").is_ok()
}

fn unique(name: &str) -> String {
    format!("s{}-{name}", std::process::id())
}

/// Writes a file, and returns its path.
fn file(name: &str, bytes: impl AsRef<[u8]>) -> String {
    let path = format!("{}/{}", env!("CARGO_TARGET_TMPDIR"), unique(name));
    std::fs::write(&path, bytes).unwrap();
    path
}

fn order_with(field: &str) -> String {
    ORDER.replace("}]}", &format!("}},{field}]}}"))
}

#[test]
fn a_schema_is_registered_checked_listed_and_deleted() {
    if is_external() {
        return;
    }
    let subject = unique("life");
    let windows = format!("\u{feff}{}", ORDER.replace(',', ",\r\n"));
    let first = file("first.json", windows.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>());
    let registered = parsed(&format!("schema register {subject} {first} -o json"))[0].clone();
    assert_eq!((keys(&registered).as_str(), &registered["type"]), ("deleted id subject type version", &json!("AVRO")));
    assert_eq!(ok(&format!("schema get {subject}:1")).trim(), ORDER);
    assert_eq!(parsed(&format!("schema get --id {} -o json", registered["id"]))["schema"], ORDER);
    assert!(live(NameKind::Subjects).contains(&subject));

    let second = file("second.avsc", order_with(r#"{"name":"price","type":"int"}"#));
    ran(&format!("schema check {subject} {second}")).expect(10, "READER_FIELD_MISSING_DEFAULT_VALUE");
    ran(&format!("schema register {subject} {second}")).expect(1, "price");
    fed(&format!("schema check {subject} -"), ORDER).expect(2, "--type avro");
    ran(&format!("schema config {subject}")).expect(0, "BACKWARD");
    ok(&format!("schema config {subject} --compatibility forward-transitive"));
    ran(&format!("schema register {subject} {second} --dry-run")).expect(0, "is compatible");
    assert_eq!(row(&parsed("schema list -o json"), "subject", &*subject)["version"], 1);
    ok(&format!("schema register {subject} {second}"));

    ran(&format!("schema delete {subject}:latest --dry-run")).expect(0, "dry run");
    RunningCommand::start_at_terminal(&format!("schema delete {subject}"), &b"n\n"[..]).end().expect(1, "nothing was");
    ran(&format!("schema delete {subject}:latest")).expect(0, "deleted 1 version");
    assert_eq!(parsed(&format!("schema list {subject} -o json")).as_array().unwrap().len(), 1);
    ran(&format!("schema delete {subject} --permanent")).expect(0, "deleted 2 versions");
    ran(&format!("schema list {subject} --deleted")).expect(3, "40401");
}

#[test]
fn records_of_each_format_are_encoded_and_decoded() {
    if is_external() {
        return;
    }
    for (name, schema, options) in [
        ("avsc", ORDER, ""),
        ("proto", "syntax = \"proto3\";\nmessage Other {}\nmessage Order { int64 id = 1; }", " --message Order"),
        ("json", r#"{"type":"object","properties":{"id":{"type":"integer"}}}"#, ""),
    ] {
        let name_of_file = format!("record.{name}");
        let topic = topic(&format!("schema-{name}"), "-p 1");
        ok(&format!("schema register {topic}-value {}", file(&name_of_file, schema)));
        let lines = format!("{LARGE}\r\n\n{{\"id\":\"x\"}}\n");
        let refused = fed(&format!("produce {topic} --value-schema{options}"), lines).expect(1, "line 3: the value");
        assert!(refused.err.contains("1 record written"), "{}", refused.err);
        assert_eq!(ok(&format!("consume {topic} -e --decode")), format!("{LARGE}\n"), "{name}");
        assert_eq!(ok(&format!("topic search {topic} --decode")), format!("{LARGE}\n"), "{name}");
        assert!(ok(&format!("consume {topic} -e")).starts_with('\0'), "a pipe gets the bytes");
    }
}

#[test]
fn json_keeps_the_bytes_and_says_what_cannot_be_decoded() {
    if is_external() {
        return;
    }
    let (source, copy, subject) = (topic("schema-source", "-p 1"), topic("schema-copy", "-p 1"), unique("any"));
    ok(&format!("schema register {subject} {}", file("any.avsc", ORDER)));
    fed(&format!("produce {source}"), &b"plain\n\0\x7f\0\0\x01a\n\0\x7f\0\0\x01b\n"[..]).expect(0, "");
    fed(&format!("produce {source} --value-schema {subject}:1"), format!("{LARGE}\n{LARGE}\n")).expect(0, "");

    let consumed = ran(&format!("consume {source} -e -f json")).expect(0, &format!(r#""value_decoded":{LARGE}"#));
    assert_eq!(consumed.err.matches("no schema with the id").count(), 1, "{}", consumed.err);
    let records: Vec<Value> = consumed.out.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(records.iter().map(|it| it["offset"].as_i64().unwrap()).collect::<Vec<_>>(), [0, 1, 2, 3, 4]);
    assert_eq!(keys(&records[0]), "key offset partition timestamp topic value");
    assert_eq!(keys(&records[1]), "key offset partition timestamp topic value value_error value_schema_id");
    assert_eq!(ok(&format!("consume {source} -n 4 -f json")).lines().count(), 4);

    assert_eq!(fed(&format!("produce {copy} -f json"), &*consumed.out).expect(0, "").err, "");
    let bytes = |topic: &str| ok(&format!("consume {topic} -e -f json --no-decode")).replace(topic, "");
    assert_eq!(bytes(&copy), bytes(&source));
    let encoding = format!("produce {copy} -f json --value-schema {subject}");
    fed(&encoding, consumed.out.lines().nth(1).unwrap()).expect(1, "line 1: the value is given as bytes");
    fed(&encoding, consumed.out.lines().nth(3).unwrap()).expect(0, "");
    assert_eq!(ok(&format!("consume {copy} -o 5:end --decode")), format!("{LARGE}\n"));

    let of_kafka = RunningCommand::start_without_queries(&format!("consume {source} -e -f json")).end().expect(0, "");
    assert_eq!((of_kafka.out.replace(&source, ""), of_kafka.err), (bytes(&source), String::new()));
    RunningCommand::start_without_queries("schema list").end().expect(1, "--schema-registry");
}

#[test]
fn another_registry_gets_the_credentials_and_does_not_stop_a_consumer_when_it_fails() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    // It answers a request for versions with its header Authorization as the refusal's message, and hangs up on others.
    std::thread::spawn(move || {
        for mut stream in listener.incoming().map(Result::unwrap) {
            let head: Vec<String> =
                BufReader::new(&stream).lines().map(Result::unwrap).take_while(|line| !line.is_empty()).collect();
            if head[0].starts_with("GET /base/subjects/a%2Fb/versions/latest") {
                let message = head.iter().find(|line| line.starts_with("authorization"));
                let body = json!({ "error_code": 40301, "message": message }).to_string();
                write!(stream, "HTTP/1.1 403 No\r\nContent-Length: {}\r\n\r\n{body}", body.len()).unwrap();
            }
        }
    });
    let url = format!("http://{address}/base/");
    for (property, header) in
        [("basic.auth.user.info=me:p@ss", "Basic bWU6cEBzcw=="), ("bearer.auth.token=t", "Bearer t")]
    {
        let config = file("registry.properties", format!("schema.registry.url={url}\n{property}\n"));
        ran(&format!("schema get a/b --command-config {config}")).expect(4, header);
    }
    let with_password = url.replace("//", "//me:p%40ss@");
    ran(&format!("schema get a/b --schema-registry {with_password}")).expect(4, "Basic bWU6cEBzcw==");
    ran("schema list --schema-registry localhost:8081").expect(2, "http://");

    let topic = topic("schema-down", "-p 1");
    fed(&format!("produce {topic}"), "\0\0\0\0\x01a\n").expect(0, "");
    let consumed = ran(&format!("consume {topic} -e --decode --schema-registry {with_password}"));
    let consumed = consumed.expect(0, "cannot reach the schema registry");
    assert!(consumed.out == "\0\0\0\0\x01a\n" && !consumed.err.contains("p%40ss"), "{}", consumed.err);
}

#[test]
fn subjects_are_planned_in_the_order_of_their_references_and_pruned_in_reverse() {
    if is_external() {
        return;
    }
    let (invoice, order) = (unique("plan-invoice"), unique("plan-order"));
    let text = format!(
        r#"subjects:
  - name: {invoice}
    schema: '{{"type":"record","name":"Invoice","fields":[{{"name":"order","type":"Order"}}]}}'
    references: [{{name: Order, subject: {order}}}]
  - name: {order}
    file: {order}.avsc
    compatibility: full
"#
    );
    let (yaml, saved) = (file("subjects.yaml", &text), file("subjects.plan", ""));
    file("plan-order.avsc", ORDER);
    ran(&format!("plan {yaml} --save {saved}")).expect(0, "2 to create");
    let incompatible = order_with(r#"{"name":"price","type":"int"}"#);
    file("plan-order.avsc", &incompatible);
    ran(&format!("apply --plan {saved}")).expect(0, "applied 3 changes");
    assert_eq!(ok(&format!("schema get {order}")).trim(), ORDER, "a saved plan has the file's text");
    ran(&format!("apply --plan {saved}")).expect(1, "has changed since");
    ran(&format!("plan {yaml}")).expect(1, "READER_FIELD_MISSING_DEFAULT_VALUE");

    // The new level lets the order change, but the invoice that has it inside keeps its own.
    file("subjects.yaml", text.replace("full", "none"));
    let refused = ran(&format!("apply {yaml}")).expect(1, "the plan has 1 problem");
    assert!(refused.err.contains(&format!("incompatible with {invoice}")), "{}", refused.err);
    file("plan-order.avsc", order_with(r#"{"name":"price","type":"int","default":0}"#));
    ok(&format!("apply {yaml}"));
    assert_eq!(parsed(&format!("schema get {invoice} -o json"))["references"][0]["version"], 2);
    ran(&format!("plan {yaml} --check")).expect(0, "no changes");

    assert!(!ok("export").lines().any(|line| line.starts_with("subjects:") || line.starts_with("# subjects")));
    let exported = ok("export --only subjects");
    let own: String = exported.split("\n  - ").filter(|it| it.contains(&order)).flat_map(|it| ["\n  - ", it]).collect();
    assert!(own.contains("compatibility: NONE") && own.contains(&invoice), "{own}");
    fed("plan - --check", format!("subjects:{own}")).expect(0, "no changes");

    fed("apply - --prune subjects", format!("owns: {order}\nsubjects: []")).expect(1, "refers to it");
    let empty = format!("owns: {}\nsubjects: []", unique("plan-*"));
    fed("apply -", &*empty).expect(0, "kept without --prune subjects: 2 subjects");
    fed("apply - --prune subjects", &*empty).expect(0, "soft-deletes 2 subjects");
    ran(&format!("schema get {order}")).expect(3, "40401");
}

#[test]
fn a_search_tests_the_fields_of_each_format_and_counts_what_it_cannot_read() {
    if is_external() {
        return;
    }
    let topic = topic("schema-search", "-p 1");
    for (name, schema) in [
        ("avsc", ORDER),
        ("proto", "syntax = \"proto3\";\nmessage Order { int64 id = 1; }"),
        ("json", r#"{"type":"object"}"#),
    ] {
        let subject = unique(&format!("search.{name}"));
        ok(&format!("schema register {subject} {}", file(&format!("search.{name}"), schema)));
        fed(&format!("produce {topic} --value-schema {subject}"), format!("{{\"id\":7}}\n{LARGE}\n")).expect(0, "");
    }
    let search = |options: &str| ran(&format!("topic search {topic} {options} -f %o,")).expect(0, "");
    for (options, offsets) in [
        ("-F id=9007199254740993", "1,3,5,"),
        ("-F id<8||id>9007199254740993 --newest", "4,2,0,"),
        ("9007199254740993", "1,3,5,"),
        ("-E id.:7", "0,2,4,"),
    ] {
        let found = search(options);
        assert_eq!((&*found.out, &*found.err), (offsets, ""), "{options}");
    }
    let of_kafka = RunningCommand::start_without_queries(&format!("topic search {topic} -F id=7")).end();
    assert_eq!(of_kafka.expect(0, "6 records could not be read as JSON").out, "");

    // The key is the long 1545.
    let others = "{\"key_base64\":\"AAAAAAAABgk=\",\"value\":\"text\"}\n{\"value_base64\":\"AH8AAAFh\"}\n";
    fed(&format!("produce {topic} -f json"), others).expect(0, "");
    assert_eq!(search("-F id=7").expect(0, "2 records could not be read as JSON").out, "0,2,4,");
    assert_eq!(ok(&format!("topic search {topic} --key 1545 --key-type long -f %k=%v")), "1545=text");

    // The client fetches so large a match, and has to decode it again.
    let large = crate::harness::topic("schema-search-large", "-p 1 -c max.message.bytes=4000000");
    ok(&format!(
        "schema register {large}-value {}",
        file("large.avsc", order_with(r#"{"name":"pad","type":"string"}"#))
    ));
    let line = format!("{}\n", json!({ "id": 1_234_567, "pad": "x".repeat(1_100_000) }));
    fed(&format!("produce {large} --value-schema"), line).expect(0, "");
    assert_eq!(ok(&format!("topic search {large} -F id=1234567 -f %o,")), "0,");
}
