//! Fetches the sizes of replicas and the free space of log directories from the brokers, with DescribeLogDirs.
use std::collections::BTreeMap;
use std::time::Duration;

use protocol::describe_log_dirs_request::DescribeLogDirsRequest;
use protocol::describe_log_dirs_response::DescribeLogDirsResponse;
use record::TopicPartition;

use crate::{Connection, Session};

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

/// What one broker stores.
#[derive(Default)]
pub struct BrokerUsage {
    pub replica_bytes: BTreeMap<TopicPartition, u64>,
    /// The use of its fullest directory. Brokers before Kafka 3.3 report neither this nor their free space.
    pub disk_percent: Option<u8>,
    pub free_bytes: Option<u64>,
    pub total_bytes: u64,
}

/// The usage of each broker that has responded.
pub struct LogDirUsage(pub BTreeMap<i32, BrokerUsage>);

impl LogDirUsage {
    pub async fn fetch(session: &Session, brokers: impl IntoIterator<Item = i32>) -> LogDirUsage {
        let timeout = session.timeout.min(RESPONSE_TIMEOUT);
        let describe = move |connection: Connection| async move {
            let request = DescribeLogDirsRequest { topics: None, ..Default::default() };
            let response = connection.call_within(&request, 1..=4, timeout).await.ok()?;
            // Before version 3, a client that is not authorized gets no directories instead of an error.
            (!response.results.is_empty()).then(|| BrokerUsage::of(response))
        };
        LogDirUsage(session.call_each(brokers.into_iter().map(|id| (id, describe)), timeout).await)
    }

    /// Returns the size of the largest replica of a partition on these brokers, if any has reported one.
    pub fn size(&self, partition: &TopicPartition, brokers: &[i32]) -> Option<u64> {
        brokers.iter().filter_map(|id| self.0.get(id)?.replica_bytes.get(partition).copied()).max()
    }
}

impl BrokerUsage {
    fn of(response: DescribeLogDirsResponse) -> BrokerUsage {
        let mut usage = BrokerUsage::default();
        for directory in response.results.into_iter().filter(|directory| directory.error_code == 0) {
            if let (Ok(total @ 1..), Ok(free)) =
                (u64::try_from(directory.total_bytes), u64::try_from(directory.usable_bytes))
            {
                let percent = u128::from(total.saturating_sub(free)) * 100 / u128::from(total);
                usage.disk_percent = usage.disk_percent.max(Some(percent as u8));
                usage.free_bytes = Some(usage.free_bytes.unwrap_or(0).saturating_add(free));
                usage.total_bytes = usage.total_bytes.saturating_add(total);
            }
            for topic in directory.topics {
                for replica in topic.partitions.iter().filter(|replica| !replica.is_future_key) {
                    let partition = TopicPartition::new(topic.name.as_str(), replica.partition_index);
                    usage.replica_bytes.insert(partition, replica.partition_size.max(0) as u64);
                }
            }
        }
        usage
    }
}
