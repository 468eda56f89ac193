//! Tests of the rules of healing, draining and balancing, on a test controller whose brokers are played by the test.

mod balance;
mod drain;
mod exclusions;
mod healing;
mod lost_racks;
mod stuck_disks;
mod supervision;
mod test_cluster;
