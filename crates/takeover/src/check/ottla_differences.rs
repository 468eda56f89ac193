//! What Ottla does by default and Kafka does not, each with the lines that switch it off.
use config_keys::broker_key;
use node_config::strimzi;

use super::config_rules::NodeFile;
use super::description::Description;
use super::findings::Findings;
use super::findings::Grade::Differs;

const LAG_MESSAGES: &str = "replica.lag.max.messages";

/// Reports each difference whose keys the operator has not set yet, in `file` or else in the files of all Kafka nodes.
pub(super) fn report(cluster: &Description, file: Option<NodeFile<'_>>, findings: &mut Findings) {
    let is_set = |name: &str| match file {
        Some(file) => file.sets(name),
        None => {
            cluster.kafka_nodes().all(|(_, node)| node.configs.as_ref().is_some_and(|it| it.in_file.contains_key(name)))
        }
    };
    let mut switch = |code, message: &str, remedy: &str, lines: &[(&str, &str)]| {
        for (key, value) in lines.iter().filter(|(key, _)| !is_set(key)) {
            findings.add(Differs, code, message, remedy).line(key, value);
        }
    };
    let default = |name| broker_key(name).and_then(|key| key.default).expect("the key has a default");
    let seconds = |name| default(name).parse::<u64>().expect("the default is a number") / 1000;
    let as_kafka = "To have Kafka's behaviour, add to the configuration:";

    let message = "A write with acks=all is acknowledged only once it is synced to disk. It then survives a power \
                   loss, and takes longer on slow disks.";
    switch("durability", message, as_kafka, &[("log.durability", "relaxed")]);

    let message = format!(
        "A replica whose disk or fetches stall for {} s leaves the ISR, without waiting for replica.lag.time.max.ms.",
        seconds("ottla.replica.stall.timeout.ms")
    );
    switch("stalled-replicas", &message, as_kafka, &[("ottla.replica.stall.timeout.ms", "0")]);

    let message = format!(
        "After `ottla takeover finish`, the controller rebuilds the replicas of a broker that is down for {} minutes \
         on other brokers. It balances replicas only if ottla.balance.after.ms is set (docs/balancing.md).",
        seconds("ottla.heal.after.ms") / 60
    );
    let remedy = "If Cruise Control or an operator is to move replicas instead, add:";
    switch("self-healing", &message, remedy, &[("ottla.heal.after.ms", "-1")]);

    let message = format!(
        "Each node also listens on {} for metrics and health checks, and on {} for the web console.",
        default("ottla.http.listener"),
        default("ottla.console.listener")
    );
    let remedy = "Give them other addresses, or switch them off:";
    switch("http-ports", &message, remedy, &[("ottla.http.listener", ""), ("ottla.console.listener", "")]);

    let with_lag_limit = cluster
        .kafka_configs()
        .filter(|(id, configs)| configs.in_file.contains_key(LAG_MESSAGES) && file.is_none_or(|file| file.id != *id));
    let own = file.filter(|file| file.review.settings.number(LAG_MESSAGES) >= 0).map(|file| file.id);
    for id in with_lag_limit.map(|(id, _)| id).chain(own) {
        let message = "Kafka has ignored replica.lag.max.messages since 0.9. In Ottla it does nothing while the takeover \
                       is open. Afterwards, a follower that lags by more records than that leaves the ISR.";
        findings.add(Differs, "lag-in-messages", message, "Remove the line, unless you want that limit.").on([id]);
    }

    let journal_gib = storage::Settings::default().journal_bytes_max >> 30;
    let message = format!("Each log directory gets a write-ahead journal of up to {journal_gib} GiB.");
    findings.add(Differs, "journal", &message, "Leave that much room on each disk.");

    let message = "There is no JMX, and no metric reporter runs, so monitoring and Cruise Control get no samples from \
                   an Ottla node.";
    let remedy =
        "Scrape /metrics (docs/monitoring.md). Pause Cruise Control's self-healing, or give it a Prometheus sampler.";
    let (finding, mut replacement) = (findings.add(Differs, "metrics", message, remedy), None);
    for (_, configs) in cluster.kafka_configs() {
        let lists = ["metric.reporters", "kafka.metrics.reporters"].map(|name| configs.value(name).unwrap_or_default());
        for class in lists.iter().flat_map(|list| list.split(',')).map(str::trim).filter(|class| !class.is_empty()) {
            finding.detail(class);
            replacement = replacement.or(strimzi::replacement(class));
        }
    }

    if let Some(instead) = replacement {
        let message =
            "Cruise Control needs its Java reporter in each broker. Under Strimzi, Ottla does not start with it.";
        findings.add(Differs, "cruise-control", message, &format!("Under Strimzi, {instead}."));
    }
}
