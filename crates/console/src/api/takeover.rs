//! The route of a takeover from Kafka, with what `ottla takeover status` prints.
use client::admin::takeover::{self, TakeoverStatus};

use crate::{ApiError, Caller, NoArguments, Routes};

pub fn routes(api: &mut Routes) {
    api.read("/takeover", "Show which nodes run Kafka and which Ottla, and which is to be replaced next", status);
}

async fn status(caller: Caller, _: NoArguments) -> Result<TakeoverStatus, ApiError> {
    Ok(Box::pin(takeover::status(&caller.session)).await?)
}
