"""Makes an authority, and its certificates for a broker on this machine and for a client, as PEM files, by openssl."""

import subprocess
from pathlib import Path

DAYS = "30"
# `renewed` is the second certificate of the broker.
SUBJECTS = {"broker": "/CN=broker", "renewed": "/CN=broker", "stranger": "/CN=stranger", "client": "/O=Ottla/CN=alice"}


def make_certificates(folder: Path, key_password=None, addresses=("127.0.0.1",)):
    """Writes `authority.pem`, which all trust, and for each subject a file with its key and certificates. With a password, all keys but
    the client's are encrypted."""
    folder.mkdir(parents=True, exist_ok=True)

    def openssl(*arguments):
        subprocess.run(["openssl", *map(str, arguments)], check=True, capture_output=True, cwd=folder)
    new = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes")
    openssl("req", "-x509", *new, "-keyout", "authority.key", "-out", "authority.pem", "-days", DAYS, "-subj", "/CN=authority",
            "-addext", "keyUsage=keyCertSign")
    (folder / "names").write_text("subjectAltName=DNS:localhost" + "".join(f",IP:{address}" for address in addresses) + "\n")
    for name, subject in SUBJECTS.items():
        openssl("req", *new, "-keyout", f"{name}.key", "-out", f"{name}.csr", "-subj", subject)
        openssl("x509", "-req", "-in", f"{name}.csr", "-CA", "authority.pem", "-CAkey", "authority.key", "-CAcreateserial",
                "-days", DAYS, "-extfile", "names", "-out", f"{name}.crt")
        if key_password and name != "client":
            openssl("pkcs8", "-topk8", "-v1", "PBE-SHA1-3DES", "-in", f"{name}.key", "-out", f"{name}.locked", "-passout", f"pass:{key_password}")
            (folder / f"{name}.locked").replace(folder / f"{name}.key")
        parts = [(folder / part).read_text() for part in (f"{name}.key", f"{name}.crt", "authority.pem")]
        (folder / f"{name}.pem").write_text("".join(parts))
