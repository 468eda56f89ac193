"""Bad schemas, files and records, over HTTP and by the commands, and what public bug reports about other registries describe."""

import base64
import json
import select
import socket
from decimal import Decimal

from api import (
    HERE,
    attempt,
    avro_record,
    compact,
    ottla,
    produce,
    reference,
    start_alone,
    submission,
)
from cpu_time import cpu_seconds
from nodes import Cluster, expect, expect_equal, run

# A refusal may take this many times the processor time of registering the largest schema.
REFUSAL_COST_MAX = 10
EXTENSIONS = {"AVRO": "avsc", "JSON": "json", "PROTOBUF": "proto"}
PROTO3 = 'syntax = "proto3";\n'


def harmful_schemas_are_refused_quickly_and_nothing_is_fetched(cluster: Cluster) -> None:
    registry, listener = start_alone(cluster), socket.create_server((cluster.host(2), 0))
    cluster.defer(listener.close)
    url = f"http://{cluster.host(2)}:{listener.getsockname()[1]}/other"
    # These files are valid, so a registry that read them would accept the schemas.
    json_file, proto_file = HERE / "schemas/customer.json", HERE / "schemas/customer.proto"
    long = "x" * (1 << 20)
    cases = [
        (42209, "AVRO", compact(avro_record("R") | {"doc": long})),
        (42209, "JSON", compact({"title": long})),
        (42209, "PROTOBUF", PROTO3 + f'option java_package = "{long}";'),
        (42201, "AVRO", '{"type":"array","items":' * 20_000 + '"int"' + "}" * 20_000),
        (42201, "JSON", '{"not":' * 20_000 + "{}" + "}" * 20_000),
        (42201, "PROTOBUF", PROTO3 + "message M {" * 20_000 + "}" * 20_000),
        (42201, "JSON", compact({"$ref": "#"})),
        (42201, "JSON", compact({"$ref": "#/definitions/a", "definitions": {"a": {"$ref": "#/definitions/b"}, "b": {"$ref": "#/definitions/a"}}})),
        (42201, "JSON", compact({"$ref": url})),
        (42201, "JSON", compact({"$id": url, "properties": {"a": {"$ref": "relative"}}})),
        (42201, "JSON", compact({"$ref": json_file.as_uri()})),
        (42201, "PROTOBUF", PROTO3 + f'import "{url}";'),
        (42201, "PROTOBUF", PROTO3 + f'import "{proto_file}";'),
        (42201, "AVRO", compact(avro_record("R", {"name": "a", "type": url}))),
        *((42201, kind, text) for kind in EXTENSIONS for text in ("{", "\0")),
    ]
    costs = {}
    for code, kind, text in cases:
        began = cpu_seconds(cluster[1])
        registry.refuses(code, "POST", "/subjects/bad/versions", submission(text, kind))
        costs[kind, text[:60]] = cpu_seconds(cluster[1]) - began
        file = cluster.home / f"bad.{EXTENSIONS[kind]}"
        file.write_text(text)
        done = attempt(cluster, "schema", "register", "bad", file)
        expect(done.returncode == 1 and 20 < len(done.stderr) < 2000, f"for {text[:60]} the command gives {done.returncode}: {done.stderr[:300]}")
    # A reference to the version that is being registered (confluentinc/schema-registry#1866).
    for kind, text in (("AVRO", avro_record("R", {"name": "a", "type": "own"})), ("JSON", {"$ref": "own"}), ("PROTOBUF", 'import "own";')):
        registry.refuses(42201, "POST", "/subjects/bad/versions", submission(text, kind, references=[reference("own", "bad")]), naming="bad")
    for body in (b"", b"{", b"[]", b"\xff", b"[" * 100_000):
        registry.refuses(400, "POST", "/subjects/bad/versions", body)
    for body in ({}, {"schema": 1}, submission('"int"', "XML"), submission('"int"', references=[reference("a", "b")] * 1001)):
        registry.refuses(42201, "POST", "/subjects/bad/versions", body)
    expect_equal(registry.get("/subjects"), [], "the subjects")
    # Whether an unknown draft is refused or not, it must not be fetched (confluentinc/schema-registry#4514).
    expect(registry.call("POST", "/subjects/draft/versions", submission({"$schema": url}, "JSON"))[0] in (200, 422), "an unknown draft fails")
    expect(not select.select([listener], [], [], 0)[0], "the broker or the command has connected to a URL in a schema")

    began = cpu_seconds(cluster[1])
    registry.register("largest", avro_record("R") | {"doc": '"' * 500_000})
    seconds_max = REFUSAL_COST_MAX * (cpu_seconds(cluster[1]) - began)
    expect_equal({case: cost for case, cost in costs.items() if cost > seconds_max}, {}, f"the refusals above {seconds_max:.2f} s of processor time")


def files_are_read_as_editors_save_them(cluster: Cluster) -> None:
    registry = start_alone(cluster)
    for kind, extension in EXTENSIONS.items():
        plain = (HERE / f"schemas/customer.{extension}").read_text().replace(", ", ",\n\t")
        schema_id = registry.register(extension, plain, kind)
        texts = [f"\ufeff{plain}", plain.replace("\n", "\r\n"), f"\n\n{plain}  \n\n", plain.rstrip()]
        if kind != "JSON":
            texts.append("// Žofie's licence\r\n/* Customers, {\n   and more. */\n" + plain.replace("\n", " // a remark\n", 1) + "// the end")
        for text in texts:
            expect_equal(registry.register(extension, text, kind), schema_id, f"the id of {text!r} over HTTP")
        for content in [*(text.encode() for text in texts), plain.replace("\n", "\r\n").encode("utf-16")]:
            file = cluster.home / f"My Customer.{extension.upper()}"
            file.write_bytes(content)
            (entry,) = json.loads(ottla(cluster, "schema", "register", extension, file, "-o", "json"))
            expect_equal(entry["id"], schema_id, f"the id of the file {content!r}")
    body = b"\xef\xbb\xbf" + json.dumps(submission('"int"'), indent=2).replace("\n", "\r\n").encode()
    registry.ok("POST", "/subjects/body-from-a-file/versions", body)


def broken_records_are_shown_as_bytes_and_numbers_stay_exact(cluster: Cluster) -> None:
    registry = start_alone(cluster)
    money = {"type": "bytes", "logicalType": "decimal", "precision": 38, "scale": 9}
    schemas = {
        "AVRO": avro_record("R", {"name": "whole", "type": "long"}, {"name": "exact", "type": money}),
        "JSON": {"type": "object"},
        "PROTOBUF": PROTO3 + "message R { sint64 whole = 1; uint64 exact = 2; }",
    }
    for kind, schema in schemas.items():
        exact = "18446744073709551615" if kind == "PROTOBUF" else "12345678901234567890.123456789"
        prefix = b"\0" + registry.register(f"{kind}-value", schema, kind).to_bytes(4, "big")
        broken = [(b"\0\0\0\x30\x39\2", [], "12345"), (prefix + b"\0\x08\xff\xff", [], ""), (prefix + b"\xfe" * 12, [], ""),
                  (b"\2", [("__value_schema_id", b"\1" + b"\7" * 16)], "07070707")]
        cluster.create_topic(kind, [[1]])
        expect_equal(produce(cluster, kind, [(None, value, headers) for value, headers, _ in broken]), [], "the errors of the producer")
        ottla(cluster, "produce", kind, "--value-schema", stdin=f'{{"whole":-9223372036854775807,"exact":{exact}}}\r\n')
        *lines, last = [json.loads(line, parse_float=Decimal) for line in ottla(cluster, "consume", kind, "--exit", "--format", "json").splitlines()]
        expect_equal({name: Decimal(number) for name, number in last["value_decoded"].items()},
                     {"whole": Decimal(-9223372036854775807), "exact": Decimal(exact)}, f"the numbers in {kind}")
        for (value, _, named), line in zip(broken, lines, strict=True):
            shown = base64.b64decode(line["value_base64"]) if "value_base64" in line else line["value"].encode()
            expect(shown == value and "value_decoded" not in line and named in line["value_error"], f"a broken record is shown as {line}")


def the_bug_reports_of_other_registries_do_not_apply(cluster: Cluster) -> None:
    registry = start_alone(cluster)

    def check(subject: str, *schema: object) -> dict[str, object]:
        return registry.ok("POST", f"/compatibility/subjects/{subject}/versions/latest?verbose=true", submission(*schema))

    # redpanda-data/redpanda#4970: a primitive type is printed as Java prints it.
    expect_equal(registry.get(f"/schemas/ids/{registry.register('key', {'type': 'string'})}")["schema"], '"string"', "a primitive type")
    # redpanda-data/redpanda#11912: a namespace that is repeated in a nested record makes no other schema.
    ids = {registry.register("nested", avro_record("Outer", {"name": "a", "type": avro_record("Inner") | own}) | {"namespace": "shop"})
           for own in ({}, {"namespace": "shop"})}
    expect_equal(len(ids), 1, "the number of ids of one schema")
    # Apicurio/apicurio-registry#2226: ksqlDB tells an unknown schema from an unknown subject.
    registry.refuses(40403, "POST", "/subjects/key", submission('"int"'))
    registry.refuses(40401, "POST", "/subjects/unknown", submission('"int"'))
    # Aiven-Open/karapace#837: the look-up of an invalid schema is no server error.
    expect(registry.call("POST", "/subjects/key", submission({"type": "no_such_type"}))[0] in (404, 422), "an invalid look-up fails")
    # redpanda-data/redpanda#12656: a subject without a config of its own has one code, whether it exists or not.
    for subject in ("key", "unknown"):
        registry.refuses(40408, "GET", f"/config/{subject}")
    # Aiven-Open/karapace#1273: serializers ask for associations first, and need the usual body with a 404.
    expect_equal(registry.get("/associations/resources/-/orders?resourceType=topic"), [], "the associations")
    registry.refuses(404, "GET", "/no/such/route")
    # Aiven-Open/karapace#454: Java takes a verdict without messages for compatible.
    verdict = check("key", '"int"')
    expect(not verdict["is_compatible"] and "TYPE_MISMATCH" in str(verdict["messages"]), f"the verdict is {verdict}")
    # Aiven-Open/karapace#1329, confluentinc/schema-registry#3779: recursive JSON Schemas are compared.
    tree = {"type": "object", "properties": {"size": {"type": "integer"}, "child": {"$ref": "#/$defs/child"}},
            "$defs": {"child": {"type": "array", "items": {"$ref": "#"}}}, "$schema": "https://json-schema.org/draft/2020-12/schema"}
    registry.register("tree", tree, "JSON")
    expect_equal([check("tree", compact(tree).replace("integer", other), "JSON")["is_compatible"] for other in ("number", "string")],
                 [True, False], "the verdicts on a recursive schema")
    # confluentinc/schema-registry#2956: a stored schema is found with `normalize`, although it was stored without.
    unsorted = PROTO3 + "enum Kind { B = 0; A = 2; C = 1; } message M { Kind kind = 2; string name = 1; }"
    schema_id = registry.register("unsorted", unsorted, "PROTOBUF")
    stored = submission(registry.get(f"/schemas/ids/{schema_id}")["schema"], "PROTOBUF")
    expect_equal(registry.ok("POST", "/subjects/unsorted?normalize=true", stored)["id"], schema_id, "the id that a look-up finds")
    # Apicurio/apicurio-registry#9159, Aiven-Open/karapace#1060: a map of an imported type survives as a descriptor.
    imports = PROTO3 + 'import "google/protobuf/struct.proto"; message M { map<string, google.protobuf.Value> values = 1; }'
    descriptor = registry.get(f"/schemas/ids/{registry.register('map', imports, 'PROTOBUF')}?format=serialized")["schema"]
    expect(b".google.protobuf.Value" in base64.b64decode(descriptor), f"the descriptor is {descriptor}")
    expect(check("map", descriptor, "PROTOBUF")["is_compatible"], "a schema is incompatible with its own descriptor")


if __name__ == "__main__":
    run(harmful_schemas_are_refused_quickly_and_nothing_is_fetched, files_are_read_as_editors_save_them,
        broken_records_are_shown_as_bytes_and_numbers_stay_exact, the_bug_reports_of_other_registries_do_not_apply, all_need=["plain"])
