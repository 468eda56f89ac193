//! Keystores in the format PKCS#12 (RFC 7292), as keytool, OpenSSL and Bouncy Castle write them. No crate reads all that Kafka
//! takes: `p12-keystore` reads no BER, has no separate password for the key, and lacks PBMAC1; `pkcs12` has only the types.
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};

use crate::certificate::Certificate;
use crate::der::{self, Malformed, OBJECT_IDENTIFIER, OCTET_STRING, Reader, SEQUENCE, SET};
use crate::keystore::{Entry, Error};
use crate::password_encryption;

const DATA: &str = "1.2.840.113549.1.7.1";
const ENCRYPTED_DATA: &str = "1.2.840.113549.1.7.6";
const KEY_BAG: &str = "1.2.840.113549.1.12.10.1.1";
const ENCRYPTED_KEY_BAG: &str = "1.2.840.113549.1.12.10.1.2";
const CERTIFICATE_BAG: &str = "1.2.840.113549.1.12.10.1.3";
const LOCAL_KEY_ID: &str = "1.2.840.113549.1.9.21";
/// Java marks trusted certificates with this attribute.
const TRUSTED_KEY_USAGE: &str = "2.16.840.1.113894.746875.1.1";

impl From<Malformed> for Error {
    fn from(_: Malformed) -> Self {
        Self::Malformed
    }
}

impl From<password_encryption::Error> for Error {
    fn from(error: password_encryption::Error) -> Self {
        match error {
            password_encryption::Error::Malformed => Self::Malformed,
            password_encryption::Error::Unknown(scheme) => Self::Unknown(scheme),
            password_encryption::Error::WrongPassword => Self::WrongPassword,
        }
    }
}

/// A key, and the id of the certificate that it belongs to.
type KeyBag = (Option<Vec<u8>>, Option<Vec<u8>>);

#[derive(Default)]
struct Bags {
    /// Keys, each with the id of its certificate.
    keys: Vec<KeyBag>,
    certificates: Vec<CertificateBag>,
}

struct CertificateBag {
    certificate: CertificateDer<'static>,
    local_key_id: Option<Vec<u8>>,
    is_trusted: bool,
}

/// Without a password, only what is not encrypted can be read.
pub fn read(bytes: &[u8], password: Option<&str>, key_password: Option<&str>) -> Result<Vec<Entry>, Error> {
    let entries = read_once(bytes, password, key_password);
    // Writers encode an empty password in two ways, and Java tries both.
    if entries.is_err()
        && password.is_none_or(str::is_empty)
        && let Ok(entries) = read_once(bytes, Some(password_encryption::NO_BYTES), key_password)
    {
        return Ok(entries);
    }
    entries
}

fn read_once(bytes: &[u8], password: Option<&str>, key_password: Option<&str>) -> Result<Vec<Entry>, Error> {
    let mut file = Reader::new(bytes).inside(SEQUENCE)?;
    file.number()?; // Its version.
    let mut content = file.inside(SEQUENCE)?;
    if der::dotted(content.content(OBJECT_IDENTIFIER)?) != DATA {
        return Err(Error::Malformed); // Files that a certificate signs, instead of a password, are not in use.
    }
    let safes = content.inside(der::context(0))?.bytes(OCTET_STRING)?;
    if let (Some(password), false) = (password, file.is_empty()) {
        password_encryption::verify_mac(file.inside(SEQUENCE)?, password, &safes)?;
    }
    let mut bags = Bags::default();
    let mut safes = Reader::new(&safes).inside(SEQUENCE)?;
    while !safes.is_empty() {
        let mut safe = safes.inside(SEQUENCE)?;
        match der::dotted(safe.content(OBJECT_IDENTIFIER)?).as_str() {
            DATA => bags.read(&safe.inside(der::context(0))?.bytes(OCTET_STRING)?, password, key_password)?,
            ENCRYPTED_DATA => {
                let mut encrypted = safe.inside(der::context(0))?.inside(SEQUENCE)?;
                encrypted.number()?; // Its version.
                let mut encrypted = encrypted.inside(SEQUENCE)?;
                encrypted.content(OBJECT_IDENTIFIER)?;
                let scheme = encrypted.value(SEQUENCE)?.whole;
                let opened =
                    password_encryption::decrypt(scheme, password.unwrap_or_default(), &encrypted.bytes(0x80)?)?;
                bags.read(&opened, password, key_password)?;
            }
            _ => return Err(Error::Malformed),
        }
    }
    Ok(bags.into_entries())
}

impl Bags {
    fn read(&mut self, bags: &[u8], password: Option<&str>, key_password: Option<&str>) -> Result<(), Error> {
        let mut bags = Reader::new(bags).inside(SEQUENCE)?;
        while !bags.is_empty() {
            let mut bag = bags.inside(SEQUENCE)?;
            let kind = der::dotted(bag.content(OBJECT_IDENTIFIER)?);
            let mut content = bag.inside(der::context(0))?;
            let mut local_key_id = None;
            let mut is_trusted = false;
            if let Some(attributes) = bag.optional(SET)? {
                let mut attributes = Reader::new(attributes);
                while !attributes.is_empty() {
                    let mut attribute = attributes.inside(SEQUENCE)?;
                    match der::dotted(attribute.content(OBJECT_IDENTIFIER)?).as_str() {
                        LOCAL_KEY_ID => local_key_id = Some(attribute.inside(SET)?.content(OCTET_STRING)?.to_vec()),
                        TRUSTED_KEY_USAGE => is_trusted = true,
                        _ => {}
                    }
                }
            }
            match kind.as_str() {
                KEY_BAG => self.keys.push((Some(content.value(SEQUENCE)?.whole.to_vec()), local_key_id)),
                ENCRYPTED_KEY_BAG => {
                    let closed = content.value(SEQUENCE)?.whole;
                    let key = key_password.or(password).map(|password| decrypt_key(closed, password)).transpose()?;
                    self.keys.push((key, local_key_id));
                }
                CERTIFICATE_BAG => {
                    let mut listed = content.inside(SEQUENCE)?;
                    listed.content(OBJECT_IDENTIFIER)?;
                    let certificate = listed.inside(der::context(0))?.bytes(OCTET_STRING)?;
                    self.certificates.push(CertificateBag {
                        certificate: certificate.into(),
                        local_key_id,
                        is_trusted,
                    });
                }
                _ => {} // Revocation lists and secrets.
            }
        }
        Ok(())
    }

    fn into_entries(self) -> Vec<Entry> {
        let mut entries: Vec<Entry> = Vec::new();
        for (key, id) in self.keys {
            let own = self.certificates.iter().find(|listed| id.is_some() && listed.local_key_id == id);
            // A file that was made by hand may have no ids. Then it has one key, and that key's certificate is the first.
            let certificates = own.or(self.certificates.first()).map(|own| chain(own, &self.certificates));
            let key = key.map(|key| PrivatePkcs8KeyDer::from(key).into());
            entries.push(Entry::Key { key, certificates: certificates.unwrap_or_default() });
        }
        // OpenSSL marks no certificates as trusted. Without marks and without keys, all are trusted.
        let has_marks = self.certificates.iter().any(|listed| listed.is_trusted);
        let has_keys = !entries.is_empty();
        let trusted = self.certificates.into_iter().filter(|listed| listed.is_trusted || !has_marks && !has_keys);
        entries.extend(trusted.map(|listed| Entry::Trusted(listed.certificate)));
        entries
    }
}

/// Opens an encrypted key of the format PKCS#8.
pub fn decrypt_key(closed: &[u8], password: &str) -> Result<Vec<u8>, Error> {
    let mut closed = Reader::new(closed).inside(SEQUENCE)?;
    let scheme = closed.value(SEQUENCE)?.whole;
    let opened = password_encryption::decrypt(scheme, password, &closed.bytes(OCTET_STRING)?);
    let opened = opened.map_err(|error| match Error::from(error) {
        Error::WrongPassword => Error::WrongKeyPassword,
        other => other,
    })?;
    // The padding can be right by chance although the password is wrong.
    Reader::new(&opened).value(SEQUENCE).map_err(|_| Error::WrongKeyPassword)?;
    Ok(opened)
}

/// A certificate, then that of its issuer, and so on, as far as the file has them.
fn chain(own: &CertificateBag, listed: &[CertificateBag]) -> Vec<CertificateDer<'static>> {
    let mut chain = vec![own.certificate.clone()];
    while let Some(Ok(last)) = chain.last().map(|last| Certificate::parse(last)) {
        let signs = |candidate: &&CertificateBag| {
            !chain.contains(&candidate.certificate)
                && Certificate::parse(&candidate.certificate).is_ok_and(|candidate| candidate.subject == last.issuer)
        };
        match listed.iter().find(signs) {
            Some(next) if last.issuer != last.subject => chain.push(next.certificate.clone()),
            _ => break,
        }
    }
    chain
}
