//! Helpers for tests that compare Ottla with Kafka's own code: a Java subprocess and a temporary directory.

use std::io::{BufReader, Read, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

mod jars;
pub use jars::jars;

/// A temporary directory that is removed on drop.
pub struct Directory(pub PathBuf);

impl Directory {
    pub fn new(name: &str) -> Directory {
        let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("{name}-{}", std::process::id()));
        let _ = std::fs::remove_dir_all(&path);
        std::fs::create_dir_all(&path).unwrap();
        Directory(path)
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

/// The leader epoch of everything that `LogOracle.java` appends.
pub const LEADER_EPOCH: record::LeaderEpoch = record::LeaderEpoch(7);

/// A running `LogOracle.java`, which applies requests to a Kafka log and sends length-prefixed responses.
pub struct Oracle {
    process: Child,
    to: ChildStdin,
    from: BufReader<ChildStdout>,
}

impl Oracle {
    pub fn start(jars: &Path, directory: &Path) -> Oracle {
        let mut process = Command::new("java")
            .args(["-Xmx512m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp"])
            .arg(jars.join("*"))
            .arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/java/LogOracle.java"))
            .arg(directory)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let (to, from) = (process.stdin.take().unwrap(), BufReader::new(process.stdout.take().unwrap()));
        Oracle { process, to, from }
    }

    pub fn request(&mut self, request: &[u8]) -> Vec<u8> {
        self.to.write_all(request).unwrap();
        self.to.flush().unwrap();
        let mut length = [0; 4];
        self.from.read_exact(&mut length).expect("a response from Java");
        let mut answer = vec![0; u32::from_be_bytes(length) as usize];
        self.from.read_exact(&mut answer).unwrap();
        answer
    }

    pub fn request_text(&mut self, request: &[u8]) -> String {
        String::from_utf8(self.request(request)).unwrap()
    }
}

impl Drop for Oracle {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

pub fn sized(bytes: &[u8]) -> Vec<u8> {
    [&(bytes.len() as u32).to_be_bytes()[..], bytes].concat()
}
