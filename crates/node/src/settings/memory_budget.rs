//! Divides the memory of this process (the host's, or its cgroup limit) among everything that buffers data for clients.
//! What is left is for partitions. All of it, with the process itself, stays an eighth below the limit.
use broker_services::{CoordinatorLimits, activity};
use network::handler_memory::HandlerLimits;
use node_config::Config;

use super::partition_limits::PartitionLimits;
use super::producer_budget::ProducerBudget;

/// The memory budgets. They also cap the size of one request or response, possibly below the configured limit.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct MemoryBudget {
    /// The budget for record batches that are not yet written to their segments, across all log directories.
    pub tails_bytes: usize,
    /// The size of each log directory's buffer for one group commit to its journal (write-ahead log).
    pub commit_batch_bytes: usize,
    /// The budget for requests that are not yet processed. A single request may exceed it.
    pub requests_bytes: usize,
    request_bytes_max: usize,
    /// The budget for records in responses, except those that are sent directly from files.
    pub responses_bytes: usize,
    response_bytes_max: usize,
    /// The budget for uploads to the object store and downloads from it. It is 0 without a store.
    pub tier_bytes: usize,
    /// The maximum size of the log cleaner's deduplication buffer.
    pub keys_bytes_max: usize,
    /// The most partitions in all fetch sessions together.
    pub session_partitions_max: usize,
    /// The most that history takes. By default that is a quarter of the eighth which the other budgets leave free.
    pub history_bytes: usize,
    /// The size of each connection's socket buffers; `None` leaves it to the kernel.
    socket_bytes: Option<usize>,
    /// The most that producers, groups and transactional ids take. [`ProducerBudget`] fits it beside the partitions.
    client_state_bytes: usize,
    machine_bytes: u64,
}

/// The cap on the default budget for requests and unwritten batches. More data would only wait for the same disk.
const BUDGET_BYTES_MAX: u64 = 1 << 30;
const BUDGET_BYTES_MIN: u64 = 8 << 20;
const TIER_BYTES_MAX: u64 = 512 << 20;
const LINK_BYTES_MAX: usize = 256 << 20;
const COMMIT_BATCH_BYTES: usize = 4 << 20;
/// A partition in a fetch session takes about 220 bytes, so all sessions take at most 3 % of the memory.
const BYTES_PER_SESSION_PARTITION: u64 = 8 << 10;
/// On hosts with less memory than this, socket buffers are limited: the kernel gives a connection up to 10 MiB.
const SMALL_BYTES: u64 = 1 << 30;
/// The size of the send and the receive buffer of a socket on a small host. Kafka's default is 100 KiB.
const SOCKET_BYTES: usize = 128 << 10;
const CLIENT_STATE_BYTES_MIN: u64 = 256 << 10;
/// Coordinators load up to five eighths of the memory, less this much for the process and the loads themselves.
const LOAD_HEADROOM_BYTES: u64 = 40 << 20;
/// Recovery takes about 300 bytes for each journal record that it replays, and may have to begin a checkpoint earlier.
const BYTES_PER_JOURNAL_RECORD: u64 = 1536;
/// What a node without partitions and clients needs.
const PROCESS_BYTES: u64 = 16 << 20;

impl MemoryBudget {
    /// Budgets `ottla.memory.bytes`, or by default a quarter of the host's memory, for client data: half of that for
    /// unwritten batches, a quarter for requests, and a quarter for responses.
    pub fn of(config: &Config, machine_bytes: u64) -> MemoryBudget {
        let of_clients = config.memory_bytes.unwrap_or(machine_bytes / 4).max(BUDGET_BYTES_MIN);
        let budget = of_clients.min(config.memory_bytes.map_or(BUDGET_BYTES_MAX, |_| of_clients));
        let has_tier = config.tier.is_some() && config.cluster.is_broker;
        MemoryBudget {
            tails_bytes: (budget / 2) as usize,
            commit_batch_bytes: COMMIT_BATCH_BYTES.min((budget / 16) as usize),
            requests_bytes: config.network.requests_bytes_max.unwrap_or(budget / 4) as usize,
            request_bytes_max: (machine_bytes / 8).max(BUDGET_BYTES_MIN) as usize,
            responses_bytes: (of_clients / 4) as usize,
            response_bytes_max: (of_clients / 16) as usize,
            tier_bytes: if has_tier { (of_clients / 4).min(TIER_BYTES_MAX) as usize } else { 0 },
            keys_bytes_max: (of_clients / 2) as usize,
            session_partitions_max: (machine_bytes / BYTES_PER_SESSION_PARTITION) as usize,
            history_bytes: ((of_clients / 8) as usize).clamp(activity::BYTES_MIN, activity::BYTES_MAX),
            socket_bytes: (machine_bytes < SMALL_BYTES).then_some(SOCKET_BYTES),
            client_state_bytes: config.client_state_bytes.unwrap_or(machine_bytes / 4).max(CLIENT_STATE_BYTES_MIN)
                as usize,
            machine_bytes,
        }
    }

    /// The part of the budget for responses that the HTTP API may take. One body of the largest size always fits.
    pub fn http_bytes(&self) -> usize {
        (self.responses_bytes / 4).max(2 << 20)
    }

    /// How many connections the registry may have, and the proxy too. With TLS, one can take some 64 KiB.
    pub fn rest_connections_max(&self) -> usize {
        (self.machine_bytes / (256 << 10)) as usize
    }

    /// The memory for what handlers build. It is needed only in bursts, and comes from the eighth that the budgets
    /// leave and from the part of each partition's memory that is meant for responses.
    pub fn handler_limits(&self) -> HandlerLimits {
        HandlerLimits {
            shared_bytes: (self.responses_bytes / 2).max(4 << 20),
            request_bytes_max: 2 * self.request_bytes_max,
            waiting_frame_bytes_max: self.requests_bytes / 4,
        }
    }

    /// The memory for what the handlers of the HTTP API build.
    pub fn console_work_bytes(&self) -> usize {
        (2 * self.responses_bytes).max(8 << 20)
    }

    /// The most that the parsed schemas of the console and the REST proxy take beside their largest. It is not set aside,
    /// since most schemas are small.
    pub fn pooled_schema_bytes(&self) -> usize {
        (self.machine_bytes / 16).clamp(BUDGET_BYTES_MIN, BUDGET_BYTES_MAX) as usize
    }

    /// The most that the schema registry's state may take. It is not set aside, since most registries need far less.
    pub fn registry_bytes(&self) -> usize {
        (self.machine_bytes / 8).max(BUDGET_BYTES_MIN) as usize
    }

    /// The most that producer states and aborted transactions may take, across all log directories.
    pub fn producers_bytes(&self) -> usize {
        self.client_state_bytes / 2
    }

    /// The memory for aborted transactions from which followers copy no more. Leaders refuse them long before.
    pub fn aborted_bytes_max(&self) -> usize {
        ((self.machine_bytes / 6) as usize).max(self.producers_bytes() / 4 * 5)
    }

    pub fn group_limits(&self) -> CoordinatorLimits {
        self.coordinator_limits(3)
    }

    pub fn transactional_id_limits(&self) -> CoordinatorLimits {
        self.coordinator_limits(1)
    }

    /// A small configured budget keeps no stored state from being loaded, as long as the host has the memory.
    fn coordinator_limits(&self, eighths: usize) -> CoordinatorLimits {
        let available_bytes = (self.machine_bytes / 8 * 5).saturating_sub(LOAD_HEADROOM_BYTES) as usize;
        // Running groups may take twice their budget. The coordinators have four eighths of the whole.
        let loaded_bytes = available_bytes.max(self.client_state_bytes / 4 * 5);
        CoordinatorLimits {
            bytes_max: self.client_state_bytes / 8 * eighths,
            loaded_bytes_max: loaded_bytes / 4 * eighths,
        }
    }

    /// How many records the journals of all log directories may gain before their checkpoints begin.
    pub fn journal_records_max(&self) -> u64 {
        self.machine_bytes.max(BUDGET_BYTES_MIN) / BYTES_PER_JOURNAL_RECORD
    }

    /// The most that the writers of tables may take. It is not set aside, since they need it only while they write.
    pub fn table_bytes(&self) -> usize {
        2 * self.tier_bytes
    }

    /// The most that the responses of the sources of links take. It is not set aside, since most clusters have no link.
    pub fn link_bytes(&self) -> usize {
        (self.responses_bytes / 2).min(LINK_BYTES_MAX)
    }

    pub fn partition_limits(&self, config: &Config) -> PartitionLimits {
        PartitionLimits::of(config, self.partitions_bytes(config))
    }

    /// Returns `None` if `ottla.client.state.bytes` is set, since a configured budget does not shrink.
    pub fn producer_budget(&self, config: &Config) -> Option<ProducerBudget> {
        config.client_state_bytes.is_none().then(|| ProducerBudget {
            bytes_max: self.producers_bytes(),
            shared_bytes: (self.partitions_bytes(config) + self.machine_bytes / 8) as usize,
            directories: config.log_dirs.len().max(1),
        })
    }

    /// Partitions get the memory that the budgets leave, and at least an eighth if those are configured too high.
    fn partitions_bytes(&self, config: &Config) -> u64 {
        let left = (self.machine_bytes / 8 * 7).saturating_sub(PROCESS_BYTES.saturating_add(self.held_bytes(config)));
        left.max(self.machine_bytes / 8)
    }

    /// The most client data that may be held at once, including one maximum-size request beyond the request budget.
    fn held_bytes(&self, config: &Config) -> u64 {
        let shares =
            [self.tails_bytes, self.requests_bytes, self.responses_bytes, self.tier_bytes, self.commit_batch_bytes];
        let request_bytes = config.network.request_bytes_max.min(self.request_bytes_max);
        let once = [request_bytes, config.log.cleaner.key_bytes_max.min(self.keys_bytes_max)];
        shares.iter().chain(&once).fold(0, |sum, bytes| sum.saturating_add(*bytes as u64))
    }

    /// Returns the configuration with all size limits reduced to fit this host's memory.
    pub fn fit(&self, config: &Config) -> Config {
        let mut fitting = config.clone();
        let least = |size: &mut usize, bytes_max: usize| *size = bytes_max.min(*size);
        least(&mut fitting.network.request_bytes_max, self.request_bytes_max);
        least(&mut fitting.fetch.response_bytes_max, self.response_bytes_max);
        least(&mut fitting.log.cleaner.key_bytes_max, self.keys_bytes_max);
        let followed = &mut fitting.replication.fetch_response_bytes_max;
        *followed = (*followed).min(i32::try_from(self.response_bytes_max).unwrap_or(i32::MAX));
        let network = &mut fitting.network;
        network.receive_buffer_bytes = network.receive_buffer_bytes.or(self.socket_bytes);
        network.send_buffer_bytes = network.send_buffer_bytes.or(self.socket_bytes);
        fitting
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use node_config::{Profile, Sources};

    const MIB: u64 = 1 << 20;

    fn config(overrides: &[&str]) -> Config {
        let overrides: Vec<String> = overrides.iter().map(|text| text.to_string()).collect();
        let sources = Sources {
            profile: Profile::Server,
            file: None,
            variables: &[],
            overrides: &overrides,
            strict: true,
            ephemeral: false,
        };
        Config::load(&sources).unwrap_or_else(|errors| panic!("{errors}"))
    }

    #[test]
    fn the_budgets_leave_memory_for_the_process_itself() {
        for machine_mib in [128, 192, 256, 512, 1024, 4096, 24_000] {
            let held = MemoryBudget::of(&config(&[]), machine_mib * MIB).held_bytes(&config(&[]));
            assert!(held <= machine_mib * MIB * 5 / 8, "{} of {machine_mib} MiB", held / MIB);
        }
    }

    #[test]
    fn the_state_of_clients_fits_beside_the_other_budgets() {
        let config = config(&[]);
        for machine_bytes in [128, 256, 1024, 24_000].map(|mib| mib * MIB) {
            let memory = MemoryBudget::of(&config, machine_bytes);
            let producers = memory.producer_budget(&config).unwrap();
            let partitions_bytes = memory.partitions_bytes(&config) as usize;
            // Coordinators refuse newcomers from three quarters of their parts.
            let coordinators_bytes =
                (memory.group_limits().bytes_max + memory.transactional_id_limits().bytes_max) / 4 * 3;
            for alone_bytes in [partitions_bytes, coordinators_bytes] {
                assert_eq!(producers.left_beside(alone_bytes), memory.producers_bytes());
            }

            let both_bytes = partitions_bytes + coordinators_bytes;
            let state_bytes = (both_bytes + producers.left_beside(both_bytes)) as u64;
            assert!(PROCESS_BYTES + memory.held_bytes(&config) + state_bytes <= machine_bytes);
        }
    }

    #[test]
    fn the_limits_on_partitions_are_those_of_the_docs() {
        let config = config(&[]);
        let rows =
            [(128, 1_920, 3_840), (1024, 25_088, 50_176), (8192, 360_960, 721_920), (32_768, 1_638_912, 3_277_824)];
        for (machine_mib, replicas, partitions) in rows {
            let limits = MemoryBudget::of(&config, machine_mib * MIB).partition_limits(&config);
            let expected =
                [format!("ottla.replicas.max={replicas}"), format!("ottla.cluster.partitions.max={partitions}")];
            assert_eq!(limits.of_broker(), expected);
        }
    }

    #[test]
    fn a_large_machine_takes_what_is_configured() {
        let config = config(&[]);
        let memory = MemoryBudget::of(&config, 16 << 30);
        let fitting = memory.fit(&config);
        assert_eq!(fitting.network, config.network);
        assert_eq!(fitting.replication, config.replication);
        assert_eq!(fitting.fetch.response_bytes_max, config.fetch.response_bytes_max);
        assert_eq!(fitting.log.cleaner.key_bytes_max, config.log.cleaner.key_bytes_max);
        assert_eq!((memory.tails_bytes, memory.requests_bytes), (512 << 20, 256 << 20));
        assert_eq!(memory.history_bytes, 28 << 20);
    }

    #[test]
    fn configured_sizes_take_precedence() {
        let config = config(&["ottla.memory.bytes=64MiB", "socket.send.buffer.bytes=4096"]);
        let memory = MemoryBudget::of(&config, 16 << 30);
        assert_eq!((memory.tails_bytes, memory.requests_bytes, memory.responses_bytes), (32 << 20, 16 << 20, 16 << 20));
        assert_eq!(memory.history_bytes, 8 << 20);
        assert_eq!(MemoryBudget::of(&config, 256 << 20).fit(&config).network.send_buffer_bytes, Some(4096));
    }
}
