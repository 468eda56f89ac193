//! Credentials of SCRAM users (KIP-554): what their logins are checked against.

use std::sync::Arc;

use bytes::Bytes;

use crate::tree::Tree;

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

/// What every client can learn about a credential, apart from the random bits of its salt.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct ScramShape {
    pub mechanism: ScramMechanism,
    pub iterations: i32,
    /// `None` stands for the salts of Kafka's Java client: a number of 130 bits in base 36.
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
    by_key: Tree<ScramKey, Arc<ScramCredential>>,
    /// How many credentials have each shape.
    shapes: Tree<ScramShape, u64>,
    pub(crate) decoy_secret: Option<Arc<str>>,
}

impl ScramCredentials {
    /// The log has the decoy secret as a config of all brokers under this name, which Kafka's nodes keep without knowing
    /// it. An image has it here and not among its configs, so no request describes or replaces it with them.
    pub const DECOY_SECRET: &str = "ottla.scram.decoy.secret";

    /// The random secret of the cluster from which all nodes make up the same salts for unknown users.
    pub fn decoy_secret(&self) -> Option<&str> {
        self.decoy_secret.as_deref()
    }

    /// The shapes in their order, each with the number of credentials that have it.
    pub fn shapes(&self) -> impl Iterator<Item = (ScramShape, u64)> + use<'_> {
        self.shapes.iter().map(|(shape, count)| (*shape, *count))
    }

    pub fn find(&self, key: &ScramKey) -> Option<&ScramCredential> {
        self.by_key.get(key).map(|credential| &**credential)
    }

    /// All credentials by user.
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
