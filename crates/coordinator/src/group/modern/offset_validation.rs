//! Validates the member epoch of offset commits and fetches. A commit with an older epoch is accepted for partitions
//! that the member has held since that epoch.

use protocol::ErrorCode;

use crate::group::offsets::Committer;

/// From this version on, OffsetCommit carries a member epoch.
const COMMIT_EPOCH_VERSION: i16 = 9;
/// From this version on, TxnOffsetCommit can return STALE_MEMBER_EPOCH.
const STALE_EPOCH_VERSION: i16 = 6;

/// What offset validation needs to know about a member.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EpochInfo {
    pub epoch: i32,
    /// Whether the member uses the classic protocol, where a wrong epoch is reported as ILLEGAL_GENERATION.
    pub is_classic: bool,
}

impl EpochInfo {
    fn wrong_epoch(self) -> ErrorCode {
        if self.is_classic { ErrorCode::IllegalGeneration } else { ErrorCode::StaleMemberEpoch }
    }
}

/// Validates an offset commit. `member` is the member that the request names, if it exists. `had_all` returns whether
/// it has held all committed partitions since the request's epoch.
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

/// Validates an offset fetch. A member needs its current epoch, since until then the previous owner may commit.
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
