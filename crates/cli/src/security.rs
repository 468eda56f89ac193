//! `ottla security init` generates a CA, certificates, a first user, and the matching broker and client settings. It
//! only writes local files. `env::tls` generates the keys.
use std::io::IoSlice;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use env::disk::create_dir_all;
use env::tls::{CertificateRequest, Secret};
use env::{Env, OpenOptions};
use serde_json::json;

use crate::command_error::Failure;
use crate::standard_streams::Console;
use crate::table_output::{Output, Table};

#[derive(Debug, Subcommand)]
pub enum SecurityCommand {
    /// Create certificates, a first user, and the settings for brokers and clients
    Init(Init),
}

#[derive(Args, Debug)]
pub struct Init {
    /// New or empty directory for the files
    directory: PathBuf,

    /// Host name of a broker, as clients and other brokers connect to it; may be repeated
    #[arg(long = "host", value_name = "HOST", default_value = "localhost", value_parser = host)]
    hosts: Vec<String>,

    /// Name of the first user
    #[arg(long, value_name = "NAME", default_value = "admin", value_parser = user)]
    user: String,

    /// Output format: a table or JSON
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,
}

const CLIENT_PORT: u16 = 9092;
const NODE_PORT: u16 = 9093;
const CONTROLLER_PORT: u16 = 9094;
const PASSWORD_BYTES: usize = 16;

/// Validates a host name, which becomes part of a certificate and of a file name.
fn host(text: &str) -> Result<String, String> {
    let is_part = |letter: char| letter.is_ascii_alphanumeric() || "-_.:".contains(letter);
    match !text.is_empty() && !text.starts_with(['.', '-']) && text.chars().all(is_part) {
        true => Ok(text.to_owned()),
        false => Err("a host is a name or an address, such as kafka-1.example.org or 10.0.0.1".to_owned()),
    }
}

/// Validates a user name, which becomes part of an option name in `sasl.jaas.config`.
fn user(text: &str) -> Result<String, String> {
    let is_part = |letter: char| letter.is_ascii_alphanumeric() || "-_.".contains(letter);
    match !text.is_empty() && text.chars().all(is_part) {
        true => Ok(text.to_owned()),
        false => Err("a user name has letters, digits, `.`, `_` and `-`".to_owned()),
    }
}

pub fn run(command: SecurityCommand, env: &Env, console: &mut Console) -> Result<(), Failure> {
    match command {
        SecurityCommand::Init(init) => init.run(env, console),
    }
}

/// A file to generate: its description, its name and its content.
type NewFile = (&'static str, String, String);

impl Init {
    fn run(self, env: &Env, console: &mut Console) -> Result<(), Failure> {
        let tls = env.tls.as_ref().ok_or_else(|| Failure::new("this program was built without TLS"))?;
        let directory = std::path::absolute(&self.directory).map_err(|error| failed(&self.directory, &error))?;
        create_dir_all(&*env.disk, &directory).map_err(|error| failed(&directory, &error))?;
        if let Some(found) = env.disk.read_dir(&directory).map_err(|error| failed(&directory, &error))?.first() {
            let what = format!("{} is not empty: it has {}", directory.display(), found.name);
            return Err(Failure::new(what).remedy("name another directory; nothing is ever overwritten"));
        }
        let of_host = |host: &String| CertificateRequest { common_name: host.clone(), hosts: vec![host.clone()] };
        let mut wanted: Vec<CertificateRequest> = self.hosts.iter().map(of_host).collect();
        wanted.push(CertificateRequest { common_name: self.user.clone(), hosts: Vec::new() });
        let issued = tls.issue("Ottla", &wanted).map_err(Failure::new)?;
        let mut random = [0; PASSWORD_BYTES];
        env.rng.fill(&mut random);
        let password = Secret::new(random.map(|byte| format!("{byte:02x}")).concat());

        let mut files: Vec<NewFile> = vec![
            ("the CA certificate: copy it to every broker and client", "authority.pem".into(), issued.ca),
            (
                "the CA's key, which signs more certificates: keep it away from brokers",
                "authority-key.pem".into(),
                issued.ca_key.reveal().to_owned(),
            ),
        ];
        let mut certificates = issued.certificates.iter().map(|certificate| certificate.reveal().to_owned());
        for (index, host) in self.hosts.iter().enumerate() {
            let certificate = certificates.next().expect("there is one for each host");
            let name = host.replace(':', "_");
            files.push(("a broker's key and certificate", format!("{name}.pem"), certificate));
            let lines = self.server_lines(index, &directory, &format!("{name}.pem"), &password);
            files.push(("that broker's settings, for server.properties", format!("{name}.properties"), lines));
        }
        let client = certificates.next().expect("there is one for the user");
        files.push(("the user's key and certificate, for listeners that ask for one", "client.pem".into(), client));
        files.push(("settings for Java clients", "client.properties".into(), self.java_lines(&directory, &password)));
        files.push((
            "settings for clients with librdkafka",
            "librdkafka.conf".into(),
            self.librdkafka_lines(&directory, &password),
        ));

        let mut table = Table::new(&["FILE", "FOR"]);
        for (purpose, name, content) in files {
            let path = directory.join(name);
            write_new(env, &path, &content).map_err(|error| failed(&path, &error))?;
            table.row(vec![json!(path.display().to_string()), json!(purpose)]);
        }
        env.disk.sync_dir(&directory).map_err(|error| failed(&directory, &error))?;
        table.print(self.output, console)?;
        if self.output == Output::Table {
            console.flush()?;
            self.say_what_next(&directory, console);
        }
        Ok(())
    }

    fn bootstrap(&self) -> String {
        let servers: Vec<String> = self.hosts.iter().map(|host| address(host, CLIENT_PORT)).collect();
        servers.join(",")
    }

    fn server_lines(&self, index: usize, directory: &Path, certificate: &str, password: &Secret) -> String {
        let Self { hosts, user, .. } = self;
        let (password, clients) = (password.reveal(), address(&hosts[index], CLIENT_PORT));
        let of_cluster = match hosts.len() {
            1 => format!(
                "listeners=CLIENTS://:{CLIENT_PORT}\n\
                 advertised.listeners=CLIENTS://{clients}\n\
                 listener.security.protocol.map=CLIENTS:SASL_SSL\n\
                 inter.broker.listener.name=CLIENTS\n"
            ),
            _ => {
                let voters = hosts.iter().enumerate();
                let voters = voters.map(|(index, host)| format!("{}@{}", index + 1, address(host, CONTROLLER_PORT)));
                format!(
                    "node.id={}\n\
                     process.roles=broker,controller\n\
                     controller.quorum.voters={}\n\
                     controller.listener.names=CONTROLLERS\n\
                     inter.broker.listener.name=BROKERS\n\
                     listeners=CLIENTS://:{CLIENT_PORT},BROKERS://:{NODE_PORT},CONTROLLERS://:{CONTROLLER_PORT}\n\
                     advertised.listeners=CLIENTS://{clients},BROKERS://{}\n\
                     listener.security.protocol.map=CLIENTS:SASL_SSL,BROKERS:SSL,CONTROLLERS:SSL\n\
                     \n\
                     # Nodes know each other by their certificates.\n\
                     listener.name.brokers.ssl.client.auth=required\n\
                     listener.name.controllers.ssl.client.auth=required\n",
                    index + 1,
                    voters.collect::<Vec<_>>().join(","),
                    address(&hosts[index], NODE_PORT),
                )
            }
        };
        // Kafka's default replication factor for internal topics is 3, which a smaller cluster cannot satisfy.
        let replicas = hosts.len().min(3);
        let in_sync = replicas.div_ceil(2);
        format!(
            "{of_cluster}\n\
             offsets.topic.replication.factor={replicas}\n\
             transaction.state.log.replication.factor={replicas}\n\
             transaction.state.log.min.isr={in_sync}\n\
             share.coordinator.state.topic.replication.factor={replicas}\n\
             share.coordinator.state.topic.min.isr={in_sync}\n\
             \n\
             # Clients authenticate by SASL/PLAIN over TLS. Another user is another user_NAME=\"PASSWORD\".\n\
             sasl.enabled.mechanisms=PLAIN\n\
             listener.name.clients.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \\\n  \
             user_{user}=\"{password}\";\n\
             \n\
             # The first user may do everything. `ottla acl add` says what others may do.\n\
             authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
             super.users={}\n\
             \n\
             ssl.keystore.type=PEM\n\
             ssl.keystore.location={}\n\
             ssl.truststore.type=PEM\n\
             ssl.truststore.location={}\n",
            self.super_users(),
            written(&directory.join(certificate)),
            written(&directory.join("authority.pem")),
        )
    }

    /// Builds the value of `super.users`: the first user, and in a cluster the certificate subject of every node.
    fn super_users(&self) -> String {
        let nodes = if self.hosts.len() > 1 { &self.hosts[..] } else { &[] };
        let names = nodes.iter().map(|host| format!(";User:CN={host}"));
        format!("User:{}{}", self.user, names.collect::<String>())
    }

    fn java_lines(&self, directory: &Path, password: &Secret) -> String {
        format!(
            "bootstrap.servers={}\n\
             security.protocol=SASL_SSL\n\
             sasl.mechanism=PLAIN\n\
             sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \\\n  \
             username=\"{}\" password=\"{}\";\n\
             ssl.truststore.type=PEM\n\
             ssl.truststore.location={}\n",
            self.bootstrap(),
            self.user,
            password.reveal(),
            written(&directory.join("authority.pem")),
        )
    }

    fn librdkafka_lines(&self, directory: &Path, password: &Secret) -> String {
        format!(
            "bootstrap.servers={}\n\
             security.protocol=SASL_SSL\n\
             sasl.mechanism=PLAIN\n\
             sasl.username={}\n\
             sasl.password={}\n\
             ssl.ca.location={}\n",
            self.bootstrap(),
            self.user,
            password.reveal(),
            directory.join("authority.pem").display(),
        )
    }

    fn say_what_next(&self, directory: &Path, console: &mut Console) {
        let first = directory.join(format!("{}.properties", self.hosts[0].replace(':', "_")));
        let client = directory.join("client.properties");
        console.say("");
        match self.hosts.len() {
            1 => console.say("Start the broker, or add its settings to your server.properties:"),
            _ => console.say("Copy to each host its two files and authority.pem, into the same directory, and start the broker there:"),
        }
        console.say(&format!("  ottla server --config {} --override log.dirs=./ottla-data", first.display()));
        console.say("Then clients can connect with the settings made for them:");
        console.say(&format!(
            "  kafka-topics.sh --bootstrap-server {} --command-config {} --list",
            address(&self.hosts[0], CLIENT_PORT),
            client.display()
        ));
    }
}

/// Formats `host:port`, with brackets around an IPv6 address.
fn address(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// Escapes a path for a Java properties file.
fn written(path: &Path) -> String {
    path.display().to_string().replace('\\', "\\\\")
}

fn write_new(env: &Env, path: &Path, content: &str) -> std::io::Result<()> {
    let file = env.disk.open(path, OpenOptions::CREATE_SECRET)?;
    file.write_all_at(&[IoSlice::new(content.as_bytes())], 0)?;
    file.sync_data()
}

fn failed(path: &Path, error: &std::io::Error) -> Failure {
    Failure::new(format!("cannot create {}: {error}", path.display()))
}
