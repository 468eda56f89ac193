//! `ottla topic search` against a simulated cluster, while a quota slows it down and a leader is killed.
use std::collections::BTreeSet;
use std::time::Duration;

use client::{Address, Connection};
use protocol::alter_client_quotas_request::{AlterClientQuotasRequest, EntityData, EntryData, OpData};

use super::cluster::{Cluster, User, with_brokers};

const RECORDS: usize = 192;

#[test]
fn a_throttled_search_survives_a_failover_and_can_be_interrupted() {
    with_brokers(3, &[], async |cluster| {
        cluster.fill("logs", "-p 3 -r 3", RECORDS as u32 * 16).await;
        limit_consumers(&cluster, 20_000.0).await;

        let (user, began) = (User { has_terminal: true, ..User::default() }, cluster.world.now());
        let kill = async {
            cluster.until_said(&user, "slowed by a quota").await;
            cluster.kill(2).await;
        };
        let (searched, ()) = tokio::join!(cluster.run_as(&user, "topic search logs -f %p/%o\\n"), kill);
        let searched = searched.expect(0, &format!("{RECORDS} records found in 100% of {RECORDS} offsets"));
        assert_eq!(searched.out.lines().collect::<BTreeSet<_>>().len(), RECORDS);
        assert!(cluster.world.now().since(began) > Duration::from_secs(20), "the quota counts what a search reads");

        let user = User { has_terminal: true, ..User::default() };
        let interrupt = async {
            cluster.until_said(&user, "slowed by a quota").await;
            user.press_ctrl_c();
        };
        let (interrupted, ()) = tokio::join!(cluster.run_as(&user, "topic search logs no-such-text"), interrupt);
        interrupted.expect(130, "0 records found in");
    });
}

async fn limit_consumers(cluster: &Cluster, bytes_per_second: f64) {
    let part = EntityData { entity_type: "client-id".to_owned(), entity_name: None, ..Default::default() };
    let limit = OpData { key: "consumer_byte_rate".to_owned(), value: bytes_per_second, ..Default::default() };
    let entries = vec![EntryData { entity: vec![part], ops: vec![limit], ..Default::default() }];
    let address = Address::new(cluster.hosts[&1].ip().to_string(), 9092);
    let connection = Connection::open(&cluster.env, &address, &Default::default()).await.unwrap();
    let response = connection.call(&AlterClientQuotasRequest { entries, ..Default::default() }).await.unwrap();
    assert_eq!(response.entries[0].error_code, 0);
    cluster.sleep(1).await;
}
