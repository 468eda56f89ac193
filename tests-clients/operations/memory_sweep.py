"""Tries every API, private query and HTTP route as `memory.py` tries the worst ones, and prints the peak of memory for each."""

import large_requests
from large_requests import BLOBS
from memory import ENTRIES_SERVED, ENTRIES_URGENT, ContainedCluster, FullNode
from nodes import run


def responses_about_the_whole_cluster_fit(cluster):
    full = FullNode(cluster, others=1000)
    full.expect_nothing_is_forgotten()
    for api, request in full.whole_cluster.items():
        full.try_api(api, full.node.address, api, *request)
    for api in sorted(full.served_apis(full.node.controller_address).keys() & full.whole_cluster.keys()):
        full.try_api(f"{api} at the controller", full.node.controller_address, api, *full.whole_cluster[api])
    for name, arguments in large_requests.queries(full.topics, full.groups).items():
        full.try_api(name, full.node.address, "DescribeCluster", 0, large_requests.query_body(name, arguments))
    full.expect_within_limit()


def requests_with_long_lists_fit(cluster):
    full = FullNode(cluster, others=10)
    for address in (full.node.address, full.node.controller_address):
        for api, version in full.served_apis(address).items():
            for count in (ENTRIES_URGENT, ENTRIES_SERVED):
                full.try_long_lists(address, api, version, count)
    full.expect_within_limit()


def http_routes_fit(cluster):
    full = FullNode(cluster, others=1000)
    full.try_operator_routes()
    for path in [path for path, methods in full.routes.items() if "get" in methods]:
        arguments = full.arguments(path)
        if not path.startswith("/records"):
            full.try_route(path, **arguments)
            continue
        for partition in range(3):
            # An export breaks off at the record of 30 MiB.
            is_refused = partition == 0 and path in ("/records/csv", "/records/jsonl")
            full.try_route(path, must_serve=not is_refused, **arguments | {"topic": BLOBS, "partition": partition})
    for path, body in large_requests.bodies().items():
        full.try_route(path, body, must_serve=False, dry_run="true")
    full.expect_within_limit()


if __name__ == "__main__":
    run(responses_about_the_whole_cluster_fit, requests_with_long_lists_fit, http_routes_fit, side_by_side=1, cluster_type=ContainedCluster, all_need=["plain"])
