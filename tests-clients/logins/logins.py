"""Every client logs in by every mechanism, writes a record and reads it back. A wrong password must be an error at once.

Each client is a program that gets the cases of this file as JSON, and prints `CASE ok`, or `CASE` and the error. The broker has a
listener PLAINTEXT, by which the users are made, and a listener CLIENTS, which asks for a login.
"""

import argparse
import json
import os
import subprocess
import sys
from pathlib import Path

from confluent_kafka.admin import AdminClient, NewTopic, ScramCredentialInfo, ScramMechanism, UserScramCredentialUpsertion

HERE = Path(__file__).parent
sys.path[:0] = [str(HERE.parent), str(HERE.parent / "python")]
from checks import BOOTSTRAP, run, unique  # noqa: E402
from delegation import life_of_a_token  # noqa: E402
from order import check_order  # noqa: E402
from planted import planted_secrets_are_found  # noqa: E402
from tokens import token  # noqa: E402

SCRAM = {"SCRAM-SHA-256": ScramMechanism.SCRAM_SHA_256, "SCRAM-SHA-512": ScramMechanism.SCRAM_SHA_512}
# The suite configures the user of PLAIN. This program makes the users of SCRAM.
USERS = {"PLAIN": "alice", "SCRAM-SHA-256": "bob", "SCRAM-SHA-512": "bob"}
PASSWORD = os.environ["PASSWORD"]
SECONDS_MAX = 300
LOG4J = HERE.parent / "java" / "log4j2.properties"


def cases(topic, keys):
    """With OAUTHBEARER the password is a token. The wrong token is signed by the right key, but has another audience."""
    common = {"bootstrap": os.environ["CLIENTS"], "topic": topic}
    passwords = {mechanism: (PASSWORD, f"{PASSWORD}-wrong") for mechanism in USERS}
    passwords["OAUTHBEARER"] = (token(keys, "carol"), token(keys, "carol", audience="others"))
    for mechanism, (right, wrong) in passwords.items():
        user = USERS.get(mechanism, "carol")
        yield common | {"name": f"{mechanism}-right", "mechanism": mechanism, "user": user, "password": right}
        yield common | {"name": f"{mechanism}-wrong", "mechanism": mechanism, "user": user, "password": wrong}


def judge(client, command, keys):
    def check():
        topic = unique(f"logins-{client}")
        admin = AdminClient({"bootstrap.servers": BOOTSTRAP})
        for made in admin.create_topics([NewTopic(topic, 1, 1)]).values():
            made.result()
        wanted = list(cases(topic, keys))
        ended = subprocess.run([*map(str, command), json.dumps(wanted)], capture_output=True, text=True, timeout=SECONDS_MAX)
        said = dict(line.split(" ", 1) for line in ended.stdout.splitlines() if " " in line)
        for case in wanted:
            outcome = said.get(case["name"], f"nothing: {ended.stderr[-300:]}")
            if case["name"].endswith("right"):
                assert outcome == "ok", f"{case['name']}: {outcome}"
            else:
                print(f"# {client}, {case['name']}: {outcome}")
                # After a refused login kafka-python only says that it found no broker.
                words = ["bootstrap"] if client == "kafka-python" else ["auth", "credentials", "sasl state"]
                assert any(word in outcome.lower() for word in words), f"{case['name']}: {outcome}"
    return check


def make_users():
    admin = AdminClient({"bootstrap.servers": BOOTSTRAP})
    wanted = [UserScramCredentialUpsertion(USERS[name], ScramCredentialInfo(mechanism, 4096), PASSWORD.encode())
              for name, mechanism in SCRAM.items()]
    # A request may alter a user only once.
    for one in wanted:
        for made in admin.alter_user_scram_credentials([one]).values():
            made.result()


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--java", required=True, help="class path of the Java programs")
    parser.add_argument("--go", required=True)
    parser.add_argument("--keys", required=True, type=Path, help="folder of the key that signs tokens")
    parser.add_argument("--node-modules", required=True)
    parser.add_argument("--tools", required=True, help="folder of the jars of Kafka's own tools")
    arguments = parser.parse_args()
    make_users()
    java = ["java", "-Xmx256m", "-XX:TieredStopAtLevel=1", f"-Dlog4j2.configurationFile={LOG4J}",
            "-cp", arguments.java, "Login"]
    run([
        (client, judge(client, command, arguments.keys)) for client, command in {
            "Java": java,
            "confluent-kafka": [sys.executable, HERE / "confluent_login.py"],
            "kafka-python": [sys.executable, HERE / "kafka_python_login.py"],
            "franz-go": [arguments.go],
            "kafkajs": ["node", HERE / "kafkajs_login.js", arguments.node_modules],
        }.items()
    ] + [("a delegation token", lambda: life_of_a_token(arguments.tools, LOG4J, os.environ["CLIENTS"], "alice", PASSWORD)),
         *check_order(next(Path(arguments.tools).glob("kafka-clients-*.jar")), "alice", PASSWORD, arguments.keys),
         ("planted secrets are found", lambda: planted_secrets_are_found(token(arguments.keys, "carol")))])


if __name__ == "__main__":
    main()
