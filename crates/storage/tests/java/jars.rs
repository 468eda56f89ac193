//! Locates Kafka's jars, for tests in any crate that compare Ottla with Kafka's own code.
use std::path::{Path, PathBuf};
use std::process::Command;

/// Returns a directory of Kafka's jars: that of `tests-clients`, or else one fetched with Maven. `jar` is the name
/// prefix of a jar that must be in it. If they are unavailable, prints the reason and returns `None`.
pub fn jars(what: &str, jar: &str) -> Option<PathBuf> {
    match find(what, jar) {
        Ok(folder) => Some(folder),
        Err(reason) => {
            assert!(std::env::var("OTTLA_TEST_COMPLETE").as_deref() != Ok("1"), "not run: {reason}");
            println!("not run: {reason}");
            None
        }
    }
}

fn find(what: &str, jar: &str) -> Result<PathBuf, String> {
    run(Command::new("javac").arg("-version"))?;
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let cache = root.join("target/cache");
    let has_jar = |folder: &Path| {
        let names = std::fs::read_dir(folder).into_iter().flatten().flatten();
        names.filter(|entry| entry.file_name().to_string_lossy().starts_with(jar)).count() > 0
    };
    // The client test suites write a stamp file once their download is complete.
    let suites = cache.join("kafka").join(what);
    if cache.join(format!("kafka-{what}.stamp")).exists() && has_jar(&suites) {
        return Ok(suites);
    }
    // Concurrent Maven runs can corrupt its local repository. The client test suites take the same lock.
    std::fs::create_dir_all(&cache).expect("target/cache can be written");
    let lock = std::fs::File::create(cache.join("maven.lock")).expect("target/cache can be written");
    lock.lock().expect("a file in target/cache can be locked");
    let own = cache.join(format!("storage-{what}"));
    if has_jar(&own) {
        return Ok(own);
    }
    let beside = cache.join(format!("storage-{what}.{}", std::process::id()));
    run(Command::new("mvn")
        .args(["-q", "-B", "-f"])
        .arg(root.join(format!("tests-clients/java/poms/kafka-{what}.xml")))
        .arg("dependency:copy-dependencies")
        .arg(format!("-DoutputDirectory={}", beside.display())))?;
    // Another process may have finished the same download first.
    if std::fs::rename(&beside, &own).is_err() {
        let _ = std::fs::remove_dir_all(&beside);
    }
    if has_jar(&own) { Ok(own) } else { Err(format!("{} is not whole", own.display())) }
}

fn run(command: &mut Command) -> Result<(), String> {
    let name = command.get_program().to_string_lossy().into_owned();
    let output = command.output().map_err(|error| format!("no `{name}` on this machine: {error}"))?;
    let said = || [output.stdout.as_slice(), &output.stderr].map(String::from_utf8_lossy).concat();
    if output.status.success() { Ok(()) } else { Err(format!("{name} fails: {}", said().trim().replace('\n', "; "))) }
}
