//! What a start does about Java classes that would take part in authentication. A new node does not start. A node that has
//! data starts without them, so that an upgrade from a release that ignored them does not stop a cluster.
use node_config::Config;

use crate::start_error::StartError;

pub(crate) fn check(config: &Config, is_new_node: bool) -> Result<(), StartError> {
    let problems = &config.unsupported_classes;
    if is_new_node && !problems.is_empty() {
        return Err(StartError(problems.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n")));
    }
    for problem in problems {
        tracing::error!("{problem}. This node runs without the class only because it has run before");
    }
    Ok(())
}

/// What the health of a node says for as long as it runs without such classes.
pub(crate) fn notice(config: &Config) -> Option<String> {
    let subjects: Vec<&str> = config.unsupported_classes.iter().map(|problem| problem.subject.as_str()).collect();
    let error = "the configuration has an error: authentication runs without Java classes that Ottla cannot load";
    (!subjects.is_empty()).then(|| format!("{error}: {}", subjects.join(", ")))
}
