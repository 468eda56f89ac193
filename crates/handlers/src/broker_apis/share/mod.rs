//! The handlers for share groups (KIP-932).
pub(crate) mod acknowledgements;
pub(crate) mod group_membership;
pub(crate) mod share_acknowledge;
pub(crate) mod share_fetch;
pub(crate) mod share_group_offsets;
pub(crate) mod share_group_state;
