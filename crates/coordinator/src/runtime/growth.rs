//! What a request would add to a coordinator's state, so that the server can refuse it while memory is short.

/// An estimate of the memory that a request takes for good.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Growth {
    pub size_bytes: usize,
    pub cause: GrowthCause,
}

/// Who causes a growth. Those who come earlier in this list are refused earlier.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum GrowthCause {
    /// A group or a transactional id that does not exist yet.
    Newcomer,
    /// A group or a transactional id that exists.
    #[default]
    Known,
    /// A group whose unchanged subscriptions have come to include more topics or partitions.
    Assignment,
    /// A transaction that commits offsets which exist. Their memory is free again when it ends.
    PendingOffsets,
}
