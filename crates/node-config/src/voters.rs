//! Parses the entries of `controller.quorum.voters` and `controller.quorum.bootstrap.servers`.
use connections::Address;

use crate::raw_config_values::{Settings, node_id};

/// An element of `controller.quorum.voters`.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Voter {
    pub id: i32,
    pub address: Address,
}

/// This node's entry in `controller.quorum.voters`.
pub(crate) fn own_voter_address(settings: &Settings) -> Option<Address> {
    let mut voters = settings.list("controller.quorum.voters").into_iter().filter_map(voter);
    voters.find(|voter| voter.id == node_id(settings)).map(|voter| voter.address)
}

pub(crate) fn voter(text: &str) -> Option<Voter> {
    let (id, at) = text.split_once('@')?;
    let id = id.parse().ok().filter(|id| *id >= 0)?;
    Some(Voter { id, address: address(at)? })
}

pub(crate) fn address(text: &str) -> Option<Address> {
    let (host, port) = text.rsplit_once(':')?;
    let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    let port = port.parse().ok()?;
    (!host.is_empty()).then(|| Address { host: host.to_owned(), port })
}
