//! Reports what the check could not see, so that nobody takes its silence for approval.
use super::description::{Description, Gap, Subject};
use super::findings::Findings;
use super::findings::Grade::Unchecked;

/// `checked` is the node whose file and directories were read.
pub(super) fn report(cluster: &Description, checked: Option<i32>, findings: &mut Findings) {
    for Gap { subject, node, error } in &cluster.gaps {
        let (code, message, remedy) = explain(*subject);
        findings.add(Unchecked, code, message, remedy).on(*node).detail(error);
    }
    for (id, _) in cluster.kafka_nodes().filter(|(id, _)| Some(*id) != checked) {
        let message = "No request shows a node's secrets, keystores, config providers, JAAS file and memory, or \
                       whether its logs have the message formats v0 and v1.";
        let remedy = "On each node, run `ottla takeover check --config FILE --deep` while its Kafka runs, with the \
                      environment variables that Ottla will get.";
        findings.add(Unchecked, "node-files", message, remedy).on([id]);
    }
}

fn explain(subject: Subject) -> (&'static str, &'static str, &'static str) {
    const ACLS: &str = "If that was denied, run the check as a principal with Describe and DescribeConfigs on the \
                        cluster and on all topics.";
    match subject {
        Subject::Broker => (
            "broker-unreachable",
            "Brokers have not responded, so their configs and log directories are unknown.",
            "Run the check again when they are up, from a host that reaches their advertised addresses.",
        ),
        Subject::Cluster => (
            "cluster-unreachable",
            "No broker has responded, so the brokers, topics and partitions are unknown.",
            "Name a running broker with -b, and give its credentials with --command-config.",
        ),
        Subject::Controller => (
            "controller-unreachable",
            "Controllers have not responded, so their releases and configs are unknown.",
            "If they are up, they need the credentials for their listener, which --config takes from a node's file.",
        ),
        Subject::LogDirs => ("log-dirs", "The log directories could not be described.", ACLS),
        Subject::NodeConfigs => ("node-configs", "The configs of nodes could not be described.", ACLS),
        Subject::Quorum => (
            "quorum",
            "The quorum could not be described, so voters may be missing from this report.",
            "That needs an active controller, and Describe on the cluster.",
        ),
        Subject::Reassignments => ("reassignment-list", "The reassignments could not be listed.", ACLS),
        Subject::Registrations => (
            "controller-registrations",
            "No controller has listed the registered controllers, so former voters among them are unknown.",
            "That needs the credentials for the controller listener (--config), and Alter on the cluster.",
        ),
        Subject::TopicConfigs => ("topic-configs", "The configs of topics could not be described.", ACLS),
    }
}
