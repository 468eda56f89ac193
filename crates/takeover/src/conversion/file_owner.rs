//! Finds out whether a pod's user may write to Kafka's files. Strimzi's image runs as another user than Ottla's, and an
//! adoption only reads most files, so it would not notice.
use std::io::ErrorKind;

use env::{Env, OpenOptions};
use node_config::Config;

use super::node_directories::NodeDirectories;
use super::refusal::Refusal;

/// Returns the first file that this user may not write to. Other errors are left to the survey.
pub fn unwritable_file(env: &Env, config: &Config) -> Option<Refusal> {
    let mut folders: Vec<_> = NodeDirectories::read(env, config).all.iter().map(|it| it.path.clone()).collect();
    while let Some(folder) = folders.pop() {
        for entry in env.disk.read_dir(&folder).unwrap_or_default() {
            let path = folder.join(entry.name);
            if entry.is_dir {
                folders.push(path);
            } else if env.disk.open(&path, OpenOptions::WRITE).is_err_and(|it| it.kind() == ErrorKind::PermissionDenied)
            {
                let owner = env::process::file_owner(&path).map_or("the files' owner".to_owned(), |id| id.to_string());
                let remedy = format!(
                    "together with the image, set runAsUser to {owner} in template.pod.securityContext of spec.kafka, or \
                     of the node pools that have a template of their own"
                );
                return Some(Refusal::new("file-owner", &path, "this user may not write to Kafka's files", remedy));
            }
        }
    }
    None
}
