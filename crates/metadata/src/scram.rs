//! The SCRAM credentials in a metadata image (KIP-554), against which SASL authentication is checked.

use std::sync::Arc;

use bytes::Bytes;

use crate::copy_on_write_map::PersistentMap;

/// Kafka's `ScramMechanism`.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum ScramMechanism {
    Sha256,
    Sha512,
}

impl ScramMechanism {
    pub fn code(self) -> i8 {
        match self {
            ScramMechanism::Sha256 => 1,
            ScramMechanism::Sha512 => 2,
        }
    }

    pub fn of(code: i8) -> Option<Self> {
        [ScramMechanism::Sha256, ScramMechanism::Sha512].into_iter().find(|mechanism| mechanism.code() == code)
    }
}

/// What a broker needs to check a password. Neither the password nor a client's proof can be made from it (RFC 5802).
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct ScramCredential {
    pub salt: Bytes,
    pub stored_key: Bytes,
    pub server_key: Bytes,
    pub iterations: i32,
}

/// Names a credential: the user, and the mechanism that it is for.
pub type ScramKey = (String, ScramMechanism);

/// The parameters of a SCRAM credential that any client can observe. Decoys for unknown users imitate them.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct ScramShape {
    pub mechanism: ScramMechanism,
    pub iterations: i32,
    /// The salt's length. `None` means the format of Kafka's Java client: a 130-bit number in base 36.
    pub salt_bytes: Option<usize>,
}

impl ScramShape {
    fn of(mechanism: ScramMechanism, credential: &ScramCredential) -> Self {
        let salt = &credential.salt;
        let is_digit = |byte: &u8| byte.is_ascii_digit() || byte.is_ascii_lowercase();
        let is_of_java = (21..=26).contains(&salt.len()) && salt.iter().all(is_digit);
        Self { mechanism, iterations: credential.iterations, salt_bytes: (!is_of_java).then_some(salt.len()) }
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct ScramCredentials {
    by_key: PersistentMap<ScramKey, Arc<ScramCredential>>,
    /// The number of credentials for each combination of mechanism, iterations and salt format.
    shapes: PersistentMap<ScramShape, u64>,
    pub(crate) decoy_secret: Option<Arc<str>>,
}

impl ScramCredentials {
    /// The name of the cluster-wide broker config that stores the secret for decoy salts; Kafka's nodes preserve it.
    /// The image keeps it apart from the other configs, so that config requests cannot read or replace it.
    pub const DECOY_SECRET: &str = "ottla.scram.decoy.secret";

    /// The cluster-wide secret from which all nodes derive the same fake salts for unknown users.
    pub fn decoy_secret(&self) -> Option<&str> {
        self.decoy_secret.as_deref()
    }

    /// Each combination of SCRAM parameters in use, in sorted order, with its number of credentials.
    pub fn shapes(&self) -> impl Iterator<Item = (ScramShape, u64)> + use<'_> {
        self.shapes.iter().map(|(shape, count)| (*shape, *count))
    }

    pub fn find(&self, key: &ScramKey) -> Option<&ScramCredential> {
        self.by_key.get(key).map(|credential| &**credential)
    }

    /// All SCRAM credentials, ordered by user name.
    pub fn iter(&self) -> impl Iterator<Item = (&ScramKey, &ScramCredential)> + use<'_> {
        self.by_key.iter().map(|(key, credential)| (key, &**credential))
    }

    pub(crate) fn iter_from(&self, key: &ScramKey) -> impl Iterator<Item = (&ScramKey, &ScramCredential)> + use<'_> {
        self.by_key.range_from(key).map(|(key, credential)| (key, &**credential))
    }

    pub fn set(&mut self, key: ScramKey, credential: Option<ScramCredential>) {
        let mechanism = key.1;
        if let Some(old) = self.by_key.remove(&key) {
            let shape = ScramShape::of(mechanism, &old);
            if let Some(count @ 2..) = self.shapes.remove(&shape) {
                self.shapes.insert(shape, count - 1);
            }
        }
        if let Some(credential) = credential {
            let shape = ScramShape::of(mechanism, &credential);
            let count = self.shapes.get(&shape).map_or(1, |count| count + 1);
            self.shapes.insert(shape, count);
            self.by_key.insert(key, Arc::new(credential));
        }
    }
}
