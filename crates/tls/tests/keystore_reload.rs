//! Tests which changed keystores and truststores may be reloaded, and which certificate validity periods are reported.

use env::tls::{ReloadTrigger, Store, TlsSettings, TlsStores};
use rcgen::date_time_ymd;

use crate::support::provider;
use crate::test_certificates::{TestCertificate, text};

fn settings(keystore: Store, truststore: Store) -> TlsSettings {
    TlsSettings { keystore: Some(keystore), truststore: Some(truststore), ..TlsSettings::default() }
}

fn valid(name: &str, from_year: i32, to_year: i32) -> rcgen::CertificateParams {
    let mut parameters = TestCertificate::parameters(name);
    (parameters.not_before, parameters.not_after) = (date_time_ymd(from_year, 1, 1), date_time_ymd(to_year, 1, 1));
    parameters
}

#[test]
fn a_changed_file_must_not_break_connections() {
    let root = TestCertificate::self_signed(TestCertificate::ca_parameters("root"));
    let ca = root.signs(TestCertificate::ca_parameters("intermediate"));
    let signed = |parameters| settings(ca.signs(parameters).with_chain(&[&ca]), root.truststore());
    let first = signed(valid("node", 2000, 3000));
    let (server, client) = (provider().server(&first).unwrap(), provider().client(&first).unwrap());
    for side in [&*server as &dyn TlsStores, &*client] {
        for (changed, why) in [
            (signed(valid("node", 2000, 2001)), "has expired"),
            (signed(valid("node", 2999, 3000)), "is not valid yet"),
            (signed(valid("other", 2000, 3000)), "ssl.allow.dn.changes"),
            (settings(ca.signs(valid("node", 2000, 3000)).keystore(), root.truststore()), "without the intermediate"),
        ] {
            let error = side.prepare_reload(&changed, ReloadTrigger::FileChange).err().expect(why);
            assert!(error.contains(why), "{error}");
        }
        let before = side.lifetimes();
        let reload = side.prepare_reload(&signed(valid("node", 2000, 3001)), ReloadTrigger::FileChange).unwrap();
        assert_eq!(side.lifetimes(), before, "nothing changes until all sides are prepared");
        reload();
        assert!(side.lifetimes()[0].expires_ms > before[0].expires_ms);
    }
    let other_ca = TlsSettings {
        truststore: Some(TestCertificate::self_signed(TestCertificate::ca_parameters("other")).truststore()),
        ..first
    };
    let error = client.prepare_reload(&other_ca, ReloadTrigger::FileChange).err().unwrap();
    assert!(error.contains("would not trust each other"), "{error}");
    assert!(client.prepare_reload(&other_ca, ReloadTrigger::AlterConfigs).is_ok());
    // A client-facing listener may have a truststore that does not accept its own certificate.
    assert!(server.prepare_reload(&other_ca, ReloadTrigger::FileChange).is_ok());
}

#[test]
fn a_certificate_between_nodes_must_stay_good_for_clients() {
    let root = TestCertificate::self_signed(TestCertificate::ca_parameters("root"));
    let signed = |is_between_nodes, extended_key_usages| {
        let mut parameters = valid("node", 2000, 3000);
        parameters.extended_key_usages = extended_key_usages;
        let stores = settings(root.signs(parameters).keystore(), root.truststore());
        TlsSettings { is_between_nodes, client_auth: env::tls::ClientAuth::Required, ..stores }
    };
    for is_between_nodes in [false, true] {
        let server = provider().server(&signed(is_between_nodes, Vec::new())).unwrap();
        let renewed = signed(is_between_nodes, vec![rcgen::ExtendedKeyUsagePurpose::ServerAuth]);
        let error = server.prepare_reload(&renewed, ReloadTrigger::FileChange).err();
        assert_eq!(error.is_some_and(|error| error.contains("clientAuth")), is_between_nodes);
    }
}

#[test]
fn an_expired_certificate_does_not_keep_a_new_truststore_out() {
    let expired = TestCertificate::self_signed(valid("node", 2000, 2001));
    let server = provider().server(&settings(expired.keystore(), expired.truststore())).unwrap();
    let changed =
        settings(expired.keystore(), TestCertificate::self_signed(TestCertificate::ca_parameters("root")).truststore());
    assert!(server.prepare_reload(&changed, ReloadTrigger::FileChange).is_ok());
}

#[test]
fn the_whole_chain_and_the_newest_of_each_ca_are_listed() {
    let ca = TestCertificate::self_signed(valid("intermediate", 2000, 2030));
    let roots =
        [2001, 2050, 2010].map(|year| TestCertificate::self_signed(valid("root", 2000, year)).certificate).concat();
    let both = settings(ca.signs(valid("node", 2000, 2040)).with_chain(&[&ca]), text(None, roots));
    let lifetimes = provider().server(&both).unwrap().lifetimes();
    let found: Vec<_> = lifetimes.iter().map(|it| (it.store, &*it.subject, it.expires_ms / 1000)).collect();
    let year = |year| date_time_ymd(year, 1, 1).unix_timestamp();
    assert_eq!(
        found,
        [
            ("keystore", "CN=intermediate", year(2030)),
            ("keystore", "CN=node", year(2040)),
            ("truststore", "CN=root", year(2050))
        ]
    );
}
