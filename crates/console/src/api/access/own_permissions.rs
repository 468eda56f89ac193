//! Tells callers what they may not do, so that the page does not offer it. The brokers still authorize each request.
use client::admin::permissions;
use client::inspect::BROKER_TIMEOUT;
use serde::{Deserialize, Serialize};

use crate::{ApiError, Caller};

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct OwnResource {
    resource: OwnResourceKind,
    /// The cluster needs no name.
    #[serde(default)]
    name: String,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
enum OwnResourceKind {
    Cluster,
    Group,
    Topic,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct OwnPermissions {
    /// Those of `Read`, `Write`, `Delete`, `Alter` and `AlterConfigs` that the caller is known to lack. Nothing is known
    /// of a topic or a group that the caller may not describe.
    denied: Vec<&'static str>,
    /// Why the brokers have not told.
    problems: Vec<ApiError>,
}

pub async fn describe(caller: Caller, OwnResource { resource, name }: OwnResource) -> Result<OwnPermissions, ApiError> {
    let session = caller.session.with_timeout_max(BROKER_TIMEOUT);
    let denied = match resource {
        OwnResourceKind::Cluster => permissions::denied_on_cluster(&session).await,
        OwnResourceKind::Group => permissions::denied_on_group(&session, &name).await,
        OwnResourceKind::Topic => permissions::denied_on_topic(&session, &name).await,
    };
    Ok(match denied {
        Ok(denied) => OwnPermissions { denied, problems: Vec::new() },
        Err(error) => OwnPermissions { denied: Vec::new(), problems: vec![ApiError::from(error)] },
    })
}
