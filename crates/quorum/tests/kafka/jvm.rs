//! Runs Kafka controllers and brokers as child processes of the test, on the loopback interface.
use std::fs::{self, File};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};

use crate::kraft::server::LISTENER;

/// A Kafka node: a controller or a broker.
pub struct Kafka {
    id: i32,
    jars: PathBuf,
    directory: PathBuf,
    process: Option<Child>,
}

/// An unused loopback port. It is left with a connection in TIME_WAIT, so for a minute a node can bind it, but the
/// system gives it to nobody who asks for a free one.
pub fn free_port() -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let _client = TcpStream::connect(address).unwrap();
    drop(listener.accept().unwrap());
    address.port()
}

/// A `java` command with options for a small heap and a fast start.
fn java(jars: &Path) -> Command {
    let mut java = Command::new("java");
    // The client suites leave a class archive beside the jars. The JVM ignores one that is missing or does not fit.
    java.arg(format!("-XX:SharedArchiveFile={}.jsa", jars.display()));
    java.args(["-Xmx400m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp"]).arg(jars.join("*"));
    java
}

fn run(command: &mut Command) -> String {
    let Output { status, stdout, stderr } = command.output().unwrap();
    let content = [stdout, stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned()).concat();
    assert!(status.success(), "{command:?}: {content}");
    content
}

impl Kafka {
    /// Formats a directory as a user would. `quorum` is the configuration that names the other nodes, and `format` are
    /// further arguments of the format step.
    pub fn format(
        jars: &Path,
        parent: &Path,
        role: &str,
        (id, port): (i32, u16),
        cluster_id: &str,
        quorum: &str,
        format: &[&str],
    ) -> Kafka {
        let directory = parent.join(format!("kafka-{id}"));
        fs::create_dir(&directory).unwrap();
        let data = directory.join("data");
        let listener = if role == "controller" { LISTENER } else { "PLAINTEXT" };
        let properties = format!(
            "process.roles={role}\nnode.id={id}\nlisteners={listener}://127.0.0.1:{port}\nlog.dirs={}\n\
             controller.listener.names={LISTENER}\n\
             listener.security.protocol.map={LISTENER}:PLAINTEXT,PLAINTEXT:PLAINTEXT\n\
             metadata.log.max.record.bytes.between.snapshots=3000\nbroker.session.timeout.ms=4000\n\
             log.cleaner.dedupe.buffer.size=4194304\n{quorum}\n",
            data.display()
        );
        fs::write(directory.join("properties"), properties).unwrap();
        let logging = "<Configuration shutdownHook=\"disable\"><Appenders><Console name=\"out\"><PatternLayout pattern=\"%d %p %m (%c)%n\"/>\
                       </Console></Appenders><Loggers><Root level=\"INFO\"><AppenderRef ref=\"out\"/></Root></Loggers>\
                       </Configuration>";
        fs::write(directory.join("log4j2.xml"), logging).unwrap();
        // Kafka 3.9 has the older Log4j.
        let logging = "log4j.rootLogger=INFO, out\nlog4j.appender.out=org.apache.log4j.ConsoleAppender\n\
                       log4j.appender.out.layout=org.apache.log4j.SimpleLayout\n";
        fs::write(directory.join("log4j.properties"), logging).unwrap();
        let kafka = Kafka { id, jars: jars.to_owned(), directory, process: None };
        run(kafka
            .java("kafka.tools.StorageTool")
            .args(["format", "-t", cluster_id, "-c"])
            .arg(kafka.file("properties"))
            .args(format));
        kafka
    }

    fn java(&self, class: &str) -> Command {
        let mut java = java(&self.jars);
        java.arg(format!("-Dlog4j.configuration=file:{}", self.file("log4j.properties").display()));
        java.arg(format!("-Dlog4j2.configurationFile={}", self.file("log4j2.xml").display())).arg(class);
        java
    }

    fn file(&self, name: &str) -> PathBuf {
        self.directory.join(name)
    }

    pub fn start(&mut self) {
        let content = File::options().create(true).append(true).open(self.file("said")).unwrap();
        let mut java = self.java("kafka.Kafka");
        java.arg(self.file("properties")).stdin(Stdio::null()).stdout(content.try_clone().unwrap()).stderr(content);
        self.process = Some(java.spawn().unwrap());
    }

    /// Asserts that the Kafka process is still running. It exits on any KRaft protocol violation.
    pub fn assert_runs(&mut self) {
        let status = self.process.as_mut().expect("it was started").try_wait().unwrap();
        assert!(status.is_none(), "Kafka's node {} has ended:\n{}", self.id, self.log_tail());
    }

    pub fn log_tail(&self) -> String {
        let content = fs::read_to_string(self.file("said")).unwrap_or_default();
        let lines: Vec<&str> = content.lines().filter(|line| !line.starts_with("\t")).collect();
        lines[lines.len().saturating_sub(40)..].join("\n")
    }

    /// Stops the Kafka node gracefully with SIGTERM, so that it resigns its leadership.
    pub fn stop(&mut self) {
        let Some(mut process) = self.process.take() else { return };
        run(Command::new("kill").arg(process.id().to_string()));
        let begun = Instant::now();
        while process.try_wait().unwrap().is_none() {
            if begun.elapsed() > Duration::from_secs(90) {
                process.kill().unwrap();
                process.wait().unwrap();
                panic!("Kafka's node {} does not end:\n{}", self.id, self.log_tail());
            }
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    pub fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            let _ = process.kill();
            let _ = process.wait();
        }
    }
}

impl Drop for Kafka {
    fn drop(&mut self) {
        self.kill();
    }
}
