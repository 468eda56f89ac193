//! Checks whether a reloaded keystore and truststore may replace the ones in use.
use env::tls::AllowedChanges;
use rustls::CertificateError;
use rustls::pki_types::UnixTime;

use crate::certificate::Certificate;
use crate::keystore_loader::Identity;
use crate::settings::Stores;

/// Applies Kafka's rules for a renewed certificate (`DynamicBrokerConfig`, `SslFactory`): it must keep the subject and
/// the alternative names of the old one, so that clients still accept it.
pub fn check_names(old: &Stores, new: &Stores, may_differ: AllowedChanges) -> Result<(), String> {
    let (Some(old), Some(new)) = (&old.identity, &new.identity) else { return Ok(()) };
    if old.entries != new.entries {
        return Err(format!(
            "the new keystore has {} entries, and the old one {}: renew the certificate, and leave the rest as it is",
            new.entries, old.entries
        ));
    }
    if !may_differ.subject && !old.subject.eq_ignore_ascii_case(&new.subject) {
        return Err(format!(
            "the new certificate is for {}, and the old one for {}: keep the name, or set ssl.allow.dn.changes=true",
            new.subject, old.subject
        ));
    }
    let (old_names, new_names) = (old.own().alternative_names, new.own().alternative_names);
    if !may_differ.alternative_names && !old_names.iter().all(|name| new_names.contains(name)) {
        return Err(
            "the new certificate lacks names of hosts (subjectAltName) that the old one has: name them too, or \
                    set ssl.allow.san.changes=true"
                .to_owned(),
        );
    }
    Ok(())
}

/// Checks a keystore that changed on disk: Kafka's rules apply, and peers must be able to verify its certificate.
pub fn check_changed_files(old: &Stores, new: &Stores, may_differ: AllowedChanges) -> Result<(), String> {
    check_names(old, new, may_differ)?;
    let (Some(old), Some(new)) = (&old.identity, &new.identity) else { return Ok(()) };
    // An unchanged certificate is not checked, so that its expiry cannot block the reload of a truststore.
    if old.certified.cert == new.certified.cert {
        return Ok(());
    }
    let problem = match new.own().check_validity(UnixTime::now()) {
        Err(CertificateError::NotValidYet) => "is not valid yet: it is loaded as soon as it is; check the clock",
        Err(_) => "has expired: renew it",
        Ok(()) if has_intermediate(old) && !has_intermediate(new) && old.own().issuer == new.own().issuer => {
            "comes without the intermediate CA that has signed it: add that certificate to the keystore"
        }
        Ok(()) => return Ok(()),
    };
    Err(format!("the new certificate {problem}"))
}

/// Whether the keystore's chain includes the issuer of its leaf certificate, and that issuer is not a root CA.
fn has_intermediate(identity: &Identity) -> bool {
    let issuer = identity.own().issuer;
    let mut chain = identity.certified.cert.iter().filter_map(|certificate| Certificate::parse(certificate).ok());
    chain.any(|ca| ca.subject == issuer && ca.issuer != issuer)
}

/// Rejects a truststore that no longer accepts the node's own certificate. Nodes usually share their CAs, so the node
/// would most likely lose its connections to the others.
pub fn check_own_trust(old: &Stores, new: &Stores) -> Result<(), String> {
    match old.own_trust.is_ok() && new.own_trust.is_err() {
        true => Err("the truststore would no longer accept this node's own certificate, so the nodes would not trust \
                     each other: to change the CA, add the new one to all truststores, then replace the keystores, and \
                     then remove the old one"
            .to_owned()),
        false => Ok(()),
    }
}

/// Rejects a renewed certificate that has lost the clientAuth usage, because a node also presents its listener's
/// certificate as a client of other nodes.
pub fn check_client_usage(old: &Stores, new: &Stores) -> Result<(), String> {
    let is_for_clients = |stores: &Stores| {
        stores.identity.as_ref().is_some_and(|identity| {
            let own = identity.own();
            let usage = own.x509.extended_key_usage();
            usage.is_ok_and(|usage| usage.is_none_or(|usage| usage.value.any || usage.value.client_auth))
        })
    };
    match is_for_clients(old) && !is_for_clients(new) {
        true => {
            Err("the new certificate lacks the extended key usage clientAuth, so the other nodes would refuse this \
                     one: have it issued with serverAuth and clientAuth"
                .to_owned())
        }
        false => Ok(()),
    }
}
