//! Tests that a server rejects client certificates that would let one client impersonate another.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use env::tls::{Secret, Store, TlsSettings};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, KeyPair, date_time_ymd};

use crate::support::{self, VERSIONS, authenticated_subject, client, handshake, run, server, store};
use crate::test_certificates::{TestCertificate, text};

const UNKNOWN_CA: &str = "not signed by a trusted CA";

#[test]
fn a_client_with_an_expired_certificate_is_refused() {
    let mut authority = TestCertificate::parameters("authority");
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let authority = TestCertificate::self_signed(authority);
    let mut old = TestCertificate::parameters("old");
    old.not_after = date_time_ymd(2020, 1, 1);
    let mut early = TestCertificate::parameters("early");
    early.not_before = date_time_ymd(3000, 1, 1);
    run(async |env| {
        for version in VERSIONS {
            let outcome = async |parameters: &CertificateParams| {
                authenticated_subject(
                    &env,
                    &authority.truststore(),
                    authority.signs(parameters.clone()).keystore(),
                    version,
                )
                .await
            };
            assert_eq!(outcome(&TestCertificate::parameters("good")).await.as_deref(), Ok("CN=good"));
            assert!(outcome(&old).await.unwrap_err().contains("has expired"));
            assert!(outcome(&early).await.unwrap_err().contains("is not valid yet"));
        }
    });
}

/// As in Java since 2020, a trusted client certificate cannot be used to issue certificates for others.
#[test]
fn a_client_whose_own_certificate_is_trusted_is_no_ca() {
    let clerk = TestCertificate::self_signed(TestCertificate::parameters("clerk"));
    let forged = clerk.signs(TestCertificate::parameters("admin"));
    let both = text(None, std::fs::read_to_string(support::path("authority.pem")).unwrap() + &clerk.certificate);
    run(async |env| {
        for version in VERSIONS {
            for truststore in [&clerk.truststore(), &both] {
                assert_eq!(
                    authenticated_subject(&env, truststore, clerk.keystore(), version).await.as_deref(),
                    Ok("CN=clerk")
                );
                let error = authenticated_subject(&env, truststore, forged.keystore(), version).await.unwrap_err();
                assert!(error.contains(UNKNOWN_CA), "{error}");
            }
        }
    });
}

#[test]
fn a_trusted_version_1_certificate_that_a_ca_has_signed_is_no_ca() {
    let written = std::fs::read_to_string(support::path("version-1.pem")).unwrap();
    let (key, certificate) = written.split_at(written.find("-----BEGIN CERTIFICATE").unwrap());
    let mut parameters = CertificateParams::new(Vec::new()).unwrap();
    parameters.distinguished_name = rcgen::DistinguishedName::new();
    parameters.distinguished_name.push(DnType::OrganizationName, "Ottla");
    parameters.distinguished_name.push(DnType::CommonName, "localhost");
    let leaf =
        TestCertificate { key: KeyPair::from_pem(key).unwrap(), parameters, certificate: certificate.to_owned() };
    let forged = leaf.signs(TestCertificate::parameters("admin"));
    run(async |env| {
        for version in VERSIONS {
            let own = authenticated_subject(&env, &leaf.truststore(), leaf.keystore(), version).await;
            assert_eq!(own.as_deref(), Ok("CN=localhost,O=Ottla"));
            let error = authenticated_subject(&env, &leaf.truststore(), forged.keystore(), version).await.unwrap_err();
            assert!(error.contains(UNKNOWN_CA), "{error}");
        }
    });
}

#[test]
fn the_owner_of_an_expired_version_1_certificate_cannot_sign_a_new_one() {
    let written = std::fs::read_to_string(support::path("version-1-expired.pem")).unwrap();
    let (key, certificate) = written.split_at(written.find("-----BEGIN CERTIFICATE").unwrap());
    let mut parameters = CertificateParams::new(Vec::new()).unwrap();
    parameters.distinguished_name = rcgen::DistinguishedName::new();
    parameters.distinguished_name.push(DnType::CommonName, "gone");
    let gone =
        TestCertificate { key: KeyPair::from_pem(key).unwrap(), parameters, certificate: certificate.to_owned() };
    let renewed = gone.signs(TestCertificate::parameters("admin"));
    run(async |env| {
        for version in VERSIONS {
            let error = authenticated_subject(&env, &gone.truststore(), renewed.keystore(), version).await.unwrap_err();
            assert!(error.contains("has expired"), "{error}");
        }
    });
}

/// Returns the keystore `version-1.pem` with the subject of its certificate altered, which breaks the signature.
fn forged() -> Store {
    let written = std::fs::read_to_string(support::path("version-1.pem")).unwrap();
    let (key, certificate) = written.split_at(written.find("-----BEGIN CERTIFICATE").unwrap());
    let body: String = certificate.lines().filter(|line| !line.starts_with('-')).collect();
    let mut bytes = BASE64.decode(body).unwrap();
    let at = bytes.windows(9).position(|name| name == b"localhost").unwrap();
    bytes[at..at + 9].copy_from_slice(b"superuser");
    let body = BASE64.encode(bytes);
    text(Some(Secret::new(key)), format!("-----BEGIN CERTIFICATE-----\n{body}\n-----END CERTIFICATE-----\n"))
}

#[test]
fn certificates_of_version_1_are_taken_from_those_who_are_trusted() {
    let trusted = store("old-authority.pem");
    run(async |env| {
        for version in VERSIONS {
            let shown = store("version-1.pem");
            assert_eq!(
                authenticated_subject(&env, &trusted, shown.clone(), version).await.as_deref(),
                Ok("CN=localhost,O=Ottla")
            );
            let refused = [(&store("authority.pem"), shown, UNKNOWN_CA), (&trusted, forged(), "cannot be verified")];
            for (truststore, shown, why) in refused {
                let error = authenticated_subject(&env, truststore, shown, version).await.unwrap_err();
                assert!(error.contains(why), "{error}");
            }
            let settings =
                TlsSettings { truststore: Some(trusted.clone()), protocols: vec![version.to_owned()], ..client(None) };
            let connected = async |host| handshake(&env, &server("version-1.pem"), &settings, host).await.1;
            connected("localhost").await.unwrap();
            let error = connected("example.org").await.err().unwrap().to_string();
            assert!(error.contains("for localhost, not for example.org"), "{error}");
        }
    });
}
