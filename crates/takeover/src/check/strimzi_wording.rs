//! Fits the findings to a check in a pod of Strimzi's, which the user runs for every pod and without options.
use super::findings::Finding;

pub(super) fn apply(findings: &mut Vec<Finding>, is_broker: bool) {
    // Strimzi gives Kafka no overrides, and each other node has a report of its own.
    findings.retain(|finding| !["hidden-values", "http-ports", "node-files"].contains(&finding.code));

    for finding in findings {
        let in_resource = match finding.code {
            "authentication-class" => "Remove the class from the listener's listenerConfig, or from spec.kafka.config.",
            "authorizer" => {
                "Turn its rules into the ACLs of KafkaUser resources, and set authorization.type to simple."
            }
            "tiered-storage" => {
                "Put ottla.tier.url into spec.kafka.config, and copy the remote records (docs/migration.md)."
            }
            _ => "",
        };
        // The remedy for a plugin of Strimzi's own says more.
        if !in_resource.is_empty() && !finding.remedy.starts_with("Under Strimzi") {
            in_resource.clone_into(&mut finding.remedy);
        }

        let (message, remedy) = match finding.code {
            "cluster-unreachable" if !is_broker => (
                "A controller's file does not lead to the brokers, so topics and listeners were not checked here.",
                "Read the reports of the brokers.",
            ),
            "metrics" => (
                "There is no JMX. With a metricsConfig, Ottla serves the names of Strimzi's dashboards on port 9404.",
                "Check your own dashboards and alerts against docs/monitoring.md. The JVM's metrics will be missing.",
            ),
            _ => continue,
        };
        (finding.message, finding.remedy) = (message.to_owned(), remedy.to_owned());
    }
}
