//! Tests `ottla user` and `ottla quota`.
use cli::completions::NameKind;
use serde_json::json;

use crate::harness::{fed, keys, live, ok, parsed, ran};

#[test]
fn a_user_is_created_changed_and_deleted() {
    let user = format!("user-{}", std::process::id());
    let list = format!("user list {user} -o json");
    let credential = |bits: u32, iterations: u32| json!({ "user": user, "mechanism": format!("SCRAM-SHA-{bits}"), "iterations": iterations });
    ran(&format!("user create {user} --dry-run")).expect(0, "would have created");
    ran(&list).expect(3, "there is no user");

    let created = fed(&format!("user create {user}"), "sesame\r\n").expect(0, "created user");
    assert!(!created.out.contains("sesame") && !created.err.contains("sesame"));
    assert_eq!(parsed(&list), json!([credential(256, 4096), credential(512, 4096)]));
    assert!(live(NameKind::Users).contains(&user));
    fed(&format!("user create {user}"), "other").expect(1, "exists already");

    fed(&format!("user set {user} -m scram-sha-512 --iterations 5000"), "other")
        .expect(0, "keeps the old password for SCRAM-SHA-256");
    ran(&format!("user delete {user} --dry-run")).expect(0, "nothing was deleted");
    ok(&format!("user delete {user} -m SCRAM-SHA-256"));
    fed(&format!("user set {user}"), "third").expect(0, "changed the password");
    assert_eq!(parsed(&list), json!([credential(512, 5000)]), "mechanisms and iterations stay");

    ok(&format!("user delete {user}"));
    ran(&format!("user delete {user}")).expect(3, "there is no user");
    ok(&format!("user delete {user} --if-exists"));
}

#[test]
fn a_password_that_was_not_meant_is_refused() {
    let user = format!("refused-{}", std::process::id());
    let long = "x".repeat(5000);
    for (stdin, text) in
        [("", "no password"), ("\n", "no password"), ("one\ntwo\n", "several lines"), (&long, "4096 bytes")]
    {
        fed(&format!("user set {user}"), stdin).expect(2, text);
    }
    fed(&format!("user set {user} --iterations 10"), "sesame").expect(2, "from 4096 to 16384");
    ran(&format!("user list {user}")).expect(3, "there is no user");
}

#[test]
fn quotas_of_every_kind_of_entity_are_set_listed_and_removed() {
    let name = format!("quota-{}", std::process::id());
    let of_user = format!("quota list --user {name} -o json");
    ran(&format!("quota set --user {name} producer_byte_rate=1MiB --dry-run")).expect(0, "is valid");
    assert_eq!(parsed(&of_user), json!([]));

    ok(&format!("quota set --user {name} producer_byte_rate=1MiB request_percentage=12.5"));
    let changed = parsed(&format!("quota set --user {name} producer_byte_rate=2000 -o json"));
    assert_eq!((&changed[0]["old"], &changed[0]["new"]), (&json!(1 << 20), &json!(2000)));
    ok(&format!("quota set --user {name} --default-client-id consumer_byte_rate=5"));
    ok(&format!("quota set --user {name} --client-id <default> consumer_byte_rate=6"));
    let rows = parsed(&of_user);
    assert_eq!(keys(&rows[0]), "client_id default_client_id default_ip default_user ip key user value");
    let brief: Vec<_> = rows
        .as_array()
        .unwrap()
        .iter()
        .map(|it| json!([it["client_id"], it["default_client_id"], it["value"]]))
        .collect();
    assert_eq!(
        json!(brief),
        json!([[null, false, 2000], [null, false, 12.5], [null, true, 5], ["<default>", false, 6]])
    );

    ok(&format!("quota unset --user {name} request_percentage"));
    assert_eq!(parsed(&of_user).as_array().unwrap().len(), 3);
    for entity in ["", " --default-client-id", " --client-id <default>"] {
        ok(&format!("quota unset --user {name}{entity}"));
    }
    assert_eq!(parsed(&of_user), json!([]));
    ran(&format!("quota unset --user {name}")).expect(0, "nothing was changed");

    // The limits of the defaults are too high to slow other tests down.
    for (entity, key) in [
        (&*format!("--client-id {name}"), "controller_mutation_rate"),
        ("--default-user", "producer_byte_rate"),
        ("--ip 192.0.2.7", "connection_creation_rate"),
        ("--default-ip", "connection_creation_rate"),
    ] {
        ok(&format!("quota set {entity} {key}=2000000000"));
        ran(&format!("quota list {entity}")).expect(0, &format!("{key}  2000000000"));
        ok(&format!("quota unset {entity}"));
        ran(&format!("quota list {entity}")).expect(0, "no quota matches");
    }
}

#[test]
fn a_quota_that_would_match_nothing_gets_a_warning() {
    ran("quota set --user User:alice request_percentage=1 --dry-run").expect(0, "without `User:`, as in alice");
    ran("quota set --user * request_percentage=1 --dry-run").expect(0, "default-user stands for all");
}

#[test]
fn an_invalid_quota_is_refused_with_its_remedy() {
    for (arguments, code, text) in [
        ("--user a producer_bytes_rate=1", 2, "did you mean producer_byte_rate?"),
        ("--ip 192.0.2.7 producer_byte_rate=1", 2, "its keys are connection_creation_rate"),
        ("--ip 192.0.2.7 --user a connection_creation_rate=1", 2, "cannot have a user"),
        ("--user a producer_byte_rate=0", 2, "above 0"),
        ("--user a request_percentage=NaN", 2, "above 0"),
        ("--user a producer_byte_rate=1.000", 2, "1048576 or 1MiB"),
        ("--user a producer_byte_rate=1 producer_byte_rate=2", 2, "given twice"),
        ("--user a producer_byte_rate=1.5", 1, "fractional"),
    ] {
        ran(&format!("quota set {arguments}")).expect(code, text);
    }
}

#[test]
fn control_characters_in_a_name_do_not_reach_the_terminal() {
    let user = format!("\u{1b}[2J\u{202e}{}", std::process::id());
    for line in [format!("quota set --user {user} request_percentage=1"), format!("quota unset --user {user}")] {
        let output = ran(&line).expect(0, r"\u{1b}[2J\u{202e}");
        assert!(!(output.out + &output.err).contains(['\u{1b}', '\u{202e}']));
    }
}
