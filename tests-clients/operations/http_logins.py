"""Passwords, tokens, certificates and cookies at the console, which takes them from a Kafka listener."""

import signal
import ssl
import time
from http.client import HTTPException

from api_client import AUTHORIZER, Api, Reply, basic, plain, set_password, start
from confluent_kafka.admin import ScramMechanism, UserScramCredentialDeletion
from nodes import TIMEOUT_SECONDS, Cluster, expect, expect_equal, run, wait_until
from oauth import EXPECTED, Key, Provider, audited
from tls import Ca, pem

SCRAM_MODULE = "org.apache.kafka.common.security.scram.ScramLoginModule required;"
PASSWORDS = plain("secured", "paul") | {
    "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-512",
    "listener.name.secured.scram-sha-512.sasl.jaas.config": SCRAM_MODULE,
}


def add_user(node, user, password):
    set_password(node.cluster, user, password)
    # Each attempt comes from another address, so that none of them is held up by the failures before it.
    addresses = (node.cluster.host(number) for number in range(100, 250))
    wait_until(lambda: Api(node, basic(user, password), source=next(addresses)).get("topics").status == 200, f"{user} is known")


def expect_end(stream):
    """A tail sends lines while it lasts, so a timeout of its socket would never come."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while stream.readline():
        expect(time.monotonic() < deadline, "a stream outlasts its login")


def passwords_are_those_of_the_enabled_mechanisms(cluster):
    node = start(cluster[1], PASSWORDS | {"connection.failed.authentication.delay.ms": 300}, "SASL_PLAINTEXT")
    set_password(cluster, "sam", "sam-secret", ScramMechanism.SCRAM_SHA_256)
    add_user(node, "älice", "pass:wörd")
    stranger = Api(node)
    session = stranger.get("session").expect(200).json
    expect_equal([session[key] for key in ("principal", "cluster_id", "login_methods")], [None, None, ["password"]], "the session")
    stranger.get("/").expect(200)
    for path, methods in stranger.get("openapi.json").json["paths"].items():
        if not path.startswith("/session"):
            stranger.request(next(iter(methods)).upper(), path[1:]).expect(401)
    expect(stranger.get("topics").headers["WWW-Authenticate"].startswith("Basic"), "a program is not asked for a password")
    asked = stranger.get("topics", {"User-Agent": "Mozilla/5.0"}).expect(401).headers["WWW-Authenticate"]
    expect(not asked.startswith("Basic"), "a browser would open its own dialog")

    expect_equal(Api(node, basic("paul")).principal(), "User:paul", "a user of PLAIN")
    expect_equal(Api(node, basic("älice", "pass:wörd")).principal(), "User:älice", "a user of SCRAM")
    began = time.monotonic()
    wrong = [basic("paul", "guess-1"), basic("älice", "guess-2"), basic("sam"), basic("nobody"), {"Authorization": "Bearer a.b.c"}]
    refusals = {stranger.get("topics", headers).expect(401).body for headers in wrong}
    expect(time.monotonic() - began >= 0.29 * len(wrong), "failures are not delayed")
    expect_equal(len(refusals), 1, "the number of different refusals")
    for garbage in ("Basic", "Basic !", "Basic /w==", "Digest a", ""):
        stranger.get("topics", {"Authorization": garbage}).expect(401)
    stranger.post("session/login", {"username": "paul", "password": ["guess-3"]}).expect(400)
    wait_until(lambda: audited(node, event="login failed", listener="console", user="nobody"), "the failure is audited")
    expect(audited(node, event="login", listener="console", mechanism="SCRAM-SHA-512", principal="User:älice"), "no login is audited")
    cluster.teardown.add_secrets("guess-")


def guessing_is_slowed_down(cluster):
    node = start(cluster[1], plain("secured", "paul", "mary") | {"connection.failed.authentication.delay.ms": 0}, "SASL_PLAINTEXT")
    Api(node, basic("paul")).get("topics").expect(200)

    # On a busy machine the backoff may be over before the next request, so the whole attempt is repeated.
    def refuses_the_right_password():
        statuses = [Api(node, basic("paul", "guess")).get("topics").status for _ in range(6)]
        by_form = Api(node).post("session/login", {"username": "paul", "password": "paul-secret"})
        return [*statuses, by_form.status, Api(node, basic("paul")).get("topics").status] == [401] * 5 + [429] * 3

    wait_until(lambda: Api(node, basic("paul")).get("topics").status == 200 and refuses_the_right_password(), "there is a backoff")
    Api(node, basic("mary")).get("topics").expect(200)
    Api(node, basic("paul"), source=cluster.host(9)).get("topics").expect(200)
    wait_until(lambda: Api(node, basic("paul")).get("topics").status == 200, "the backoff is over")


def a_login_ends_with_a_logout_and_with_its_password(cluster):
    node = start(cluster[1], PASSWORDS, "SASL_PLAINTEXT")
    cluster.create_topic("letters", [[1]])
    add_user(node, "alice", "first-password")
    form = {"username": "alice", "password": "first-password"}
    cookie = Api(node).post("session/login", form).expect(200, '"login":"form"').headers["Set-Cookie"]
    expect("; HttpOnly" in cookie and "; SameSite=Strict" in cookie and "Secure" not in cookie, f"the cookie is {cookie}")
    Api(node, {"Cookie": f"other=\xe9; {cookie.split(';')[0]}"}).get("topics").expect(200)
    Api(node, {"Cookie": cookie.split(";")[0] + "x"}).get("topics").expect(401)

    leaving, staying, program = Api(node).log_in(**form), Api(node).log_in(**form), Api(node, basic("alice", "first-password"))
    streams = [api.tail("letters") for api in (leaving, staying, program)]
    expect("Max-Age=0" in leaving.post("session/logout", {}).expect(200, '"principal":null').headers["Set-Cookie"], "the cookie stays")
    leaving.get("topics").expect(401)
    expect_end(streams[0])
    expect_equal(staying.principal(), "User:alice", "the other login")

    add_user(node, "alice", "second-password")
    for api, stream in zip((staying, program), streams[1:]):
        api.get("topics").expect(401)
        expect_end(stream)
    again, admin = Api(node).log_in(username="alice", password="second-password"), cluster.admin()
    deletion = UserScramCredentialDeletion("alice", ScramMechanism.SCRAM_SHA_512)
    admin.alter_user_scram_credentials([deletion])["alice"].result(TIMEOUT_SECONDS)
    wait_until(lambda: again.get("topics").status == 401, "a deleted user is logged out")


def a_login_and_its_end_hold_at_every_broker(cluster: Cluster) -> None:
    nodes = [start(cluster[node_id], PASSWORDS, "SASL_PLAINTEXT") for node_id in (1, 2)]
    cluster.wait_until_healthy()
    cluster.create_topic("letters", [[1]])
    wait_until(lambda: cluster.partitions("letters", via=[2]), "broker 2 knows the topic")
    add_user(nodes[0], "alice", "first-password")
    leaving, staying = (Api(nodes[0]).log_in(username="alice", password="first-password").headers for _ in range(2))
    streams = [Api(nodes[1], cookie).tail("letters") for cookie in (leaving, staying)]
    name, value = leaving["Cookie"].split("=")
    for wrong in (f"{value}x", f"2{value[1:]}", f"7{value[1:]}", f"-1{value[1:]}", "1.", ""):
        Api(nodes[1], {"Cookie": f"{name}={wrong}"}).get("topics").expect(401, "a login is needed")

    Api(nodes[1], leaving).post("session/logout", {}).expect(200, '"principal":null')
    expect_equal([Api(node, cookie).principal() for cookie in (leaving, staying) for node in nodes], [None] * 2 + ["User:alice"] * 2, "the logins")
    expect_end(streams[0])
    add_user(nodes[0], "alice", "second-password")
    Api(nodes[1], staying).get("topics").expect(401)
    expect_end(streams[1])

    other = Api(nodes[1]).log_in(username="paul", password="paul-secret").headers
    nodes[1].stop(signal.SIGKILL)
    expect("broker 2 keeps this login" in Api(nodes[0], other).get("session").expect(200).json["cookie_problem"], "no reason is given")
    Api(nodes[0], other).log_in(username="paul", password="paul-secret").get("topics").expect(200)


def only_trusted_proxies_name_the_address_of_a_client(cluster: Cluster) -> None:
    proxy, office, barred = cluster.host(9), "192.0.2.1", "192.0.2.3"
    node = start(cluster[1], plain("secured", "paul") | AUTHORIZER | {
        "super.users": "User:ANONYMOUS",
        "ottla.console.trusted.proxies": f"10.0.0.0/8, {proxy}",
        "max.connections.per.ip.overrides": f"{barred}:0",
        "connection.failed.authentication.delay.ms": 0,
    }, "SASL_PLAINTEXT")
    cluster.create_topic("letters", [[1]])
    added = cluster.ottla("acl", "add", "--allow", "User:paul", "--host", office, "--operation", "describe", "--topic", "letters")
    expect(added.returncode == 0, added.stderr)

    def get(forwarded: str, source: str = proxy, password: str | None = None) -> Reply:
        return Api(node, basic("paul", password) | {"X-Forwarded-For": forwarded}, source=source).get("topics")

    wait_until(lambda: b"letters" in get(f"{office}, 10.1.1.1").expect(200).body, "the ACL for the client's address applies")
    for reply in (get(f"{office}, 192.0.2.2"), get(office, source=cluster.host(10))):
        expect(b"letters" not in reply.expect(200).body, "an address that the client has claimed is believed")
    get(barred).expect(403, "max.connections.per.ip")
    wait_until(lambda: get("192.0.2.2", password="guess").status == 429, "there is a backoff")
    get(office).expect(200)


def tokens_and_cookies_expire(cluster):
    provider = Provider(cluster)
    key = provider.keys[0]
    node = start(cluster[1], EXPECTED | {
        "sasl.enabled.mechanisms": "OAUTHBEARER",
        "sasl.oauthbearer.jwks.endpoint.url": f"{provider.url}/keys",
        "sasl.oauthbearer.jwks.endpoint.refresh.ms": 200,
        "sasl.oauthbearer.clock.skew.seconds": 3600,
        "ottla.console.session.timeout.ms": 2000,
    }, "SASL_PLAINTEXT")
    cluster.create_topic("letters", [[1]])

    def bearer(token):
        return Api(node, {"Authorization": f"Bearer {token}"})

    expect_equal(Api(node).get("session").json["login_methods"], ["token"], "the methods")
    lasting = bearer(key.token())
    expect_equal(lasting.principal(), "User:alice", "the subject of a token")
    for token in (key.token(aud="other"), key.token(exp=int(time.time()) - 1), Key(cluster, "forged").token(key_id=key.name)):
        bearer(token).get("topics").expect(401)
    Api(node, basic("alice")).get("topics").expect(401)
    wait_until(lambda: audited(node, listener="console", failure="a token is refused: its signature is wrong"), "the forgery is audited")

    began = time.monotonic()
    browser = Api(node).log_in(token=key.token())

    def short_login():
        api = bearer(key.token(exp=int(time.time()) + 3))
        return api.get("topics").status == 200 and api

    brief = wait_until(short_login, "a short token is accepted")
    wait_until(lambda: browser.get("topics").status == 401, "the cookie expires")
    expect(time.monotonic() - began >= 2, "the cookie has expired early")
    # The listener's tolerance for clock skew does not prolong a login.
    wait_until(lambda: brief.get("topics").status == 401, "the token expires")

    stream = lasting.tail("letters")
    provider.keys = [Key(cluster, "second")]
    expect_end(stream)
    lasting.get("topics").expect(401)


def certificates_are_those_of_the_kafka_listener(cluster):
    ca, node = Ca(cluster, "ca"), cluster[1]
    first, renewed = (ca.issue(hosts=f"IP:{node.host}") for _ in range(2))
    keystore = cluster.home / "keystore.pem"
    keystore.write_bytes(first.path.read_bytes())

    def client(certificate=None, headers=None):
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(ca.path)
        if certificate:
            context.load_cert_chain(certificate.path)
        return Api(node, headers, context)

    def is_refused(api):
        try:
            api.get("session")
        except (OSError, HTTPException):
            return True
        return False

    def shown_certificate():
        with client(alice).tls.wrap_socket(Api(node).socket(), server_hostname=node.host) as secured:
            return secured.getpeercert(binary_form=True)

    rules = {"ssl.client.auth": "required", "ssl.principal.mapping.rules": "RULE:^CN=(a.*)$/$1/U"}
    start(node, pem(keystore, ca.path) | rules, "SSL")
    alice = ca.issue("alice")
    expect(f"console on https://{node.host}" in node.log(), "the log does not name HTTPS")
    expect_equal(client(alice, basic("bob")).principal(), "User:ALICE", "the mapped principal")
    client(alice).get("topics").expect(200)
    for name, api in [("plain HTTP", Api(node)), ("no certificate", client()), ("an unmapped name", client(ca.issue("bob"))),
                      ("another CA", client(Ca(cluster, "other").issue("alice")))]:
        expect(is_refused(api), f"{name} is accepted")
    wait_until(lambda: audited(node, listener="console", failure="no rule of ssl.principal.mapping.rules names CN=bob"), "it is audited")
    expect(audited(node, event="login", listener="console", mechanism="TLS", principal="User:ALICE"), "no login is audited")
    keystore.write_bytes(renewed.path.read_bytes())
    wait_until(lambda: shown_certificate() == ssl.PEM_cert_to_DER_cert(renewed.certificate), "the console has the new certificate")

    node.stop()
    start(node, plain("secured", "paul") | {"listener.name.secured.ssl.client.auth": "requested"}, "SASL_SSL")
    expect_equal(client(alice).principal(), None, "the principal of a certificate beside SASL")
    cookie = client().post("session/login", {"username": "paul", "password": "paul-secret"}).expect(200).headers["Set-Cookie"]
    expect("; Secure" in cookie, f"the cookie is {cookie}")

    node.stop()
    start(node, {"ottla.console.security.listener.name": "plaintext", "max.connections.per.ip.overrides": f"{cluster.host(9)}:0"}, "SASL_SSL")
    expect_equal(Api(node).principal(), "User:ANONYMOUS", "the principal with the security of PLAINTEXT")
    expect(is_refused(Api(node, source=cluster.host(9))), "an address that may have no connections is served")


if __name__ == "__main__":
    run(
        certificates_are_those_of_the_kafka_listener,
        tokens_and_cookies_expire,
        passwords_are_those_of_the_enabled_mechanisms,
        guessing_is_slowed_down,
        a_login_ends_with_a_logout_and_with_its_password,
        a_login_and_its_end_hold_at_every_broker,
        only_trusted_proxies_name_the_address_of_a_client,
    )
