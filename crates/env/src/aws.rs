//! The credentials of AWS, with which a Kafka client authenticates to Amazon MSK. The binary finds them, through
//! [`crate::ObjectStores::aws_identity`].
use crate::BoxFuture;
use crate::tls::Secret;

/// The client property that sets [`AwsIdentitySettings::allows_instance_credentials`].
pub const INSTANCE_CREDENTIALS_KEY: &str = "ottla.aws.instance.credentials";
pub const NOT_LINKED: &str = "this program was built without the credentials of AWS";

/// An identity runs no task and no thread between its calls. Its errors have no secret in them.
pub trait AwsIdentity: Send + Sync {
    /// Returns the current credentials, which it may have to read or renew first.
    fn credentials(&self) -> BoxFuture<Result<AwsCredentials, String>>;
    /// The region of the environment variables or of the profile, or else [`AwsIdentitySettings::default_region`].
    fn region(&self) -> Option<String>;
}

#[derive(Clone, Default)]
pub struct AwsIdentitySettings {
    /// The environment variables of the process.
    pub variables: Vec<(String, String)>,
    /// The profile whose credentials replace those of the variables.
    pub profile: Option<String>,
    /// The region whose STS exchanges a web identity for credentials, if the variables and the profile name none.
    pub default_region: Option<String>,
    /// Whether credentials may be requested from the metadata address of an instance or a container.
    pub allows_instance_credentials: bool,
}

#[derive(Debug)]
pub struct AwsCredentials {
    pub access_key_id: String,
    pub secret_access_key: Secret,
    /// Only temporary credentials have this.
    pub session_token: Option<Secret>,
}
