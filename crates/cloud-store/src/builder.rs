//! Configures the library's client for a cloud, and refuses one that would take its credentials from an instance metadata
//! address without permission.
use std::sync::Arc;

use env::Env;
use http_client::Proxies;
use object_store::aws::{AmazonS3Builder, Checksum};
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::list::PaginatedListStore;
use object_store::{ClientOptions, ObjectStore, RetryConfig};

use crate::crypto::Crypto;
use crate::options::{Cloud, Options};
use crate::transport::Connector;

pub trait Client: ObjectStore + PaginatedListStore {}
impl<T: ObjectStore + PaginatedListStore> Client for T {}

pub fn build(env: &Env, options: &Options, proxies: Proxies) -> Result<Box<dyn Client>, String> {
    let missing = |names: &str| {
        Err(format!(
            "The object store has no credentials. Set the options {names}, or set \
             ottla.tier.instance.credentials=true to request them from the cloud's instance metadata address."
        ))
    };
    let is_forbidden = !options.allows_instance_credentials;
    if is_forbidden && options.cloud == Cloud::Google && !options.has_credentials() {
        return missing("service_account or service_account_key");
    }
    let connector = Connector::new(env, options, proxies)?;
    let client = configure(env, options, connector.clone());
    let client =
        client.map_err(|error| format!("The object store's options are not valid. {}", options.redacted(&error)))?;
    match options.cloud {
        Cloud::Azure if is_forbidden && connector.has_metadata_client() => missing("account_name and account_key"),
        Cloud::S3 if is_forbidden && connector.has_metadata_client() => missing("access_key_id and secret_access_key"),
        // With a bearer token, Google's client has a metadata client only to sign URLs, which nothing here does.
        _ => Ok(client),
    }
}

fn configure(env: &Env, options: &Options, connector: Connector) -> object_store::Result<Box<dyn Client>> {
    let crypto = Arc::new(Crypto(env.tls.clone()));
    let retry = RetryConfig { max_retries: 0, ..RetryConfig::default() };
    Ok(match options.cloud {
        Cloud::Azure => {
            let mut builder = MicrosoftAzureBuilder::new().with_container_name(&options.bucket);
            for (name, value) in &options.values {
                builder = builder.with_config(name.parse()?, value);
            }
            Box::new(builder.with_retry(retry).with_crypto_provider(crypto).with_http_connector(connector).build()?)
        }
        Cloud::Google => {
            // These client options do not allow HTTP, which is how the connector tells the store from a metadata address.
            let mut builder = GoogleCloudStorageBuilder::new().with_client_options(ClientOptions::new());
            builder = builder.with_bucket_name(&options.bucket);
            for (name, value) in &options.values {
                builder = builder.with_config(name.parse()?, value);
            }
            Box::new(builder.with_retry(retry).with_crypto_provider(crypto).with_http_connector(connector).build()?)
        }
        Cloud::S3 => {
            // TLS protects the body, or else a checksum. `Crypto` computes SHA-256 with optimized code, whereas the
            // library would inline a CRC into its own unoptimized code, where it takes three times as long.
            let mut builder = AmazonS3Builder::new().with_unsigned_payload(true).with_disable_bulk_delete(true);
            if options.is_plain_http {
                builder = builder.with_checksum_algorithm(Checksum::SHA256);
            }
            builder = builder.with_bucket_name(&options.bucket);
            for (name, value) in &options.values {
                builder = builder.with_config(name.parse()?, value);
            }
            Box::new(builder.with_retry(retry).with_crypto_provider(crypto).with_http_connector(connector).build()?)
        }
    })
}
