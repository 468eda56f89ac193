//! A keytab with the principal whose keys are used. It explains the library's errors by what the file holds.
use std::collections::BTreeSet;

use crate::error::{NO_KEY_FOR_LOGIN, NO_KEY_FOR_PREAUTHENTICATION, NO_KEY_FOR_TICKET};
use crate::library::{KeytabEntry, Krb5};
use crate::{Cause, KerberosError};

#[derive(Clone)]
pub(crate) struct Keytab {
    /// The library's name of the keytab, such as `FILE:/etc/kafka.keytab`.
    pub name: String,
    /// The principal with its realm.
    pub principal: String,
}

impl Keytab {
    /// Checks that the file has a key of the principal. An empty path stands for the default keytab.
    pub fn open(krb5: &Krb5, path: &str, principal: &str) -> Result<Self, KerberosError> {
        // Java takes the value for a path, and allows this prefix in either case.
        let path = path.strip_prefix("FILE:").or_else(|| path.strip_prefix("file:")).unwrap_or(path);
        let name = if path.is_empty() { krb5.default_keytab()? } else { format!("FILE:{path}") };
        let keytab = Self { name, principal: krb5.full_name(principal)? };
        keytab.own_keys(krb5)?;
        Ok(keytab)
    }

    /// Adds the keytab's keys to an error that concerns them, or replaces it by a more basic one.
    pub fn explain(&self, krb5: &Krb5, mut error: KerberosError) -> KerberosError {
        if matches!(error.cause, Cause::EncryptionType | Cause::Keytab | Cause::Other) {
            let keys = match self.own_keys(krb5) {
                Ok(keys) => keys,
                Err(unusable) => return unusable,
            };
            // The library has other codes for a wrong version and a wrong key.
            if [NO_KEY_FOR_LOGIN, NO_KEY_FOR_PREAUTHENTICATION, NO_KEY_FOR_TICKET].contains(&error.code) {
                error.cause = Cause::EncryptionType;
            }
            if error.cause != Cause::Other {
                error.detail += &format!(" (the keytab {} has {keys})", self.name);
            }
        }
        error
    }

    /// Describes the newest keys of the principal.
    fn own_keys(&self, krb5: &Krb5) -> Result<String, KerberosError> {
        let Self { name, principal } = self;
        let unreadable = |error: KerberosError| error.or_cause(Cause::Keytab).during(format!("{name} cannot be read"));
        let entries = krb5.keytab_entries(name).map_err(unreadable)?;
        let own = || entries.iter().filter(|entry| entry.principal == *principal);
        let Some(version) = own().map(|entry| entry.version).max() else {
            let others = joined(entries.iter(), |entry| &entry.principal);
            return Err(match entries.is_empty() {
                true => KerberosError::new(Cause::Keytab, format!("{name} has no keys")),
                false => KerberosError::new(
                    Cause::Principal,
                    format!("the keytab {name} has no key of {principal}, only of {others}"),
                ),
            });
        };
        let types = joined(own().filter(|entry| entry.version == version), |entry| &entry.encryption_type);
        Ok(format!("key version {version} with {types}"))
    }
}

fn joined<'e>(entries: impl Iterator<Item = &'e KeytabEntry>, field: fn(&KeytabEntry) -> &str) -> String {
    entries.map(field).collect::<BTreeSet<_>>().into_iter().collect::<Vec<_>>().join(", ")
}
