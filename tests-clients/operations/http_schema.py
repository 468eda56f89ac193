"""Schemathesis makes valid and invalid requests from openapi.json. No response may be a server error or differ from its schema.

The variable SCHEMATHESIS is the path of that program. Streams are left out, since they need not end.
"""

import os
import subprocess
import sys

from api_client import AUTHORIZER, Api, start
from confluent_kafka import Consumer, TopicPartition
from nodes import CONSOLE_PORT, expect, run

SCHEMATHESIS = os.environ.get("SCHEMATHESIS") or sys.exit("set SCHEMATHESIS to the path of that program")
CHECKS = "not_a_server_error,status_code_conformance,content_type_conformance,response_schema_conformance"
# 503 says that a broker or a coordinator is not available. A real quota could throttle the requests that follow.
CONFIG = """
[checks.not_a_server_error]
expected-statuses = ["2xx", "4xx", "503"]
[[operations]]
include-path = "/quotas/set"
parameters = { dry_run = "true" }
"""


def check(cluster, config, *options):
    node = start(cluster[1], AUTHORIZER | {
        "super.users": "User:ANONYMOUS",
        "offsets.topic.num.partitions": 1,
        "offsets.topic.replication.factor": 1,
        "ottla.cluster.partitions.max": 200,
    })
    cluster.create_topic("letters", [[1]])
    cluster.produce("letters", 10)
    consumer = Consumer(cluster.client_config() | {"group.id": "readers"})
    consumer.commit(offsets=[TopicPartition("letters", 0, 3)], asynchronous=False)
    consumer.close()
    paths = Api(node).get("openapi.json").json["paths"]
    streams = [path for path, methods in paths.items() if "application/x-ndjson" in str(methods)]
    (cluster.home / "schemathesis.toml").write_text(config)
    url = f"http://{node.host}:{CONSOLE_PORT}/api/v1"
    done = subprocess.run([
        SCHEMATHESIS, "run", f"{url}/openapi.json", "--url", url, "--checks", CHECKS, "--suppress-health-check", "all",
        "--phases", "coverage,fuzzing" if cluster.full else "fuzzing", "--max-examples", "100" if cluster.full else "10",
        "--request-timeout", "60", *(word for path in streams for word in ("--exclude-path", path)), *options,
    ], cwd=cluster.home, env={}, capture_output=True, text=True, check=False)
    print("".join(f"# {line}\n" for line in (done.stdout + done.stderr).splitlines()), end="")
    expect(done.returncode == 0, "schemathesis has found faults")
    node.expect_running()


def all_routes_take_any_arguments(cluster):
    check(cluster, CONFIG)


def reads_of_a_real_topic_and_group_match_their_schemas(cluster):
    names = '[parameters]\ntopic = "letters"\n[[operations]]\ninclude-path-regex = "^/group($|/)"\nparameters = { group = "readers" }\n'
    check(cluster, names + CONFIG, "--include-method", "GET", "--mode", "positive")


if __name__ == "__main__":
    run(all_routes_take_any_arguments, reads_of_a_real_topic_and_group_match_their_schemas, all_need=["plain"])
