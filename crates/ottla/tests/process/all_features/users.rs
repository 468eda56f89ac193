//! The cluster's certificates, users, ACLs and quotas, which are made by an operator's commands. No client of the
//! workload is a super user.
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;

use client::{Credentials, SecuritySettings};
use env::tls::{Secret, Store, StoreKind, StoreSource, TlsSettings};
use env::{Env, TlsClient};
use security::sasl::{Mechanism, ScramHash};

use crate::cluster_run::{HttpClient, NODES, Nodes, addresses, host_of};
use crate::harness::{TestDir, client, ottla, run, run_with_input, until};

const SHOP_PASSWORD: &str = "password-of-the-shop";
const GUEST_PASSWORD: &str = "password-of-the-guest";
const WRONG_PASSWORD: &str = "password-of-nobody";
pub const PASSWORDS: [&str; 3] = [SHOP_PASSWORD, GUEST_PASSWORD, WRONG_PASSWORD];
const BACKUP_KEY: &str = "3f9c1b7e5a2d48c6b0e4f8a1d7c35926";
/// The only topic that the guest may write.
pub const GUEST_TOPIC: &str = "guestbook";
pub const GUEST_BYTES_PER_SECOND: usize = 1024;

pub struct Users {
    tls: Arc<dyn TlsClient>,
}

#[derive(Clone, Copy)]
pub enum Login {
    Guest,
    GuestWithWrongPassword,
    ShopByPlain,
    ShopByScram,
}

impl Users {
    pub fn generate_files(home: &TestDir) -> Self {
        let mut init = ottla(home, &["security", "init", "keys"]);
        init.args((0..NODES).map(|node| format!("--host={}", host_of(node))));
        run(init).with_code(0);

        for file in (0..NODES).map(|node| config_file(home, node)) {
            let text = std::fs::read_to_string(&file).unwrap();
            let text = text.replace("mechanisms=PLAIN", "mechanisms=PLAIN,SCRAM-SHA-256");
            let text = text.replace("user_admin=", &format!("user_shop=\"{SHOP_PASSWORD}\" user_admin="));
            std::fs::write(file, format!("{text}ottla.backup.key={BACKUP_KEY}\n")).unwrap();
        }

        let source = StoreSource::File(home.join("keys/authority.pem"));
        let settings = TlsSettings {
            truststore: Some(Store { kind: StoreKind::Pem, source, password: None, key_password: None }),
            protocols: vec!["TLSv1.3".to_owned()],
            checks_host: true,
            ..TlsSettings::default()
        };
        Self { tls: tls::provider(Arc::new(env::real::Disk)).client(&settings).unwrap() }
    }

    /// Returns an environment whose connections are encrypted and authenticated.
    pub fn env(&self, env: &Env, login: Login) -> Env {
        let scram = Mechanism::Scram(ScramHash::Sha256);
        let (mechanism, user, password) = match login {
            Login::Guest => (scram, "guest", GUEST_PASSWORD),
            Login::GuestWithWrongPassword => (scram, "guest", WRONG_PASSWORD),
            Login::ShopByPlain => (Mechanism::Plain, "shop", SHOP_PASSWORD),
            Login::ShopByScram => (scram, "shop", SHOP_PASSWORD),
        };
        let sasl = Credentials::Password { mechanism, user: user.to_owned(), password: Secret::new(password) };
        SecuritySettings { tls: Some(self.tls.clone()), sasl: Some(sasl) }.secure(env)
    }

    pub fn http_client(&self, env: &Env) -> HttpClient {
        let env = SecuritySettings { tls: Some(self.tls.clone()), sasl: None }.secure(env);
        HttpClient { env, login: Some(format!("shop:{SHOP_PASSWORD}")) }
    }
}

pub fn config_file(home: &TestDir, node: usize) -> PathBuf {
    home.join(&format!("keys/{}.properties", host_of(node)))
}

/// The guest is created last, so a node that accepts it knows all the rest.
pub fn create(nodes: &Nodes) {
    until("the cluster has formed", || run(as_admin(nodes, "cluster health")).status.success());
    for line in [
        "acl add --allow User:shop --operation all --topic * --group * --transactional-id * --cluster",
        "quota set --user shop producer_byte_rate=10MiB consumer_byte_rate=100MiB request_percentage=400",
        &format!("topic create {GUEST_TOPIC} --config retention.ms=-1"),
        &format!("acl add --allow User:guest --operation write --topic {GUEST_TOPIC}"),
        &format!("quota set --user guest producer_byte_rate={GUEST_BYTES_PER_SECOND}"),
    ] {
        run(as_admin(nodes, line)).with_code(0);
    }
    for (user, password) in [("shop", SHOP_PASSWORD), ("guest", GUEST_PASSWORD)] {
        run_with_input(as_admin(nodes, &format!("user create {user} -m SCRAM-SHA-256")), password).with_code(0);
    }
}

pub fn as_admin(nodes: &Nodes, line: &str) -> Command {
    let mut command = client(nodes.home(), addresses(nodes.ports.clients)[0], &Vec::from_iter(line.split(' ')));
    command.args(["--command-config", "keys/client.properties"]);
    command
}
