//! Moves a metadata log between two simulated volumes, with a crash at each disk operation.
use std::sync::Arc;

use env::sim::disk::Tearing;
use env::sim::{self, SeededRng};
use storage::Identity;

use super::*;
use crate::prepare_volumes;

const OLD: &str = "/data-0/log";
const NEW: &str = "/data-1/log";
const FILES: [(&str, &[u8]); 2] = [("vote", b"epoch 7"), ("journal/0", &[7; 700])];

#[derive(Clone)]
struct Pod {
    disk: sim::Disk,
    of_world: Env,
    config: Arc<Config>,
}

impl Pod {
    fn on(&self, disk: sim::Disk) -> Pod {
        Pod { disk, ..self.clone() }
    }

    fn env(&self) -> Env {
        Env { disk: Arc::new(self.disk.clone()), ..self.of_world.clone() }
    }

    fn write_log(&self, directory: &str, files: &[(&str, &[u8])]) {
        for (name, bytes) in files {
            let path = Path::new(directory).join("metadata").join(name);
            create_dir_all(&self.disk, path.parent().unwrap()).unwrap();
            replace_file(&self.disk, &path, bytes).unwrap();
        }
    }

    fn has_log(&self, directory: &str) -> bool {
        FILES
            .iter()
            .all(|(name, bytes)| self.disk.visible(format!("{directory}/metadata/{name}")).as_deref() == Some(bytes))
    }

    fn prepare(&self) -> Result<(), String> {
        prepare_volumes(&self.env(), &self.config).map(drop)
    }

    fn assert_moved(&self, case: &str) {
        assert!(self.has_log(NEW), "{case}");
        let files = self.disk.files();
        assert!(files.iter().all(|(path, _)| !path.contains("metadata") || path.contains("log/")), "{case}: {files:?}");
        assert!(self.disk.read_dir(&Path::new(OLD).join("metadata")).is_err(), "{case}");

        let state = |directory| DirectoryState::read(&self.disk, Path::new(directory)).unwrap();
        let (adopted, empty) = if self.config.cluster.is_broker { (OLD, NEW) } else { (NEW, OLD) };
        assert!(matches!(state(adopted), DirectoryState::Ottla(it) if it.is_takeover), "{case}");
        assert_eq!(state(empty), DirectoryState::Empty, "{case}");
    }
}

/// The node has been adopted with its metadata log on the old volume.
fn with_pod(is_broker: bool, test: impl FnOnce(Pod) + Send + 'static) {
    sim::simulate(sim::Settings::seed(1), move |world| async move {
        let mut config = Config::for_tests(OLD, 0);
        (config.log_dirs, config.metadata_log_dir) = (vec![OLD.into(), NEW.into()], Some(NEW.into()));
        config.cluster.is_broker = is_broker;
        let pod = Pod { disk: sim::Disk::new(1), of_world: world.env(), config: Arc::new(config) };
        for volume in ["/data-0", "/data-1"] {
            create_dir_all(&pod.disk, Path::new(volume)).unwrap();
            pod.disk.mount(volume, 64 << 20, 0);
        }

        let identity = Identity { cluster_id: Some("MkU3OEVBNTcwNTJENDM2Qk".to_owned()), node_id: 1 };
        storage::format_for_takeover(&pod.env(), Path::new(OLD), &identity, None, None).unwrap();
        storage::directory_state::keep_kafka_out(&pod.disk, Path::new(OLD)).unwrap();
        pod.write_log(OLD, &FILES);
        if is_broker {
            replace_file(&pod.disk, &Path::new(OLD).join("checkpoint-0"), b"").unwrap();
        }
        test(pod.on(pod.disk.kill()));
    });
}

#[test]
fn a_moved_metadata_log_survives_every_crash() {
    for is_broker in [false, true] {
        with_pod(is_broker, |pod| {
            let (whole, mut rng) = (pod.on(pod.disk.fork()), SeededRng::new(1));
            let before = whole.disk.operations();
            whole.prepare().unwrap();
            let operations = whole.disk.operations() - before;
            whole.assert_moved("without a crash");

            for at in 0..operations {
                let crashing = pod.on(pod.disk.fork());
                crashing.disk.crash_at(crashing.disk.operations() + at);
                drop(crashing.prepare());

                let fates = crashing.disk.crash_fates(Tearing::At512, 8, &mut rng);
                for disk in fates.iter().map(|fates| crashing.disk.restart_with(fates)).chain([crashing.disk.kill()]) {
                    let (restarted, case) = (pod.on(disk), format!("after a crash at operation {at}"));
                    assert!(restarted.has_log(OLD) || restarted.has_log(NEW), "{case}");
                    assert_eq!(restarted.prepare(), Ok(()), "{case}");
                    restarted.assert_moved(&case);
                    assert!(pod.on(restarted.disk.durable_image()).has_log(NEW), "{case}");
                }
            }
        });
    }
}

#[test]
fn a_metadata_log_stays_if_the_new_volume_has_another() {
    for other in [&[("vote", &b"epoch 6"[..]), FILES[1]][..], &FILES[..1], &[FILES[0], ("journal/0", &[7; 699])]] {
        let other = other.to_vec();
        with_pod(true, move |pod| {
            pod.write_log(NEW, &other);
            assert!(pod.prepare().unwrap_err().contains("these differ"));
            assert!(pod.has_log(OLD));
        });
    }
}

#[test]
fn a_controller_that_gains_the_broker_role_keeps_its_metadata_log_in_a_directory_that_is_new() {
    with_pod(false, |mut pod| {
        let config = Arc::make_mut(&mut pod.config);
        (config.metadata_log_dir, config.cluster.is_broker) = (Some(OLD.into()), true);
        pod.prepare().unwrap();
        assert!(pod.has_log(OLD));
        assert_eq!(DirectoryState::read(&pod.disk, Path::new(OLD)), Ok(DirectoryState::Empty));
    });
}

#[test]
fn a_claim_that_kafka_has_left_is_named() {
    with_pod(true, |mut pod| {
        Arc::make_mut(&mut pod.config).metadata_log_dir = Some(OLD.into());
        create_dir_all(&pod.disk, &Path::new(NEW).join("letters-0")).unwrap();
        let properties =
            "version=1\ncluster.id=MkU3OEVBNTcwNTJENDM2Qk\nnode.id=1\ndirectory.id=CQkJCQkJCQkJCQkJCQkJCQ\n";
        replace_file(&pod.disk, &Path::new(NEW).join(META), properties.as_bytes()).unwrap();
        assert!(pod.prepare().is_err_and(|error| error.starts_with(NEW) && error.ends_with(KEPT_CLAIM)));
    });
}

#[test]
fn nothing_is_written_while_a_volume_is_not_mounted() {
    with_pod(true, |mut pod| {
        Arc::make_mut(&mut pod.config).log_dirs.push("/data-2/log".into());
        let before = pod.disk.files();
        assert!(pod.prepare().unwrap_err().starts_with("no volume is mounted at /data-2"));
        assert_eq!(pod.disk.files(), before);
    });
}
