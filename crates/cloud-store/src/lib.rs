//! The object stores of S3, Google Cloud Storage and Azure, behind `env::objects`, and the credentials of AWS, behind
//! `env::aws`. Only the binary links this crate.
//!
//! The library `object_store` builds and signs the requests, and `transport` sends them on `env`. The library's retries
//! are off, so it sets no timers. It reads the host's clock for signatures, and the files of credentials, by itself.
mod aws_identity;
mod aws_profile;
mod causes;
mod client;
mod cloud;
mod credentials;
mod crypto;
mod external_account;
mod failure;
mod files;
mod options;
mod rotation;
mod sigv4;
mod store;
mod transport;
mod values;
mod variables;

use std::sync::Arc;

use env::aws::{AwsIdentity, AwsIdentitySettings};
use env::objects::StoreSettings;
use env::{Env, ObjectStores, Objects};

/// `variables` are those of the process. They may give credentials, as for the clouds' own tools, and a proxy.
pub fn provider(variables: Vec<(String, String)>) -> Arc<dyn ObjectStores> {
    Arc::new(CloudStores { variables })
}

struct CloudStores {
    variables: Vec<(String, String)>,
}

impl ObjectStores for CloudStores {
    fn open(&self, env: &Env, settings: &StoreSettings) -> Result<Arc<dyn Objects>, String> {
        let client = rotation::RotatingClient::open(env, settings, &self.variables)?;

        let unused = Vec::from_iter(client.current().options.unused_variables.iter().cloned());
        if !unused.is_empty() {
            tracing::warn!(
                "Other settings override these environment variables, or the object store does not know them: {}.",
                unused.join(", ")
            );
        }
        Ok(Arc::new(store::CloudStore::new(client)))
    }

    fn aws_identity(&self, env: &Env, settings: AwsIdentitySettings) -> Result<Arc<dyn AwsIdentity>, String> {
        Ok(Arc::new(aws_identity::Identity::find(env, settings)?))
    }
}
