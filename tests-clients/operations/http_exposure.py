"""The console's default port, and what other hosts may do there. The nodes run in a network namespace of this program."""

import socket

from api_client import Api, basic, plain, start
from namespaces import enter_own_network, ip
from nodes import CONSOLE_PORT, expect, expect_equal, run, wait_until

DEFAULT = ("127.0.0.1", 9680)
OTHER_HOST = "10.77.0.9"


def is_open(address):
    with socket.socket() as probe:
        return probe.connect_ex(address) == 0


def the_default_port_is_opened_only_where_it_is_harmless(cluster):
    unset = {"ottla.console.listener": None}
    cluster.voters = [1]
    controller = cluster[1].start(unset | {"process.roles": "controller", "listeners": f"CONTROLLER://{cluster[1].controller_address}"})
    start(cluster[2], unset | {"ottla.http.listener": ""})
    start(cluster[3], {"ottla.console.listener": ""})
    wait_until(lambda: "listening on" in controller.log(), "the controller has started")
    expect(not is_open(DEFAULT), "a controller, or a node without HTTP or without a console, has opened the default port")
    earlier = start(cluster[6], unset | {"listeners": "PLAINTEXT://127.0.0.1:9680"})
    expect("no console; set ottla.console.listener" in earlier.log(), "a node with a Kafka listener on that port does not warn")
    earlier.stop()
    expect("console on http://127.0.0.1:9680" in start(cluster[4], unset).log() and is_open(DEFAULT), "the default port is not open")
    expect(not is_open((OTHER_HOST, DEFAULT[1])), "the default port is open beyond loopback")
    late = start(cluster[5], unset).log()
    expect("WARN" in late and "no console; set ottla.console.listener" in late and "console on" not in late, f"the second node says: {late}")


def other_hosts_send_no_passwords_without_tls(cluster):
    node = start(cluster[1], plain("secured", "paul"), "SASL_PLAINTEXT")
    key, form = "ottla.console.allow.passwords.without.tls", {"username": "paul", "password": "paul-secret"}
    expect_equal(Api(node, basic("paul")).principal(), "User:paul", "the principal on loopback")
    remote = Api(node, source=OTHER_HOST)
    expect(key in remote.get("session").json["login_problem"], "the form is not told why it cannot work")
    for reply in (remote.get("topics", basic("paul")), remote.get("topics", {"Authorization": "Bearer a"}), remote.post("session/login", form)):
        reply.expect(403, key)
    node.stop()
    start(node, {key: "true"}, "SASL_PLAINTEXT")
    remote.get("topics", basic("paul")).expect(200)
    cookie = remote.post("session/login", form, {"Origin": f"https://{node.host}:{CONSOLE_PORT}"}).expect(200).headers["Set-Cookie"]
    expect("; Secure" in cookie, f"behind a proxy with TLS the cookie is {cookie}")


def an_open_console_is_warned_about(cluster):
    log = start(cluster[1], {"ottla.console.listener": "0.0.0.0:0"}).log()
    expect("the console binds 0.0.0.0 and needs no login" in log and "console on http://localhost:" in log, f"the log is: {log}")


if __name__ == "__main__":
    enter_own_network()
    ip(f"address add {OTHER_HOST}/32 dev lo")
    run(the_default_port_is_opened_only_where_it_is_harmless, other_hosts_send_no_passwords_without_tls, an_open_console_is_warned_about)
