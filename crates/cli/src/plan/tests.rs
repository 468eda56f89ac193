//! Tests that files are read as people write them or refused with line and cause, and that an export is read back.
use std::collections::{BTreeMap, BTreeSet};

use client::admin::configs::{Resource, ResourceKind};
use client::admin::quotas::Entity;
use client::admin::topic_layouts::TopicLayout;
use client::registry::{Definition, Entry, Reference, Version};

use super::cluster_state::ClusterState;
use super::desired_state::{Acl, Prune, Section};
use super::*;

const EVERYTHING: [Prune; 4] = [Prune::Topics, Prune::Configs, Prune::Acls, Prune::Quotas];

/// Plans a file for a cluster that has only its brokers. Returns the diff, or the first error.
fn planned(text: &str) -> Result<String, String> {
    let desired =
        file_reader::read(&[Source { name: "f".to_owned(), text: text.to_owned() }]).map_err(|it| it.to_string())?;
    let existing = desired.configs.keys().filter(|resource| resource.kind != ResourceKind::Topic);
    let state =
        ClusterState { configs: existing.map(|it| (it.clone(), BTreeMap::new())).collect(), ..ClusterState::default() };
    let plan = planner::plan(&desired, &state, &[]);
    match plan.refusals.first() {
        Some(refusal) => Err(refusal.to_string()),
        None => Ok([plan_output::diff(&plan), plan.warnings].concat().join("\n")),
    }
}

#[test]
fn every_way_to_write_the_same_file_gives_the_same_plan() {
    let plain = "topics:\n  - name: a\n    partitions: 3\n    configs:\n      retention.ms: 1000\n  - name: b\n    partitions: 3\n";
    let expected = planned(plain).unwrap();
    assert!(
        expected.starts_with("+ topic a\n    partitions: 3\n    retention.ms: 1000 (1s)\n+ topic b\n"),
        "{expected}"
    );
    for text in [
        &*plain.replace('\n', "\r\n"),
        &plain.replace('\n', "\r"),
        &plain.replace('\n', " \t # a comment with “quotes”\n"),
        &plain.replace("1000", "'1s'"),
        &plain.replace("3", "!!str 3"),
        &format!("%YAML 1.2\n---\n{plain}...\n---\n# nothing\n"),
        &plain.replace("  - name: b", "---\ntopics:\n  - name: b"),
        "{\n\t\"topics\": [{\"name\": \"a\", \"partitions\": 3, \"configs\": {\"retention.ms\": 1000}}, {\"name\": \"b\", \"partitions\": 3}]}",
        "x-base: &base {partitions: 3, name: b}\ntopics:\n- {<<: *base, name: a, configs: {retention.ms: 1000}}\n- *base",
        "x-1: &one {partitions: 3}\nx-2: &two {partitions: 4, name: b}\ntopics:\n- {name: a, <<: [*one, *two], configs: {retention.ms: 1s}}\n- <<: [*one, *two]\n  configs:",
    ] {
        assert_eq!(planned(text).as_ref(), Ok(&expected), "{text}");
    }
}

#[test]
fn a_file_of_json_is_not_read_ahead_as_a_whole() {
    let quotes = format!("\"{}\",", "'".repeat(1000)).repeat(600);
    let plan = planned(&format!("\n{{\"x-long\": [{quotes}1],\n\"topics\": [{{\"name\": \"a b\"}}]}}"));
    assert!(plan.as_ref().is_err_and(|error| error.starts_with("ottla: f, line 3: ")), "{plan:?}");
}

#[test]
fn a_name_is_text_whatever_yaml_would_make_of_it() {
    for name in ["no", "1e3", "010", "0x1F", "1.10", "2026-01-01", "1_000", "true", ".inf"] {
        assert!(planned(&format!("topics: [{{name: {name}}}]")).unwrap().starts_with(&format!("+ topic {name}\n")));
    }
}

#[test]
fn a_mistake_is_refused_with_its_line_and_cause() {
    let topic = |line: &str| format!("topics:\n  - name: a\n    {line}\n");
    let acl = |line: &str| format!("acls:\n  - allow: alice\n    {line}\n    topic: a\n    operations: [read]\n");
    let bomb: String = (1..30).map(|it| format!("x-{it}: &a{it} [{}]\n", format!("*a{},", it - 1).repeat(9))).collect();
    let names: Vec<String> = (0..200).map(|index| format!("n{index}")).collect();
    let long = "x".repeat(30_000);
    for (text, line, cause) in [
        (String::new(), 1, "is empty"),
        ("# only this\n---\ntopics:\n".to_owned(), 1, "is empty"),
        ("t\0o\0p\0".to_owned(), 1, "UTF-16"),
        ("```yaml\ntopics: []\n```".to_owned(), 1, "Markdown"),
        ("- name: a".to_owned(), 1, "`key: value`"),
        ("\ntopic: []".to_owned(), 2, "did you mean topics?"),
        ("topics:\n  a: {}".to_owned(), 1, "must be a list"),
        ("topics:\n\t- name: a".to_owned(), 2, "tab"),
        ("topics:\n  - name: a\n\tpartitions: 1".to_owned(), 3, "tab"),
        ("topics:\n\u{a0}\u{a0}- name: a".to_owned(), 2, "U+00A0"),
        ("topics:\n  - name: “a”".to_owned(), 2, "typographic quotes"),
        ("topics:\n  - name: a b".to_owned(), 2, "Topic name is invalid"),
        ("topics:\n  - name: null".to_owned(), 2, "needs quotes"),
        ("topics:\n  - partitions: 1".to_owned(), 2, "has no name"),
        ("topics:\n  - name: __consumer_offsets".to_owned(), 2, "internal"),
        ("topics:\n  - name: a.b\n  - name: a_b".to_owned(), 3, "collides with a.b"),
        ("topics: [{name: a}]\n---\ntopics: [{name: a}]".to_owned(), 3, "the first is in f, line 1"),
        (topic("name: b"), 3, "on line 2 already"),
        (topic("partitons: 1"), 3, "did you mean partitions?"),
        (topic("partitions: 1e3"), 3, "whole number"),
        (topic("partitions: 010"), 3, "octal"),
        (topic("partitions:"), 3, "has no value"),
        (topic("replicas: 40000"), 3, "from 1 to 32767"),
        (topic("partitions: !env COUNT"), 3, "!env is not supported"),
        (topic("<<: 3"), 3, "only maps"),
        (topic("configs: {preallocate: no}"), 3, "true or false"),
        (topic("configs: {retention.ms: 1e3}"), 3, "10000 or 10s"),
        (topic("configs: {retention.ms: 3M}"), 3, "write 90d for months of 30 days, or 3min"),
        ("defaults: &d {partitions: 1}\ntopics: []".to_owned(), 1, "begins with x-"),
        ("topics: []\nowns:".to_owned(), 2, "has no value"),
        (topic("configs: {retention.ms: }"), 3, "has no value"),
        (topic("configs: {cleanup.policy: compacted}"), 3, "did you mean compact?"),
        ("brokers:\n  - id: 1\n    configs: {max.conections: 1}".to_owned(), 3, "did you mean max.connections?"),
        ("brokers:\n  - id: 1\n    configs: {listener.name.a.ssl.key.password: sesame}".to_owned(), 3, "is a secret"),
        (acl("host: *"), 3, "in quotes"),
        (acl("host: 10.0.0.0/33"), 3, "not a range"),
        (acl("host: []"), 2, "has no host"),
        (acl("deny: bob\u{200b}"), 3, "U+200B"),
        (acl("cluster: no"), 3, "can only be true"),
        (acl("group: g").replace("read", "produce"), 5, "no operation on a group"),
        ("acls:\n  - allow: a\n    topic: t".to_owned(), 2, "has no operations"),
        ("quotas:\n  - producer_byte_rate: 1".to_owned(), 2, "needs a user"),
        ("quotas:\n  - user: a".to_owned(), 2, "has no limit"),
        (
            "quotas:\n  - {user: a, default-user: true, request_percentage: 1}".to_owned(),
            2,
            "both a name and the default",
        ),
        ("quotas:\n  - user: a\n    producer_byte_rate: 1,000".to_owned(), 3, "1MiB"),
        ("x-a: &a [*a]".to_owned(), 1, "its own anchor"),
        (format!("x-0: &a0 a\n{bomb}"), 8, "aliases expanded"),
        (format!("x-a: {}{}", "[".repeat(100), "]".repeat(100)), 1, "nested"),
        (format!("acls: [{{allow: {long}, operations: all, topic: &n {names:?}, host: *n}}]"), 1, "combinations"),
        // The operation is wrong, and would be found first if the combinations were built one by one.
        (format!("acls: [{{allow: &n {names:?}, operations: [nothing], topic: *n, host: *n}}]"), 1, "combinations"),
        (format!("topics:\n- [{}]", "[],".repeat(170_000)), 2, "one entry has more than 500000"),
    ] {
        let error = planned(&text).expect_err(&text);
        let is_expected = error.starts_with(&format!("ottla: f, line {line}: ")) && error.contains(cause);
        assert!(is_expected && !error.contains("sesame"), "{text:.300}\n{error}");
    }
}

#[test]
fn an_acl_that_would_match_nothing_gets_a_warning() {
    for (fields, warning) in [
        ("allow: 'user:a', operations: READ", "is written `User`"),
        ("allow: a, operations: DescribeConfigs, host: db.example", "compared with IP addresses"),
        ("allow: a, operations: read, host: '::1'", "is written 0:0:0:0:0:0:0:1"),
        ("allow: a, operations: CLUSTER_ACTION", "no request needs"),
    ] {
        let plan = planned(&format!("acls: [{{topic: t, {fields}}}]")).unwrap();
        assert!(plan.starts_with("+ acl allow ") && plan.contains(warning), "{plan}");
    }
}

#[test]
fn a_quota_that_would_match_nothing_gets_a_warning() {
    let plan = |entity: &str| planned(&format!("quotas: [{{{entity}, request_percentage: 1}}]")).unwrap();
    assert!(plan("user: 'User:alice'").contains("f, line 1: the quota applies only to a user whose name is exactly"));
    assert!(plan("user: a, client-id: 'app-*'").contains("default-client-id stands for all"));
    assert!(!plan("user: 'CN=a:b', client-id: 'User:a'").contains("applies only"));
}

#[test]
fn pruning_stays_in_its_scope_and_spares_the_topics_of_tools() {
    let read = |text: &str| file_reader::read(&[Source { name: "f".to_owned(), text: text.to_owned() }]).unwrap();
    let present = read(
        "acls: [{allow: [pay-app, shop-app], operations: read, topic: [pay-*, '*']}]\n\
         quotas: [{user: pay-app, request_percentage: 1}, {default-user: true, request_percentage: 1}]",
    );
    let layout = || TopicLayout {
        id: protocol::Uuid::ZERO,
        is_internal: false,
        partitions: 1,
        replicas: Some(1),
        is_moving: false,
    };
    let topics = ["_schemas", "connect-offsets", "pay-in", "pay-sums-changelog", "pay-tmp-1", "shop"];
    let group = |name: &str| {
        (Resource { kind: ResourceKind::Group, name: name.to_owned() }, [("a".to_owned(), Some("1".to_owned()))].into())
    };
    let state = ClusterState {
        topics: topics.map(|name| (name.to_owned(), layout())).into(),
        configs: [group("pay-readers"), group("shop-readers")].into(),
        acls: present.acls.into_keys().collect(),
        quotas: present.quotas.into_iter().map(|(entity, (_, limits))| (entity, limits)).collect(),
        ..ClusterState::default()
    };
    let pruned = |scope: &str, kinds: &[Prune]| {
        let plan = planner::plan(&read(&format!("{scope}\ntopics: []")), &state, kinds);
        (plan.changes.iter().map(|change| change.subject().1).collect::<Vec<_>>().join("; "), plan.warnings.join("\n"))
    };
    let (deleted, warnings) = pruned("", &[Prune::Topics]);
    assert_eq!(deleted, "pay-in; pay-tmp-1; shop");
    assert!(!warnings.contains("_schemas") && warnings.contains("Streams: pay-sums-changelog;"));
    assert_eq!(pruned("ignores: [_*, '*-*']", &[Prune::Topics]), ("shop".to_owned(), String::new()));
    assert_eq!(pruned("owns: [_schemas, '*-changelog']", &[Prune::Topics]).0, "");
    assert_eq!(pruned("owns: [_schemas, connect-offsets]", &[Prune::Topics]).0, "connect-offsets");
    assert_eq!(pruned("owns: []", &EVERYTHING).0, "");
    assert_eq!(
        pruned("owns: pay-*\nignores: ['*-tmp-*', 'User:shop-*']", &EVERYTHING).0,
        "pay-readers; user pay-app; pay-in; allow User:pay-app read on topic pay-*"
    );
}

#[test]
fn a_wrong_subject_entry_is_refused_with_its_cause() {
    for (entry, cause) in [
        ("{name: a}", "has no schema"),
        ("{name: a, schema: {type: int}}", "schema: |"),
        ("{name: a, schema: x, file: x}", "both schema and file"),
        ("{name: a, schema: x, type: xml}", "not avro, protobuf or json"),
        ("{name: a, compatibility: backwards}", "not one of NONE, BACKWARD"),
        ("{name: a, schema: x, references: [{name: b}]}", "has no subject"),
        ("{name: a, schema: x, references: [{name: b, subject: b, version: 0}]}", "not a version"),
        ("{name: a, schema: x}, {name: a, schema: y}", "listed twice"),
    ] {
        let error = planned(&format!("\nsubjects: [{entry}]")).unwrap_err();
        assert!(error.starts_with("ottla: f, line 2: ") && error.contains(cause), "{entry}: {error}");
    }
}

/// Texts that mean something to YAML or to this file format: each piece, and each pair of pieces.
fn awkward_texts() -> Vec<String> {
    let pieces = "a|no|null|~|010|1e3|1.50|-0|-| |*|<<|: | #|'|\"|\\|,|[|{|&|!|%|?|---|default|“|\n|\r|\t|\0|\u{7f}|\u{85}|\u{a0}|\u{feff}|\u{2028}|ü|😀|";
    let pairs = pieces.split('|').flat_map(|first| pieces.split('|').map(move |second| format!("{first}{second}")));
    pairs.filter(|text| !text.is_empty()).chain(["x".repeat(2000), "x".repeat(32_767)]).collect()
}

#[test]
fn an_export_shows_no_change_whatever_the_names_and_values() {
    let mut state = ClusterState::default();
    for (index, name) in ["no", "null", "010", "1e3", "-", "...", "_", "1.10"].into_iter().enumerate() {
        let (replicas, id) = (Some(index as i16).filter(|count| *count > 0), protocol::Uuid::ZERO);
        state
            .topics
            .insert(name.to_owned(), TopicLayout { id, is_internal: false, partitions: 1, replicas, is_moving: false });
        let configs = [("cleanup.policy".to_owned(), Some(String::new())), ("secret".to_owned(), None)];
        state.configs.insert(Resource { kind: ResourceKind::Topic, name: name.to_owned() }, configs.into());
    }
    for (index, text) in awkward_texts().into_iter().enumerate() {
        let configs =
            [(text.clone(), Some(text.clone())), ("consumer.session.timeout.ms".to_owned(), Some(text.clone()))];
        state.configs.insert(Resource { kind: ResourceKind::Group, name: text.clone() }, configs.into());
        let resource_type = 2 + (index % 6) as i8;
        state.acls.extend([3, 4].map(|pattern_type| Acl {
            principal: format!("{text:.100}:{text:.100}"),
            permission_type: 2 + (index % 2) as i8,
            resource_type,
            resource_name: if resource_type == 4 { "kafka-cluster".to_owned() } else { text.clone() },
            pattern_type,
            host: text.clone(),
            operation: 2 + (index % 14) as i8,
        }));
        let references = vec![Reference { name: text.clone(), subject: text.clone(), version: Version::Number(7) }];
        let schema = format!("{text}{}", ["", "\n", "\n\n  b\n"][index % 3]);
        let definition = Definition { format: schemas::Format::Protobuf, text: schema, references };
        let entry = Entry {
            subject: format!("{index}/{text:.100}"),
            version: 1,
            id: 1,
            guid: None,
            is_deleted: false,
            definition,
        };
        state.subjects.push((entry, Some("NONE".to_owned())));
        let entity = Entity { user: Some(text), default_client_id: index % 2 == 0, ..Entity::default() };
        let (whole, fraction) = ([1.0, 5.000_000_1, i64::MAX as f64][index % 3], [0.125, 1e-300, 1e300][index % 3]);
        state.quotas.insert(
            entity,
            [("producer_byte_rate".to_owned(), whole), ("request_percentage".to_owned(), fraction)].into(),
        );
    }
    let text = export::lines(&state, &BTreeSet::from(Section::ALL)).join("\n");
    assert!(!text.contains(|letter| letter != '\n' && client::shell_words::is_invisible(letter)));
    let desired = desired_state(&[Source { name: "f".to_owned(), text }], &EVERYTHING).unwrap();
    let plan = planner::plan(&desired, &state, &EVERYTHING);
    assert_eq!((plan_output::diff(&plan), plan.refusals), (vec!["no changes".to_owned()], Vec::new()));
    assert_eq!((desired.topics.len(), desired.acls.len()), (8, state.acls.len()));
    for (entry, _) in &state.subjects {
        let read = &desired.subjects[&entry.subject];
        assert_eq!((read.schema.as_ref(), read.level), (Some(&entry.definition), Some("NONE")));
    }
}

/// Plans, with --prune configs, from one state of the brokers' defaults and of a topic to another.
fn retention_plan(old: [&[(&str, &str)]; 2], [default, topic]: [&str; 2]) -> Plan {
    let layout = TopicLayout {
        id: protocol::Uuid::ZERO,
        is_internal: false,
        partitions: 1,
        replicas: Some(1),
        is_moving: false,
    };
    let resources = [(ResourceKind::Broker, ""), (ResourceKind::Topic, "t")]
        .map(|(kind, name)| Resource { kind, name: name.to_owned() });
    let old =
        old.map(|configs| configs.iter().map(|(key, value)| (key.to_string(), Some(value.to_string()))).collect());
    let state = ClusterState {
        topics: [("t".to_owned(), layout)].into(),
        configs: resources.into_iter().zip(old).collect(),
        ..ClusterState::default()
    };
    let text =
        format!("brokers: [{{id: default, configs: {{{default}}}}}]\ntopics: [{{name: t, configs: {{{topic}}}}}]");
    planner::plan(&desired_state(&[Source { name: "f".to_owned(), text }], &[]).unwrap(), &state, &[Prune::Configs])
}

#[test]
fn no_step_deletes_records_that_the_old_and_the_new_state_keep() {
    let order = |plan: &Plan| plan.changes.iter().map(|change| change.subject().0).collect::<Vec<_>>();
    let opting_out = retention_plan([&[("log.retention.ms", "-1")], &[]], ["log.retention.ms: 1d", "retention.ms: -1"]);
    assert_eq!((order(&opting_out), opting_out.refusals.len()), (vec!["topic", "broker"], 0));

    let opting_in =
        retention_plan([&[("log.retention.ms", "1")], &[("retention.ms", "-1")]], ["log.retention.ms: -1", ""]);
    assert_eq!((order(&opting_in), opting_in.refusals.len()), (vec!["broker", "topic"], 0));

    // With the topic first, it would delete by the old default of 1 ms. The opposite change would do so with the brokers first.
    let old: [&[_]; 2] = [&[("log.retention.ms", "1")], &[("cleanup.policy", "compact")]];
    let entangled = retention_plan(old, ["log.retention.ms: -1", "cleanup.policy: delete"]);
    assert!(entangled.refusals[0].what.starts_with("f, line 2: the retention of topic t"), "{:?}", entangled.refusals);
}
