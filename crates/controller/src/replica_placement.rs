//! Places replicas on brokers, by default as Kafka's `StripedReplicaPlacer` does. Leaders rotate over the racks, and
//! within a rack over its brokers. Each round starts one position later, so that a failed broker's partitions do not
//! all move to the same broker. A partition's replicas span as many racks as possible.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use env::Rng;
use metadata::{Broker, Image, Replicas};
use protocol::ErrorCode;
use record::BrokerId;

use crate::api_error::ApiError;
use crate::controller_state::ControllerState;
use crate::startup_config::Placement;

/// Returns the replica assignments for these partitions, each with the preferred leader first. `image` includes
/// what the same request has created so far. The caller must check the result against the brokers' limits.
pub fn place(
    state: &ControllerState,
    image: &Image,
    partitions: Range<usize>,
    replication_factor: i16,
) -> Result<Vec<Replicas>, ApiError> {
    let brokers = state.image.brokers.iter().map(|broker| &**broker);
    // A stopped broker keeps its controlled shutdown flag, but counts like any other fenced broker.
    let usable =
        brokers.filter(|broker| (broker.fenced || !broker.in_controlled_shutdown) && broker.has_uncordoned_directory());
    let mut usable: Vec<&Broker> = usable.collect();
    let is_draining = |id: BrokerId| state.image.operations.drain_of(id).is_some();
    let staying = || usable.iter().filter(|broker| !is_draining(broker.id));
    // A draining broker gets replicas only if there are too few others.
    if staying().count() >= replication_factor.max(0) as usize && staying().any(|broker| !broker.fenced) {
        usable.retain(|broker| !is_draining(broker.id));
    }
    let demoted = with_demoted_as_fenced(state, &usable);
    let usable = demoted.as_ref().map_or(usable, |brokers| brokers.iter().collect());
    let mut assignments = place_around_full_brokers(state, image, usable, partitions, replication_factor)?;
    for replicas in assignments.iter_mut().filter(|replicas| is_draining(replicas[0])) {
        let leader = replicas.iter().position(|id| !is_draining(*id) && state.image.brokers.is_active(*id));
        replicas.swap(0, leader.unwrap_or(0));
    }
    Ok(assignments)
}

/// Leaves brokers out once they reach their limit on replicas, unless partitions would then lack a replica, a rack or
/// an ISR member. In that case the assignments exceed a limit.
fn place_around_full_brokers(
    state: &ControllerState,
    image: &Image,
    mut brokers: Vec<&Broker>,
    partitions: Range<usize>,
    replication_factor: i16,
) -> Result<Vec<Replicas>, ApiError> {
    let spread = |brokers: &[&Broker]| {
        let racks: BTreeSet<_> = brokers.iter().map(|broker| &broker.rack).collect();
        let unfenced = brokers.iter().filter(|broker| !broker.fenced).count();
        [brokers.len(), racks.len(), unfenced].map(|count| count.min(replication_factor as usize))
    };
    let mut room: BTreeMap<BrokerId, usize> =
        brokers.iter().map(|broker| (broker.id, image.replica_room(broker.id).unwrap_or(usize::MAX))).collect();
    let mut assignments = Vec::new();
    loop {
        let rest = partitions.start + assignments.len()..partitions.end;
        let mut placed = match state.options.placement {
            Placement::RackAware => place_in_racks(&brokers, rest.len(), replication_factor, &*state.rng),
            Placement::RoundRobin => place_round_robin(&brokers, rest, replication_factor),
        }?;
        let fitting = placed.iter().take_while(|replicas| take_room(&mut room, replicas)).count();
        let with_room: Vec<&Broker> = brokers.iter().copied().filter(|broker| room[&broker.id] > 0).collect();
        if fitting == placed.len() || spread(&with_room) != spread(&brokers) {
            assignments.append(&mut placed);
            return Ok(assignments);
        }
        assignments.extend(placed.drain(..fitting));
        brokers = with_room;
    }
}

/// Counts one replica against the room of each of these brokers, if all of them have some.
fn take_room(room: &mut BTreeMap<BrokerId, usize>, replicas: &Replicas) -> bool {
    let fits = replicas.iter().all(|broker| room[broker] > 0);
    for broker in replicas.iter().filter(|_| fits) {
        room.entry(*broker).and_modify(|room| *room -= 1);
    }
    fits
}

/// Marks brokers whose disks are all unhealthy (demoted) as fenced, so that they are placed last and never as leaders.
/// Returns `None` if there is no such broker, or no better one.
fn with_demoted_as_fenced(state: &ControllerState, brokers: &[&Broker]) -> Option<Vec<Broker>> {
    let is_avoided = |broker: &Broker| broker.fenced || state.sessions.disks.is_wholly_demoted(broker);
    let has_choice = brokers.iter().any(|broker| is_avoided(broker) != broker.fenced)
        && !brokers.iter().all(|broker| is_avoided(broker));
    has_choice
        .then(|| brokers.iter().map(|broker| Broker { fenced: is_avoided(broker), ..(*broker).clone() }).collect())
}

/// Partition i is led by broker i mod n, and its replica j is on broker (i + j) mod n.
fn place_round_robin(
    brokers: &[&Broker],
    partitions: Range<usize>,
    replication_factor: i16,
) -> Result<Vec<Replicas>, ApiError> {
    check(brokers, replication_factor)?;
    let factor = replication_factor as usize;
    // A fenced broker gets a replica only if there are not enough others.
    let unfenced = || brokers.iter().filter(|broker| !broker.fenced);
    let taken: Vec<BrokerId> = match unfenced().count() >= factor {
        true => unfenced().map(|broker| broker.id).collect(),
        false => brokers.iter().map(|broker| broker.id).collect(),
    };
    let replicas = |index: usize| (0..factor).map(|replica| taken[(index + replica) % taken.len()]).collect();
    Ok(partitions.map(replicas).collect())
}

fn check(brokers: &[&Broker], replication_factor: i16) -> Result<(), ApiError> {
    let refused = |text: String| Err(ApiError::new(ErrorCode::InvalidReplicationFactor, text));
    if replication_factor <= 0 {
        return refused(format!(
            "Invalid replication factor {replication_factor}: the replication factor must be positive."
        ));
    }
    if brokers.iter().all(|broker| broker.fenced) {
        return refused("All brokers are currently fenced, or have all their log directories cordoned.".into());
    }
    if replication_factor as usize > brokers.len() {
        return refused(format!(
            "The target replication factor of {replication_factor} cannot be reached because only {} broker(s) are \
             registered or some brokers have all their log directories cordoned.",
            brokers.len()
        ));
    }
    Ok(())
}

fn place_in_racks(
    brokers: &[&Broker],
    partitions: usize,
    replication_factor: i16,
    rng: &dyn Rng,
) -> Result<Vec<Replicas>, ApiError> {
    check(brokers, replication_factor)?;
    let mut racks = Racks::of(brokers, rng);
    Ok((0..partitions).map(|_| racks.next(replication_factor as usize, rng)).collect())
}

struct Racks {
    racks: Vec<Rack>,
    /// The rack in which the search for the next partition's leader begins.
    offset: usize,
    /// The number of partitions placed so far.
    partition: usize,
    /// The number of partitions placed since racks and brokers were last shuffled.
    placed: usize,
    /// The number of unfenced brokers.
    active: usize,
}

struct Rack {
    active: Ring,
    fenced: Ring,
}

/// A list of brokers that get replicas round-robin. Each partition starts one broker later than the previous one.
struct Ring {
    brokers: Vec<BrokerId>,
    start: usize,
    taken: usize,
    partition: usize,
}

impl Ring {
    fn shuffle(&mut self, rng: &dyn Rng) {
        shuffle(&mut self.brokers, rng);
    }

    /// Returns the next broker for a partition, or `None` if all have a replica of it. `partition` counts from 1.
    fn next(&mut self, partition: usize) -> Option<BrokerId> {
        if self.partition != partition {
            self.partition = partition;
            self.taken = 0;
            self.start = self.start.wrapping_add(1);
        }
        if self.taken == self.brokers.len() {
            return None;
        }
        let broker = self.brokers[(self.start + self.taken) % self.brokers.len()];
        self.taken += 1;
        Some(broker)
    }
}

impl Racks {
    fn of(brokers: &[&Broker], rng: &dyn Rng) -> Racks {
        let mut by_rack: BTreeMap<Option<&str>, Rack> = BTreeMap::new();
        let ring = || Ring { brokers: Vec::new(), start: random_below(rng, 1 << 16), taken: 0, partition: 0 };
        for broker in brokers {
            let rack = by_rack.entry(broker.rack.as_deref()).or_insert_with(|| Rack { active: ring(), fenced: ring() });
            let ring = if broker.fenced { &mut rack.fenced } else { &mut rack.active };
            ring.brokers.push(broker.id);
        }
        let racks: Vec<Rack> = by_rack.into_values().collect();
        let offset = random_below(rng, racks.len().max(1));
        let active = brokers.iter().filter(|broker| !broker.fenced).count();
        Racks { racks, offset, partition: 0, placed: 0, active }
    }

    fn next(&mut self, replication_factor: usize, rng: &dyn Rng) -> Replicas {
        if self.placed == self.active && self.active > 1 {
            shuffle(&mut self.racks, rng);
            self.racks.iter_mut().for_each(|rack| {
                rack.active.shuffle(rng);
                rack.fenced.shuffle(rng);
            });
            self.placed = 0;
        }
        self.placed += 1;
        self.partition += 1;
        let partition = self.partition;
        let count = self.racks.len();
        let mut replicas = Replicas::new();
        let leader_rack = (0..count)
            .map(|step| (self.offset + step) % count)
            .find(|rack| !self.racks[*rack].active.brokers.is_empty())
            .expect("there is an active broker");
        replicas.extend(self.racks[leader_rack].active.next(partition));
        // Cycle through the racks until there are enough replicas. The first round skips the leader's rack.
        let mut step = 0;
        while replicas.len() < replication_factor {
            let rack = (self.offset + step) % count;
            step += 1;
            if rack == leader_rack && step <= count {
                continue;
            }
            let rack = &mut self.racks[rack];
            replicas.extend(rack.active.next(partition).or_else(|| rack.fenced.next(partition)));
        }
        self.offset = (self.offset + 1) % count;
        replicas
    }
}

fn random_below(rng: &dyn Rng, bound: usize) -> usize {
    (rng.next_u64() % bound as u64) as usize
}

/// The Fisher-Yates shuffle.
fn shuffle<T>(items: &mut [T], rng: &dyn Rng) {
    for last in (1..items.len()).rev() {
        items.swap(last, random_below(rng, last + 1));
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use metadata::{Brokers, Delta, Image, MetadataVersion};

    use super::*;
    use crate::controller_state::tests::SeededRng;

    /// Builds brokers from their ids, grouped by rack. A negative id marks a fenced broker.
    fn brokers(racks: &[&[i32]]) -> Brokers {
        let mut image = Image::default();
        for (rack, ids) in racks.iter().enumerate() {
            for id in *ids {
                let broker = Broker {
                    id: BrokerId(id.abs()),
                    epoch: 0,
                    incarnation: protocol::Uuid::ZERO,
                    endpoints: Vec::new(),
                    rack: (racks.len() > 1).then(|| format!("rack {rack}")),
                    directories: Vec::new(),
                    features: BTreeMap::new(),
                    cordoned: None,
                    fenced: *id < 0,
                    in_controlled_shutdown: false,
                    journal_positions: Default::default(),
                    has_lost_records: false,
                    older_copies: Default::default(),
                };
                let record = broker.to_record(MetadataVersion::NEWEST);
                image.apply(record.into(), &mut Delta::default()).expect("a registration always fits");
            }
        }
        image.brokers
    }

    fn place_all(brokers: &Brokers, partitions: usize, factor: i16, seed: u64) -> Result<Vec<Replicas>, ApiError> {
        let brokers: Vec<&Broker> = brokers.iter().map(|broker| &**broker).collect();
        place_in_racks(&brokers, partitions, factor, &SeededRng(seed.into()))
    }

    fn placed(brokers: &Brokers, partitions: usize, factor: i16, seed: u64) -> Vec<Replicas> {
        place_all(brokers, partitions, factor, seed).unwrap()
    }

    #[test]
    fn replicas_are_on_different_brokers_and_spread_over_the_racks() {
        let brokers = brokers(&[&[1, 2, 3], &[4, 5, 6], &[7, 8, 9]]);
        let rack_of = |id: BrokerId| (id.value() - 1) / 3;
        for seed in 0..50 {
            for factor in 1..=9 {
                for replicas in placed(&brokers, 40, factor, seed) {
                    let different: BTreeSet<_> = replicas.iter().collect();
                    assert_eq!(different.len(), factor as usize, "{replicas:?}");
                    let mut in_rack = [0; 3];
                    replicas.iter().for_each(|id| in_rack[rack_of(*id) as usize] += 1);
                    let spread = in_rack.iter().max().unwrap() - in_rack.iter().min().unwrap();
                    assert!(spread <= 1, "{replicas:?}");
                }
            }
        }
    }

    #[test]
    fn every_broker_of_a_rack_and_every_rack_leads_as_many() {
        let leads = |racks: &[&[i32]], part_of: fn(BrokerId) -> i32, seed| {
            let brokers = brokers(racks);
            let mut leads: BTreeMap<i32, usize> = BTreeMap::new();
            placed(&brokers, 36, 2, seed).iter().for_each(|r| *leads.entry(part_of(r[0])).or_default() += 1);
            leads.into_values().collect::<Vec<usize>>()
        };
        for seed in 0..50 {
            assert_eq!(leads(&[&[1, 2, 3, 4]], BrokerId::value, seed), [9; 4]);
            // With several racks, only the racks lead equally often, not the brokers. Kafka's placement is the same.
            assert_eq!(leads(&[&[1, 2, 3], &[4, 5, 6], &[7, 8, 9]], |id| (id.value() - 1) / 3, seed), [12; 3]);
        }
    }

    #[test]
    fn three_racks_of_three_are_striped_as_in_kafka_s_description() {
        let brokers = brokers(&[&[1, 2, 3], &[4, 5, 6], &[7, 8, 9]]);
        for seed in 0..20 {
            let three = placed(&brokers, 3, 3, seed);
            let [first, second, third] = &three[..] else { panic!("three were asked for") };
            let next = |id: BrokerId| BrokerId(if id.value() % 3 == 0 { id.value() - 2 } else { id.value() + 1 });
            // With racks A, B and C, the expected assignments are A0 B0 C0, then B1 C1 A1, then C2 A2 B2.
            assert_eq!(second[..], [next(first[1]), next(first[2]), next(first[0])], "{three:?}");
            assert_eq!(third[..], [next(second[1]), next(second[2]), next(second[0])], "{three:?}");
        }
    }

    #[test]
    fn fenced_brokers_hold_replicas_only_where_nobody_else_can_and_never_lead() {
        let brokers = brokers(&[&[1, -2], &[-3, 4]]);
        for seed in 0..50 {
            for replicas in placed(&brokers, 20, 2, seed) {
                assert_eq!(replicas.iter().collect::<BTreeSet<_>>(), BTreeSet::from([&BrokerId(1), &BrokerId(4)]));
            }
            for replicas in placed(&brokers, 20, 4, seed) {
                assert!([BrokerId(1), BrokerId(4)].contains(&replicas[0]), "{replicas:?}");
            }
        }
    }

    #[test]
    fn round_robin_puts_each_replica_one_broker_further_also_when_a_topic_grows() {
        let brokers = brokers(&[&[4, 7, 9]]);
        let brokers: Vec<&Broker> = brokers.iter().map(|broker| &**broker).collect();
        let placed = |partitions, factor| -> Vec<Vec<i32>> {
            let placed = place_round_robin(&brokers, partitions, factor).unwrap();
            placed.iter().map(|replicas| replicas.iter().map(|id| id.value()).collect()).collect()
        };
        assert_eq!(placed(0..4, 2), [[4, 7], [7, 9], [9, 4], [4, 7]]);
        assert_eq!(placed(4..6, 3), [[7, 9, 4], [9, 4, 7]]);
    }

    #[test]
    fn round_robin_skips_a_fenced_broker_while_there_are_enough_others() {
        let brokers = brokers(&[&[1, -2, 3]]);
        let brokers: Vec<&Broker> = brokers.iter().map(|broker| &**broker).collect();
        let placed = |factor| place_round_robin(&brokers, 0..2, factor).unwrap();
        assert_eq!(placed(2)[0][..], [BrokerId(1), BrokerId(3)]);
        assert_eq!(placed(2)[1][..], [BrokerId(3), BrokerId(1)]);
        assert_eq!(placed(3)[1][..], [BrokerId(2), BrokerId(3), BrokerId(1)]);
        assert!(place_round_robin(&brokers, 0..1, 4).is_err());
    }

    #[test]
    fn what_cannot_be_placed_is_refused() {
        let refused = |brokers: &Brokers, factor| place_all(brokers, 1, factor, 1).is_err();
        assert!(refused(&brokers(&[&[1, 2]]), 3));
        assert!(refused(&brokers(&[&[1, 2]]), 0));
        assert!(refused(&brokers(&[&[-1, -2]]), 1));
        assert!(refused(&Brokers::default(), 1));
    }
}
