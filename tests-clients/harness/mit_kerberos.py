"""Debian's MIT Kerberos, unpacked into the cache. Installing its KDC would start a service."""

import ctypes.util
import re
import shutil
import tempfile
from pathlib import Path

from .cache import Cache, NotHere, run, runtime

PROGRAMS = ["krb5-admin-server", "krb5-kdc", "krb5-user", "libsasl2-modules-gssapi-mit"]
# These are the dependencies that a machine may lack, or have in another version.
LIBRARY = re.compile(r"^lib(?:ev4|gssapi-krb5|gssrpc|k5crypto|kadm5|kdb5|krb5-3|krb5support|ss2|verto1|verto-libev)\S*$", re.MULTILINE)


def with_kerberos(cache: Cache) -> Path:
    """Returns the directory into which the packages are unpacked."""
    if not ctypes.util.find_library("gssapi_krb5"):
        raise NotHere("no library of MIT Kerberos on this machine (Debian: libgssapi-krb5-2)")
    apt_cache, apt_get, dpkg_deb = runtime("apt-cache", "apt"), runtime("apt-get", "apt"), runtime("dpkg-deb", "dpkg")
    root = cache.root / "mit-kerberos"

    def make() -> None:
        shutil.rmtree(root, ignore_errors=True)
        root.mkdir()
        # The machine's package lists may be missing or outdated, and only root could update those.
        with tempfile.TemporaryDirectory() as lists:
            own_lists = ["-o", f"Dir::State::Lists={lists}", "-o", f"Dir::Cache={lists}/cache"]
            Path(lists, "cache/archives/partial").mkdir(parents=True)
            run([apt_get, *own_lists, "update", "-qq"])
            libraries = LIBRARY.findall(run([apt_cache, *own_lists, "depends", "--recurse", "--important", *PROGRAMS]))
            run([apt_get, *own_lists, "download", "-qq", *PROGRAMS, *libraries], cwd=root)
        for package in root.glob("*.deb"):
            run([dpkg_deb, "--extract", package, root])
            package.unlink()

    cache.once(root.name, [*PROGRAMS, LIBRARY.pattern], make)
    return root
