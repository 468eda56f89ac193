"""Every client writes and reads over TLS, with and without a certificate of its own. The broker's certificate is renewed while a client
goes on. A client that speaks another protocol than the port is refused at once.

The clients are the programs of `logins.py`. The broker has a listener PLAINTEXT, a listener ENCRYPTED, and a listener CERTIFIED that asks
for a certificate. `ssl.principal.mapping.rules` is set, but no access control uses the names.
"""

import argparse
import json
import os
import shutil
import socket
import ssl
import subprocess
import sys
from pathlib import Path

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic

HERE = Path(__file__).parent
sys.path.insert(0, str(HERE.parent / "python"))
from checks import BOOTSTRAP, eventually, expect_error, run, unique  # noqa: E402

SECONDS_MAX = 300
# An ApiVersions request, with which a client without TLS begins.
PLAIN_REQUEST = bytes.fromhex("0000000a" "0012" "0000" "00000001" "ffff")


def address(bootstrap):
    host, port = bootstrap.split(":")
    return host, int(port)


def new_topic(name):
    topic = unique(name)
    admin = AdminClient({"bootstrap.servers": BOOTSTRAP})
    for made in admin.create_topics([NewTopic(topic, 1, 1)]).values():
        made.result()
    return topic


def judge(client, command, certificates):
    def check():
        common = {"topic": new_topic(f"tls-{client}"), "authority": str(certificates / "authority.pem")}
        own = {"certificate": str(certificates / "client.pem")}
        encrypted, certified = ({"bootstrap": os.environ[name]} for name in ("ENCRYPTED", "CERTIFIED"))
        cases = [common | encrypted | {"name": "without"}, common | certified | own | {"name": "with"},
                 common | certified | {"name": "missing"}]
        ended = subprocess.run([*map(str, command), json.dumps(cases)], capture_output=True, text=True, timeout=SECONDS_MAX)
        said = dict(line.split(" ", 1) for line in ended.stdout.splitlines() if " " in line)
        assert said.get("without") == "ok" and said.get("with") == "ok", f"{said} {ended.stderr[-300:]}"
        # Each client reports the refusal in other words, and kafka-python without any.
        assert said.get("missing", "ok") != "ok", "a client without a certificate was let in"
    return check


def shown_certificate(bootstrap):
    return ssl.get_server_certificate(address(bootstrap))


def a_certificate_is_renewed(certificates, tools):
    """The path of the certificate is altered first. Then the file changes, and the same path is set again. One client goes on all the time."""
    def check():
        served, renewed = certificates / "served.pem", certificates / "renewed.pem"
        key = "listener.name.encrypted.ssl.keystore.location"

        def alter_by_tool(path):
            configs = f"{key}={path},{key.replace('keystore.location', 'key.password')}={os.environ['KEY_PASSWORD']}"
            command = ["java", "-Xmx256m", "-XX:TieredStopAtLevel=1", "-cp", f"{tools}/*", "org.apache.kafka.tools.ConfigCommand",
                       "--bootstrap-server", BOOTSTRAP, "--entity-type", "brokers", "--entity-name", "0", "--alter",
                       "--add-config", configs]
            altered = subprocess.run(command, capture_output=True, text=True, timeout=SECONDS_MAX)
            assert altered.returncode == 0, altered.stdout + altered.stderr

        def alter(path):
            entry = ConfigEntry(key, str(path), incremental_operation=AlterConfigOpType.SET)
            resource = ConfigResource(ConfigResource.Type.BROKER, "0", incremental_configs=[entry])
            admin.incremental_alter_configs([resource])[resource].result()

        admin = AdminClient({"bootstrap.servers": BOOTSTRAP})
        topic, errors, written = new_topic("tls-renewed"), [], []
        producer = Producer({"bootstrap.servers": os.environ["ENCRYPTED"], "security.protocol": "SSL", "linger.ms": 0,
                             "ssl.ca.location": str(certificates / "authority.pem"), "error_cb": errors.append})

        def write():
            producer.produce(topic, b"letter", on_delivery=lambda error, record: written.append(error))
            assert producer.flush(90) == 0 and written[-1] is None, f"not written: {written[-1:]} {errors}"
        write()
        old = shown_certificate(os.environ["ENCRYPTED"])
        steps = ((alter_by_tool, renewed, None), (alter, served, certificates / "broker.pem"), (alter, served, renewed))
        for change, path, content in steps:
            if content:
                shutil.copy(content, served)
            change(path)
            expected = (content or path).with_suffix(".crt").read_text()
            eventually(lambda: shown_certificate(os.environ["ENCRYPTED"]).split() == expected.split(), f"{path} is shown", 10)
            write()
        assert old.split() != shown_certificate(os.environ["ENCRYPTED"]).split()
        # Refused: a certificate for another name, half a file, no file. New connections still see the last good certificate.
        half = certificates / "half.pem"
        half.write_text(renewed.read_text()[:300])
        for wrong in (certificates / "stranger.pem", half):
            expect_error(lambda wrong=wrong: alter(wrong), "INVALID_REQUEST")
        assert shown_certificate(os.environ["ENCRYPTED"]).split() == expected.split()
        write()
        assert not errors, errors
    return check


def plain_text_on_the_port_of_tls():
    with socket.create_connection(address(os.environ["ENCRYPTED"]), timeout=90) as connection:
        connection.sendall(PLAIN_REQUEST)
        answer = connection.recv(100)
        # No answer: this client would read an alert of TLS as the length of a frame. Kafka sends one.
        assert answer == b"" or os.environ["BROKER"] == "kafka", answer


def tls_on_the_port_of_plain_text():
    context = ssl.create_default_context()
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    with socket.create_connection(address(BOOTSTRAP), timeout=90) as connection:
        try:
            context.wrap_socket(connection)
        except (ssl.SSLError, ConnectionError):
            return
    raise AssertionError("a listener without TLS shakes hands")


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--java", required=True, help="class path of the Java programs")
    parser.add_argument("--go", required=True)
    parser.add_argument("--certificates", required=True, type=Path)
    parser.add_argument("--node-modules", required=True)
    parser.add_argument("--tools", required=True, help="folder of the jars of Kafka's tools")
    arguments = parser.parse_args()
    java = ["java", "-Xmx256m", "-XX:TieredStopAtLevel=1", f"-Dlog4j2.configurationFile={HERE.parent / 'java' / 'log4j2.properties'}",
            "-cp", arguments.java, "Login"]
    clients = {
        "Java": java,
        "confluent-kafka": [sys.executable, HERE / "confluent_login.py"],
        "kafka-python": [sys.executable, HERE / "kafka_python_login.py"],
        "franz-go": [arguments.go],
        "kafkajs": ["node", HERE / "kafkajs_login.js", arguments.node_modules],
    }
    run([(client, judge(client, command, arguments.certificates)) for client, command in clients.items()] + [
        ("a certificate is renewed while a client goes on", a_certificate_is_renewed(arguments.certificates, arguments.tools)),
        ("plain text on the port of TLS", plain_text_on_the_port_of_tls),
        ("TLS on the port of plain text", tls_on_the_port_of_plain_text),
    ])


if __name__ == "__main__":
    main()
