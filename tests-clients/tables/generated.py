"""Generates a schema in Avro, Protobuf or JSON Schema, its evolutions, and records with the rows that a table must have for them."""

import base64
import io
import json
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from importlib import import_module
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory
from typing import Any, ClassVar
from uuid import UUID

EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
COLOURS = ["RED", "GREEN", "BLUE"]
DEPTH_MAX = 3


def integer(low: int, high: int) -> Callable[[Random], int]:
    return lambda random: random.choice([low, high - 1, 0, random.randrange(low, high), random.randrange(100)])


def decimal(precision: int, scale: int) -> Callable[[Random], Decimal]:
    return lambda random: Decimal(f"{integer(1 - 10**precision, 10**precision)(random)}e-{scale}")


# The values of each kind of leaf, as the readers return them.
VALUES: dict[str, Callable[[Random], Any]] = {
    "any": lambda random: json.dumps(random.choice([7, "é", [1, None], {"a": {"b": True}}]), separators=(",", ":"), ensure_ascii=False),
    "boolean": lambda random: random.random() < 0.5,
    "bytes": lambda random: random.randbytes(random.randrange(5)),
    "date": lambda random: date(1970, 1, 1) + timedelta(random.randrange(-40_000, 40_000)),
    "decimal-7": decimal(7, 2), "decimal-16": decimal(16, 2), "decimal-38": decimal(38, 2),
    "double": lambda random: random.uniform(-1e9, 1e9),
    "enum": lambda random: random.choice(COLOURS),
    "fixed": lambda random: random.randbytes(3),
    "float": lambda random: random.randrange(-4000, 4000) / 8,
    "int": integer(-1 << 31, 1 << 31), "long": integer(-1 << 63, 1 << 63), "uint32": integer(0, 1 << 32), "uint64": integer(0, 1 << 64),
    "string": lambda random: "".join(random.choices('az"\\ é字🦦', k=random.randrange(30))),
    "time": lambda random: random.randrange(86_400 * 10**6),
    "timestamp": lambda random: EPOCH + timedelta(milliseconds=random.randrange(-1 << 40, 1 << 42)),
    "uuid": lambda random: str(UUID(int=random.getrandbits(128))),
}
WIDER = {"int": "long", "float": "double", "decimal-7": "decimal-16", "decimal-16": "decimal-38"}


@dataclass
class Node:
    """A field, a branch of a union, or the element of a list or map. `kind` is a leaf's, or `struct`, `list`, `map` or `union`."""

    kind: str
    number: int
    name: str
    column: str
    is_optional: bool = False
    is_dropped: bool = False
    is_oneof: bool = False
    aliases: list[str] = field(default_factory=list)
    all_children: list[Node] = field(default_factory=list)

    @property
    def children(self) -> list[Node]:
        return [child for child in self.all_children if not child.is_dropped]

    def walk(self) -> Iterator[Node]:
        yield self
        for child in self.children:
            yield from child.walk()

    def completed(self, value: Any) -> Any:
        """Adds the columns that a value lacks, since they were dropped, added later, or are other branches."""
        if value is None or not self.all_children:
            return value
        if self.kind == "list":
            return [self.children[0].completed(item) for item in value]
        if self.kind == "map":
            return {key: self.children[0].completed(item) for key, item in value.items()}
        columns = {}
        for child in self.all_children:
            own = value.get(child.column)
            # The members of a oneof have their columns beside the other fields of the message.
            columns |= child.completed(own or {}) if child.is_oneof else {child.column: child.completed(own)}
        return columns


class Generator(ABC):
    schema_type: str
    leaves: ClassVar[dict[str, Any]]
    containers: tuple[str, ...] = ("struct", "list", "map", "union")
    can_rename = True

    def __init__(self, seed: int) -> None:
        self.random, self.count = Random(seed), 0
        self.root = self.node("struct", DEPTH_MAX)
        self.root.is_optional = False
        self.root.all_children += [self.node(kind, 1) for kind in [*self.leaves, *self.containers]]
        for kind in ("list", "map"):
            if kind in self.containers:
                self.root.all_children.append(self.node(kind, 1))
                self.root.all_children[-1].all_children = [self.node("struct", 2)]

    def node(self, kind: str, depth: int) -> Node:
        self.count += 1
        node = Node(kind, self.count, f"f{self.count}", f"f{self.count}", self.random.random() < 0.5)
        if kind == "struct":
            node.all_children = [self.any_node(depth + 1, kind) for _ in range(self.random.randint(1, 3))]
        elif kind == "union":
            node.all_children = [self.branch(kind, depth + 1) for kind in ("long", "string", "struct")]
        elif kind in ("list", "map"):
            node.all_children = [self.any_node(depth + 1, kind)]
        return node

    def any_node(self, depth: int, parent: str) -> Node:
        is_leaf = depth > DEPTH_MAX or self.random.random() < 0.5
        return self.node(self.random.choice(list(self.leaves) if is_leaf else self.containers_in(parent)), depth)

    def containers_in(self, _parent: str) -> tuple[str, ...]:
        return self.containers

    def branch(self, kind: str, depth: int) -> Node:
        node = self.node(kind, depth)
        node.is_optional = False
        return node

    def evolve(self) -> None:
        """Widens half of the numbers. In any struct it adds, drops and renames fields, and gives strings a type that needs a new column."""
        count = self.count
        for node in (it for it in self.root.walk() if it.number <= count):
            if WIDER.get(node.kind) in self.leaves and self.random.random() < 0.5:
                node.kind = WIDER[node.kind]
            if node.kind == "union" and self.random.random() < 0.3:
                node.all_children.append(self.branch("struct", DEPTH_MAX))
            if node.kind != "struct":
                continue
            for child in node.children[1:]:
                chance = self.random.random()
                if chance < 0.05:
                    child.is_dropped = True
                elif chance < 0.15 and self.can_rename and child.kind != "union":
                    child.aliases, child.name = [*child.aliases, child.name], f"{child.name}x"
                elif chance > 0.7 and child.kind == "string" and not child.aliases:
                    child.is_dropped = True
                    node.all_children.append(Node("boolean", child.number, child.name, f"{child.name}_2"))
            if node is self.root or self.random.random() < 0.5:
                node.all_children.append(self.any_node(DEPTH_MAX, "struct"))

    def value(self, node: Node, parent: str = "struct") -> tuple[Any, Any]:
        """What the format's library encodes, and what the column has."""
        if self.may_be_null(node, parent) and self.random.random() < 0.25:
            return None, None
        if node.kind in ("list", "map"):
            items = {f"k{key}": self.value(node.children[0], node.kind) for key in range(self.random.randrange(4))}
            sides = [{key: pair[side] for key, pair in items.items()} for side in (0, 1)]
            return (sides[0], sides[1]) if node.kind == "map" else (list(sides[0].values()), list(sides[1].values()))
        if node.kind == "union":
            branch = self.random.choice(node.children)
            given, expected = self.value(branch, "union")
            return (branch.name, given), {branch.column: expected}
        if node.kind == "struct":
            pairs = [(child, *self.value(child)) for child in node.children]
            return self.struct({child.name: given for child, given, _ in pairs}), {child.column: expected for child, _, expected in pairs}
        expected = VALUES[node.kind](self.random)
        return self.leaf(node.kind, expected), expected

    def may_be_null(self, node: Node, _parent: str) -> bool:
        return node.is_optional

    def struct(self, fields: dict[str, Any]) -> Any:
        return fields

    def leaf(self, _kind: str, value: Any) -> Any:
        return value

    @abstractmethod
    def schema(self) -> str: ...

    @abstractmethod
    def encode(self, values: list[Any]) -> list[bytes]:
        """The payloads that follow the schema's id."""


class Avro(Generator):
    schema_type = "AVRO"
    leaves: ClassVar[dict[str, Any]] = {kind: kind for kind in ("boolean", "bytes", "double", "float", "int", "long", "string")} | {
        "date": {"type": "int", "logicalType": "date"}, "time": {"type": "long", "logicalType": "time-micros"},
        "timestamp": {"type": "long", "logicalType": "timestamp-millis"}, "uuid": {"type": "string", "logicalType": "uuid"},
        "enum": {"type": "enum", "symbols": COLOURS}, "fixed": {"type": "fixed", "size": 3},
    } | {f"decimal-{digits}": {"type": "bytes", "logicalType": "decimal", "precision": digits, "scale": 2} for digits in (7, 16, 38)}

    def branch(self, kind: str, depth: int) -> Node:
        node = super().branch(kind, depth)
        node.name = node.column = f"T{node.number}" if kind == "struct" else kind
        return node

    def type_of(self, node: Node) -> Any:
        types = [self.type_of(child) for child in node.children]
        if node.kind == "struct":
            fields = [{"name": child.name, "type": own, "aliases": child.aliases} for child, own in zip(node.children, types)]
            types = [{"type": "record", "name": f"T{node.number}", "fields": fields}]
        elif node.kind in ("list", "map"):
            types = [{"type": "array", "items": types[0]} if node.kind == "list" else {"type": "map", "values": types[0]}]
        elif node.kind != "union":
            types = [self.leaves[node.kind] | {"name": f"T{node.number}"} if node.kind in ("enum", "fixed") else self.leaves[node.kind]]
        return ["null", *types] if node.is_optional else types if node.kind == "union" else types[0]

    def schema(self) -> str:
        return json.dumps(self.type_of(self.root))

    def encode(self, values: list[Any]) -> list[bytes]:
        fastavro, payloads = import_module("fastavro"), []
        parsed = fastavro.parse_schema(self.type_of(self.root))
        for value in values:
            fastavro.schemaless_writer(payload := io.BytesIO(), parsed, value)
            payloads.append(payload.getvalue())
        return payloads


class Protobuf(Generator):
    schema_type = "PROTOBUF"
    leaves: ClassVar[dict[str, Any]] = {kind: kind for kind in ("bytes", "double", "float", "string", "uint32", "uint64")} | {
        "boolean": "bool", "enum": "Colour", "int": "sint32", "long": "sint64", "timestamp": "google.protobuf.Timestamp"}

    def node(self, kind: str, depth: int) -> Node:
        node = super().node(kind, depth)
        node.is_oneof = kind == "union"
        return node

    def containers_in(self, parent: str) -> tuple[str, ...]:
        return self.containers if parent == "struct" else ("struct",)

    def may_be_null(self, node: Node, parent: str) -> bool:
        return node.is_optional and parent == "struct" and node.kind not in ("list", "map")

    def struct(self, fields: dict[str, Any]) -> Any:
        return dict(value if isinstance(value, tuple) else (name, value) for name, value in fields.items() if value is not None)

    def leaf(self, kind: str, value: Any) -> Any:
        if kind == "timestamp":
            return value.isoformat()
        return base64.b64encode(value).decode() if kind == "bytes" else value

    def field(self, node: Node) -> str:
        if node.kind == "union":
            return f"oneof {node.name} {{ {' '.join(map(self.field, node.children))} }}"
        element = node.children[0] if node.kind in ("list", "map") else node
        name = f"T{element.number}" if element.kind == "struct" else self.leaves[element.kind]
        label = {"list": f"repeated {name}", "map": f"map<string, {name}>"}.get(node.kind, f"optional {name}" if node.is_optional else name)
        return f"{label} {node.name} = {node.number};"

    def schema(self) -> str:
        messages = [f"message T{it.number} {{ {' '.join(map(self.field, it.children))} }}" for it in self.root.walk() if it.kind == "struct"]
        colours = " ".join(f"{name} = {number};" for number, name in enumerate(COLOURS))
        return "\n".join(['syntax = "proto3";', 'import "google/protobuf/timestamp.proto";', *messages, f"enum Colour {{ {colours} }}"])

    def encode(self, values: list[Any]) -> list[bytes]:
        protoc = import_module("grpc_tools.protoc")
        with TemporaryDirectory() as home:
            Path(home, "value.proto").write_text(self.schema())
            flags = [f"-I{home}", f"-I{Path(protoc.__file__ or '').parent}/_proto", "--include_imports", f"--descriptor_set_out={home}/set"]
            assert protoc.main(["protoc", *flags, "value.proto"]) == 0
            files = import_module("google.protobuf.descriptor_pb2").FileDescriptorSet.FromString(Path(home, "set").read_bytes()).file
        message = import_module("google.protobuf.message_factory").GetMessages(files)[f"T{self.root.number}"]
        return [b"\0" + import_module("google.protobuf.json_format").ParseDict(value, message()).SerializeToString() for value in values]


class JsonSchema(Generator):
    schema_type, containers, can_rename = "JSON", ("struct", "list"), False
    leaves: ClassVar[dict[str, Any]] = {"any": None, "boolean": "boolean", "double": "number", "long": "integer", "string": "string"}

    def leaf(self, kind: str, value: Any) -> Any:
        return json.loads(value) if kind == "any" else value

    def struct(self, fields: dict[str, Any]) -> Any:
        return {name: value for name, value in fields.items() if value is not None or self.random.random() < 0.5}

    def type_of(self, node: Node) -> dict[str, Any]:
        if node.kind == "any":
            return {}
        if node.kind == "struct":
            name, more = "object", {"properties": {child.name: self.type_of(child) for child in node.children}}
        else:
            name, more = ("array", {"items": self.type_of(node.children[0])}) if node.kind == "list" else (self.leaves[node.kind], {})
        return {"type": [name, "null"] if node.is_optional else name} | more

    def schema(self) -> str:
        return json.dumps(self.type_of(self.root))

    def encode(self, values: list[Any]) -> list[bytes]:
        return [json.dumps(value, ensure_ascii=False).encode() for value in values]
