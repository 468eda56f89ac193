//! Each rule, on a described cluster of three combined nodes that is healthy but for what the test changes.
use std::collections::BTreeMap;

use client::admin::quorum::{Quorum, VoterState};
use client::{Partition, Topic};
use protocol::ErrorCode;

use super::super::description::{Directory, NodeDescription, NodeVersions, TopicConfigs};
use super::Grade::{Blocks, Differs, Unchecked};
use super::*;

const COMBINED: &str = "broker,controller";
const SASL: &str = "listener.security.protocol.map=CLIENTS:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT";

/// A line without `=` is a key whose value the node hides.
fn entries(lines: &str) -> BTreeMap<String, Option<String>> {
    let entry =
        |line: &str| line.split_once('=').map_or((line.into(), None), |(key, value)| (key.into(), Some(value.into())));
    lines.lines().map(entry).collect()
}

/// A cluster of the release with this highest `metadata.version`, whose files all have `lines`.
fn cluster(release: i16, lines: &str) -> Description {
    let node = |id| NodeDescription {
        is_broker: true,
        is_controller: true,
        versions: Some(NodeVersions {
            metadata_version_max: Some(release),
            finalized: [("metadata.version".to_owned(), release.min(33))].into(),
            ..Default::default()
        }),
        configs: Some(NodeConfigs { in_file: entries(&(file_of(id, COMBINED) + lines)), ..Default::default() }),
        directories: vec![Directory { path: "/data".into(), space: Some((100 << 30, 50 << 30)), ..Default::default() }],
    };
    let voter = |id| VoterState { id, role: "follower", state: "active", log_end: None, lag: None };
    let (voters, voter_states) = (vec![1, 2, 3], [1, 2, 3].map(voter).into());
    let quorum = Quorum { leader: 1, epoch: 1, high_watermark: 1, voters, observers: Vec::new(), voter_states };
    let mut cluster =
        Description { nodes: (1..=3).map(|id| (id, node(id))).collect(), quorum: Some(quorum), ..Default::default() };
    add_topic(&mut cluster, "healthy", &[1, 2, 3], &[1, 2, 3], "");
    cluster
}

fn add_topic(cluster: &mut Description, name: &str, replicas: &[i32], isr: &[i32], overrides: &str) {
    let (error, leader, isr, replicas) =
        (ErrorCode::None, isr.first().copied().unwrap_or(-1), isr.to_vec(), replicas.to_vec());
    let partitions = vec![Partition { error, index: 0, isr, leader, leader_epoch: 0, offline: Vec::new(), replicas }];
    cluster.topics.push(Topic { error, id: Default::default(), is_internal: false, name: name.into(), partitions });
    let configs = TopicConfigs { overrides: entries(overrides).into_iter().collect(), min_isr: Some(2) };
    cluster.topic_configs.insert(name.into(), configs);
}

fn node(cluster: &mut Description, id: i32) -> &mut NodeDescription {
    cluster.nodes.get_mut(&id).unwrap()
}

fn configs(cluster: &mut Description, id: i32) -> &mut NodeConfigs {
    node(cluster, id).configs.as_mut().unwrap()
}

fn finalize(cluster: &mut Description, feature: &str, level: i16) {
    for node in cluster.nodes.values_mut() {
        node.versions.as_mut().unwrap().finalized.insert(feature.into(), level);
    }
}

fn report(cluster: &Description) -> Report {
    judge(cluster, None, Findings::default())
}

fn blocks(cluster: &Description) -> Vec<&'static str> {
    codes(&report(cluster).findings, Blocks)
}

fn node_1(lines: &str) -> LocalNode {
    let file = file_of(1, COMBINED) + lines;
    env::sim::simulate(env::sim::Settings::seed(1), move |world| async move { local_node(&world.env(), &file) }).0
}

#[test]
fn a_healthy_cluster_has_only_the_differences_of_ottla_and_what_no_request_shows() {
    let report = report(&cluster(33, ""));
    assert!(report.ok);
    let differences = ["durability", "stalled-replicas", "self-healing", "http-ports", "journal", "metrics"];
    assert_eq!(codes(&report.findings, Differs), differences);
    assert_eq!(codes(&report.findings, Unchecked), ["node-files"]);
    assert_eq!(node_list(&only(&report, "node-files").nodes), "nodes 1-3");
}

#[test]
fn the_lines_of_a_remedy_are_valid_and_end_their_finding() {
    let lines: Vec<String> = report(&cluster(33, "")).findings.into_iter().flat_map(|finding| finding.lines).collect();
    let report = judge(&cluster(33, ""), Some(&node_1(&lines.join("\n"))), Findings::default());
    assert!(report.ok && report.findings.iter().all(|finding| finding.lines.is_empty()), "{report:#?}");
}

#[test]
fn releases_and_levels_below_the_floor_block() {
    let old = report(&cluster(19, ""));
    assert_eq!(codes(&old.findings, Blocks), ["old-release", "old-metadata-version"]);
    assert!(only(&old, "old-release").message.contains("Kafka 3.7") && !old.ok);
    let mut not_upgraded = cluster(27, "");
    finalize(&mut not_upgraded, "metadata.version", 20);
    assert_eq!(blocks(&not_upgraded), ["old-metadata-version"]);
    let floor = report(&cluster(21, ""));
    assert!(floor.ok && has(&floor, "old-clients") && has(&floor, "topic-config-rules"));
    assert!(!has(&report(&cluster(25, "")), "old-clients"));
    assert_eq!(only(&report(&cluster(40, "")), "newer-release").grade, Unchecked);
}

#[test]
fn unknown_features_and_levels_block() {
    let mut cluster = cluster(33, "");
    finalize(&mut cluster, "share.version", 3);
    finalize(&mut cluster, "new.version", 1);
    assert_eq!(
        only(&report(&cluster), "unknown-feature").details,
        ["new.version=1 (at most 0)", "share.version=3 (at most 2)"]
    );
}

#[test]
fn zookeeper_and_an_unfinished_migration_block() {
    assert_eq!(blocks(&cluster(21, "zookeeper.metadata.migration.enable=true")), ["zookeeper-migration"]);
    let mut migrating = cluster(21, "");
    node(&mut migrating, 2).versions.as_mut().unwrap().is_migrating = true;
    assert_eq!(blocks(&migrating), ["zookeeper-migration"]);
    let file = "broker.id=1\nzookeeper.connect=zookeeper:2181\n";
    let local =
        env::sim::simulate(env::sim::Settings::seed(1), move |world| async move { local_node(&world.env(), file) }).0;
    assert_eq!(codes(&judge_start(&Description::default(), &local.config.unwrap()), Blocks), ["zookeeper"]);
}

#[test]
fn groups_that_kafka_serves_without_their_feature_block() {
    let protocols = "group.coordinator.rebalance.protocols=classic,consumer";
    let share = "group.share.enable=true";
    for (release, line) in [(21, protocols), (25, share), (27, share), (33, "unstable.api.versions.enable=true")] {
        assert_eq!(blocks(&cluster(release, line)), ["early-access"], "{line} at {release}");
    }
    let mut with_feature = cluster(27, &format!("{protocols}\n{share}"));
    finalize(&mut with_feature, "share.version", 1);
    assert_eq!(blocks(&with_feature), [""; 0]);
    finalize(&mut with_feature, "streams.version", 1);
    assert_eq!(blocks(&with_feature), ["early-access"]);
}

#[test]
fn all_that_ottla_refuses_in_the_files_is_named_at_once_and_once_for_all_nodes() {
    let lines = format!(
        "authorizer.class.name=com.example.Authorizer\nprincipal.builder.class=com.example.Builder\n{SASL}\n\
         listener.name.clients.gssapi.sasl.jaas.config\nsasl.server.callback.handler.class=com.example.Handler\n\
         create.topic.policy.class.name=com.example.Policy\nremote.log.storage.system.enable=true\n\
         group.consumer.assignors=com.example.Assignor"
    );
    let report = report(&cluster(33, &lines));
    let expected = ["authorizer", "authentication-class", "config-refused", "config-refused"];
    assert_eq!(only(&report, "tier-url").grade, Differs);
    assert_eq!(codes(&report.findings, Blocks), expected);
    assert!(report.findings.iter().filter(|it| it.grade == Blocks).all(|finding| finding.nodes.len() == 3));
    assert_eq!(only(&report, "authorizer").details, ["authorizer.class.name=com.example.Authorizer"]);
    assert_eq!(only(&report, "authentication-class").details.len(), 2);
}

#[test]
fn the_plugins_of_strimzi_are_named_with_their_replacements() {
    let lines = "authorizer.class.name=io.strimzi.kafka.oauth.server.authorizer.KeycloakAuthorizer\n\
                 principal.builder.class=io.strimzi.kafka.oauth.server.OAuthKafkaPrincipalBuilder\n\
                 client.quota.callback.class=io.strimzi.kafka.quotas.StaticQuotaCallback\n\
                 metric.reporters=com.linkedin.kafka.cruisecontrol.metricsreporter.CruiseControlMetricsReporter";
    let report = report(&cluster(33, lines));
    for (code, replacement) in [
        ("authorizer", "KafkaUser resources"),
        ("authentication-class", "OAuthBearerValidatorCallbackHandler"),
        ("config-refused", "quotas.type"),
        ("cruise-control", "ottla broker drain"),
    ] {
        assert!(only(&report, code).remedy.contains(replacement), "{code}");
    }
}

#[test]
fn hidden_values_are_neither_missing_nor_approved() {
    let secured = "listener.security.protocol.map=CLIENTS:SASL_SSL,CONTROLLER:SSL\nssl.keystore.location=/keys\n\
                   ssl.keystore.password\nsuper.users\nconfig.providers\nsasl.mechanism.inter.broker.protocol=PLAIN\n\
                   sasl.enabled.mechanisms=OAUTHBEARER,PLAIN\nsasl.oauthbearer.jwks.endpoint.url=https://issuer/keys\n\
                   listener.name.clients.oauthbearer.sasl.oauthbearer.expected.audience\n";
    let with_jaas_file = report(&cluster(33, secured));
    assert!(with_jaas_file.ok, "{with_jaas_file:#?}");
    assert_eq!(only(&with_jaas_file, "jaas-file").grade, Unchecked);
    let inline = report(&cluster(33, &format!("{secured}listener.name.clients.plain.sasl.jaas.config")));
    assert!(inline.ok && !has(&inline, "jaas-file") && has(&inline, "node-files"));
}

#[test]
fn ignored_keys_and_reporters_are_named() {
    let report = report(&cluster(33, "num.io.threads=4\nmy.plugin.key\nmetric.reporters=com.example.Reporter"));
    let warnings = only(&report, "config-warnings").details.join("\n");
    assert!(warnings.contains("num.io.threads") && warnings.contains("my.plugin.key"), "{warnings}");
    assert_eq!(only(&report, "metrics").details, ["com.example.Reporter"]);
}

#[test]
fn dynamic_security_settings_block_unless_ottla_applies_them() {
    let mut cluster = cluster(33, "ssl.client.auth=required");
    configs(&mut cluster, 2).dynamic = entries(
        "listener.name.clients.plain.sasl.jaas.config\nlistener.name.clients.ssl.keystore.password\nssl.client.auth=required\n\
         listener.name.added.ssl.client.auth=required\nlog.retention.ms=${file:/values:retention}\nnum.io.threads=2",
    );
    let report = report(&cluster);
    let blocking = report.findings.iter().filter(|finding| finding.code == "dynamic-config").flat_map(|it| &it.details);
    assert_eq!(blocking.collect::<Vec<_>>(), ["listener.name.clients.plain.sasl.jaas.config", "log.retention.ms"]);
    assert_eq!(only(&report, "dynamic-config-ignored").details, ["num.io.threads: Ottla sizes its own threads"]);
}

#[test]
fn changed_defaults_come_with_the_lines_that_keep_them() {
    let mut cluster = cluster(21, "");
    let line = "log.message.timestamp.after.max.ms=9223372036854775807";
    let defaults =
        entries(&format!("{line}\nnum.partitions=1\nnum.io.threads=1\ngroup.consumer.migration.policy=disabled"));
    configs(&mut cluster, 1).defaults = defaults.into_iter().map(|(key, value)| (key, value.unwrap())).collect();
    assert_eq!(only(&report(&cluster), "changed-defaults").lines, [line.to_owned()].into());
    assert!(!has(&judge(&cluster, Some(&node_1(line)), Findings::default()), "changed-defaults"));
}

#[test]
fn the_configs_of_topics_are_judged_by_the_key_table() {
    let mut cluster = cluster(21, "");
    add_topic(&mut cluster, "tiered", &[1, 2, 3], &[1, 2, 3], "remote.storage.enable=true");
    add_topic(&mut cluster, "frozen", &[1], &[1], "remote.storage.enable=true\nremote.log.copy.disable=true");
    add_topic(
        &mut cluster,
        "old",
        &[1, 2, 3],
        &[1, 2, 3],
        "message.timestamp.difference.max.ms=1\nremote.storage.enable=false\nretention.ms=1",
    );
    let report = report(&cluster);
    assert_eq!(only(&report, "tiered-topics").details, ["tiered"]);
    assert_eq!(only(&report, "tiered-growth").details, ["frozen", "tiered"]);
    assert!(only(&report, "topic-config-ignored").message.contains("before.max.ms"));
}

#[test]
fn few_replicas_are_a_pause_and_missing_ones_block() {
    let mut cluster = cluster(33, "");
    add_topic(&mut cluster, "one", &[2], &[2], "");
    add_topic(&mut cluster, "two", &[1, 2], &[1, 2], "");
    add_topic(&mut cluster, "moving", &[1, 2, 3, 4], &[1, 2, 3], "");
    cluster.reassignments.insert("moving".into(), [(0, vec![4])].into());
    let healthy = report(&cluster);
    assert!(healthy.ok);
    for (code, detail) in [("single-replica", "one"), ("no-spare-replica", "two"), ("reassignments", "moving/0")] {
        assert_eq!(only(&healthy, code).details, [detail]);
    }
    add_topic(&mut cluster, "short", &[1, 2, 3], &[1, 2], "");
    add_topic(&mut cluster, "offline", &[3], &[], "");
    cluster.quorum.as_mut().unwrap().voter_states[2].state = "away";
    assert_eq!(blocks(&cluster), ["under-replicated", "offline-partitions", "voter-down"]);
}

#[test]
fn a_node_that_is_stopped_already_is_not_blocked_by_a_degraded_cluster() {
    let mut cluster = cluster(33, "");
    *node(&mut cluster, 1) = NodeDescription { is_broker: true, ..Default::default() };
    add_topic(&mut cluster, "one", &[1], &[], "");
    add_topic(&mut cluster, "short", &[1, 2, 3], &[2], "");
    let report = judge(&cluster, Some(&node_1("")), Findings::default());
    assert!(report.ok && !has(&report, "offline-partitions"));
    assert_eq!(only(&report, "under-replicated").nodes, [3].into());
}

#[test]
fn directories_and_voters_are_judged() {
    let mut cluster = cluster(33, "");
    node(&mut cluster, 1).directories[0].is_offline = true;
    node(&mut cluster, 2).directories[0].future_replicas.push("healthy/0".into());
    node(&mut cluster, 3).directories[0].space = Some((100 << 30, 500 << 20));
    configs(&mut cluster, 3).in_file.extend(entries("min.insync.replicas=2"));
    cluster.quorum.as_mut().unwrap().voters.pop();
    cluster.registered_controllers = Some(vec![1, 2, 3]);
    let report = report(&cluster);
    assert_eq!(codes(&report.findings, Blocks), ["offline-directory", "move"]);
    assert_eq!(only(&report, "low-disk-space").details, ["/data on node 3: 500 MiB free, 1088 MiB needed"]);
    assert_eq!(only(&report, "min-isr").details, ["1 on nodes 1, 2", "2 on node 3"]);
    assert_eq!(only(&report, "former-voters").nodes, [3].into());
    assert!(has(&report, "few-voters"));
}

#[test]
fn an_edited_file_counts_for_its_node_unless_the_edit_only_drops_the_authorizer() {
    let mut cluster = cluster(33, "");
    configs(&mut cluster, 1).in_file.extend(entries("create.topic.policy.class.name=com.example.Policy"));
    assert!(judge(&cluster, Some(&node_1("")), Findings::default()).ok);
    configs(&mut cluster, 1).in_file.extend(entries("authorizer.class.name=com.example.Authorizer"));
    let report = judge(&cluster, Some(&node_1("")), Findings::default());
    assert_eq!(codes(&report.findings, Blocks), ["authorizer", "config-mismatch"]);
}

/// The report for node 1, whose Kafka runs with the lines `running`, and whose file has `lines`.
fn compared(running: &str, lines: &str) -> Report {
    judge(&cluster(21, running), Some(&node_1(lines)), Findings::default())
}

#[test]
fn a_value_that_only_one_program_has_blocks_if_records_listeners_or_security_depend_on_it() {
    let authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let client_auth = "listener.name.clients.ssl.client.auth";
    for (running, lines, remedy) in [
        ("log.retention.hours=-1", "", "log.retention.hours=-1"),
        ("", "log.retention.minutes=5", "log.retention.minutes=10080"),
        ("log.retention.hours=2", "log.retention.ms=5", "log.retention.ms=7200000"),
        ("log.retention.ms=-1", "log.retention.hours=5", "log.retention.ms=-1"),
        ("log.cleanup.policy=compact", "", "log.cleanup.policy=compact"),
        ("min.insync.replicas=2", "min.insync.replicas=1", "min.insync.replicas=2"),
        ("log.dirs=/b,/a", "log.dirs=/a,/b", "log.dirs=/b,/a"),
        ("advertised.listeners=CLIENTS://outside:9092", "", "advertised.listeners=CLIENTS://outside:9092"),
        (authorizer, "", authorizer),
        (&format!("{client_auth}=required"), "", &format!("{client_auth}=required")),
    ] {
        let report = compared(running, lines);
        assert_eq!(codes(&report.findings, Blocks), ["config-mismatch"], "{running}");
        assert_eq!(only(&report, "config-mismatch").lines, [remedy.to_owned()].into());
        let corrected = compared(running, &format!("{lines}\n{remedy}"));
        assert!(corrected.ok && !has(&corrected, "config-differences"), "{corrected:#?}");
    }
    let report = compared("num.partitions=12", "");
    assert!(report.ok);
    let details = ["Kafka has num.partitions=12, and Ottla would have num.partitions=1"];
    assert_eq!(only(&report, "config-differences").details, details);
}

#[test]
fn other_ways_to_write_a_value_are_no_difference() {
    for (running, lines) in [
        ("log.retention.hours=24", "log.retention.ms=1d"),
        ("log.retention.hours=-1", "log.retention.ms=-1\nlog.retention.hours=1"),
        ("log.cleanup.policy=delete, compact", "log.cleanup.policy=compact,delete"),
        ("log.dirs=/data/\nlog.dir=/unused", ""),
        ("delete.topic.enable=TRUE ", "min.insync.replicas=1\nallow.everyone.if.no.acl.found=false"),
        ("listener.security.protocol.map=CONTROLLER:PLAINTEXT, CLIENTS:PLAINTEXT", ""),
        ("ssl.client.auth=required", "ssl.client.auth=required\nlistener.name.clients.ssl.client.auth=required"),
        ("num.io.threads=2\nconfig.providers\nmy.plugin.key", "log.durability=relaxed"),
    ] {
        let report = compared(running, lines);
        assert!(report.ok && !has(&report, "config-differences") && !has(&report, "hidden-values"), "{report:#?}");
    }
    let mut cluster = cluster(21, "");
    configs(&mut cluster, 1).defaults.insert("log.message.timestamp.after.max.ms".into(), i64::MAX.to_string());
    configs(&mut cluster, 1).in_file.extend(entries("broker.id=1"));
    let local = node_1(&format!("log.message.timestamp.after.max.ms={}", i64::MAX));
    let report = judge(&cluster, Some(&local), Findings::default());
    assert!(report.ok && !has(&report, "config-differences"), "{report:#?}");
}

#[test]
fn of_a_hidden_value_only_its_presence_is_compared() {
    let (running, lines) = ("ssl.key.password\nsuper.users", "ssl.key.password=sesame\nsuper.users=User:admin");
    let both = compared(running, lines);
    assert!(both.ok);
    assert_eq!(only(&both, "hidden-values").details, ["ssl.key.password", "super.users"]);
    for report in [compared(running, ""), compared("", lines)] {
        assert_eq!(only(&report, "config-mismatch").details.len(), 2);
        assert!(!serde_json::to_string(&report).unwrap().contains("sesame"));
    }
    assert!(compared("delegation.token.master.key", "delegation.token.master.key=sesame").ok);
}

#[test]
fn a_difference_does_not_block_behind_a_dynamic_config_and_is_unchecked_without_kafka() {
    let mut cluster = cluster(21, "log.retention.hours=-1");
    configs(&mut cluster, 1).dynamic = entries("log.retention.ms=-1");
    let shadowed = judge(&cluster, Some(&node_1("")), Findings::default());
    assert!(shadowed.ok && has(&shadowed, "config-differences") && !has(&shadowed, "running-config"));
    node(&mut cluster, 1).configs = None;
    assert_eq!(only(&judge(&cluster, Some(&node_1("")), Findings::default()), "running-config").grade, Unchecked);
}

#[test]
fn a_limit_of_the_lag_in_messages_is_named() {
    let key = "replica.lag.max.messages";
    assert_eq!(only(&compared(key, ""), "lag-in-messages").nodes, [2, 3].into());
    assert_eq!(only(&compared("", &format!("{key}=4000")), "lag-in-messages").nodes, [1].into());
}

#[test]
fn a_file_that_does_not_load_leaves_its_node_unchecked() {
    let local = node_1(&format!("num.partitions=many\n{SASL}\nottla.http.listener=nowhere"));
    let report = judge(&Description::default(), Some(&local), Findings::default());
    assert_eq!(codes(&report.findings, Blocks), ["config-refused"; 3]);
    let count = |detail: &str| report.findings.iter().filter(|it| it.details == [detail]).count();
    // Kerberos is the default mechanism of the listener, and of the connections to other brokers.
    assert_eq!(count("listener.name.clients.gssapi.sasl.jaas.config"), 2, "{report:#?}");
    assert_eq!(count("num.partitions=many (server.properties, line 9)"), 1, "{report:#?}");
    assert!(has(&report, "config-not-loaded"));
}

#[test]
fn the_limits_and_the_keystores_of_the_host_are_reported() {
    let (mut cluster, mut local) = (cluster(33, ""), node_1(""));
    (0..99).for_each(|index| add_topic(&mut cluster, &format!("topic-{index}"), &[1, 2, 3], &[1, 2, 3], ""));
    let host = local.host.as_mut().unwrap();
    (host.request_bytes_max, host.security_errors) = (1 << 20, vec!["the keystore is missing".into()]);
    let report = judge(&cluster, Some(&local), Findings::default());
    assert_eq!(only(&report, "partition-limits").details, ["100 replicas on this node, and ottla.replicas.max is 100"]);
    assert_eq!(codes(&report.findings, Blocks), ["security-setup"]);
    assert!(has(&report, "request-size"));
}

#[test]
fn a_start_is_refused_for_the_cluster_and_its_own_classes_but_not_for_health_or_other_files() {
    let at_start = |cluster: &Description, lines| codes(&judge_start(cluster, &node_1(lines).config.unwrap()), Blocks);
    let mut degraded = cluster(21, "create.topic.policy.class.name=com.example.Policy");
    add_topic(&mut degraded, "offline", &[3], &[], "");
    assert_eq!(at_start(&degraded, ""), [""; 0]);
    assert_eq!(at_start(&Description::default(), ""), [""; 0]);
    assert_eq!(at_start(&Description::default(), "sasl.login.class=com.example.Login"), ["authentication-class"]);
    assert_eq!(at_start(&degraded, "group.coordinator.rebalance.protocols=classic,consumer"), ["early-access"]);
    assert_eq!(at_start(&cluster(20, ""), ""), ["old-release", "old-metadata-version"]);
    assert_eq!(at_start(&cluster(33, "remote.log.storage.system.enable=true"), ""), [""; 0]);
}

#[test]
fn a_finding_is_one_line_whatever_a_node_has_sent() {
    let mut findings = Findings::default();
    findings.add(Blocks, "code", "Message.", "Act.").on([1, 2, 4, 5, 6, i32::MIN]).detail("a\nb\u{1b}");
    assert_eq!(
        findings.into_sorted()[0].to_string(),
        "code on nodes -2147483648, 1, 2, 4-6: Message. (a b ) Remedy: Act."
    );
}
