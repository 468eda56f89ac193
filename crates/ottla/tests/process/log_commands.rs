//! `ottla log` on the data directory of a stopped broker.
use std::os::unix::fs::{FileExt, PermissionsExt};
use std::path::{Path, PathBuf};

use crate::harness::{Broker, ExitResult, QUIET, Signal, TestDir, client, ottla, run};
use crate::raw_client::{RawClient, produce};

fn log(home: &TestDir, arguments: &[&str]) -> ExitResult {
    run(ottla(home, &[&["log"], arguments].concat()))
}

/// Creates a data directory with some records, and shuts its broker down cleanly.
fn written(name: &str) -> TestDir {
    let home = TestDir::new(name);
    let broker = Broker::start(&home);
    let mut wire = RawClient::connect(broker.address);
    wire.create_topic();
    (0..20).for_each(|number| assert!(wire.ask(&produce(&format!("letter {number}")), 9).is_ok()));
    broker.stop(Signal::TERM);
    home
}

fn files(directory: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() { files.extend(self::files(&path)) } else { files.push(path) }
    }
    files.sort();
    files
}

fn segment(home: &TestDir) -> PathBuf {
    let of_letters = |path: &PathBuf| {
        path.to_string_lossy().contains("/letters-0.") && path.extension().is_some_and(|it| it == "log")
    };
    files(&home.data()).into_iter().find(of_letters).unwrap()
}

#[test]
fn a_sound_directory_is_called_so_and_is_not_changed() {
    let home = written("sound");
    let times = || -> Vec<_> {
        files(&home.data()).into_iter().map(|path| (path.metadata().unwrap().modified().unwrap(), path)).collect()
    };
    let before = times();
    let ended = log(&home, &["verify", "ottla-data"]).with_code(0);
    assert!(ended.out.ends_with("no damage\n") && ended.out.contains("stopped in order"), "{}", ended.out);
    assert!(ended.out.lines().any(|line| line.starts_with("letters ") && line.contains(" 20 ")), "{}", ended.out);
    // The directory is read-only, as on a read-only file system.
    let modes = |file: u32, directory: u32| {
        for path in files(&home.data()) {
            std::fs::set_permissions(&path, std::fs::Permissions::from_mode(file)).unwrap();
            std::fs::set_permissions(path.parent().unwrap(), std::fs::Permissions::from_mode(directory)).unwrap();
        }
    };
    modes(0o444, 0o555);
    let ended = log(&home, &["verify", "ottla-data", "-o", "json"]).with_code(0);
    modes(0o644, 0o755);
    let found: serde_json::Value = serde_json::from_str(&ended.out).unwrap();
    assert_eq!((&found[0]["sound"], &found[0]["findings"]), (&true.into(), &serde_json::json!([])));
    assert_eq!(found[0]["logs"][0]["end"], 20);
    assert!(before == times(), "something was written");
}

#[test]
fn damage_is_named_with_file_range_and_remedy_and_has_a_code() {
    let home = written("damaged");
    let path = segment(&home);
    let file = std::fs::File::options().write(true).open(&path).unwrap();
    file.write_all_at(b"?", 100).unwrap();
    let ended = log(&home, &["verify", "ottla-data"]).with_code(10);
    let said = format!("DAMAGE ottla-data/{}", path.strip_prefix(home.data()).unwrap().display());
    for part in [&said, "(letters-0 offsets 1..2)", "checksum ", "CORRUPT_MESSAGE", "1 place is damaged"] {
        assert!(ended.out.contains(part), "{part:?} is not in: {}", ended.out);
    }
    let ended = log(&home, &["verify", "ottla-data", "--output", "json"]).with_code(10);
    let found: serde_json::Value = serde_json::from_str(&ended.out).unwrap();
    let finding = &found[0]["findings"][0];
    assert_eq!((&finding["from_offset"], &finding["to_offset"]), (&1.into(), &2.into()), "{finding}");
    assert_eq!((&finding["topic"], &finding["damage"]), (&"letters".into(), &true.into()), "{finding}");
    assert_eq!(found[0]["sound"], false);
}

#[test]
fn a_consumer_ends_at_damage_with_the_place_and_how_to_go_on() {
    let home = written("damaged-consume");
    let file = std::fs::File::options().write(true).open(segment(&home)).unwrap();
    file.write_all_at(b"?", 100).unwrap();
    let broker = Broker::start(&home);
    broker.allow_error("records on the disk are damaged");
    let consume = |offset| run(client(&home, broker.address, &["consume", "letters", "--offset", offset]));
    let ended = consume("start:end").with_code(1);
    assert_eq!(ended.out, "letter 0\n", "what comes before is read");
    for part in ["letters/0", "damaged at offset 1", "--offset 2"] {
        assert!(ended.err.contains(part), "{part:?} is not in: {}", ended.err);
    }
    let ended = consume("2:end").with_code(0);
    assert!(ended.out.starts_with("letter 2\n") && ended.out.ends_with("letter 19\n"), "{}", ended.out);
    broker.stop(Signal::TERM);
}

/// The names and contents of the metadata log's files.
fn metadata(home: &TestDir) -> Vec<(PathBuf, Vec<u8>)> {
    files(&home.data().join("metadata")).into_iter().map(|path| (path.clone(), std::fs::read(path).unwrap())).collect()
}

#[test]
fn logs_that_the_next_start_will_not_serve_are_named_before_it() {
    let home = TestDir::new("strays");
    Broker::start(&home).stop(Signal::TERM);
    let older = metadata(&home);
    let broker = Broker::start(&home);
    let mut wire = RawClient::connect(broker.address);
    wire.create_topic();
    assert!(wire.ask(&produce("letter"), 9).is_ok());
    broker.stop(Signal::TERM);
    let newer = metadata(&home);
    let restored = |saved: &[(PathBuf, Vec<u8>)]| {
        std::fs::remove_dir_all(home.data().join("metadata")).unwrap();
        for (path, content) in saved {
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, content).unwrap();
        }
    };
    let verified = || log(&home, &["verify", "ottla-data"]).with_code(0).out;
    assert!(verified().ends_with("\nno damage\n"));

    restored(&older);
    let name = segment(&home).parent().unwrap().file_name().unwrap().to_str().unwrap().to_owned();
    let said = format!(
        "STRAY ottla-data/{name} (letters-0 offsets 0..1): the metadata has neither its topic nor a record that the topic was deleted\n"
    );
    for part in [&said, "drop-strays", "no damage; strays: 1\n"] {
        assert!(verified().contains(part), "{part:?} is not in: {}", verified());
    }
    let ended = log(&home, &["verify", "ottla-data", "-o", "json"]).with_code(0);
    let found: serde_json::Value = serde_json::from_str(&ended.out).unwrap();
    assert_eq!((&found[0]["sound"], &found[0]["findings"][0]["remedy"]), (&true.into(), &"stray".into()));

    // The broker reports the stray log at startup too. With a file `drop-strays`, `log verify` predicts that it will be
    // deleted.
    let broker = Broker::start(&home);
    broker.allow_error("a stray log is kept");
    // The bucket has a newer token than the older metadata, which the node may notice before it stops.
    broker.allow_error("This cluster does not own the bucket");
    assert!(broker.stop(Signal::TERM).err.contains("a stray log is kept"));
    std::fs::write(home.data().join("drop-strays"), "").unwrap();
    assert!(verified().contains("the next start deletes it, as drop-strays asks"), "{}", verified());
    std::fs::remove_file(home.data().join("drop-strays")).unwrap();
    restored(&newer);
    assert!(verified().ends_with("\nno damage\n"), "{}", verified());
}

#[test]
fn a_directory_with_only_the_metadata_log_lacks_no_checkpoint() {
    let home = TestDir::new("metadata-only");
    Broker::start_with(&home, &[QUIET, &["--override", "metadata.log.dir=of-controller"]].concat()).stop(Signal::TERM);
    let ended = log(&home, &["verify", "of-controller"]).with_code(0);
    assert!(
        ended.out.contains("without topics; metadata log: ") && ended.out.ends_with("no damage\n"),
        "{}",
        ended.out
    );
    std::fs::remove_file(home.join("of-controller/metadata/checkpoint-0")).unwrap();
    log(&home, &["verify", "of-controller"]).with_code(10);
}

#[test]
fn a_running_broker_s_directory_is_left_alone_and_a_wrong_one_is_named() {
    let home = TestDir::new("running");
    let broker = Broker::start(&home);
    let ended = log(&home, &["verify", "ottla-data"]).with_code(1);
    assert!(ended.err.contains("a broker runs on ottla-data") && ended.err.contains("stop it first"), "{}", ended.err);
    broker.stop(Signal::TERM);
    let ended = log(&home, &["verify", "elsewhere"]).with_code(3);
    assert!(ended.err.contains("elsewhere"), "{}", ended.err);
    let ended = log(&home, &["verify", "."]).with_code(3);
    assert!(ended.err.contains(". is not a data directory"), "{}", ended.err);
    log(&home, &["dump", "elsewhere"]).with_code(3);
    log(&home, &["dump", "ottla-data/meta.properties"]).with_code(2);
    assert_eq!(home.names(), ["ottla-data"], "nothing was made");
    log(&home, &["verify"]).with_code(2);
}

#[test]
fn every_file_is_printed() {
    let home = written("dumped");
    let ended = log(&home, &["dump", segment(&home).to_str().unwrap(), "--print-data-log"]).with_code(0);
    assert_eq!(ended.out.lines().filter(|line| line.starts_with("baseOffset: ")).count(), 20, "{}", ended.out);
    assert!(ended.out.contains("| offset: 19 CreateTime: 1 keySize: -1 valueSize: 9 "), "{}", ended.out);
    assert!(ended.out.contains(" payload: letter 19\n") && !ended.out.contains("isvalid: false"), "{}", ended.out);
    let ended = log(&home, &["dump", "ottla-data", "-o", "json"]).with_code(0);
    let lines: Vec<serde_json::Value> = ended.out.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    for (field, count) in [("baseOffset", 20), ("nextLogId", 2), ("index", 3)] {
        let found = lines.iter().filter(|line| line.get(field).is_some()).count();
        assert!(found >= count, "{found} lines with {field}: {}", ended.out);
    }
    assert!(lines.iter().any(|line| line["record"] == "create" && line["topic"] == "letters"), "{}", ended.out);
    // The whole metadata log is printed: each leader's first control record, and Kafka's metadata records.
    let ended = log(&home, &["dump", "ottla-data/metadata", "-o", "json"]).with_code(0);
    let lines: Vec<serde_json::Value> = ended.out.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(
        (&lines[0]["kind"], &lines[0]["index"], &lines[0]["term"]),
        (&"term-start".into(), &0.into(), &1.into())
    );
    let has_topic = |line: &serde_json::Value| {
        line["record"].as_str().is_some_and(|text| text.starts_with("Topic(") && text.contains("\"letters\""))
    };
    assert!(lines.iter().any(has_topic) && !ended.out.contains("damaged"), "{}", ended.out);
    let other = home.join("other");
    std::fs::write(&other, "").unwrap();
    log(&home, &["dump", "other"]).with_code(2);
}

#[test]
fn give_back_without_a_configuration_asks_for_one() {
    let home = TestDir::new("no-config");
    let mut command = ottla(&home, &["takeover", "give-back", "--dry-run"]);
    command.env_clear(); // The variables of the tests' nodes would count as a configuration.
    let said = run(command).with_code(1).err;
    assert!(said.contains("no configuration was given") && said.contains("--config"), "{said}");
}
