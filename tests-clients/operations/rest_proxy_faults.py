"""The REST proxy produces and consumes on three brokers while a partition moves, nodes restart and a disk is stuck."""

from faulty_disk import FaultyDisk
from nodes import Cluster, expect, run, wait_until
from rest_proxy import records_flow
from shapes import needs


@needs("separate")
def records_flow_during_a_move_restarts_and_a_failed_disk(cluster: Cluster) -> None:
    disk = FaultyDisk(cluster[1])
    with records_flow(cluster, {}, [[2, 3], [3, 2]]) as expect_progress:
        moved = cluster.ottla("partition", "move", "letters", "--to", "1,2,3", "--no-wait", "--yes", "--force", seconds=60)
        expect(moved.returncode == 0, moved.stderr)
        expect_progress("during the move")
        wait_until(lambda: [isr for _, isr in cluster.partitions("letters")] == [[1, 2, 3]] * 2, "the move has ended")

        for node_id in (cluster.active_controller(), 2, 3):
            cluster[node_id].stop()
            expect_progress(f"without node {node_id}")
            cluster[node_id].start()
            cluster.wait_until_healthy()

        disk.is_stuck = True
        expect_progress("while the disk of the proxy's broker is stuck")
        wait_until(lambda: "is stuck" in cluster[1].log(), "broker 1 has found its disk stuck")
        disk.repair()
        cluster.wait_until_healthy()
        expect_progress("after the repair")


if __name__ == "__main__":
    run(records_flow_during_a_move_restarts_and_a_failed_disk)
