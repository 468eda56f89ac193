//! Runs the commands that need several brokers against a simulated cluster. OTTLA_TEST_BOOTSTRAP has no effect here.
mod activity;
mod brokers;
mod bucket_elections;
mod cluster;
mod groups;
mod hanging_transactions;
mod health;
mod misconfigured_brokers;
mod ordinary_work;
mod partitions;
mod plans;
mod repair;
mod replication_factor;
mod search;
mod takeover;
mod transactions_in_doubt;
pub mod unknown_tag_net;
mod verify;
