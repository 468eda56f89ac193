//! Stores the epoch, vote, leader and cluster id, like Kafka's `quorum-state` file. Two identical files are overwritten
//! in place and synced in turn, so a torn write or a bad sector leaves one intact, and voting still works on a full
//! disk.
use std::io::{ErrorKind, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use env::disk::read_file;
use env::{Disk, File, OpenOptions};
use protocol::Uuid;
use record::{BrokerId, LeaderEpoch};

use crate::kraft::replica::ReplicaKey;
use crate::kraft::state_machine::ElectionState;

pub(super) const NAMES: [&str; 2] = ["vote-0", "vote-1"];
const MAGIC: [u8; 8] = *b"OTTLAKVT";
const VERSION: u16 = 1;
/// A vote file is one sector, which is overwritten in place and so needs no free disk space.
const FILE_BYTES: usize = 512;
const CLUSTER_ID_BYTES_MAX: usize = 255;
const IS_SUSPECT: u16 = 1;
const WAS_VOTER: u16 = 2;
const REPLACES_VOTER: u16 = 4;

pub struct VoteFiles {
    files: [Arc<dyn File>; 2],
    sequence: u64,
    /// The content of the last save that has begun.
    latest: Vec<u8>,
}

/// The opened vote files, with the election state that they held at startup.
pub struct OpenedVoteFiles {
    pub votes: VoteFiles,
    /// The saved election state. `None` if both files are missing or corrupt, so that the last vote is unknown.
    pub election: Option<ElectionState>,
}

/// The progress of writing an election state to both vote files. Each write and each sync is one step.
pub struct PendingSave {
    bytes: Vec<u8>,
    /// Steps 0 and 1 write and sync the first file, 2 and 3 the second.
    step: usize,
}

impl VoteFiles {
    /// Creates the vote files of a new metadata directory, with an empty election state.
    pub fn create(disk: &dyn Disk, directory: &Path) -> std::io::Result<VoteFiles> {
        let mut files: Vec<Arc<dyn File>> = Vec::new();
        for name in NAMES {
            let path = directory.join(name);
            match disk.remove_file(&path) {
                Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
                _ => {}
            }
            files.push(disk.open(&path, OpenOptions::CREATE_NEW)?);
        }
        let mut votes = VoteFiles {
            files: files.try_into().unwrap_or_else(|_| unreachable!("two names")),
            sequence: 0,
            latest: Vec::new(),
        };
        votes.save_now(&ElectionState::default())?;
        disk.sync_dir(directory)?;
        Ok(votes)
    }

    /// Reads the newest valid election state, without changing the files.
    pub fn read(disk: &dyn Disk, directory: &Path) -> std::io::Result<Option<ElectionState>> {
        let mut newest: Option<(u64, ElectionState)> = None;
        for name in NAMES {
            match read_file(disk, &directory.join(name), FILE_BYTES as u64) {
                Ok(bytes) => newest = newest.into_iter().chain(decode(&bytes)).max_by_key(|(sequence, _)| *sequence),
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
        }
        Ok(newest.map(|(_, election)| election))
    }

    /// Reads the newest valid state and rewrites both files, since it may be unsynced and the other file may be
    /// corrupt.
    pub fn open(disk: &dyn Disk, directory: &Path) -> std::io::Result<OpenedVoteFiles> {
        let mut files: Vec<Arc<dyn File>> = Vec::new();
        let mut newest: Option<(u64, ElectionState)> = None;
        for path in NAMES.map(|name| -> PathBuf { directory.join(name) }) {
            let file = match disk.open(&path, OpenOptions::WRITE) {
                Err(error) if error.kind() == ErrorKind::NotFound => disk.open(&path, OpenOptions::CREATE_NEW)?,
                other => other?,
            };
            let mut bytes = [0; FILE_BYTES];
            let read = file.read_at(&mut bytes, 0)?;
            let found = decode(&bytes[..read]);
            if let Some(found) = found.filter(|(sequence, _)| newest.as_ref().is_none_or(|(known, _)| known < sequence))
            {
                newest = Some(found);
            }
            files.push(file);
        }
        let files = files.try_into().unwrap_or_else(|_| unreachable!("two names"));
        let (sequence, election) = newest.map_or((0, None), |(sequence, election)| (sequence, Some(election)));
        let mut votes = VoteFiles { files, sequence, latest: Vec::new() };
        if let Some(election) = &election {
            votes.save_now(election)?;
            disk.sync_dir(directory)?;
        }
        Ok(OpenedVoteFiles { votes, election })
    }

    pub fn begin(&mut self, election: &ElectionState) -> PendingSave {
        self.sequence += 1;
        let bytes = encode(self.sequence, election);
        let read = decode(&bytes).map(|(sequence, read)| (sequence, read.epoch, read.voted));
        assert_eq!(read, Some((self.sequence, election.epoch, election.voted)), "a start finds the vote again");
        self.latest.clone_from(&bytes);
        PendingSave { bytes, step: 0 }
    }

    /// Performs the next write or sync of a save. Returns true once both files are synced.
    pub fn advance(&self, saving: &mut PendingSave) -> std::io::Result<bool> {
        let file = &self.files[saving.step / 2];
        match saving.step % 2 {
            0 => file.write_all_at(&[IoSlice::new(&saving.bytes)], 0)?,
            _ => file.sync_data()?,
        }
        saving.step += 1;
        Ok(saving.step == 4)
    }

    /// Writes one of the files again. A save in progress goes on in the new file.
    pub fn restore(&mut self, disk: &dyn Disk, index: usize, path: &Path) -> std::io::Result<()> {
        let file = disk.open(path, OpenOptions::WRITE).or_else(|_| disk.open(path, OpenOptions::CREATE_NEW))?;
        disk.sync_dir(path.parent().expect("the file is in a directory"))?;
        file.write_all_at(&[IoSlice::new(&self.latest)], 0)?;

        // Once the file has a vote, it must get all later ones.
        self.files[index] = file;
        self.files[index].sync_data()
    }

    pub fn save_now(&mut self, election: &ElectionState) -> std::io::Result<()> {
        let mut saving = self.begin(election);
        while !self.advance(&mut saving)? {}
        Ok(())
    }
}

fn encode(sequence: u64, election: &ElectionState) -> Vec<u8> {
    let cluster_id = election.cluster_id.as_deref().unwrap_or_default();
    // An overlong id is truncated at a character boundary, since `decode` rejects invalid UTF-8.
    let cluster_id = &cluster_id.as_bytes()[..cluster_id.floor_char_boundary(CLUSTER_ID_BYTES_MAX)];
    let voted = election.voted.unwrap_or(ReplicaKey::new(BrokerId::NONE, Uuid::ZERO));
    let mut bytes = Vec::with_capacity(FILE_BYTES);
    bytes.extend(MAGIC);
    bytes.extend(VERSION.to_be_bytes());
    let flag = |is_set: bool, flag: u16| if is_set { flag } else { 0 };
    let flags = flag(election.is_suspect, IS_SUSPECT)
        | flag(election.was_voter, WAS_VOTER)
        | flag(election.replaces_voter, REPLACES_VOTER);
    bytes.extend(flags.to_be_bytes());
    bytes.extend(sequence.to_be_bytes());
    bytes.extend(election.epoch.0.to_be_bytes());
    bytes.extend(election.leader.unwrap_or(BrokerId::NONE).0.to_be_bytes());
    bytes.extend(voted.id.0.to_be_bytes());
    bytes.extend(voted.directory_id.0);
    bytes.extend((cluster_id.len() as u16).to_be_bytes());
    bytes.extend(cluster_id);
    bytes.extend(record::crc32c(&bytes).to_be_bytes());
    bytes.resize(FILE_BYTES, 0);
    bytes
}

fn decode(bytes: &[u8]) -> Option<(u64, ElectionState)> {
    let mut rest = bytes;
    let mut take = |count: usize| -> Option<&[u8]> {
        let (taken, left) = rest.split_at_checked(count)?;
        rest = left;
        Some(taken)
    };
    let i32_of = |bytes: &[u8]| i32::from_be_bytes(bytes.try_into().expect("four bytes"));
    let u16_of = |bytes: &[u8]| u16::from_be_bytes(bytes.try_into().expect("two bytes"));
    if take(8)? != MAGIC || u16_of(take(2)?) != VERSION {
        return None;
    }
    let flags = u16_of(take(2)?);
    let sequence = u64::from_be_bytes(take(8)?.try_into().expect("eight bytes"));
    let epoch = LeaderEpoch(i32_of(take(4)?));
    let leader = BrokerId(i32_of(take(4)?));
    let voted = BrokerId(i32_of(take(4)?));
    let directory_id = Uuid(take(16)?.try_into().expect("sixteen bytes"));
    let length = usize::from(u16_of(take(2)?));
    let cluster_id = std::str::from_utf8(take(length)?).ok()?;
    let crc = take(4)?;
    let covered = 8 + 2 + 2 + 8 + 4 + 4 + 4 + 16 + 2 + length;
    if crc != record::crc32c(&bytes[..covered]).to_be_bytes() || epoch.is_none() {
        return None;
    }
    let election = ElectionState {
        epoch,
        leader: (!leader.is_none()).then_some(leader),
        voted: (!voted.is_none()).then_some(ReplicaKey::new(voted, directory_id)),
        is_suspect: flags & IS_SUSPECT != 0,
        was_voter: flags & WAS_VOTER != 0,
        replaces_voter: flags & REPLACES_VOTER != 0,
        cluster_id: (!cluster_id.is_empty()).then(|| cluster_id.into()),
    };
    Some((sequence, election))
}

#[cfg(test)]
mod tests {
    use env::sim;

    use super::*;

    fn election(epoch: i32) -> ElectionState {
        ElectionState {
            epoch: LeaderEpoch(epoch),
            leader: Some(BrokerId(0)),
            voted: Some(ReplicaKey::new(BrokerId(7), Uuid([9; 16]))),
            is_suspect: epoch % 2 == 0,
            was_voter: epoch % 3 == 0,
            replaces_voter: epoch % 4 == 0,
            cluster_id: Some("Some-cluster".into()),
        }
    }

    #[test]
    fn what_is_written_is_read_again_and_any_flipped_bit_is_seen() {
        for election in [election(3), election(4), ElectionState::default()] {
            let bytes = encode(5, &election);
            assert_eq!((bytes.len(), decode(&bytes)), (FILE_BYTES, Some((5, election))));
            let used = bytes.iter().rposition(|byte| *byte != 0).unwrap() + 1;
            for bit in 0..used * 8 {
                let mut damaged = bytes.clone();
                damaged[bit / 8] ^= 1 << (bit % 8);
                assert_eq!(decode(&damaged), None, "bit {bit}");
            }
        }
    }

    #[test]
    fn a_cluster_id_that_is_too_long_is_truncated_between_characters() {
        let election = ElectionState { cluster_id: Some("é".repeat(200).into()), ..election(3) };
        let (_, read) = decode(&encode(5, &election)).unwrap();
        assert_eq!(read, ElectionState { cluster_id: Some("é".repeat(127).into()), ..election });
    }

    /// The power fails at each disk call of a save in turn. Either the old or the new state must survive.
    #[test]
    fn a_power_loss_leaves_the_old_vote_or_the_new_one() {
        let directory = Path::new("/m");
        for crash_at in 0..12 {
            let disk = sim::Disk::new(crash_at);
            disk.create_dir(directory).unwrap();
            disk.sync_dir(Path::new("/")).unwrap();
            let mut votes = VoteFiles::create(&disk, directory).unwrap();
            votes.save_now(&election(1)).unwrap();
            disk.crash_at(disk.operations() + crash_at);
            let was_saved = votes.save_now(&election(2)).is_ok() && !disk.is_off();
            let disk = disk.power_loss(&mut sim::SeededRng::new(crash_at));
            let found = VoteFiles::open(&disk, directory).unwrap().election.expect("one of the two is always whole");
            assert!(found == election(2) || !was_saved && found == election(1), "{crash_at}: {found:?}");
        }
    }

    #[test]
    fn one_corrupt_file_is_tolerated_and_two_are_reported() {
        let directory = Path::new("/m");
        for rotten in [&NAMES[..1], &NAMES[1..], &NAMES[..]] {
            let disk = sim::Disk::new(1);
            disk.create_dir(directory).unwrap();
            let mut votes = VoteFiles::create(&disk, directory).unwrap();
            votes.save_now(&election(8)).unwrap();
            for name in rotten {
                let file = disk.open(&directory.join(name), OpenOptions::WRITE).unwrap();
                file.write_all_at(&[IoSlice::new(&[0xff; 40])], 0).unwrap();
            }
            let found = VoteFiles::open(&disk, directory).unwrap().election;
            assert_eq!(found, (rotten.len() < 2).then(|| election(8)));
        }
    }
}
