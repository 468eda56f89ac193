//! Tests the limit below which a disk is reported as nearly full.
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::cluster::with_nodes;
use super::seconds;

#[test]
fn a_disk_is_nearly_full_below_the_configured_limit() {
    // Less than one of 100 GiB is free.
    let cases: [(&[&str], bool); 4] = [
        (&[], true),
        (&["ottla.disk.warning.free.bytes=1200000000"], true),
        (&["ottla.disk.warning.free.bytes=400000000"], false),
        (&["ottla.disk.warning.free.bytes=0"], false),
    ];
    for (keys, is_nearly_full) in cases {
        with_nodes(1, &[keys, &["ottla.http.listener={ip}:9644"]].concat(), move |cluster| async move {
            cluster.machines[&1].disk().mount("/", 100 << 30, 99 << 30);
            cluster.create(&[1]).await;
            cluster.world.sleep(seconds(60.0)).await;
            let mut http = cluster.client.env().net.connect(cluster.running[&1].http().unwrap()).await.unwrap();
            let request = b"GET /health/ready HTTP/1.1\r\nHost: ottla\r\nConnection: close\r\n\r\n";
            http.sender.write_all(request).await.unwrap();
            let mut health = String::new();
            http.receiver.read_to_string(&mut health).await.unwrap();
            assert!(health.starts_with("HTTP/1.1 200"), "{health}");
            assert_eq!(health.contains("nearly full"), is_nearly_full, "{keys:?}: {health}");
        });
    }
}
