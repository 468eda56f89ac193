//! Directories in which another user, such as root, has run Ottla.
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use env::disk::{DirEntry, FileSystem, Lock, Space};
use env::{Disk, Env, File, OpenOptions, sim};
use takeover::conversion::{self, GiveBackOptions};

use super::test_node::{COMBINED, TestNode, with_world};

/// A disk on which the files below one folder can only be read.
struct ReadOnlyBelow(sim::Disk, &'static str);

macro_rules! delegate {
    ($($name:ident($($argument:ident: $type:ty),*) -> $result:ty;)*) => {
        $(fn $name(&self, $($argument: $type),*) -> $result { Disk::$name(&self.0, $($argument),*) })*
    };
}

impl Disk for ReadOnlyBelow {
    fn open(&self, path: &Path, options: OpenOptions) -> io::Result<Arc<dyn File>> {
        if options.write && path.starts_with(self.1) {
            return Err(io::Error::from_raw_os_error(13));
        }
        self.0.open(path, options)
    }

    delegate! {
        create_dir(path: &Path) -> io::Result<()>;
        read_dir(path: &Path) -> io::Result<Vec<DirEntry>>;
        real_path(path: &Path) -> io::Result<PathBuf>;
        rename(from: &Path, to: &Path) -> io::Result<()>;
        remove_file(path: &Path) -> io::Result<()>;
        remove_dir(path: &Path) -> io::Result<()>;
        sync_dir(path: &Path) -> io::Result<()>;
        file_system(path: &Path) -> Option<Box<dyn FileSystem>>;
        space(path: &Path) -> io::Result<Space>;
        bytes_read() -> u64;
        lock(path: &Path, name: &str) -> io::Result<Box<dyn Lock>>;
        lock_existing(path: &Path, name: &str) -> io::Result<Option<Box<dyn Lock>>>;
    }
}

#[test]
fn files_of_another_user_fail_the_dry_run_like_the_give_back() {
    with_world(|world| {
        let node = TestNode::of_kafka(world, COMBINED);
        node.adopt().unwrap();
        let before = node.files();
        for (folder, is_dry_run) in [("/a/metadata", true), ("/a/metadata", false), ("/b/lane", true)] {
            let env = Env { disk: Arc::new(ReadOnlyBelow(node.disk.clone(), folder)), ..node.env() };
            let options = GiveBackOptions { is_dry_run, ..GiveBackOptions::default() };
            let refusal = conversion::give_back(&env, &node.config, &options).unwrap_err().0.remove(0);
            assert!(refusal.path.starts_with(folder) && refusal.remedy.contains("chown -R"), "{refusal}");
            assert!(node.files() == before);
        }
    });
}

#[test]
fn a_segment_of_kafka_that_can_only_be_read_is_found_before_an_adoption() {
    with_world(|world| {
        let node = TestNode::of_kafka(world, COMBINED);
        assert_eq!(conversion::unwritable_file(&node.env(), &node.config), None);

        let env = Env { disk: Arc::new(ReadOnlyBelow(node.disk.clone(), "/b/metadata.old-0")), ..node.env() };
        let refusal = conversion::unwritable_file(&env, &node.config).unwrap();
        assert!(refusal.path.starts_with("/b/metadata.old-0") && refusal.remedy.contains("runAsUser"), "{refusal}");
    });
}
