//! Tests the plans that need a cluster of their own: those that prune, change replicas or configure brokers.
use std::path::Path;

use serde_json::json;

use super::cluster::{Cluster, with_brokers};

fn save(cluster: &Cluster, text: &str) {
    env::disk::replace_file(&*cluster.env.disk, Path::new("/cluster.yaml"), text.as_bytes()).unwrap();
}

fn use_authorizer(cluster: &Cluster, settings: &[&str]) {
    let authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    cluster.overrides.replace(settings.iter().chain([&authorizer]).map(|setting| (*setting).to_owned()).collect());
}

#[test]
fn nothing_is_deleted_unless_asked_and_an_export_restores_it() {
    with_brokers(0, &[], async |cluster| {
        use_authorizer(&cluster, &["super.users=User:ANONYMOUS"]);
        cluster.start(1..=3).await;
        for line in [
            "topic create kept -c retention.ms=1000 -c durability=relaxed",
            "topic create gone -p 2 -r 2",
            "config set broker default log.retention.ms=5000",
            "config set broker 2 max.connections=500 typo.key=1",
            "config set group readers share.auto.offset.reset=earliest",
            "acl add --allow alice --operation read --group readers",
            "quota set --default-user request_percentage=9000",
        ] {
            cluster.expect(line, 0, "").await;
        }
        cluster.sleep(1).await;
        let exported = cluster.expect("export", 0, "# typo.key is left out").await.out;
        let everything = "/cluster.yaml --prune topics,configs,acls,quotas";
        save(&cluster, &exported);
        cluster.expect(&format!("plan {everything} --check"), 0, "no changes").await;

        let brokers = "brokers: [{id: default, configs: {min.insync.replicas: 1}}]";
        save(&cluster, &format!("topics: [{{name: kept}}]\n{brokers}\ngroups: []\nacls: []\nquotas: []"));
        cluster.expect("apply /cluster.yaml", 0, "1 topic, 3 configs, 1 ACL, 1 quota limit").await;
        assert_eq!(cluster.run("export").await.out, exported);
        cluster.expect(&format!("apply {everything}"), 0, "- topic gone, with all its records").await;
        cluster.sleep(1).await;
        let pruned = cluster.expect("export", 0, "typo.key").await.out;
        for gone in ["gone", "retention.ms", "durability", "max.connections", "readers", "request_percentage"] {
            assert!(exported.contains(gone) && !pruned.contains(gone), "{gone}: {pruned}");
        }

        save(&cluster, &exported);
        cluster.expect("apply /cluster.yaml", 0, "").await;
        cluster.sleep(1).await;
        assert_eq!(cluster.run("export").await.out, exported);

        save(&cluster, "acls: []\ntopics:\n");
        cluster.expect("apply /cluster.yaml --prune topics", 2, "write `topics: []`").await;
        save(&cluster, "topics: []");
        cluster.expect("plan /cluster.yaml --prune topics --save /plan", 0, "2 to delete").await;
        cluster.expect("topic create later", 0, "").await;
        cluster.expect("apply --plan /plan", 1, "topic later is new").await;
        assert_eq!(cluster.json("topic list").await.as_array().unwrap().len(), 3);
    });
}

/// These requests cannot be validated, so the caller's authorized operations have to tell.
#[test]
fn a_deletion_or_an_acl_that_is_not_authorized_is_refused_beforehand() {
    with_brokers(0, &[], async |cluster| {
        let alone = format!("controller.quorum.voters=1@{}:9093", cluster.hosts[&1].ip());
        use_authorizer(&cluster, &[&alone, "allow.everyone.if.no.acl.found=true"]);
        cluster.start([1]).await;
        cluster.expect("topic create guarded free", 0, "").await;
        cluster.expect("acl add --allow User:* --operation describe --topic guarded --cluster", 0, "").await;
        save(&cluster, "topics: []\nacls: [{allow: a, operations: read, topic: t}]");
        let refused = cluster.expect("apply /cluster.yaml --prune topics", 4, "the plan has 2 problems").await;
        refused.expect(4, "cannot delete topic guarded").expect(4, "line 2: cannot create acl allow User:a read");
        assert_eq!(cluster.json("topic list").await.as_array().unwrap().len(), 2);
        cluster.expect("user create alice --dry-run", 4, "needs the operation ALTER").await;
    });
}

#[test]
fn partitions_and_replicas_change_together_and_a_move_under_way_is_no_difference() {
    with_brokers(3, &[], async |cluster| {
        cluster.fill("orders", "-p 1 -r 1", 1024).await;
        cluster.throttle("orders").await;
        save(&cluster, "topics: [{name: orders, partitions: 2, replicas: 2}]\nacls: []");
        cluster.expect("apply /cluster.yaml", 0, "    partitions: 1 -> 2\n    replicas: 1 -> 2\n").await;
        cluster.expect("partition list --moving", 0, "orders").await;
        cluster.expect("plan /cluster.yaml --check", 0, "no changes").await;
        let exported = cluster.expect("export", 0, "# acls are left out, because the cluster has no authorizer").await;
        assert!(exported.out.contains("replicas: 2"), "{}", exported.out);

        save(
            &cluster,
            "topics: [{name: orders, replicas: 3}]\nacls: [{allow: a, operations: read, topic: t}]\nbrokers: [{id: 7}]",
        );
        let refused = cluster.expect("apply /cluster.yaml", 1, "while it is being reassigned").await;
        refused.expect(1, "line 2: ACLs cannot be created").expect(1, "line 3: broker 7 does not run");
        let replicas = cluster.replicas("orders").await;
        let counts: Vec<usize> = replicas.as_array().unwrap().iter().map(|it| it.as_array().unwrap().len()).collect();
        assert_eq!(json!(counts), json!([2, 2]));
    });
}

#[test]
fn pruning_does_not_lock_its_caller_out() {
    with_brokers(0, &[], async |cluster| {
        let alone = format!("controller.quorum.voters=1@{}:9093", cluster.hosts[&1].ip());
        use_authorizer(&cluster, &[&alone, "allow.everyone.if.no.acl.found=true"]);
        cluster.start([1]).await;
        cluster.expect("acl add --allow ANONYMOUS --allow other --operation all --cluster", 0, "").await;
        cluster.sleep(1).await;
        let apply = "apply /cluster.yaml --prune acls";
        save(&cluster, "acls: [{allow: other, operations: all, cluster: true}]");
        cluster.expect(&format!("{apply} --force"), 1, "locks you out: User:ANONYMOUS loses ALTER").await;
        save(&cluster, "acls: [{allow: ANONYMOUS, operations: all, cluster: true, host: 192.0.2.1}]");
        cluster.expect(apply, 1, "may lock you out").await;
        cluster.expect("plan /cluster.yaml --prune acls --force", 0, "warning: the plan may lock you out").await;
        save(&cluster, "acls: [{allow: ANONYMOUS, operations: all, cluster: true}]");
        cluster.expect(apply, 0, "applied 1 change").await;
        // A cluster without ACLs is open to everyone here.
        save(&cluster, "acls: []");
        cluster.expect(apply, 0, "applied 1 change").await;
    });
}

#[test]
fn fewer_replicas_a_lower_default_and_a_pruned_topic_have_their_warnings() {
    with_brokers(3, &[], async |cluster| {
        cluster.fill("orders", "-p 1 -r 3 -c min.insync.replicas=2 -c retention.ms=7d", 32).await;
        cluster.fill("logs", "-p 1 -r 1", 64).await;
        save(&cluster, "topics: [{name: orders, replicas: 1, configs: {min.insync.replicas: 1}}]");
        let planned = cluster.expect("plan /cluster.yaml --prune topics", 0, "falls from 3 to 1").await;
        planned.expect(0, "only one broker has it").expect(0, "topic logs: Up to 4 records will be deleted");
        cluster.expect("topic replicate orders -r 2 --dry-run", 0, "falls from 3 to 2").await;
        cluster.expect("topic create alone -r 1 --dry-run", 0, "With one replica").await;

        let lower = cluster.expect("config set broker default log.retention.ms=1s --dry-run", 0, "from 7d to 1s").await;
        lower.expect(0, "up to 4 of 4 records in the topics that inherit it");
        let higher = cluster.expect("config set broker default log.retention.ms=30d", 0, "2592000000").await;
        assert!(!higher.err.contains("warning"), "{}", higher.err);
        cluster.sleep(1).await;
        let brokers = "brokers: [{id: default, configs: {log.retention.ms: 1d, min.insync.replicas: 1}}]";
        save(&cluster, &format!("{brokers}\ntopics: [{{name: orders}}]"));
        let reset = "topic orders: retention.ms changes from 7d to 1d";
        cluster.expect("plan /cluster.yaml --prune configs", 0, reset).await;
    });
}
