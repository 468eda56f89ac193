//! Sends clients back to their bootstrap servers (KIP-1102). Java then closes only its connections to the brokers of its
//! metadata, and would use one to a coordinator for the other cluster's broker of the same id. So the broker closes those.
use data_plane::request_context::Call;
use network::connection::{Handled, RequestResult};
use protocol::{ErrorCode, Message};

/// The software name of franz-go, whose producer fails its buffered records on REBOOTSTRAP_REQUIRED.
const FRANZ_GO: &str = "kgo";

/// Whether a link has just demoted this cluster, so that clients should resolve their bootstrap servers again.
pub(super) fn sends_clients_away(call: &Call) -> bool {
    let until_ms = call.broker.image().operations.rebootstrap_until_ms();
    until_ms.is_some_and(|until_ms| call.broker.env.clock.wall_ms() < until_ms) && call.peer.software().0 != FRANZ_GO
}

pub(super) fn reply_and_close<M: Message>(call: &Call, response: &M, reason: &str) -> RequestResult {
    match call.reply(response)? {
        Handled::Reply(answer) | Handled::Throttled { reply: Some(answer), .. } => {
            Ok(Handled::ReplyAndClose { answer, reason: reason.to_owned() })
        }
        handled => Ok(handled),
    }
}

/// A classic consumer disconnects by itself after this error, and a member of the newer protocols does not.
pub(super) fn reply_to_heartbeat<M: Message>(call: &Call, response: &M, error_code: i16) -> RequestResult {
    match error_code == ErrorCode::CoordinatorNotAvailable.code() && sends_clients_away(call) {
        true => reply_and_close(call, response, "the client's group has moved to another cluster"),
        false => call.reply(response),
    }
}
