//! Tests `ottla topic search`, inside the broker and against one that cannot search.
use serde_json::{Value, json};

use crate::harness::{RunningCommand, fed, ok, ran, topic, topic_without_retention};
use crate::transactional_producer::Producer;

/// Returns the output of a search, which must be the same if the client has to fetch the records.
#[track_caller]
fn search(topic: &str, options: &str) -> String {
    let line = format!("topic search {topic} {options}");
    let (inside, fetched) = (ran(&line), RunningCommand::start_without_queries(&line).end());
    assert_eq!(inside.code, 0, "{line}: {}", inside.err);
    assert!(inside.err.is_empty() || std::env::var("OTTLA_TEST_BOOTSTRAP").is_ok(), "{line}: {}", inside.err);
    assert_eq!(fetched.expect(0, "its records are fetched and searched here").out, inside.out, "{line}");
    inside.out
}

#[test]
fn each_condition_finds_its_records_in_both_directions() {
    let topic = topic_without_retention("search", "-p 1");
    for (codec, ids) in [("none", 0..1000), ("zstd", 1000..2000), ("gzip", 2000..3000)] {
        let record = |id: i64| {
            let value =
                json!({ "id": 9_007_199_254_740_000 + id, "note": format!("Note-{id}."), "pad": "x".repeat(200) });
            let headers = [json!({ "name": "shard", "value": (id % 1000).to_string() })];
            // The last record is late.
            let timestamp = 1_790_000_000_000 + id % 2999;
            format!(
                "{}\n",
                json!({ "key": format!("k{}", id / 2), "value": value, "headers": headers, "timestamp": timestamp })
            )
        };
        fed(&format!("produce {topic} -f json -z {codec}"), ids.map(record).collect::<String>()).expect(0, "");
    }
    for (options, offsets) in [
        ("Note-1500.", "1500,"),
        ("note-1500. -i", "1500,"),
        ("-E Note-(7|2007)\\.", "7,2007,"),
        ("-k k700", "1400,1401,"),
        ("-H shard=5 -o 6:2005", "1005,"),
        ("-H shard=5 --newest", "2005,1005,5,"),
        ("-H shard=5 --newest -n 1", "2005,"),
        ("-F id=9007199254740993", "993,"),
        ("-F id>9007199254740992 -F id<=9007199254740994", "993,994,"),
        ("--since 1790000002997", "2997,2998,"),
        ("--until 1790000000002", "0,1,2999,"),
        ("absent", ""),
    ] {
        assert_eq!(search(&topic, &format!("{options} -f %o,")), offsets, "{options}");
    }
    let all = ok(&format!("consume {topic} -e -f json"));
    assert!(search(&topic, "-f json") == all, "a search without conditions is a consumer");
    assert!(search(&topic, "-f json --newest").lines().eq(all.lines().rev()));
    ok(&format!("topic trim {topic} --to 1400 -y"));
    assert_eq!(search(&topic, "-H shard=5 -o 0 -f %o,"), "2005,");
}

#[test]
fn aborted_and_open_transactions_are_searched_only_on_request() {
    let _alone = crate::transactions::alone();
    let topic = topic("search-transactions", "-p 1");
    for (name, committed) in [("aborts", Some(false)), ("commits", Some(true)), ("stays", None)] {
        let producer = Producer::new(&format!("{topic}-{name}"));
        producer.begin(&topic, &[0]);
        producer.write(&topic, 0, 0);
        if let Some(committed) = committed {
            producer.end(committed);
        }
    }
    fed(&format!("produce {topic}"), "after\n").expect(0, "");
    let line = format!("topic search {topic} -f %o,");
    for found in [ran(&line), RunningCommand::start_without_queries(&line).end()] {
        assert_eq!(found.expect(0, &format!("2 newer offsets of {topic} wait behind an open transaction")).out, "2,");
    }
    assert_eq!(search(&topic, "--uncommitted -f %o,"), "0,2,4,5,");
    let state = |line| serde_json::from_str::<Value>(line).unwrap()["transaction"].clone();
    assert_eq!(
        search(&topic, "--uncommitted -f json").lines().map(state).collect::<Value>(),
        json!(["aborted", "abort_marker", null, "commit_marker", "pending", null])
    );
    // This fences the producer, and so ends its transaction.
    Producer::new(&format!("{topic}-stays"));
}

#[test]
fn a_record_that_is_too_large_for_a_query_is_fetched() {
    let topic = topic("search-large", "-p 1");
    fed(&format!("produce {topic} -z zstd"), format!("a\nb\n{}\nab\nb\n", "a".repeat(2 << 20))).expect(0, "");
    assert_eq!(search(&topic, "a -f %o:%V,"), "0:1,2:2097152,3:2,");
    assert_eq!(search(&topic, "a --newest -f %o,"), "3,2,0,");
}

#[test]
fn csv_has_no_formulas_and_no_control_characters() {
    let topic = topic_without_retention("search-csv", "-p 1");
    let record = json!({ "key": " =1+1", "value": "say \"hi\"\u{1b}\n<b>", "timestamp": 1_790_000_000_000i64,
        "headers": [{ "name": "@a", "value_base64": "/w==" }] });
    fed(&format!("produce {topic} -f json"), record.to_string()).expect(0, "");
    let row = format!(r#""{topic}","0","0","1790000000000","' =1+1","say ""hi""\u001b{}<b>","'@a=\xff","""#, '\n');
    assert_eq!(search(&topic, "-f csv").split("\r\n").skip(1).collect::<Vec<_>>(), [&row, ""]);
}

#[test]
fn a_followed_topic_is_searched_until_ctrl_c() {
    let topic = topic("search-follow", "-p 2");
    fed(&format!("produce {topic} -p 0"), "old hit\nmiss\n").expect(0, "");
    let following = RunningCommand::start(&format!("topic search {topic} hit --follow"), "");
    following.wait_for("the old record", |out| out == "old hit\n");
    fed(&format!("produce {topic} -p 1"), "miss\nnew hit\n").expect(0, "");
    following.wait_for("the new record", |out| out == "old hit\nnew hit\n");
    following.interrupt().expect(0, "");
}

#[test]
fn a_search_needs_read_and_valid_conditions_and_names_what_it_skips() {
    let topic = topic("search-refused", "-p 1");
    ran(&format!("topic search {topic} -E a(")).expect(2, "unclosed group");
    ran(&format!("topic search {topic} -F a=")).expect(2, "a value is missing");
    ran(&format!("topic search {topic} -p 1")).expect(3, "");
    ran(&format!("topic search {topic}-absent")).expect(3, "UNKNOWN_TOPIC_OR_PARTITION");

    let long = format!("ü{}\nü word\n", " a".repeat(400_000));
    fed(&format!("produce {topic}"), long).expect(0, "");
    let skipping =
        ran(&format!("topic search {topic} -E \\b[a-z]{{4,40}}\\b")).expect(12, "offset 0 was skipped, because");
    assert_eq!(skipping.out, "ü word\n");

    // A concurrent test exports the configs of all topics.
    ok(&format!("acl add --allow ANONYMOUS --operation describe,describe-configs --topic {topic}"));
    crate::acls::until(&format!("acl list --topic {topic} -o json"), 2);
    // The ACL is checked even if there is nothing to read.
    ran(&format!("topic search {topic} -o end")).expect(4, "TOPIC_AUTHORIZATION_FAILED");
    ok(&format!("acl remove --topic {topic} -y"));
}
