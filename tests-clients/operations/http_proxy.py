"""The console behind a real nginx: with nginx's defaults, and with the block of docs/http-api.md."""

import json
import re
import shutil
import socket
import subprocess
from http.client import IncompleteRead
from types import SimpleNamespace

from api_client import Api, basic, plain, start
from nodes import CONSOLE_PORT, ROOT, Node, expect, expect_equal, run, wait_until
from oauth import audited

PORT, NAME = 21880, "tools.example.com"
API = "/kafka/api/v1"
# A browser sends no `Sec-Fetch-Site` over plain HTTP.
PAGE = {"Host": f"{NAME}:{PORT}", "Origin": f"http://{NAME}:{PORT}", "Ottla-Api-Path": API}
FORM = {"username": "paul", "password": "paul-secret"}
NOTICE = b"ERROR: this export is incomplete: orders/0 has more than 4 MiB at offset 300; `ottla topic search` exports larger records"


def nginx(node, block, headers=None, upstreams=""):
    """Starts nginx in front of a node's console, with `block` as the contents of its server. Returns a client of nginx."""
    home, host = node.cluster.home / "nginx", node.cluster.host(9)
    home.mkdir()
    paths = "".join(f"{kind}_temp_path {kind};" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    block = block.replace("127.0.0.1:9680", f"{node.host}:{CONSOLE_PORT}")
    (home / "nginx.conf").write_text(f"""daemon off; master_process off; user root root; pid nginx.pid; events {{}}
        http {{ access_log off; {paths} {upstreams} server {{ listen {host}:{PORT}; {block} }} }}""")
    process = subprocess.Popen([shutil.which("nginx"), "-p", home, "-c", "nginx.conf", "-e", "error.log"], stdin=subprocess.DEVNULL)
    node.cluster.defer(process.wait)
    node.cluster.defer(process.kill)

    def is_listening():
        expect(process.poll() is None, f"nginx has ended; see {home}")
        with socket.socket() as probe:
            return probe.connect_ex((host, PORT)) == 0

    wait_until(is_listening, "nginx listens")
    return Api(SimpleNamespace(host=host, cluster=node.cluster), headers, port=PORT)


def with_defaults(node, headers=None):
    return nginx(node, "location /kafka { proxy_pass http://127.0.0.1:9680; }", headers)


def load_balancer(clusters: dict[str, list[Node]]) -> None:
    """Starts nginx with its defaults. It strips the path of each name, and sends the requests to that name's nodes in turn."""
    servers = {name: "".join(f"server {node.host}:{CONSOLE_PORT};" for node in nodes) for name, nodes in clusters.items()}
    locations = "".join(f"location /{name}/ {{ proxy_pass http://{name}/; }}" for name in clusters)
    nginx(next(iter(clusters.values()))[0], locations, upstreams="".join(f"upstream {name} {{ {of} }}" for name, of in servers.items()))


def write_orders(cluster):
    """An export of these records breaks off after the first 300."""
    cluster.create_topic("orders", [[1]], {"max.message.bytes": str(6 << 20)})
    cluster.produce("orders", 300, size=1000)
    cluster.produce("orders", 1, size=5 << 20, config={"message.max.bytes": 6 << 20})


def expect_live_tail(proxy, cluster):
    with proxy.open("GET", f"{API}/records/tail?topic=orders") as tail:
        tail.readline()
        cluster.produce("orders", 1)
        wait_until(lambda: json.loads(tail.readline())["records"], "the tail has the record")


def streams_and_exports_work_with_the_defaults(cluster):
    node = start(cluster[1])
    proxy = with_defaults(node)
    write_orders(cluster)
    for kind, head in (("jsonl", 0), ("csv", 1)):
        path = f"{API}/records/{kind}?topic=orders"
        # A record of the scan that has failed may be missing too.
        *records, last = proxy.get(path).expect(200).body.splitlines()
        expect_equal(last, NOTICE, f"the last line of a broken {kind} file")
        complete = proxy.get(path + "&limit=200").expect(200).body
        expect(complete.endswith(b"\n") and complete.splitlines() == records[:200 + head], f"the complete {kind} file is wrong")
    value = proxy.get(f"{API}/records/payload?topic=orders&partition=0&offset=300&part=value").expect(200)
    expect_equal([value.headers["Content-Length"], len(value.body)], [str(5 << 20), 5 << 20], "the length of a value")

    # A buffering nginx passes a tail on too, after some minutes.
    expect_equal(Api(node).tail("orders").headers["X-Accel-Buffering"], "no", "the header against buffering")
    expect_live_tail(proxy, cluster)
    expect_equal(proxy.get("/kafka", {"Accept": "text/html"}).expect(307).headers["Location"], "./kafka/", "the page's address")
    proxy.get("/kafka/").expect(200, "<html")


def the_page_logs_in_with_the_defaults(cluster):
    node = start(cluster[1], plain("secured", "paul") | {"ottla.http.hosts": NAME}, "SASL_PLAINTEXT")
    # The browser also sends the credentials of a login that the proxy has asked for.
    proxy = with_defaults(node, basic("proxy-user"))
    proxy.get(f"{API}/session").expect(401)
    proxy.get(f"{API}/session", PAGE).expect(200, '"principal":null')
    proxy.get(f"{API}/topics", PAGE).expect(401)
    cookie = proxy.post(f"{API}/session/login", FORM, PAGE).expect(200).headers["Set-Cookie"]
    expect(f"; Path={API};" in cookie, f"the cookie is {cookie}")
    page = PAGE | {"Cookie": cookie.split(";")[0]}
    proxy.post(f"{API}/topic/create", {"topic": "letters"}, page).expect(200)

    of_other_site = {name: value for name, value in page.items() if name != "Ottla-Api-Path"}
    for headers in (of_other_site, page | {"Origin": "http://rebound.example"}, page | {"Sec-Fetch-Site": "same-site"}):
        proxy.post(f"{API}/topic/delete", {"topic": "letters"}, headers).expect(403, "other sites")
    deletion = proxy.post(f"{API}/session/logout", {}, page).expect(200, '"principal":null').headers["Set-Cookie"]
    expect(f"; Path={API};" in deletion, f"the logout sets {deletion}")
    odd = proxy.post(f"{API}/session/login", FORM, PAGE | {"Ottla-Api-Path": "/; Domain=example.com"}).expect(200).headers["Set-Cookie"]
    expect("Domain" not in odd, f"the cookie is {odd}")


def the_block_of_the_manual_works(cluster):
    node = start(cluster[1], plain("secured", "paul") | {"ottla.http.hosts": NAME, "ottla.console.trusted.proxies": "127.0.0.1"}, "SASL_PLAINTEXT")
    proxy = nginx(node, re.search(r"```nginx\n(.*?)```", (ROOT / "docs/http-api.md").read_text(), re.DOTALL)[1], PAGE)
    expect(proxy.get("/kafka").expect(301).headers["Location"].endswith("/kafka/"), "the slash is not added")
    proxy.get("/kafka/").expect(200, "<html")
    proxy.headers = PAGE | {"Cookie": proxy.post(f"{API}/session/login", FORM).expect(200).headers["Set-Cookie"].split(";")[0]}
    client = Api(proxy.node, PAGE | {"X-Forwarded-For": "192.0.2.1"}, source=cluster.host(20), port=PORT)
    client.post(f"{API}/session/login", FORM).expect(200)
    wait_until(lambda: audited(node, event="login", host=cluster.host(20)), "the audit log has the client's own address")
    largest = b'{"topic": "letters"}'.ljust(2 << 20)
    proxy.request("POST", f"{API}/topic/create?dry_run=true", largest, {"Content-Type": "application/json"}).expect(200)
    proxy.get(f"{API}/topics?filter={'x' * 20_000}").expect(200)
    write_orders(cluster)
    expect_live_tail(proxy, cluster)
    try:
        proxy.get(f"{API}/records/jsonl?topic=orders")
    except IncompleteRead:
        return
    expect(False, "a broken export does not fail")


def each_cluster_has_a_cookie_of_its_own(cluster):
    node, names = cluster[1], set()
    for _ in range(2):
        start(node, plain("secured", "paul"), "SASL_PLAINTEXT")
        names.add(Api(node).log_in(**FORM).headers["Cookie"].split("=")[0])
        node.stop()
        node.wipe_data()
    expect_equal(len(names), 2, "the number of names")


if __name__ == "__main__":
    run(
        streams_and_exports_work_with_the_defaults,
        the_page_logs_in_with_the_defaults,
        the_block_of_the_manual_works,
        each_cluster_has_a_cookie_of_its_own,
    )
