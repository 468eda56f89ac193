//! Handles configured Java authentication classes, which Ottla cannot load. A new node refuses to start, and so does
//! one that takes over from Kafka, where the classes decided who gets in. Any other node that has data starts without them,
//! so that upgrading from a release that ignored them does not stop a cluster.
use node_config::Config;

use crate::start_error::StartError;

pub(crate) fn check(config: &Config, is_new_node: bool) -> Result<(), StartError> {
    let problems = &config.unsupported_classes;
    if (is_new_node || config.is_takeover) && !problems.is_empty() {
        return Err(StartError(problems.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n")));
    }
    for problem in problems {
        tracing::error!("{problem}. This node runs without the class only because it has run before");
    }
    Ok(())
}

/// The health check notice that is shown for as long as the node runs without the configured classes.
pub(crate) fn notice(config: &Config) -> Option<String> {
    let subjects: Vec<&str> = config.unsupported_classes.iter().map(|problem| problem.subject.as_str()).collect();
    let error = "the configuration has an error: authentication runs without Java classes that Ottla cannot load";
    (!subjects.is_empty()).then(|| format!("{error}: {}", subjects.join(", ")))
}
