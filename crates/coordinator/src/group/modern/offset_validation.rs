//! Checks who may commit and fetch offsets. A member behind its group may still commit what it has had since its epoch.

use protocol::ErrorCode;

use crate::group::offsets::Committer;

/// From this version on an OffsetCommit has a member epoch.
const COMMIT_EPOCH_VERSION: i16 = 9;
/// From this version on a TxnOffsetCommit has an error for an epoch that is not the member's.
const STALE_EPOCH_VERSION: i16 = 6;

/// A member as far as its offsets are concerned.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EpochInfo {
    pub epoch: i32,
    /// The member speaks the classic protocol, in which an epoch is a generation, and has errors of its own.
    pub is_classic: bool,
}

impl EpochInfo {
    fn wrong_epoch(self) -> ErrorCode {
        if self.is_classic { ErrorCode::IllegalGeneration } else { ErrorCode::StaleMemberEpoch }
    }
}

/// `member` is the one that the request names, if there is one. `had_all`: whether that member has had all that is
/// committed since the epoch of the request.
pub(crate) fn check_commit(
    committer: &Committer<'_>,
    is_empty: bool,
    member: Option<EpochInfo>,
    had_all: impl FnOnce() -> bool,
) -> Result<(), ErrorCode> {
    let &Committer { generation: epoch, member_id, instance_id, in_transaction, version, .. } = committer;
    let names_nobody = epoch < 0 && member_id.is_empty() && instance_id.is_none();
    if epoch < 0 && is_empty || in_transaction && names_nobody {
        return Ok(());
    }
    let member = member.ok_or(ErrorCode::UnknownMemberId)?;
    if !in_transaction && !member.is_classic && version < COMMIT_EPOCH_VERSION {
        return Err(ErrorCode::UnsupportedVersion);
    }
    match epoch == member.epoch || epoch < member.epoch && had_all() {
        true => Ok(()),
        false if in_transaction && version < STALE_EPOCH_VERSION => Err(ErrorCode::IllegalGeneration),
        false => Err(member.wrong_epoch()),
    }
}

/// A member must know its epoch before it reads offsets: until then, another may commit.
pub(crate) fn check_fetch(
    member_id: Option<&str>,
    epoch: i32,
    member: impl FnOnce(&str) -> Option<EpochInfo>,
) -> Result<(), ErrorCode> {
    let member_id = member_id.unwrap_or_default();
    if member_id.is_empty() && epoch < 0 {
        return Ok(());
    }
    let member = member(member_id).ok_or(ErrorCode::UnknownMemberId)?;
    if member.epoch == epoch { Ok(()) } else { Err(member.wrong_epoch()) }
}
