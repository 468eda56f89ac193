"""Finds the secrets in what a node is given: properties, arguments, variables, JAAS files and PEM files."""

import re
from collections.abc import Iterator
from pathlib import Path

# A dot also matches the underscore in the name of a variable.
SECRET_KEY = re.compile(r"(?:(?:password|passphrase|secret|(?:secret|backup|access|account|sas).key|access.key.id|option.\w*token)="
                        r"|http.login=[^:\n]*:)(?!\")(.+)", re.IGNORECASE)
JAAS_OPTION = re.compile(r'\b(?:password|clientSecret|user_[^\s=]+)="((?:[^"\\]|\\.)+)"')
# The first line of a key is enough to recognise it.
PRIVATE_KEY = re.compile(r"PRIVATE KEY-----(?:\s|\\n?)*([A-Za-z0-9+/]{64})")
FILE_WITH_SECRETS = re.compile(r"(?:--config[=\n]|(?:auth.login.config|keystore.location|private.key.file)=)(/\S+)", re.IGNORECASE)
AUDIT_LOG = re.compile(r"ottla\.audit\.log=(/.+)")


def with_named_files(text: str) -> str:
    """Appends the files with settings or keys that the text names, and those that they name."""
    paths = {Path(name) for name in FILE_WITH_SECRETS.findall(text)}
    return "\n".join([text, *(with_named_files(path.read_text(errors="replace")) for path in paths if path.is_file())])


def secrets_in(text: str) -> Iterator[str]:
    """The text has one setting in a line. The placeholder of a config provider is no secret."""
    for pattern in (SECRET_KEY, JAAS_OPTION, PRIVATE_KEY):
        yield from (secret for secret in pattern.findall(text) if not secret.startswith("${"))


def is_distinctive(secret: str) -> bool:
    """A log may have a short text or an ordinary word without any leak."""
    return len(secret) >= (9 if secret.isalpha() or secret.isdigit() else 6)
