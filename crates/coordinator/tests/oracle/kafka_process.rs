//! Runs one of Kafka's coordinators in a Java process, and exchanges commands and results with it over pipes.

use std::io::{BufReader, BufWriter, Read, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

/// The result of a command: responses by request handle, and records as key and value.
#[derive(Debug, Default)]
pub struct Outcome {
    pub answers: Vec<(String, Vec<u8>)>,
    pub records: Vec<(Vec<u8>, Option<Vec<u8>>)>,
}

pub struct Kafka {
    java: Child,
    commands: BufWriter<ChildStdin>,
    outcomes: BufReader<ChildStdout>,
}

impl Kafka {
    /// Starts the Java process. Returns `None`, and prints the reason, if Java or Kafka's jars are missing.
    pub fn start(source: &str) -> Option<Kafka> {
        let jars = match find_jars() {
            Ok(jars) => jars,
            Err(reason) => {
                assert!(std::env::var("OTTLA_TEST_COMPLETE").as_deref() != Ok("1"), "not run: {reason}");
                println!("not run: {reason}");
                return None;
            }
        };
        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/oracle").join(source);
        let mut java = Command::new("java")
            .args(["-Xmx256m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp"])
            .arg(jars.join("*"))
            .arg(source)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("java was there a moment ago");
        let commands = BufWriter::new(java.stdin.take().expect("piped"));
        let outcomes = BufReader::new(java.stdout.take().expect("piped"));
        Some(Kafka { java, commands, outcomes })
    }

    /// Starts an empty coordinator with these lines of `server.properties`.
    pub fn begin(&mut self, properties: &str) -> Outcome {
        self.send(b'N', |command| put_text(command, properties))
    }

    pub fn request(&mut self, key: i16, version: i16, handle: &str, body: &[u8]) -> Outcome {
        self.send(b'Q', |command| {
            command.extend(key.to_be_bytes());
            command.extend(version.to_be_bytes());
            put_text(command, handle);
            command.extend((body.len() as u32).to_be_bytes());
            command.extend(body);
        })
    }

    pub fn advance(&mut self, milliseconds: i64) -> Outcome {
        self.send(b'T', |command| command.extend(milliseconds.to_be_bytes()))
    }

    pub fn load(&mut self) -> Outcome {
        self.send(b'L', |_| {})
    }

    pub fn topic_deleted(&mut self, name: &str, id: [u8; 16]) -> Outcome {
        self.send(b'D', |command| {
            command.extend(id);
            put_text(command, name);
        })
    }

    /// Sets the cluster's topics, each with its id and partition count.
    pub fn set_topics(&mut self, topics: &[(&str, [u8; 16], i32)]) -> Outcome {
        self.send(b'M', |command| {
            command.extend((topics.len() as u32).to_be_bytes());
            for (name, id, partitions) in topics {
                command.extend(id);
                put_text(command, name);
                command.extend(partitions.to_be_bytes());
            }
        })
    }

    pub fn end_transaction(&mut self, producer_id: i64, committed: bool) -> Outcome {
        self.send(b'E', |command| {
            command.extend(producer_id.to_be_bytes());
            command.push(u8::from(committed));
        })
    }

    fn send(&mut self, command: u8, body: impl FnOnce(&mut Vec<u8>)) -> Outcome {
        let mut bytes = vec![command];
        body(&mut bytes);
        self.commands.write_all(&bytes).and_then(|()| self.commands.flush()).expect("Java reads its commands");
        let answers = (0..self.number()).map(|_| (self.text(), self.bytes().expect("a response"))).collect();
        let records = (0..self.number()).map(|_| (self.bytes().expect("a key"), self.bytes())).collect();
        Outcome { answers, records }
    }

    fn take<const N: usize>(&mut self) -> [u8; N] {
        let mut bytes = [0; N];
        self.outcomes.read_exact(&mut bytes).expect("an outcome from Java (its stderr is above)");
        bytes
    }

    fn number(&mut self) -> i32 {
        i32::from_be_bytes(self.take())
    }

    fn bytes(&mut self) -> Option<Vec<u8>> {
        let mut bytes = vec![0; usize::try_from(self.number()).ok()?];
        self.outcomes.read_exact(&mut bytes).expect("an outcome from Java (its stderr is above)");
        Some(bytes)
    }

    fn text(&mut self) -> String {
        let mut bytes = vec![0; usize::from(u16::from_be_bytes(self.take()))];
        self.outcomes.read_exact(&mut bytes).expect("an outcome from Java (its stderr is above)");
        String::from_utf8(bytes).expect("UTF-8 from Java")
    }
}

impl Drop for Kafka {
    fn drop(&mut self) {
        let _ = self.java.kill();
        let _ = self.java.wait();
    }
}

fn put_text(out: &mut Vec<u8>, text: &str) {
    out.extend((text.len() as u16).to_be_bytes());
    out.extend(text.as_bytes());
}

/// Returns the directory of Kafka's jars, shared with the tests of `protocol`. Maven downloads missing ones.
fn find_jars() -> Result<PathBuf, String> {
    run(Command::new("java").arg("-version"))?;
    let crates = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let pom = crates.join("protocol/tests/oracle/pom.xml");
    let cache = crates.join("../target/cache/protocol-oracle");
    // Concurrent Maven runs may corrupt its repository. The client test suites take the same lock.
    std::fs::create_dir_all(&cache).expect("target/cache can be written");
    let lock = std::fs::File::create(cache.join("../maven.lock")).expect("target/cache can be written");
    lock.lock().expect("a file in target/cache can be locked");
    let jars = cache.join("jars");
    let wanted = std::fs::read(&pom).expect("the pom is in the repository");
    let are_there = || std::fs::read(jars.join("pom.xml")).is_ok_and(|made_from| made_from == wanted);
    if !are_there() {
        let fresh = cache.join(format!("jars.{}", std::process::id()));
        let output = format!("-DoutputDirectory={}", fresh.display());
        run(Command::new("mvn").args(["-q", "-B", "-f"]).arg(&pom).arg("dependency:copy-dependencies").arg(output))?;
        std::fs::copy(&pom, fresh.join("pom.xml")).expect("target/cache can be written");
        let _ = std::fs::remove_dir_all(&jars); // The directory may not exist.
        if std::fs::rename(&fresh, &jars).is_err() {
            assert!(are_there(), "neither we nor another test could put jars to {}", jars.display());
            std::fs::remove_dir_all(fresh).expect("target/cache can be written");
        }
    }
    Ok(jars)
}

fn run(command: &mut Command) -> Result<(), String> {
    let name = command.get_program().to_string_lossy().into_owned();
    let output = command.output().map_err(|error| format!("no {name} on this machine: {error}"))?;
    let said = || [output.stdout.as_slice(), &output.stderr].map(String::from_utf8_lossy).concat();
    if output.status.success() { Ok(()) } else { Err(format!("{name} fails: {}", said().trim().replace('\n', "; "))) }
}
