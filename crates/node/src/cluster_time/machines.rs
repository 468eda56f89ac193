//! Finds out which nodes run on the same machine. They read the same clock, so together they have one vote on the
//! cluster time.
use std::net::IpAddr;

/// The number of the machine that this node runs on.
pub(super) const OWN_MACHINE: usize = 0;

/// What is known about where a peer runs.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Location {
    /// The host in the peer's address, or `None` if this node advertises the same host.
    pub host: Option<String>,
    /// The id that the peer has last reported. Older releases and systems other than Linux report none.
    pub machine_id: Option<u128>,
}

#[derive(Clone, Copy, Eq, PartialEq)]
enum Machine<'a> {
    Own,
    Id(u128),
    Host(&'a str),
}

impl Location {
    /// Whether the address alone shows that the peer is on this node's machine.
    pub fn has_local_address(&self) -> bool {
        let is_loopback = |host: &str| host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        self.host.as_deref().is_none_or(is_loopback)
    }

    fn by_host(&self) -> Machine<'_> {
        self.host.as_deref().map_or(Machine::Own, Machine::Host)
    }

    fn by_id(&self, own_id: Option<u128>, peers: &[Location]) -> Machine<'_> {
        if self.machine_id.is_none() && self.has_local_address() {
            return Machine::Own;
        }
        let at_same_host = || peers.iter().filter(|peer| peer.host == self.host).find_map(|peer| peer.machine_id);
        match self.machine_id.or_else(at_same_host) {
            Some(id) if Some(id) == own_id => Machine::Own,
            Some(id) => Machine::Id(id),
            None => self.by_host(),
        }
    }
}

pub(super) fn are_all_on_own_machine(own_id: Option<u128>, peers: &[Location]) -> bool {
    peers.iter().all(|peer| peer.by_id(own_id, peers) == Machine::Own)
}

/// Returns a number for each peer, which is equal for peers that share a vote.
///
/// A single vote would always be a majority, and nodes that only seem to share a clock, as behind one proxy, could not
/// outvote each other. So if all are on one machine, each host name has a vote, and if they share that too, each node.
pub(super) fn number(own_id: Option<u128>, peers: &[Location]) -> Vec<usize> {
    let by_id: Vec<Machine<'_>> = peers.iter().map(|peer| peer.by_id(own_id, peers)).collect();
    let by_host: Vec<Machine<'_>> = peers.iter().map(Location::by_host).collect();
    let Some(machines) = [by_id, by_host].into_iter().find(|all| all.iter().any(|it| *it != Machine::Own)) else {
        return (1..=peers.len()).collect();
    };
    let number = |machine: &Machine<'_>| match machine {
        Machine::Own => OWN_MACHINE,
        _ => 1 + machines.iter().take_while(|other| *other != machine).count(),
    };
    machines.iter().map(number).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_share_a_vote_if_their_machine_ids_or_else_their_hosts_are_equal() {
        let at = |host: &str, machine_id| Location { host: (host != "own").then(|| host.to_owned()), machine_id };
        for (case, peers, numbers) in [
            ("containers", [at("a", Some(7)), at("b", Some(8)), at("c", Some(8))], [0, 2, 2]),
            ("peers without an id", [at("own", None), at("b", None), at("b", None)], [0, 2, 2]),
            ("an older release beside a newer one", [at("b", None), at("b", Some(8)), at("c", None)], [1, 1, 3]),
            ("machines behind one proxy", [at("own", Some(8)), at("own", Some(9)), at("own", Some(7))], [1, 2, 0]),
            ("loopback", [at("127.0.0.2", None), at("localhost", None), at("c", None)], [0, 0, 3]),
            ("one machine", [at("own", Some(7)), at("127.0.0.2", None), at("127.0.0.2", Some(7))], [0, 2, 2]),
            ("one machine and one host", [at("own", Some(7)), at("own", None), at("own", Some(7))], [1, 2, 3]),
        ] {
            assert_eq!(number(Some(7), &peers), numbers, "{case}");
        }
    }
}
