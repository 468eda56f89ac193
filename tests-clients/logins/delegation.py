"""The life of a delegation token, by Kafka's own tools: a user makes it, a client logs in with it, it may not make another token, it ends."""

import base64
import os
import re
import subprocess
import tempfile
from pathlib import Path

from harness.canaries import remember

LOGIN = "org.apache.kafka.common.security.{module} required username=\"{user}\" password=\"{password}\"{more};"
TOOL_SECONDS_MAX = 180


def properties(mechanism, **login):
    text = LOGIN.format(**{"more": ""} | login)
    return f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism={mechanism}\nsasl.jaas.config={text}\n"


def life_of_a_token(tools, log4j, bootstrap, user, password):
    with tempfile.TemporaryDirectory() as folder:
        own, token = Path(folder) / "own.properties", Path(folder) / "token.properties"
        own.write_text(properties("PLAIN", module="plain.PlainLoginModule", user=user, password=password))

        def tool(name, config, *arguments):
            command = ["java", "-Xmx256m", "-XX:TieredStopAtLevel=1", f"-Dlog4j2.configurationFile={log4j}", "-cp", f"{tools}/*",
                       f"org.apache.kafka.tools.{name}", "--bootstrap-server", bootstrap, "--command-config", config, *arguments]
            ended = subprocess.run([str(part) for part in command], capture_output=True, text=True, timeout=TOOL_SECONDS_MAX)
            return ended.stdout + ended.stderr

        make = ("DelegationTokenCommand", "--create", "--max-life-time-period", "-1")
        made = tool(make[0], own, *make[1:])
        found = re.search(rf"^(\S+)\s+(\S{{80,}})\s+User:{user}", made, re.MULTILINE)
        assert found, f"no token was made: {made[-300:]}"
        identity, secret = found.groups()
        remember(os.environ["HOME_DIR"], base64.b64decode(secret))
        token.write_text(properties("SCRAM-SHA-512", module="scram.ScramLoginModule", user=identity, password=secret,
                                    more=" tokenauth=\"true\""))
        listed = tool("TopicCommand", token, "--list")
        assert "Error" not in listed and "rror while" not in listed, f"the token lets nobody in: {listed[-300:]}"
        again = tool(make[0], token, *make[1:])
        assert "not allowed" in again, f"a token has made a token: {again[-300:]}"
        ended = tool("DelegationTokenCommand", own, "--expire", "--expiry-time-period", "-1", "--hmac", secret)
        assert "Completed expire" in ended, ended[-300:]
        late = tool("TopicCommand", token, "--list")
        assert "uthentication failed" in late, f"a token that has ended lets somebody in: {late[-300:]}"
