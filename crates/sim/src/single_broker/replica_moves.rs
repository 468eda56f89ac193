//! Moves replicas between two log directories (AlterReplicaLogDirs) under load and faults. No record may be lost, and
//! each move must finish.
use std::time::Duration;

use protocol::ErrorCode;
use protocol::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic, AlterReplicaLogDirsRequest,
};
use sim_cluster::DATA;

use super::faults::Fault;
use super::{SingleBrokerRun, connect};
use crate::clients::log_dirs::{self, LogDirContent};
use crate::invariant_checks::record_invariants::Deletion;
use crate::single_broker::broker::MORE;

const ALTER_REPLICA_LOG_DIRS_VERSION: i16 = 2;
/// The maximum number of moves that are requested before one fault.
const MOVES_MAX: usize = 4;
/// Without faults all moves finish within this time, even while clients write.
const MOVES_END_MAX: Duration = Duration::from_secs(60);

impl SingleBrokerRun {
    fn has_two_directories(&self) -> bool {
        self.setup.log_dirs.len() > 1
    }

    /// Requests some replica moves, and lets them run briefly before a fault is injected.
    pub(super) async fn move_before(&mut self, fault: Fault) {
        if !self.has_two_directories() {
            return;
        }
        // Moves are sometimes skipped: requesting one waits for startup to finish, and some faults should hit during
        // startup.
        if self.chance.happens(if fault.may_hit_startup() { 0.5 } else { 0.2 }) {
            return;
        }
        if self.chance.happens(0.3) {
            self.moves_end().await;
        }
        for place in self.some_places() {
            let directory = *self.chance.pick(&[DATA, MORE]);
            self.ask_to_move(&place, directory).await;
        }
        let span = Duration::from_micros(match self.chance.happens(0.5) {
            true => self.chance.in_range(0..3_000),
            false => self.chance.in_range(0..300_000),
        });
        self.world.sleep(span).await;
        if self.held().await.iter().any(|(_, held)| !held.copies.is_empty()) {
            self.shared.met("move: under way when something happened");
        }
    }

    /// Moves replicas without load or faults, and checks that each ends up in the requested directory.
    pub(super) async fn move_without_load(&mut self) {
        if !self.has_two_directories() {
            return;
        }
        self.moves_end().await;
        for place in self.some_places() {
            let is_here =
                self.held().await.iter().any(|(directory, held)| directory == DATA && held.served.contains(&place));
            let to = if is_here { MORE } else { DATA };
            assert_eq!(self.ask_to_move(&place, to).await, ErrorCode::None, "{}-{} is not moved", place.0, place.1);
            self.moves_end().await;
            let held = self.held().await;
            let there: Vec<&str> =
                held.iter().filter(|(_, held)| held.served.contains(&place)).map(|(name, _)| name.as_str()).collect();
            assert_eq!(there, [to], "{}-{} is not in the requested directory", place.0, place.1);
            self.shared.met("move: came to its end");
        }
    }

    async fn moves_end(&mut self) {
        let began = self.world.now();
        // Give a broker that has just started time to resume interrupted moves.
        self.sleep_ms(100..200).await;
        while self.held().await.iter().any(|(_, held)| !held.copies.is_empty()) {
            assert!(self.world.now() - began < MOVES_END_MAX, "a move never ends");
            self.sleep_ms(1..20).await;
        }
        self.may_be_moving.clear();
    }

    /// Picks a few random partitions of existing topics.
    fn some_places(&mut self) -> Vec<(String, usize)> {
        let topics: Vec<(String, usize)> = {
            let checker = self.shared.checker();
            let there = checker.topics.values().filter(|topic| topic.deletion == Deletion::No);
            there.map(|topic| (topic.name.to_string(), topic.partitions.len())).collect()
        };
        let count = 1 + self.chance.index(MOVES_MAX);
        let mut place = || {
            let (name, partitions) = self.chance.pick(&topics).clone();
            (name, self.chance.index(partitions))
        };
        (0..count).map(|_| place()).collect()
    }

    /// Sends AlterReplicaLogDirs until there is a response, and returns its error code.
    async fn ask_to_move(&mut self, place: &(String, usize), directory: &str) -> ErrorCode {
        self.may_be_moving.insert(place.clone());
        let (name, partition) = place;
        let topic =
            AlterReplicaLogDirTopic { name: name.clone(), partitions: vec![*partition as i32], ..Default::default() };
        let directory = AlterReplicaLogDir { path: directory.to_owned(), topics: vec![topic], ..Default::default() };
        let request = AlterReplicaLogDirsRequest { dirs: vec![directory], ..Default::default() };
        loop {
            let mut wire = connect(&self.world.env(), self.address()).await.expect("a broker that serves");
            // Retry if the connection breaks.
            if let Ok(response) = wire.call(&request, ALTER_REPLICA_LOG_DIRS_VERSION).await {
                let code = response.results[0].partitions[0].error_code;
                let error = ErrorCode::from_code(code).expect("a known error code");
                assert!(error == ErrorCode::None || error.is_retriable(), "{name}-{partition} is not moved: {error}");
                return error;
            }
        }
    }

    /// The partitions in each log directory that is online.
    async fn held(&self) -> Vec<(String, LogDirContent)> {
        loop {
            let mut wire = connect(&self.world.env(), self.address()).await.expect("a broker that serves");
            if let Ok(described) = log_dirs::describe(&mut wire).await {
                return described.into_iter().filter_map(|(directory, held)| Some((directory, held.ok()?))).collect();
            }
        }
    }
}
