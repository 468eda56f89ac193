//! Reads the bootstrap checkpoint that Kafka's `kafka-storage.sh format` writes for a controller: the initial voters
//! and the initial metadata records.
use std::io::{self, ErrorKind};
use std::path::Path;

use bytes::Bytes;
use env::Disk;
use env::disk::read_file;
use record::Batches;

use super::vote_files::VoteFiles;
use crate::kraft::records::{Content, Control, content};
use crate::kraft::voters::{VoterChange, VoterSet};

/// The checkpoint files of the format step. Since Kafka 4.4 the first has both voters and records. Before that, the
/// records were in the last. The node's first start gives the first the name of the second.
const FILES: [&str; 3] = [
    "__cluster_metadata-0/00000000000000000000-0000000000.checkpoint",
    "__cluster_metadata-0.kafka/00000000000000000000-0000000000.checkpoint",
    "bootstrap.checkpoint",
];
const FILE_BYTES_MAX: u64 = 16 << 20;

#[derive(Debug, Default)]
pub struct BootstrapCheckpoint {
    /// The initial voters. Empty for a static quorum, whose voters are in the configuration.
    pub voters: VoterSet,
    /// The serialized bootstrap metadata records.
    pub records: Vec<Bytes>,
}

impl BootstrapCheckpoint {
    /// Reads the bootstrap checkpoint in `directory`. The result is empty if the metadata log in `log` already belongs
    /// to a cluster.
    pub fn read(disk: &dyn Disk, directory: &Path, log: &Path) -> io::Result<BootstrapCheckpoint> {
        if VoteFiles::read(disk, log)?.is_some_and(|election| election.cluster_id.is_some()) {
            return Ok(BootstrapCheckpoint::default());
        }
        let mut checkpoint = BootstrapCheckpoint::default();
        for path in FILES.map(|name| directory.join(name)) {
            let bytes = match read_file(disk, &path, FILE_BYTES_MAX) {
                Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => continue,
                read => read?,
            };
            checkpoint
                .take(&bytes.into())
                .map_err(|reason| io::Error::new(ErrorKind::InvalidData, format!("{}: {reason}", path.display())))?;
        }
        Ok(checkpoint)
    }

    fn take(&mut self, bytes: &Bytes) -> Result<(), String> {
        let has_records = !self.records.is_empty();
        for batch in Batches::new(bytes) {
            let batch = batch.map_err(|error| error.to_string())?;
            match content(&batch, bytes).map_err(|bad| bad.reason)? {
                Content::Records(records) if !has_records => self.records.extend(records),
                Content::Records(_) => {}
                Content::Control(records) => {
                    for record in records {
                        if let Control::Voters(VoterChange::Voters(voters)) = record {
                            self.voters = voters;
                        }
                    }
                }
            }
        }
        Ok(())
    }
}
