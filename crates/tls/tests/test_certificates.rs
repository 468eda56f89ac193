//! Generates keys and certificates for tests.

use env::tls::{Secret, Store, StoreKind, StoreSource};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};

/// A generated certificate with its private key.
pub struct TestCertificate {
    pub key: KeyPair,
    pub parameters: CertificateParams,
    pub certificate: String,
}

impl TestCertificate {
    pub fn parameters(name: &str) -> CertificateParams {
        let mut parameters = CertificateParams::new(Vec::new()).unwrap();
        parameters.distinguished_name = rcgen::DistinguishedName::new();
        parameters.distinguished_name.push(DnType::CommonName, name);
        parameters
    }

    pub fn ca_parameters(name: &str) -> CertificateParams {
        let mut parameters = TestCertificate::parameters(name);
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        parameters
    }

    pub fn self_signed(parameters: CertificateParams) -> TestCertificate {
        let key = KeyPair::generate().unwrap();
        let certificate = parameters.self_signed(&key).unwrap().pem();
        TestCertificate { key, parameters, certificate }
    }

    pub fn signs(&self, parameters: CertificateParams) -> TestCertificate {
        let key = KeyPair::generate().unwrap();
        let certificate = parameters.signed_by(&key, &Issuer::from_params(&self.parameters, &self.key)).unwrap().pem();
        TestCertificate { key, parameters, certificate }
    }

    pub fn keystore(&self) -> Store {
        text(Some(Secret::new(self.key.serialize_pem())), self.certificate.clone())
    }

    /// Returns a keystore whose chain is this certificate followed by `others`.
    pub fn with_chain(&self, others: &[&TestCertificate]) -> Store {
        let chain = [&self].into_iter().chain(others).map(|made| made.certificate.as_str()).collect();
        text(Some(Secret::new(self.key.serialize_pem())), chain)
    }

    pub fn truststore(&self) -> Store {
        text(None, self.certificate.clone())
    }
}

pub fn text(key: Option<Secret>, certificates: String) -> Store {
    Store { kind: StoreKind::Pem, source: StoreSource::Text { key, certificates }, password: None, key_password: None }
}
