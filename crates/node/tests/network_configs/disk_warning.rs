//! Tests the limit below which a disk is reported as nearly full.
use super::cluster::with_nodes;
use super::seconds;

#[test]
fn a_disk_is_nearly_full_below_the_configured_limit() {
    // Five of 100 GiB are free.
    let cases: [(&[&str], bool); 4] = [
        (&[], true),
        (&["ottla.disk.warning.free.bytes=6000000000"], true),
        (&["ottla.disk.warning.free.bytes=4000000000"], false),
        (&["ottla.disk.warning.free.bytes=0"], false),
    ];
    for (keys, is_nearly_full) in cases {
        with_nodes(1, keys, move |cluster| async move {
            cluster.fill_disk(1, 95);
            cluster.create(&[1]).await;
            cluster.world.sleep(seconds(60.0)).await;
            let directory = cluster.running[&1].directories().online().next().cloned().unwrap();
            assert_eq!(directory.low_space().is_some(), is_nearly_full, "{keys:?}");
        });
    }
}
