//! Lists all that is wrong with a configuration. Loading one stops at the first group of rules that fails, but who
//! plans to replace a Kafka node needs every obstacle at once.
use config_keys::providers::Host;

use crate::authorizer::AuthorizerConfig;
use crate::config::SecurityConfigs;
use crate::config_value_sources::{SourceFindings, Sources};
use crate::errors::Problem;
use crate::listeners::{Endpoint, Listeners, SecurityProtocol};
use crate::raw_config_values::{Settings, node_id};
use crate::roles_and_quorum::ClusterConfig;
use crate::validation::{contradictions, warnings};
use crate::voters::{Voter, voter};
use crate::{class_name_configs, docker_secrets, jaas_file, strimzi};

pub struct Review {
    pub node_id: i32,
    /// The values that are valid by themselves. Other keys have their defaults.
    pub settings: Settings,
    pub problems: Vec<(ProblemKind, Problem)>,
    /// The warnings, such as those about unknown keys and keys without effect.
    pub notes: Vec<String>,
    pub voters: Vec<Voter>,
    /// The advertised address of the inter-broker listener, if the node is a broker.
    pub inter_broker: Option<Endpoint>,
    /// The security protocol with which the node reaches the controllers.
    pub to_controllers: Option<SecurityProtocol>,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum ProblemKind {
    /// A Java class would take part in authentication.
    AuthenticationClass,
    Authorizer,
    /// The TLS or SASL settings of a listener, or of connections to other nodes, cannot be used.
    Security,
    /// A value is invalid, is not supported, or contradicts another.
    Value,
}

impl Review {
    /// Applies the rules of [`crate::Config::load_from`] for Kafka's keys, and goes on after each failure.
    pub fn of(sources: &Sources<'_>, host: Host<'_>) -> Review {
        let mut settings = Settings::defaults(sources.file.map_or("", |(name, _)| name));
        let SourceFindings { problems: mut values, mut notes, .. } =
            SourceFindings::gather(sources, host, &mut settings);
        settings.jaas_file = jaas_file::read(host, &mut notes);
        let settings = docker_secrets::add(sources.profile, host, &settings, &mut notes).unwrap_or(settings);
        values.extend(contradictions(&settings));
        notes.extend(warnings(&settings, false, sources.ephemeral));

        let listeners = Listeners::of(&settings).map_err(|problem| values.push(problem)).ok();
        let mut security = Vec::new();
        if let Some(listeners) = &listeners {
            let cluster = ClusterConfig::of(&settings, node_id(&settings), listeners);
            let is_alone = cluster.as_ref().is_ok_and(|cluster| cluster.is_alone(node_id(&settings)));
            values.extend(cluster.err().unwrap_or_default());
            security = SecurityConfigs::of(&settings, listeners, is_alone).err().unwrap_or_default();
            jaas_file::mention(&settings, &mut security);
        }
        let classes =
            class_name_configs::refused(&settings).into_iter().chain(class_name_configs::unsupported(&settings));
        let problems = (AuthorizerConfig::of(&settings).err().into_iter().map(|it| (ProblemKind::Authorizer, it)))
            .chain(classes.map(|it| (ProblemKind::AuthenticationClass, it)))
            .chain(security.into_iter().map(|it| (ProblemKind::Security, it)))
            .chain(values.into_iter().map(|it| (ProblemKind::Value, it)));
        let mut problems: Vec<(ProblemKind, Problem)> = problems.collect();
        problems.iter_mut().for_each(|(_, problem)| strimzi::name_replacement(problem));
        let inter_broker = |all: &Listeners| all.advertised.iter().find(|it| it.name == all.inter_broker).cloned();
        Review {
            node_id: node_id(&settings),
            problems,
            notes,
            voters: settings.list("controller.quorum.voters").into_iter().filter_map(voter).collect(),
            inter_broker: listeners.as_ref().and_then(inter_broker),
            to_controllers: listeners.and_then(|all| all.to_controllers).map(|(_, protocol)| protocol),
            settings,
        }
    }
}
