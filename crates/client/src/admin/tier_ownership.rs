//! Asks the active controller who owns the bucket, and claims it for this cluster.
use private_api::admin_messages::{Operation, Request, Response};
pub use private_api::bucket_status::{BucketStatus, StrayTopic, WaitingTopic};

use super::balancing::{self, Verdict};
use crate::{Error, Session};

pub async fn status(session: &Session) -> Result<BucketStatus, Error> {
    match balancing::send(session, &Request::BucketStatus).await? {
        Some(Response::Bucket(status)) => Ok(*status),
        Some(Response::Refused { reasons, .. }) => Err(Error::new(reasons.join(" "))),
        _ => Err(balancing::unsupported()),
    }
}

/// Returns, as warnings, when the other owner last wrote, and how its last backup differs from this cluster.
pub async fn preview_claim(session: &Session) -> Result<Verdict, Error> {
    balancing::preview(session, &Operation::ClaimBucket).await
}

/// Takes the bucket, which stops any other cluster that writes to it. A warning says if the store has not confirmed
/// that yet; the controller then keeps trying.
pub async fn claim(session: &Session) -> Result<Verdict, Error> {
    balancing::run(session, &Operation::ClaimBucket).await
}
