//! Lets the health check of the crate `client` read the tagged fields that this crate and `metadata` define.
use client::admin::health::{FailingDisk, TaggedFieldDecoders};
use protocol::TaggedField;

pub const DECODERS: TaggedFieldDecoders =
    TaggedFieldDecoders { failing_disks, set_aside: crate::log_dirs_tagged_field::read };

fn failing_disks(fields: &[TaggedField]) -> Vec<FailingDisk> {
    let disks = metadata::disk_health::FailingDisk::from_fields(fields).into_iter().map(|disk| {
        let problem = disk.problem().to_owned();
        FailingDisk { broker: disk.broker.0, directory: disk.path, problem, demoted: disk.is_demoted }
    });
    disks.collect()
}
