//! The faults that only some shapes of a cluster have: those of one of several log directories, moves between such
//! directories, and changes of configs while nodes are down.
use std::time::Duration;

use protocol::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use record::BrokerId;
use sim_cluster::fault_errors;

use super::ClusterRun;
use super::random_faults::{ClusterFault, FaultEnd};
use crate::clients::connection::BrokerConnection;
use crate::clients::log_dirs;
use crate::cluster::MIN_IN_SYNC;

/// The share of the faults that come from this file, in any shape but the plain one.
const SHARE: f64 = 0.25;
/// A request of the administrator is given up after this time, since other faults may last.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);
/// The resource type of a broker's configs, whose empty name means the default of all brokers.
const BROKER_RESOURCE: i8 = 4;
const INCREMENTAL_ALTER_CONFIGS_VERSION: i16 = 1;

impl ClusterRun {
    pub(super) fn shape_fault(&mut self) -> Option<ClusterFault> {
        use ClusterFault::{ConfigChange, DirectoryFailure, DirectoryMove, DirectoryStall};
        let shape = self.shape;
        if shape.is_plain() || self.is_large() || !self.chance.happens(SHARE) {
            return None;
        }
        let fault = *self.chance.pick(&[ConfigChange, DirectoryFailure, DirectoryMove, DirectoryMove, DirectoryStall]);
        (fault == ConfigChange || shape.log_dir_count > 1).then_some(fault)
    }

    /// Returns whether the fault was possible.
    pub(super) async fn strike_shape(&mut self, fault: ClusterFault, node: BrokerId) -> bool {
        let Some(place) = self.cluster.place_of(node).filter(|_| self.cluster.is_serving(node)) else { return false };
        let (env, address, log_dirs) = (self.env(), self.cluster.shared.addresses[place], self.shape.log_dirs());
        let timeout = self.cluster.world.sleep(REQUEST_TIMEOUT);
        match fault {
            // The first directory has the metadata log, without which a broker stops.
            ClusterFault::DirectoryFailure => {
                self.cluster.fail_directory(node, log_dirs[1 + self.chance.index(log_dirs.len() - 1)]);
                self.ends_later(FaultEnd::RepairDirectories(node));
            }
            ClusterFault::DirectoryStall => {
                fault_errors::STUCK_DISK.expect();
                self.cluster.machine(node).freeze_directory(log_dirs[self.chance.index(log_dirs.len())]);
                self.ends_later(FaultEnd::Thaw(node));
            }
            ClusterFault::DirectoryMove => {
                let (partition, to) = (*self.chance.pick(&self.cluster.places()), *self.chance.pick(log_dirs));
                let Some(topic) = self.cluster.nodes.topic_name(partition) else { return false };
                let is_accepted = tokio::select! { biased;
                    result = log_dirs::move_replica(&env, address, (&topic, partition.1 as i32), to) => result.is_ok(),
                    () = timeout => false,
                };
                // A copy takes milliseconds, so the next fault of the run would hardly ever meet one.
                if is_accepted && self.chance.happens(0.5) {
                    let pause_max_us = *self.chance.pick(&[3_000, 100_000]);
                    let pause = Duration::from_micros(self.chance.in_range(0..pause_max_us));
                    self.advance_time(pause).await;
                    if self.chance.happens(0.5) {
                        self.cluster.kill([node])
                    } else {
                        self.cluster.power_loss([node])
                    }
                    self.ends_later(FaultEnd::Boot(node));
                }
                return is_accepted;
            }
            // Each topic has this value already, so only the controller's handling of the ELR can change anything.
            ClusterFault::ConfigChange => {
                let value = Some(MIN_IN_SYNC.min(self.cluster.ids().len()).to_string());
                let configs =
                    vec![AlterableConfig { name: "min.insync.replicas".to_owned(), value, ..Default::default() }];
                let resources =
                    vec![AlterConfigsResource { resource_type: BROKER_RESOURCE, configs, ..Default::default() }];
                let request = IncrementalAlterConfigsRequest { resources, ..Default::default() };
                let sent = async {
                    BrokerConnection::connect(&env, address)
                        .await
                        .ok()?
                        .call(&request, INCREMENTAL_ALTER_CONFIGS_VERSION)
                        .await
                        .ok()
                };
                return tokio::select! { biased;
                    response = sent => response.is_some_and(|response| response.responses[0].error_code == 0),
                    () = timeout => false,
                };
            }
            other => unreachable!("{other:?} is a fault of every shape"),
        }
        true
    }

    /// Waits until no broker copies a replica between its log directories any more.
    pub(super) async fn until_directory_moves_end(&mut self) {
        let (began, env) = (self.now(), self.env());
        for address in self.cluster.shared.addresses.iter().filter(|_| self.shape.log_dir_count > 1) {
            while let Err(why) = log_dirs::at_rest(&env, *address).await {
                self.wait(began, &format!("the broker at {address} {why}")).await;
            }
        }
    }
}
