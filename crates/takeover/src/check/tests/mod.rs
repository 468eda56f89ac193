//! Tests of the rules on described clusters, and of the survey against mock nodes.
mod mock_cluster;
mod rules;
mod surveys;

use config_keys::providers::Host;
use node_config::{Profile, Sources};

use super::*;

/// A node with this file, on a host with room for 100 replicas.
fn local_node(env: &Env, file: &str) -> LocalNode {
    let sources = Sources {
        profile: Profile::Server,
        file: Some(("server.properties", file.as_bytes())),
        variables: &[],
        overrides: &[],
        strict: false,
        ephemeral: false,
    };
    let mut local = LocalNode::load(&sources, Host::new(Some(&*env.disk), sources.variables), false);
    local.host = local.config.as_ref().map(|config| HostFacts {
        kerberos_listeners: Vec::new(),
        storage: storage::Settings::default(),
        replicas_max: 100,
        cluster_partitions_max: 1000,
        request_bytes_max: config.network.request_bytes_max,
        security_errors: Vec::new(),
        certificate_warnings: Vec::new(),
    });
    local
}

/// The file of a node of a cluster whose voters are 1 to 3.
fn file_of(id: i32, roles: &str) -> String {
    let listeners =
        [("broker", format!("CLIENTS://node-{id}:9092")), ("controller", format!("CONTROLLER://node-{id}:9093"))];
    let listeners: Vec<String> =
        listeners.into_iter().filter(|(role, _)| roles.contains(role)).map(|(_, it)| it).collect();
    format!(
        "node.id={id}\nprocess.roles={roles}\nlisteners={}\ninter.broker.listener.name=CLIENTS\n\
         listener.security.protocol.map=CLIENTS:PLAINTEXT,CONTROLLER:PLAINTEXT\ncontroller.listener.names=CONTROLLER\n\
         controller.quorum.voters=1@node-1:9093,2@node-2:9093,3@node-3:9093\nlog.dirs=/data\n",
        listeners.join(",")
    )
}

fn codes(findings: &[Finding], grade: Grade) -> Vec<&'static str> {
    findings.iter().filter(|finding| finding.grade == grade).map(|finding| finding.code).collect()
}

#[track_caller]
fn only<'r>(report: &'r Report, code: &str) -> &'r Finding {
    let found: Vec<&Finding> = report.findings.iter().filter(|finding| finding.code == code).collect();
    assert_eq!(found.len(), 1, "{code} in {:#?}", report.findings);
    found[0]
}

fn has(report: &Report, code: &str) -> bool {
    report.findings.iter().any(|finding| finding.code == code)
}
