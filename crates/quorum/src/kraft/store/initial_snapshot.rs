//! Creates a metadata log that starts from a snapshot and has a single voter, for migration and disaster recovery.
use std::io;
use std::path::Path;

use env::Env;
use protocol::Uuid;
use record::{BrokerId, OffsetAndEpoch, Timestamp};
use storage::{Identity, LogDir};

use super::recovery::{OpenError, settings};
use super::snapshots::{SnapshotFiles, SnapshotRecords, SnapshotWriter};
use super::vote_files::VoteFiles;
use crate::kraft::replica::{Endpoints, ReplicaKey};
use crate::kraft::state_machine::{ElectionState, SnapshotVoters};
use crate::kraft::voters::{Voter, VoterSet};

#[derive(Clone, Debug)]
pub struct InitialSnapshot {
    /// The id of the node that becomes the sole voter.
    pub node_id: BrokerId,
    pub cluster_id: String,
    /// The snapshot's end offset and epoch. The log's first record gets this offset, and a later epoch.
    pub end: OffsetAndEpoch,
    /// Whether the quorum is static: the log then has no voter set, and `controller.quorum.voters` applies.
    pub is_static: bool,
}

impl InitialSnapshot {
    /// Creates and syncs `directory`, which must not exist, for a later [`crate::kraft::Quorum::open`]. `records` are
    /// the snapshot's serialized metadata records. This blocks, so it must run on a worker thread.
    pub fn write(&self, env: &Env, directory: &Path, records: SnapshotRecords) -> Result<(), OpenError> {
        let Self { node_id, cluster_id, end, is_static } = self;
        let identity = Identity { cluster_id: Some(String::new()), node_id: node_id.0 };
        let facts = LogDir::format(env, directory, &identity, &settings()).map_err(OpenError::Storage)?;
        let key = ReplicaKey::new(*node_id, Uuid(facts.directory_id.0));
        let election = ElectionState {
            epoch: end.epoch,
            cluster_id: Some(cluster_id.as_str().into()),
            ..ElectionState::default()
        };
        // The voter adds its endpoints to the voter set when it becomes the leader.
        let own = Voter { key, endpoints: Endpoints::default(), kraft_versions: 0..=1 };
        let voters = (!is_static).then(|| VoterSet::new([own]));
        let voters = SnapshotVoters { kraft_version: voters.is_some().into(), voters };
        let written = || -> io::Result<()> {
            VoteFiles::create(&*env.disk, directory)?.save_now(&election)?;
            let now = Timestamp(env.clock.wall_ms());
            let files = SnapshotFiles::new(&env.disk, directory);
            let mut writing = SnapshotWriter::begin(&files, *end, &voters, now, now, records)?;
            while !writing.advance()? {}
            writing.part().finish()
        };
        written()
            .map_err(|error| OpenError::Io { directory: directory.display().to_string(), error: error.to_string() })
    }
}
