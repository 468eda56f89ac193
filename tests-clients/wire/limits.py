"""The configurations of the brokers of `wire-limits`, `wire-dirs` and `wire-access`. The harness reads this file too."""

PROPERTIES = {
    "auto.create.topics.enable": "false",
    "delete.topic.enable": "false",
    "fetch.max.bytes": "1024",
    "group.max.size": "2",
    "group.max.session.timeout.ms": "200000",
    "group.min.session.timeout.ms": "1000",
    "max.connections.per.ip": "50",
    "max.connections.per.ip.overrides": "127.0.0.2:3",
    "max.incremental.fetch.session.cache.slots": "8",
    "max.request.partition.size.limit": "3",
    "message.max.bytes": "2000",
    "offset.metadata.max.bytes": "10",
    "quota.window.num": "3",
    "socket.request.max.bytes": "20000",
    "socket.receive.buffer.bytes": "20000",
    "socket.send.buffer.bytes": "-1",
}

# `{data}` is the broker's own folder.
TWO_DIRECTORIES = {
    "auto.create.topics.enable": "true",
    "log.dirs": "{data}/a,{data}/b",
    "log.segment.delete.delay.ms": "500",
}

# Everybody may do everything until there is an entry, so the scenes can make the first one.
ACCESS = {
    "allow.everyone.if.no.acl.found": "true",
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:root",
}
