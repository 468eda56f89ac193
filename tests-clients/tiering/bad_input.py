"""Wrong settings and a faulty store: the cause is named, consumers wait, producers go on, and only uploaded records leave the disk."""

from collections.abc import Callable

import tiered  # isort: skip
from api import attempt, ottla
from confluent_kafka.admin import (
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)
from harness.canaries import PASSWORD
from nodes import TIMEOUT_SECONDS, Cluster, expect, expect_equal, run, wait_until
from store_proxy import Fault, StoreProxy
from stores import SECRET_KEY, Minio
from tiered import (
    TIERED,
    Reader,
    local_start,
    produce_remote,
    wait_for_problem,
    wait_until_remote,
)

COUNT = 100
SECRET_OPTION = "ottla.tier.option.secret_access_key"


def start(cluster: Cluster) -> tuple[Minio, StoreProxy, list[bytes]]:
    """Starts one node with the topic `letters`, whose records only the bucket has."""
    store = tiered.start_store(cluster, Minio)
    proxy = tiered.connect(cluster, store)
    tiered.alone(cluster).start().wait_until_ready()
    cluster.create_topic("letters", [[1]], TIERED)
    return store, proxy, produce_remote(cluster, "letters", COUNT)


def restart(cluster: Cluster, keys: dict[str, str]) -> None:
    cluster[1].stop()
    cluster[1].start(keys).wait_until_ready()


def check_outage(cluster: Cluster, remote: list[bytes], words: list[str], repair: Callable[[], object]) -> None:
    """The store can be neither read nor written until `repair` is called."""
    reader = Reader(cluster, "letters")
    written = remote + cluster.produce("letters", COUNT)
    wait_for_problem(cluster, *words)
    wait_until(lambda: any(it["text"].startswith("letters-0") for it in cluster.health()["node_problems"]), "health names the partition")
    written += cluster.produce("letters", COUNT)
    expect_equal(local_start(cluster[1], "letters"), len(remote), "the first offset on the disk")
    reader.expect([] if remote else written)
    tiered.expect_no_secrets(cluster)

    repair()
    reader.finish(written)
    wait_until_remote([cluster[1]], "letters", len(written))
    cluster.wait_until_healthy()
    expect_equal(cluster.consume("letters"), written, "the records in the bucket")


def the_credentials_are_wrong(cluster: Cluster) -> None:
    _, _, remote = start(cluster)
    cluster[1].environment["OTTLA_LOG"] = "trace"
    restart(cluster, {SECRET_OPTION: PASSWORD})
    check_outage(cluster, remote, ["403", "Check the credentials"], lambda: restart(cluster, {SECRET_OPTION: SECRET_KEY}))


def the_bucket_is_missing(cluster: Cluster) -> None:
    # A bucket that is deleted right after MinIO's start may come back.
    store = Minio(cluster.home)
    cluster.defer(store.stop)
    store.start(creates_bucket=False)
    tiered.connect(cluster, store)
    tiered.alone(cluster).start().wait_until_ready()
    cluster.create_topic("letters", [[1]], TIERED)
    check_outage(cluster, [], ["The bucket does not exist"], store.create_bucket)


def check_fault(cluster: Cluster, fault: Fault, *words: str) -> None:
    _, proxy, remote = start(cluster)
    proxy.fault = fault
    check_outage(cluster, remote, list(words), lambda: setattr(proxy, "fault", Fault.NONE))


def the_store_hangs(cluster: Cluster) -> None:
    check_fault(cluster, Fault.HANG, "the object store fail", "did not complete a request")


def the_store_throttles(cluster: Cluster) -> None:
    check_fault(cluster, Fault.THROTTLE, "throttling")


def bytes_are_damaged_on_their_way(cluster: Cluster) -> None:
    cluster.expect_errors("remote records cannot be read", "`owner` is damaged")
    _, proxy, remote = start(cluster)
    proxy.affects, proxy.fault = lambda _method, path: ".seg" in path, Fault.DAMAGE_RESPONSE
    reader = Reader(cluster, "letters")
    wait_for_problem(cluster, "Offset 0 of letters-0", "checksum")
    reader.expect([])

    proxy.fault = Fault.DAMAGE_REQUEST
    reader.finish(remote)
    written = remote + cluster.produce("letters", COUNT)
    wait_for_problem(cluster, "letters-0 has waited", "Mismatch")
    expect_equal(local_start(cluster[1], "letters"), COUNT, "the first offset on the disk")

    proxy.affects, proxy.fault = lambda method, _path: method == "GET", Fault.DAMAGE_RESPONSE
    wait_for_problem(cluster, "`owner` is damaged")
    proxy.fault = Fault.NONE
    wait_until_remote([cluster[1]], "letters", len(written))
    cluster.wait_until_healthy()
    expect_equal(cluster.consume("letters"), written, "the records in the bucket")


def an_object_is_deleted(cluster: Cluster) -> None:
    cluster.expect_errors("remote records cannot be read")
    store, _, first = start(cluster)
    before = store.keys()
    written = first + produce_remote(cluster, "letters", COUNT, COUNT)
    lost = {key: store.get(key) for key in set(store.keys()) - set(before) if key.endswith(".seg")}
    written += produce_remote(cluster, "letters", COUNT, 2 * COUNT)
    for key in lost:
        store.delete(key)

    reader = Reader(cluster, "letters")
    reader.expect(first)
    wait_for_problem(cluster, "letters-0", "lifecycle rule")
    written += produce_remote(cluster, "letters", COUNT, 3 * COUNT)
    reader.expect(first)
    expect_equal({error.name() for error in reader.errors}, {"INVALID_MSG"}, "the errors of the consumer")

    for key, body in lost.items():
        store.put(key, body)
    reader.finish(written)
    cluster.wait_until_healthy()


def the_url_has_the_prefix_of_another_cluster(cluster: Cluster) -> None:
    cluster.expect_errors("ottla.tier.url may be wrong", "are neither in the bucket nor on this disk. Check `ottla.tier.url` first")
    store, proxy, remote = start(cluster)
    other = cluster.another("other")
    tiered.connect(other, store, "other")
    tiered.alone(other).start().wait_until_ready()
    other.create_topic("letters", [[1]], TIERED)
    produce_remote(other, "letters", 10)
    other[1].stop()

    cluster[1].stop()
    tiered.forget_requests(proxy)
    cluster[1].start({"ottla.tier.url": store.url("other")}).wait_until_ready()

    def repair() -> None:
        tiered.expect_no_writes(proxy)
        restart(cluster, {"ottla.tier.url": store.url()})

    check_outage(cluster, remote, ["does not own the bucket", "ottla.tier.url may be wrong"], repair)


def a_copy_of_the_cluster_starts(cluster: Cluster) -> None:
    store, _, remote = start(cluster)
    copy = cluster.another("copy")
    proxy = tiered.connect(copy, store)
    tiered.alone(copy).data.mkdir()
    copy[1].restore_data(cluster[1].copy_data())
    # The original must show that it lives before the copy's wait ends, however busy the machine is.
    remote += produce_remote(cluster, "letters", COUNT, COUNT)
    owner = next(key for key in store.sizes() if key.endswith("/owner"))
    for _ in range(2):
        wait_until(lambda token=store.get(owner): store.get(owner) != token, "the original has written another token")  # noqa: B008

    copy[1].expect_errors("Another cluster with the same id", "the log does not fit the bucket")
    copy[1].start().wait_until_ready()
    wait_for_problem(copy, "does not own the bucket", "Another cluster with the same id")
    own = copy.produce("letters", 10)
    expect_equal(copy.consume("letters"), remote + own, "the records of the copy")
    ottla(copy, "config", "set", "topic", "letters", "retention.ms=500")
    tiered.wait_for_leases(copy, proxy)
    expect_equal(local_start(copy[1], "letters"), len(remote), "the first offset on the disk of the copy")
    ottla(copy, "topic", "delete", "letters", "--yes")
    remote += produce_remote(cluster, "letters", COUNT, len(remote))
    tiered.expect_no_writes(proxy)
    cluster.wait_until_healthy()
    expect_equal(cluster.consume("letters"), remote, "the records of the original")


def no_secret_is_in_a_log_a_response_or_a_backup(cluster: Cluster) -> None:
    cluster.environment["OTTLA_LOG"] = "trace"
    store, _, _ = start(cluster)
    admin, salt = cluster.admin(), b"the salt of the user alice"
    user = UserScramCredentialUpsertion("alice", ScramCredentialInfo(ScramMechanism.SCRAM_SHA_512, 4096), PASSWORD.encode(), salt)
    admin.alter_user_scram_credentials([user])["alice"].result(TIMEOUT_SECONDS)
    ottla(cluster, "config", "set", "broker", 1, f"listener.name.plaintext.ssl.key.password={PASSWORD}")
    cluster.create_topic("last", [[1]])

    empty = cluster[2]
    cluster.controllers_only = [2]
    empty.keys["controller.quorum.voters"] = f"2@{empty.controller_address}"

    def plan(key: str | None) -> str:
        empty.keys["ottla.backup.key"] = key
        empty.write_config()
        done = cluster.run_ottla("cluster", "restore", "--config", empty.config, "--dry-run")
        return str(done.stdout + done.stderr)

    missing = wait_until(lambda: "\nlast " in (text := plan(None)) and text, "the backup has the last topic")
    expect(all(word in missing for word in ("ottla.backup.key is not set", "SCRAM", "ssl.key.password")), f"without the key: {missing}")
    expect("These secrets" not in (complete := plan(tiered.BACKUP_KEY)), f"with the key: {complete}")
    expect("ottla.backup.key" in (refusal := plan(PASSWORD + "-of-another-cluster")), f"with a wrong key: {refusal}")
    refused = attempt(cluster, "config", "set", "broker", 1, f"{SECRET_OPTION}={PASSWORD}")
    expect(refused.returncode != 0, "an option of the store was changed at runtime")
    (cluster.home / "shown").mkdir()
    (cluster.home / "shown/commands").write_text(missing + complete + refusal + refused.stdout + refused.stderr)
    tiered.expect_no_secrets(cluster, store, salt=salt)


if __name__ == "__main__":
    run(the_store_hangs, the_credentials_are_wrong, bytes_are_damaged_on_their_way, the_url_has_the_prefix_of_another_cluster,
        the_store_throttles, a_copy_of_the_cluster_starts, an_object_is_deleted, the_bucket_is_missing,
        no_secret_is_in_a_log_a_response_or_a_backup, side_by_side=5, all_need=["plain"])
