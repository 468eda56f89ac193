//! Generates a new CA and certificates signed by it, for a cluster that has no certificates yet.
use std::time::{Duration, SystemTime};

use env::tls::{CertificateRequest, IssuedCertificates, Secret};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, Error, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, date_time_ymd,
};

const DAY: Duration = Duration::from_secs(24 * 60 * 60);
/// Generated certificates are valid for ten years.
const VALID: Duration = DAY.saturating_mul(3652);

pub fn issue(authority: &str, wanted: &[CertificateRequest]) -> Result<IssuedCertificates, Error> {
    let authority_key = KeyPair::generate()?;
    let mut of_authority = parameters(authority, Vec::new())?;
    of_authority.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    of_authority.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    let certificate = of_authority.self_signed(&authority_key)?;
    let issuer = Issuer::new(of_authority, authority_key);
    let sign = |wanted: &CertificateRequest| {
        let key = KeyPair::generate()?;
        let mut parameters = parameters(&wanted.common_name, wanted.hosts.clone())?;
        parameters.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        parameters.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        parameters.use_authority_key_identifier_extension = true;
        let signed = parameters.signed_by(&key, &issuer)?;
        Ok(Secret::new(key.serialize_pem() + &signed.pem()))
    };
    let certificates = wanted.iter().map(sign).collect::<Result<_, Error>>()?;
    Ok(IssuedCertificates { ca: certificate.pem(), ca_key: Secret::new(issuer.key().serialize_pem()), certificates })
}

fn parameters(common_name: &str, hosts: Vec<String>) -> Result<CertificateParams, Error> {
    let mut parameters = CertificateParams::new(hosts)?;
    parameters.distinguished_name = rcgen::DistinguishedName::new();
    parameters.distinguished_name.push(DnType::CommonName, common_name);
    // Validity starts one day in the past, because the clocks of other hosts may be behind.
    let since_1970 = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    parameters.not_before = date_time_ymd(1970, 1, 1) + since_1970.saturating_sub(DAY);
    parameters.not_after = date_time_ymd(1970, 1, 1) + since_1970 + VALID;
    Ok(parameters)
}
