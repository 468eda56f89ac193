"""Installs, upgrades, removes and purges the .deb in a new Debian system, which is a directory with a network of its own.

No systemd runs there. A script stands in for `systemctl` and records its calls, and the checks start the unit's command.
"""

import ctypes
import os
import re
import shutil
import stat

import checks
from installed import (
    BINARY,
    VARIABLES,
    WORK,
    as_service,
    built,
    expect_records,
    output,
    package,
    serves_a_client,
    service_of,
    write,
)

SYSTEM = WORK / "system"
CONFIGURATION = SYSTEM / "etc/ottla/server.properties"
ENABLED = SYSTEM / "etc/systemd/system/multi-user.target.wants/ottla.service"
IN_SYSTEM = ["unshare", f"--root={SYSTEM}", "--mount-proc"]
# The packaged configuration has this address.
BOOTSTRAP = "localhost:9092"
CLONE_NEWNET = 0x40000000
written = []


def inside(*command, **options):
    variables = {"PATH": f"/usr/local/bin:{VARIABLES['PATH']}", "KAFKA_OTTLA_TASK_THREADS": "4"}
    return output(*IN_SYSTEM, *command, env=variables, **options)


def dpkg(*arguments):
    """Runs dpkg in the system, and returns the commands that the package's scripts have given to systemctl."""
    calls = SYSTEM / "systemctl.log"
    calls.write_text("")
    inside("dpkg", *arguments)
    return [" ".join(word for word in line.split() if not word.startswith("-")) for line in calls.read_text().splitlines()]


def service():
    """Starts the unit's command. From now on this program has a new network, in which the default ports are its own."""
    assert ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET) == 0, os.strerror(ctypes.get_errno())
    output("ip", "link", "set", "lo", "up")
    unit, command = service_of(SYSTEM)
    user, group = (inside("id", option, unit["User"]).strip() for option in ("-u", "-g"))
    as_user = [f"--setuid={user}", f"--setgid={group}", f"--wd={unit['WorkingDirectory']}"]
    return as_service([*IN_SYSTEM, *as_user, *command], SYSTEM / "run/notify", named="/run/notify")


def the_same_binary_gives_the_same_packages():
    forms = ["--binary", BINARY, "--only", "tarball,deb,wheel"]
    package(*forms)
    package(*forms, dist=WORK / "again")
    assert (WORK / "dist/SHA256SUMS").read_text() == (WORK / "again/SHA256SUMS").read_text()


def lintian_has_no_error_and_no_warning():
    output("lintian", "--allow-root", "--fail-on", "error,warning", built("*.deb"))


def an_installation_makes_a_user_and_starts_nothing():
    output("mmdebstrap", "--quiet", "--variant=essential", "--include=adduser,systemd", "bookworm", SYSTEM)
    (SYSTEM / "run/systemd/system").mkdir(parents=True)
    systemctl = SYSTEM / "usr/local/bin/systemctl"
    systemctl.write_text('#!/bin/sh\necho "$*" >>/systemctl.log\n')
    systemctl.chmod(0o755)
    shutil.copy(built("*.deb"), SYSTEM / "ottla.deb")
    assert dpkg("--install", "/ottla.deb") == ["daemon-reload"]
    assert not ENABLED.is_symlink()
    assert inside("stat", "-c", "%U:%G %a", "/etc/ottla", "/var/lib/ottla").splitlines() == ["root:ottla 750", "ottla:ottla 750"]
    assert inside("dpkg", "--verify", "ottla") == ""
    assert "ottla" in inside("bash", "-c", "source /usr/share/bash-completion/completions/ottla && complete -p ottla")


def systemd_accepts_the_unit():
    verify = ["systemd-analyze", "verify", "--man=no", "--recursive-errors=no"]
    assert inside(*verify, "ottla.service") == ""
    unit = (SYSTEM / "usr/lib/systemd/system/ottla.service").read_text()
    (SYSTEM / "misspelt.service").write_text(unit.replace("RestartSec", "RestartSecs"))
    assert "RestartSecs" in inside(*verify, "/misspelt.service", code=1)
    inside("/bin/systemctl", "--root=/", "enable", "ottla")
    assert ENABLED.is_symlink()


def an_upgrade_keeps_the_broker_running_and_the_configuration_as_edited():
    tree = WORK / "newer"
    output("dpkg-deb", "--raw-extract", built("*.deb"), tree)
    control = tree / "DEBIAN/control"
    control.write_text(re.sub(r"(?m)^Version: .*", r"\g<0>+1", control.read_text()))
    output("dpkg-deb", "-Znone", "--build", tree, SYSTEM / "newer.deb")
    edited = CONFIGURATION.read_text() + "num.partitions=3\n"
    CONFIGURATION.write_text(edited)
    with service() as broker:
        written.extend(write(BOOTSTRAP, "letters"))
        assert dpkg("--install", "/newer.deb") == ["daemon-reload"]
        assert broker.poll() is None
        serves_a_client(BOOTSTRAP)
    assert CONFIGURATION.read_text() == edited
    assert ENABLED.is_symlink()


def a_removal_stops_the_service_and_keeps_the_configuration():
    assert dpkg("--remove", "ottla") == ["stop ottla.service", "daemon-reload"]
    assert CONFIGURATION.exists() and not (SYSTEM / "usr/bin/ottla").exists()


def a_purge_keeps_the_data_for_the_next_installation():
    dpkg("--purge", "ottla")
    assert not CONFIGURATION.parent.exists() and not ENABLED.is_symlink()
    dpkg("--install", "/ottla.deb")
    assert stat.S_IMODE(CONFIGURATION.parent.stat().st_mode) == 0o750
    with service():
        expect_records(BOOTSTRAP, "letters", written)


checks.CHECK_SECONDS_MAX = 600
checks.run([(check.__name__, check) for check in (
    the_same_binary_gives_the_same_packages,
    lintian_has_no_error_and_no_warning,
    an_installation_makes_a_user_and_starts_nothing,
    systemd_accepts_the_unit,
    an_upgrade_keeps_the_broker_running_and_the_configuration_as_edited,
    a_removal_stops_the_service_and_keeps_the_configuration,
    a_purge_keeps_the_data_for_the_next_installation,
)])
