//! Runs `ottla link` between two simulated clusters. The link's name is `dr` on both.
mod bad_input;
mod compacted_sources;
mod compacted_transactions;
mod lost_tails;
mod migration;
mod other_features;
mod schemas;
mod shared_producer_ids;
mod sites;
mod spanning_batches;
mod stale_replicas;
mod standby;
mod unverified_mirrors;
