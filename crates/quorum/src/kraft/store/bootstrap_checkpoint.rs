//! What Kafka's `kafka-storage.sh format` leaves in a directory for the first start of a controller: who votes, and the
//! records that the cluster begins with.
use std::io::{self, ErrorKind};
use std::path::Path;

use bytes::Bytes;
use env::Disk;
use env::disk::read_file;
use record::Batches;

use super::vote_files::VoteFiles;
use crate::kraft::records::{Content, Control, content};
use crate::kraft::voters::{VoterChange, VoterSet};

/// The files that the format step writes. Since Kafka 4.4 the first has everything. Before, it named only the voters,
/// and the second had the records.
const FILES: [&str; 2] = ["__cluster_metadata-0/00000000000000000000-0000000000.checkpoint", "bootstrap.checkpoint"];
const FILE_BYTES_MAX: u64 = 16 << 20;

#[derive(Debug, Default)]
pub struct BootstrapCheckpoint {
    /// Empty where the configuration names the voters.
    pub voters: VoterSet,
    /// The values of the state machine's records.
    pub records: Vec<Bytes>,
}

impl BootstrapCheckpoint {
    /// Reads what was formatted in `directory`. The metadata log is to be in `log`: once that belongs to a cluster,
    /// there is nothing to read.
    pub fn read(disk: &dyn Disk, directory: &Path, log: &Path) -> io::Result<BootstrapCheckpoint> {
        if VoteFiles::read(disk, log)?.is_some_and(|election| election.cluster_id.is_some()) {
            return Ok(BootstrapCheckpoint::default());
        }
        let mut checkpoint = BootstrapCheckpoint::default();
        for path in FILES.map(|name| directory.join(name)) {
            let bytes = match read_file(disk, &path, FILE_BYTES_MAX) {
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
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
