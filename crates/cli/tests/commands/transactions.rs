//! Tests `ottla transaction` with ongoing, completed and hanging transactions.
use cli::completions::NameKind;
use env::sync::{Mutex, MutexGuard};
use serde_json::{Value, json};

use crate::harness::{fed, live, ok, parsed, ran, row, topic};
use crate::transactional_producer::Producer;

/// Takes a lock that serializes the tests with transactions, since one of them deletes `__transaction_state`.
pub fn alone() -> MutexGuard<'static, ()> {
    static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());
    ONE_AT_A_TIME.lock()
}

const MINUTE_MS: i64 = 60_000;

#[test]
fn transactional_ids_are_listed_and_described_with_what_they_are_at() {
    let _alone = alone();
    let topic = topic("transactions", "-p 3");
    let (first, second) = (format!("{topic}-first"), format!("{topic}-second"));
    let (open, ended) = (Producer::new(&first), Producer::new(&second));
    open.begin(&topic, &[0, 2]);
    open.write(&topic, 0, 0);
    ended.begin(&topic, &[1]);
    ended.write(&topic, 1, 0);
    ended.commit();

    let listed = parsed("transaction list -o json");
    let of_first = row(&listed, "transactional_id", first.as_str());
    assert_eq!((&of_first["state"], &of_first["producer"]), (&json!("Ongoing"), &json!(open.id)), "{of_first}");
    assert!(of_first["age_s"].as_i64().is_some_and(|age| age < 600), "{of_first}");
    assert_eq!(of_first["partitions"], json!([format!("{topic}/0"), format!("{topic}/2")]));
    let of_second = row(&listed, "transactional_id", second.as_str());
    assert_eq!((&of_second["state"], &of_second["age_s"]), (&json!("CompleteCommit"), &Value::Null), "{of_second}");
    assert_eq!(of_second["partitions"], json!([]));

    let ids = |options: &str| -> String {
        let listed = parsed(&format!("transaction list -o json {options}"));
        let ids = listed.as_array().unwrap().iter().map(|row| row["transactional_id"].as_str().unwrap().to_owned());
        ids.filter(|id| id.starts_with(&topic)).collect::<Vec<_>>().join(" ")
    };
    assert_eq!(ids("--state ongoing"), first);
    assert_eq!(ids("--state CompleteCommit,CompleteAbort"), second);
    assert_eq!(ids("--longer-than 0ms"), first, "what has ended lasts no longer");
    assert_eq!(ids("--longer-than 1h"), "");
    assert_eq!(ids(&format!("--topic {topic}")), first);
    assert!(live(NameKind::TransactionalIds).contains(&second));

    let described = parsed(&format!("transaction describe {first} {second} -o json"));
    assert_eq!((&described[0]["timeout_ms"], &described[0]["epoch"]), (&json!(600_000), &json!(open.epoch)));
    let partition = |index: i32, start: Value| json!({"topic": topic, "partition": index, "start_offset": start});
    assert_eq!(described[0]["partitions"], json!([partition(0, json!(0)), partition(2, Value::Null)]));
    assert_eq!(described[1]["state"], "CompleteCommit");
    let shown = ok(&format!("transaction describe {first}"));
    assert!(shown.starts_with(&format!("{first}  Ongoing for ")), "{shown}");
    let missing = ran(&format!("transaction describe {topic}-missing"));
    assert!(missing.code == 3 && missing.err.contains("(TRANSACTIONAL_ID_NOT_FOUND, 105)"), "{}", missing.err);
    open.commit();
}

#[test]
fn a_transaction_is_aborted_on_one_partition() {
    let _alone = alone();
    let topic = topic("abort", "-p 2");
    let id = format!("{topic}-id");
    assert_eq!(fed(&format!("produce {topic} -p 0"), "a\nb\nc\n").code, 0);
    let producer = Producer::new(&id);
    producer.begin(&topic, &[0, 1]);
    producer.write(&topic, 0, 0);
    producer.write(&topic, 1, 0);

    let elsewhere = ran(&format!("transaction abort --topic {topic} --partition 0 --start-offset 0"));
    assert!(
        elsewhere.code == 3 && elsewhere.err.contains("transactions that are open there start at 3\n"),
        "{}",
        elsewhere.err
    );
    let abort = format!("transaction abort --topic {topic} --partition 0 --start-offset 3 -o json");
    let tried = ran(&format!("{abort} --dry-run"));
    assert_eq!(tried.code, 0, "{}", tried.err);
    assert!(tried.err.contains(&format!("it is not hanging: {id} has it in progress")), "{}", tried.err);
    assert!(tried.err.contains("Up to 1 record will be aborted"), "{}", tried.err);
    assert_eq!(producer.last_stable_offset(&topic, 0), 3, "a dry run aborts nothing");

    let shown = parsed(&abort);
    assert_eq!((&shown[0]["producer"], &shown[0]["start_offset"]), (&json!(producer.id), &json!(3)));
    assert_eq!(producer.last_stable_offset(&topic, 0), 5, "behind the record and the marker");
    assert_eq!(producer.last_stable_offset(&topic, 1), 0, "it is still open there");
    let again = ran(&abort);
    assert!(again.code == 3 && again.err.contains("none is open there"), "{}", again.err);
    producer.commit();

    assert_eq!(ran(&format!("transaction abort --topic {topic} --partition 7 --start-offset 0")).code, 3);
    assert_eq!(ran(&format!("transaction abort --topic {topic}-missing --partition 0 --start-offset 0")).code, 3);
}

#[test]
fn transactions_that_no_coordinator_knows_are_found_and_aborted() {
    let _alone = alone();
    let topic = topic("hanging", "-p 3");
    let hanging =
        |options: &str| parsed(format!("transaction list --hanging --topic {topic} -o json {options}").trim());
    let producer = Producer::new(&format!("{topic}-id"));
    producer.begin(&topic, &[0, 1]);
    producer.write(&topic, 0, 20 * MINUTE_MS);
    producer.write(&topic, 1, 10 * MINUTE_MS);
    assert_eq!(hanging("--longer-than 1m"), json!([]), "its coordinator will end it");

    // Deleting `__transaction_state` makes the coordinators forget all transactions, so the open ones hang.
    ok("topic delete __transaction_state");
    producer.wait_until_forgotten();
    let found = hanging("");
    assert_eq!(found.as_array().unwrap().len(), 1, "the other has had a record of late: {found}");
    assert_eq!((&found[0]["partition"], &found[0]["start_offset"]), (&json!(0), &json!(0)));
    assert_eq!((&found[0]["producer"], &found[0]["epoch"]), (&json!(producer.id), &json!(producer.epoch)));
    assert!(found[0]["silent_s"].as_i64().is_some_and(|silent| (1200..1800).contains(&silent)), "{found}");
    assert_eq!(hanging("--longer-than 5m").as_array().unwrap().len(), 2);
    assert_eq!(hanging("--longer-than 1h"), json!([]));

    let aborted = ran(&format!("transaction abort --topic {topic} --partition 0 --start-offset 0"));
    let loss = "warning: Up to 1 record will be aborted. Consumers with read_committed will never get them.";
    assert_eq!((aborted.code, aborted.err), (0, format!("{loss}\naborted on {topic}/0\n")));
    assert_eq!(producer.last_stable_offset(&topic, 0), 2);
    assert_eq!(hanging(""), json!([]));
    ok(&format!("transaction abort --topic {topic} --partition 1 --start-offset 0"));
}

#[test]
fn read_committed_leaves_out_aborted_records_and_ends_at_an_open_transaction() {
    let _alone = alone();
    let topic = topic("isolation", "-p 1");
    let written = |name: &str| {
        let producer = Producer::new(&format!("{topic}-{name}"));
        producer.begin(&topic, &[0]);
        producer.write(&topic, 0, 0);
        producer
    };
    let (aborted, committed, open) = (written("aborted"), written("committed"), written("open"));
    aborted.end(false);
    committed.commit();
    let read = |options: &str| ok(&format!("consume {topic} --format %o, {options}"));
    // This waits until both markers are written.
    assert_eq!(read("--isolation read_committed --num 1"), "1,");
    assert_eq!(read("--isolation read_committed --exit"), "1,");
    ran(&format!("consume {topic} --isolation read_committed --exit")).expect(0, "behind an open transaction");
    assert_eq!(read("--exit"), "0,1,2,");
    open.commit();
    assert_eq!(read("--isolation read_committed --num 2"), "1,2,");
}
