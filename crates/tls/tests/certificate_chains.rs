//! Tests the chains and host names that Java accepts and webpki rejects, and that no forged chain is accepted.

use env::Env;
use env::tls::{Store, TlsSettings};
use rcgen::{
    BasicConstraints, CertificateParams, CustomExtension, ExtendedKeyUsagePurpose, GeneralSubtree, IsCa,
    KeyUsagePurpose, NameConstraints, SanType, date_time_ymd,
};

use crate::support::{VERSIONS, authenticated_subject, client, handshake, run, store};
use crate::test_certificates::TestCertificate;

fn with(mut parameters: CertificateParams, change: impl FnOnce(&mut CertificateParams)) -> CertificateParams {
    change(&mut parameters);
    parameters
}

fn with_critical(parameters: CertificateParams, identifier: &[u64], content: &[u8]) -> CertificateParams {
    let mut extension = CustomExtension::from_oid_content(identifier, content.to_vec());
    extension.set_criticality(true);
    with(parameters, |it| it.custom_extensions.push(extension))
}

/// Adds critical `certificatePolicies` with the policy 1.2.3.
fn with_policies(parameters: CertificateParams) -> CertificateParams {
    with_critical(parameters, &[2, 5, 29, 32], &[0x30, 6, 0x30, 4, 6, 2, 0x2a, 3])
}

fn for_host(host: &str) -> CertificateParams {
    with(TestCertificate::parameters("peer"), |it| {
        it.subject_alt_names.push(SanType::DnsName(host.try_into().unwrap()))
    })
}

fn constrained_ca(name: &str) -> CertificateParams {
    let permitted_subtrees = vec![GeneralSubtree::DnsName("allowed.test".to_owned())];
    let constraints = NameConstraints { permitted_subtrees, excluded_subtrees: Vec::new() };
    with(TestCertificate::ca_parameters(name), |it| it.name_constraints = Some(constraints))
}

/// Connects to a server that uses the keystore `shown`, with hostname verification if a `host` is given.
async fn connect(env: &Env, trusted: &Store, shown: &Store, version: &str, host: Option<&str>) -> Result<(), String> {
    let protocols = vec![version.to_owned()];
    let server = TlsSettings { keystore: Some(shown.clone()), protocols, ..TlsSettings::default() };
    let client = TlsSettings { truststore: Some(trusted.clone()), checks_host: host.is_some(), ..client(None) };
    handshake(env, &server, &client, host.unwrap_or("localhost")).await.1.map(drop).map_err(|error| error.to_string())
}

/// Tests each keystore as a client's and as a server's. Each case gives a fragment of the expected error, or an empty
/// string if the handshake must succeed.
fn expect(trusted: &Store, cases: &[(Store, &str)]) {
    run(async |env| {
        for (index, (shown, why)) in cases.iter().enumerate() {
            for version in VERSIONS {
                let as_client = authenticated_subject(&env, trusted, shown.clone(), version).await.map(drop);
                for outcome in [as_client, connect(&env, trusted, shown, version, None).await] {
                    let is_expected =
                        outcome.as_ref().map_or_else(|it| !why.is_empty() && it.contains(why), |()| why.is_empty());
                    assert!(is_expected, "case {index}, {version}: expected {why:?}, found {outcome:?}");
                }
            }
        }
    });
}

#[test]
fn chains_that_java_takes_are_taken() {
    let root = TestCertificate::self_signed(TestCertificate::ca_parameters("root"));
    let last = with(TestCertificate::ca_parameters("last"), |it| it.is_ca = IsCa::Ca(BasicConstraints::Constrained(0)));
    let upper = root.signs(with_policies(TestCertificate::ca_parameters("upper")));
    let last = upper.signs(last);
    let any_usage =
        with(TestCertificate::parameters("peer"), |it| it.extended_key_usages.push(ExtendedKeyUsagePurpose::Any));
    let cases = [
        root.signs(TestCertificate::ca_parameters("peer")).keystore(),
        root.signs(with_policies(TestCertificate::parameters("peer"))).with_chain(&[&root]),
        root.signs(any_usage).keystore(),
        upper.signs(TestCertificate::parameters("peer")).with_chain(&[&upper]),
        last.signs(TestCertificate::ca_parameters("peer")).with_chain(&[&root, &upper, &last]),
    ];
    expect(&root.truststore(), &cases.map(|shown| (shown, "")));
}

#[test]
fn version_1_is_taken_below_an_intermediate_but_signs_nothing_and_sha_1_is_refused() {
    // The root CA is self-signed with SHA-1, which is allowed for a certificate in the truststore.
    let cases = [
        (store("version-1-below-intermediate.pem"), ""),
        (store("signed-by-version-1.pem"), "signed by a certificate that is not a CA"),
        (store("sha-1.pem"), "SHA-1 or MD5, which can be forged: sign it again by SHA-256"),
        (store("version-1-sha-1.pem"), "SHA-1 or MD5, which can be forged: sign it again by SHA-256"),
    ];
    expect(&store("chain-root.pem"), &cases);
}

/// Every certificate named `admin` has `CA:TRUE`, so webpki rejects it and Java's rules decide.
#[test]
fn the_rules_of_java_admit_no_forged_chain() {
    let root = TestCertificate::self_signed(TestCertificate::ca_parameters("root"));
    let admin = || TestCertificate::ca_parameters("admin");
    let ca = || TestCertificate::ca_parameters("ca");
    let below = |parameters| {
        let ca = root.signs(parameters);
        ca.signs(admin()).with_chain(&[&ca])
    };
    let expired = |parameters| with(parameters, |it| it.not_after = date_time_ymd(2001, 1, 1));
    let for_mail =
        |parameters| with(parameters, |it| it.extended_key_usages.push(ExtendedKeyUsagePurpose::EmailProtection));
    let only_for = |parameters, usage| with(parameters, |it| it.key_usages.push(usage));
    let unknown = |parameters| with_critical(parameters, &[1, 2, 3], &[5, 0]);
    let twin = TestCertificate::self_signed(TestCertificate::ca_parameters("root"));
    let stranger = TestCertificate::self_signed(ca());
    let last = root.signs(with(TestCertificate::ca_parameters("last"), |it| {
        it.is_ca = IsCa::Ca(BasicConstraints::Constrained(0))
    }));
    let one_more = last.signs(ca());
    let cases = [
        (below(ca()), ""),
        (TestCertificate::self_signed(admin()).keystore(), "not signed by a trusted CA"),
        (stranger.signs(admin()).with_chain(&[&stranger; 20]), "not signed by a trusted CA"),
        (twin.signs(admin()).with_chain(&[&twin]), "cannot be verified"),
        (stranger.signs(admin()).with_chain(&[&root.signs(ca())]), "cannot be verified"),
        (below(TestCertificate::parameters("clerk")), "that is not a CA"),
        (below(only_for(ca(), KeyUsagePurpose::DigitalSignature)), "that is not a CA"),
        (one_more.signs(admin()).with_chain(&[&one_more, &last]), "pathlen"),
        (below(expired(ca())), "has expired"),
        (root.signs(expired(admin())).keystore(), "has expired"),
        (below(for_mail(ca())), "may not be used for this side"),
        (root.signs(for_mail(admin())).keystore(), "may not be used for this side"),
        (root.signs(only_for(admin(), KeyUsagePurpose::KeyCertSign)).keystore(), "digitalSignature"),
        (below(unknown(ca())), "critical extension"),
        (root.signs(unknown(admin())).keystore(), "critical extension"),
        (root.signs(unknown(TestCertificate::parameters("plain"))).keystore(), "critical extension"),
        (below(constrained_ca("ca")), "name constraints"),
    ];
    expect(&root.truststore(), &cases);
    // Under Java's rules too, a client whose own certificate is in the truststore cannot act as a CA.
    let clerk = TestCertificate::self_signed(TestCertificate::parameters("clerk"));
    expect(&clerk.truststore(), &[(clerk.signs(admin()).with_chain(&[&clerk]), "not signed by a trusted CA")]);
}

#[test]
fn name_constraints_cannot_be_avoided() {
    let root = TestCertificate::self_signed(constrained_ca("root"));
    let unrelated = TestCertificate::self_signed(with_policies(TestCertificate::ca_parameters("unrelated")));
    let cases = [
        (root.signs(for_host("kafka.allowed.test")).with_chain(&[&unrelated]), ""),
        (root.signs(for_host("kafka.other.test")).keystore(), "name constraints"),
        (root.signs(for_host("kafka-*.other.test")).keystore(), "name constraints"),
        (root.signs(for_host("kafka.other.test")).with_chain(&[&unrelated]), "name constraints"),
    ];
    expect(&root.truststore(), &cases);
}

#[test]
fn hosts_are_matched_as_java_matches_them() {
    let root = TestCertificate::self_signed(TestCertificate::ca_parameters("root"));
    let address = SanType::IpAddress("10.0.0.1".parse().unwrap());
    let with_address =
        with_policies(with(TestCertificate::parameters("10.0.0.2"), |it| it.subject_alt_names.push(address)));
    let cases = [
        (for_host("*.kafka-headless"), "kafka-0.kafka-headless", "kafka-0.other"),
        (for_host("kafka-*.example.org"), "kafka-0.example.org", "other-0.example.org"),
        (TestCertificate::parameters("kafka-*.example.org"), "kafka-0.example.org", "kafka-0.a.example.org"),
        (with_policies(for_host("kafka")), "kafka", "peer"),
        (with_address, "10.0.0.1", "10.0.0.2"),
    ];
    run(async |env| {
        for (parameters, named, other) in cases {
            let (trusted, shown) = (root.truststore(), root.signs(parameters).keystore());
            assert_eq!(connect(&env, &trusted, &shown, "TLSv1.3", Some(named)).await, Ok(()), "{named}");
            let error = connect(&env, &trusted, &shown, "TLSv1.3", Some(other)).await.unwrap_err();
            assert!(error.contains(&format!("not for {other}")), "{error}");
        }
    });
}
