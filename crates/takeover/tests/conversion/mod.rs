//! The conversion of a whole node, on a simulated disk.
mod crash_enumeration;
mod election_history;
mod kafka_files;
mod permissions;
mod refusals;
mod round_trip;
mod test_node;
