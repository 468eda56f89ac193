//! The files in a pod: those that Strimzi generates for the node, and the one with which commands connect.
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};

use env::tls::StoreSource;
use env::{Disk, OpenOptions};
use node_config::Config;

const CONFIG: &str = "server.config";
/// The files beside the configuration, each with the key that it sets.
const SIBLINGS: [(&str, &str); 2] =
    [("cluster.id", "ottla.cluster.id"), ("metadata.version", "ottla.metadata.version")];
const SIBLING_BYTES_MAX: u64 = 1 << 10;

const MOUNTED_CONFIG: &str = "/opt/kafka/custom-config/server.config";
/// The start script runs the node on a copy of Strimzi's files in this directory, which is in memory.
const RUN_DIRECTORY: &str = "/tmp/ottla";
const COMMAND_CONFIG: &str = "client.properties";
const REPLICATION_PORT: u16 = 9091;

/// If `config` is the file that Strimzi generates, returns the overrides that the files beside it stand for.
pub fn overrides(disk: &dyn Disk, config: &Path) -> Option<Vec<String>> {
    config.file_name().filter(|name| *name == CONFIG)?;
    let read = |(file, key): (&str, &str)| {
        let bytes = env::disk::read_file(disk, &config.with_file_name(file), SIBLING_BYTES_MAX).ok()?;
        Some(format!("{key}={}", String::from_utf8_lossy(&bytes).trim()))
    };
    SIBLINGS.into_iter().map(read).collect()
}

/// The file with the node's own credentials, if this process runs in a pod of Strimzi's whose node has written it.
pub fn command_config(disk: &dyn Disk) -> Option<PathBuf> {
    let path = Path::new(RUN_DIRECTORY).join(COMMAND_CONFIG);
    (disk.status(Path::new(MOUNTED_CONFIG)).is_ok() && disk.status(&path).is_ok()).then_some(path)
}

/// Writes that file beside the node's configuration `file`. `cluster` is the name of the `Kafka` resource.
pub fn write_command_config(disk: &dyn Disk, file: &Path, config: &Config, cluster: Option<&str>) -> io::Result<()> {
    let stores =
        config.to_controllers_security.tls.as_ref().and_then(|it| it.keystore.as_ref().zip(it.truststore.as_ref()));
    let Some((StoreSource::Text { key: Some(key), certificates: chain }, StoreSource::Text { certificates: cas, .. })) =
        stores.map(|(keystore, truststore)| (&keystore.source, &truststore.source))
    else {
        return Err(io::Error::other("the controller listener has no certificates in PEM format"));
    };

    let own = config.advertised.iter().filter(|endpoint| endpoint.name == config.inter_broker_listener);
    let own = own.filter_map(|endpoint| Some(format!("{}:{}", endpoint.host.as_ref()?, endpoint.port)));
    let servers: Vec<String> =
        own.chain(cluster.map(|name| format!("{name}-kafka-bootstrap:{REPLICATION_PORT}"))).collect();
    let entries = [
        ("bootstrap.servers", &*servers.join(",")),
        ("security.protocol", "SSL"),
        ("ssl.keystore.certificate.chain", chain),
        ("ssl.keystore.key", key.reveal()),
        ("ssl.keystore.type", "PEM"),
        ("ssl.truststore.certificates", cas),
        ("ssl.truststore.type", "PEM"),
    ];
    let line = |(name, value): (&str, &str)| format!("{name}={}\n", value.replace('\r', "").replace('\n', "\\n"));
    let text: String = entries.into_iter().map(line).collect();

    let path = file.with_file_name(COMMAND_CONFIG);
    disk.open(&path, OpenOptions::CREATE_SECRET)?.write_all_at(&[IoSlice::new(text.as_bytes())], 0)
}
