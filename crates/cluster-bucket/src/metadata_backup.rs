//! The format of a metadata backup: the records of a snapshot. Those with passwords, SCRAM credentials or delegation
//! tokens are encrypted with `ottla.backup.key`, or else left out. The tokens of the bucket's owner are never in it.
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, Bytes};
use chacha20poly1305::aead::{Aead, KeyInit, Payload};
use chacha20poly1305::{XChaCha20Poly1305, XNonce};
use config_keys::{broker_key, listener_override_key};
use env::objects::ObjectError;
use env::tls::Secret;
use metadata::inherited_configs::controller_delay_record;
use metadata::tier::BucketOwnership;
use metadata::{Delta, Image, Loader, OperationState, Resource};
use record::{LeaderEpoch, OffsetAndEpoch};
use sha2::{Digest, Sha256};
use tier::Bucket;
use tier::format::envelope::{self, Fields, FormatError};

use crate::owner_object::BackupEntry;

const MAGIC: [u8; 4] = *b"OTMB";
pub(crate) const NONCE_BYTES: usize = 24;
/// The entry of the operation state that has a backup's time, by the store's clock.
const WRITTEN: &str = "backup.written.ms";
/// Bytes that were damaged on their way must not be taken for a damaged backup.
const READ_ATTEMPTS: usize = 4;

pub(crate) struct MetadataBackup {
    /// Its position is that of the image that was backed up.
    pub image: Image,
    /// The secrets that the image lacks, such as "the SCRAM credentials of alice".
    pub missing: Vec<String>,
    /// Whether the backup has those secrets, so that `ottla.backup.key` would restore them.
    pub has_secrets: bool,
}

/// Each text is a sentence.
pub(crate) enum BackupError {
    /// The object is missing or damaged.
    Lost(String),
    /// The store has failed, and may do better later.
    Unavailable(String),
    /// It has another key, or is of a later release.
    Unusable(String),
}

impl From<BackupError> for String {
    fn from(
        (BackupError::Lost(text) | BackupError::Unavailable(text) | BackupError::Unusable(text)): BackupError,
    ) -> String {
        text
    }
}

impl MetadataBackup {
    /// Reads a backup from the cluster's directory. A wrong key is an error, and an absent one is not.
    pub async fn download(
        bucket: &Bucket,
        cluster_id: &str,
        entry: &BackupEntry,
        key: Option<&Secret>,
    ) -> Result<MetadataBackup, BackupError> {
        let name = format!("{cluster_id}/{}", entry.key());
        let bytes = Self::read(bucket, &name, entry).await?;
        let key = key.cloned();
        let decode = move || {
            let decoded = Self::decode(&name, &bytes, key.as_ref());
            decoded.map_err(|problem| format!("The metadata backup {name} cannot be used: {problem}."))
        };
        let decoded = env::run_blocking(&*bucket.env().spawn, "metadata backup", decode).await;
        decoded.map_err(BackupError::Unavailable)?.map_err(BackupError::Unusable)
    }

    async fn read(bucket: &Bucket, name: &str, entry: &BackupEntry) -> Result<Bytes, BackupError> {
        for _ in 0..READ_ATTEMPTS {
            let object = bucket.get(&entry.key(), Some(0..entry.size_bytes)).await.map_err(|error| match error {
                ObjectError::NotFound => BackupError::Lost(format!("The metadata backup {name} is missing.")),
                error => BackupError::Unavailable(format!("The metadata backup {name} cannot be read. {error}")),
            })?;
            if let Ok(_) | Err(FormatError::Version(_)) = envelope::open(MAGIC, name, &object.bytes) {
                return Ok(object.bytes);
            }
        }
        Err(BackupError::Lost(format!("The metadata backup {name} is damaged.")))
    }

    /// Adds what only the controller knows. The time of an object does not survive a copy of the bucket.
    pub fn annotated(image: Image, written_ms: i64, delete_delay: Duration) -> Image {
        Self::with_annotations(image, Some(written_ms), Some(delete_delay))
    }

    pub fn without_annotations(image: Image) -> Image {
        Self::with_annotations(image, None, None)
    }

    fn with_annotations(mut image: Image, written_ms: Option<i64>, delete_delay: Option<Duration>) -> Image {
        let time = OperationState::record(WRITTEN, written_ms.map(|ms| ms.to_string()).as_deref());
        for record in [time, controller_delay_record(delete_delay.map(|delay| delay.as_millis()))] {
            image.apply(record.into(), &mut Delta::default()).expect("the operation state takes any entry");
        }
        image
    }

    /// The backups of earlier releases do not have their time.
    pub fn written_ms(&self) -> Option<i64> {
        self.image.operations.get(WRITTEN)?.parse().ok()
    }

    /// `name` begins with the cluster id, and `nonce` must be random.
    pub fn encode(name: &str, mut image: Image, key: Option<&Secret>, nonce: [u8; NONCE_BYTES]) -> Bytes {
        let without_tokens = image.apply(BucketOwnership::default().record().into(), &mut Delta::default());
        without_tokens.expect("any entry of the operation state can be deleted");
        let (secrets, names) = take_secrets(&mut image);
        let encrypted = key.map(|key| {
            let mut records = Vec::new();
            put_records(&mut records, secrets);
            let payload = Payload { msg: &records, aad: name.as_bytes() };
            let encrypted = cipher(key).encrypt(&XNonce::from(nonce), payload);
            [&nonce[..], &encrypted.expect("the records are far below the cipher's limit")].concat()
        });
        let mut bytes = envelope::begin(MAGIC, name);
        bytes.put_i64(image.position.offset.0);
        bytes.put_i32(image.position.epoch.0);
        put_field(&mut bytes, serde_json::Value::from(names).to_string().as_bytes());
        put_field(&mut bytes, encrypted.as_deref().unwrap_or_default());
        put_records(&mut bytes, image);
        envelope::seal(bytes)
    }

    fn decode(name: &str, bytes: &[u8], key: Option<&Secret>) -> Result<MetadataBackup, Box<dyn Error>> {
        let mut fields = envelope::open(MAGIC, name, bytes)?;
        let position = OffsetAndEpoch { offset: fields.offset()?, epoch: LeaderEpoch(fields.i32()?) };
        let mut missing: Vec<String> = serde_json::from_slice(take_field(&mut fields)?)?;
        let (encrypted, mut secrets) = (take_field(&mut fields)?, Vec::new());
        if let (Some(key), Some((nonce, msg))) = (key, encrypted.split_first_chunk::<NONCE_BYTES>()) {
            let decrypted = cipher(key).decrypt(&XNonce::from(*nonce), Payload { msg, aad: name.as_bytes() });
            let wrong_key = "it has another ottla.backup.key. Set that key, or none to do without the secrets";
            secrets = decrypted.map_err(|_| wrong_key)?;
            missing.clear();
        }
        let mut loader = Loader::default();
        for mut records in [fields, Fields(&secrets)] {
            while !records.0.is_empty() {
                loader.load(take_field(&mut records)?)?;
            }
        }
        let image = Image { position, ..loader.stable_image().clone() };
        Ok(MetadataBackup { image, missing, has_secrets: !encrypted.is_empty() })
    }
}

fn put_field(bytes: &mut Vec<u8>, field: &[u8]) {
    bytes.put_u32(field.len() as u32);
    bytes.put_slice(field);
}

fn take_field<'a>(fields: &mut Fields<'a>) -> Result<&'a [u8], FormatError> {
    let length = fields.u32()? as usize;
    let (field, rest) = fields.0.split_at_checked(length).ok_or(FormatError::Content)?;
    fields.0 = rest;
    Ok(field)
}

fn put_records(bytes: &mut Vec<u8>, image: Image) {
    metadata::batches(image).flatten().for_each(|record| put_field(bytes, &record));
}

fn cipher(key: &Secret) -> XChaCha20Poly1305 {
    XChaCha20Poly1305::new(&Sha256::new_with_prefix("ottla.backup.key=").chain_update(key.reveal()).finalize())
}

/// Moves the secrets into an image of their own, and names them.
fn take_secrets(image: &mut Image) -> (Image, Vec<String>) {
    let mut secrets = Image {
        features: Arc::clone(&image.features),
        scram: std::mem::take(&mut image.scram),
        delegation_tokens: std::mem::take(&mut image.delegation_tokens),
        ..Image::default()
    };
    let mut names: Vec<String> =
        secrets.scram.iter().map(|((user, _), _)| format!("the SCRAM credentials of {user}")).collect();
    names.dedup();
    names.extend(secrets.delegation_tokens.iter().map(|token| format!("a delegation token of {}", token.owner)));
    for (resource, configs) in image.configs.clone().iter() {
        let whose = match resource {
            Resource::Broker(id) => format!("broker {id}"),
            Resource::BrokerDefault => "all brokers".to_owned(),
            Resource::ClientMetrics(_) | Resource::Group(_) | Resource::Topic(_) => continue,
        };
        // As in DescribeConfigs, an unknown key counts as a password.
        let is_secret =
            |name: &str| broker_key(name).or_else(|| listener_override_key(name)).is_none_or(|key| key.is_sensitive());
        for (name, value) in configs.iter().filter(|(name, _)| is_secret(name)) {
            image.configs.set(resource, name.to_owned(), None);
            secrets.configs.set(resource, name.to_owned(), Some(value.to_owned()));
            names.push(format!("the config {name} of {whose}"));
        }
    }
    (secrets, names)
}

#[cfg(test)]
mod tests {
    use metadata::ottla_configs::config_record;
    use metadata::tier::Token;
    use protocol::MetadataRecord;
    use protocol::feature_level_record::FeatureLevelRecord;
    use protocol::user_scram_credential_record::UserScramCredentialRecord;
    use record::BrokerId;

    use super::*;

    #[test]
    fn secrets_are_encrypted_or_else_left_out_and_named() {
        let (broker, password) = (Resource::Broker(BrokerId(1)), "listener.name.ssl.ssl.key.password");
        let (name, stored_key) = ("alice".to_owned(), Bytes::from_static(b"s3cret"));
        let confirmed = Some(Token { generation: 1, offset: 2, random: 3 });
        let records: [MetadataRecord; 6] = [
            FeatureLevelRecord { name: "metadata.version".into(), feature_level: 21, ..Default::default() }.into(),
            UserScramCredentialRecord { name, mechanism: 1, stored_key, ..Default::default() }.into(),
            config_record(&broker, None, password, Some("s3cret")).into(),
            config_record(&Resource::BrokerDefault, None, "plugin.token", Some("s3cret")).into(),
            config_record(&Resource::BrokerDefault, None, "log.retention.ms", Some("5")).into(),
            BucketOwnership { confirmed, ..Default::default() }.record().into(),
        ];
        let mut image = Image::default();
        records.into_iter().for_each(|record| image.apply(record, &mut Delta::default()).unwrap());
        let (key, wrong_key) = (Secret::new("right"), Secret::new("wrong"));
        for (written_with, read_with) in
            [(None, None), (None, Some(&key)), (Some(&key), None), (Some(&key), Some(&key))]
        {
            let bytes = MetadataBackup::encode("a", image.clone(), written_with, [1; NONCE_BYTES]);
            assert!(!bytes.windows(6).any(|window| window == b"s3cret"));
            assert_eq!(MetadataBackup::decode("a", &bytes, Some(&wrong_key)).is_err(), written_with.is_some());
            let read = MetadataBackup::decode("a", &bytes, read_with).unwrap();
            let is_complete = written_with.and(read_with).is_some();
            assert_eq!([read.image.scram == image.scram, read.image.configs == image.configs], [is_complete; 2]);
            assert_eq!(read.missing.len(), if is_complete { 0 } else { 3 }, "{:?}", read.missing);
            assert_eq!(read.image.configs.value(&Resource::BrokerDefault, "log.retention.ms"), Some("5"));
            assert!(!read.image.operations.has_bucket());
        }
    }
}
