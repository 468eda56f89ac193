//! Parses the authorizer's configs, as Kafka's `StandardAuthorizer` reads them.
use std::collections::BTreeSet;

use security::Principal;

use crate::errors::Problem;
use crate::raw_config_values::Settings;

/// The class name of the only authorizer that ships with Kafka. Ottla has its behaviour built in.
const STANDARD_AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";

/// The configuration of the authorizer, if there is one.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct AuthorizerConfig {
    pub allows_without_acls: bool,
    pub super_users: BTreeSet<Principal>,
}

impl AuthorizerConfig {
    /// Returns `None` if no authorizer is configured, so that all requests are allowed.
    pub(crate) fn of(settings: &Settings) -> Result<Option<AuthorizerConfig>, Problem> {
        let class = settings.text("authorizer.class.name").unwrap_or_default();
        if ![STANDARD_AUTHORIZER, ""].contains(&class) {
            return Err(Problem {
                subject: settings.subject("authorizer.class.name"),
                rule: "names a Java class that Ottla cannot load".to_owned(),
                remedy: format!("write {STANDARD_AUTHORIZER}, whose rules are built in, or take it out"),
            });
        }
        let names = settings.text("super.users").unwrap_or_default().split(';').map(str::trim);
        let super_users = names.filter(|name| !name.is_empty()).map(str::parse).collect::<Result<_, String>>();
        let super_users = super_users.map_err(|reason| Problem {
            subject: settings.subject("super.users"),
            rule: format!("must be a list of principals: {reason}"),
            remedy: "write User:name, separated by semicolons".to_owned(),
        })?;
        let allows_without_acls = settings.boolean("allow.everyone.if.no.acl.found");
        Ok((class == STANDARD_AUTHORIZER).then_some(AuthorizerConfig { allows_without_acls, super_users }))
    }
}
