//! Begins a metadata log where another one has ended: with a snapshot, and with one voter that goes on behind it.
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
    /// The only voter.
    pub node_id: BrokerId,
    pub cluster_id: String,
    /// Where the snapshot ends. The first record gets this offset, and a later epoch.
    pub end: OffsetAndEpoch,
}

impl InitialSnapshot {
    /// Makes `directory`, which must not be there, for a later [`crate::kraft::Quorum::open`]. `pieces` are the values of the
    /// records that make the state. All of it is synced when this returns. Blocks: for a thread of its own.
    pub fn write(&self, env: &Env, directory: &Path, records: SnapshotRecords) -> Result<(), OpenError> {
        let Self { node_id, cluster_id, end } = self;
        let identity = Identity { cluster_id: Some(String::new()), node_id: node_id.0 };
        let facts = LogDir::format(env, directory, &identity, &settings()).map_err(OpenError::Storage)?;
        let key = ReplicaKey::new(*node_id, Uuid(facts.directory_id.0));
        let election = ElectionState {
            epoch: end.epoch,
            cluster_id: Some(cluster_id.as_str().into()),
            ..ElectionState::default()
        };
        // The voter names its endpoints once it leads.
        let own = Voter { key, endpoints: Endpoints::default(), kraft_versions: 0..=1 };
        let voters = SnapshotVoters { kraft_version: 1, voters: Some(VoterSet::new([own])) };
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
