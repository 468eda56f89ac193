//! The object stores of S3, Google Cloud Storage and Azure, behind `env::objects`. Only the binary links this crate.
//!
//! The library `object_store` builds and signs the requests, and `transport` sends them on `env`. The library's retries
//! are off, so it sets no timers. It reads the host's clock for signatures, and the files of credentials, by itself.
mod builder;
mod crypto;
mod failure;
mod options;
mod store;
mod transport;

use std::sync::Arc;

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
        let options = options::Options::parse(settings, &self.variables)?;
        let client = builder::build(env, &options, http_client::Proxies::of(&self.variables))?;
        Ok(Arc::new(store::CloudStore::new(client, options)))
    }
}
