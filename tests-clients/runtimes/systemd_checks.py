"""The Debian package in a system that systemd has booted, as docs/install.md describes it."""

import os
import re
import shutil

import sandbox
from clients import expect_kept, expect_served
from nodes import TIMEOUT_SECONDS, Cluster, expect, expect_equal, run, wait_until
from sandbox import Daemon, attempt, built, call, work

# The system shares the sandbox's network, and the packaged configuration has this address.
CLIENT = {"bootstrap.servers": "localhost:9092"}


class System:
    """A new Debian system, in which the package is installed. `expected_exit` is a status as the journal has it."""

    def __init__(self, cluster: Cluster, expected_exit: str | None = None) -> None:
        self.root = work() / cluster.home.name
        self.root.mkdir()
        call("tar", "--numeric-owner", "-xf", os.environ["DEBIAN_SYSTEM"], "-C", self.root)
        for name in ("hosts", "resolv.conf"):
            shutil.copy(f"/etc/{name}", self.root / "etc")
        shutil.copy(built("*.deb"), self.root / "ottla.deb")
        # The journal is kept across boots.
        (self.root / "var/log/journal").mkdir(exist_ok=True)
        self.configuration = self.root / "etc/ottla/server.properties"
        self.boot()
        cluster.defer(self.shut_down)
        cluster.defer(lambda: self.keep_journal(cluster, expected_exit))
        self.shell("dpkg --install /ottla.deb")

    def keep_journal(self, cluster: Cluster, expected_exit: str | None) -> None:
        journal = cluster.home / "journal.log"
        journal.write_text(self.shell("journalctl"))
        cluster.teardown.watch(journal)
        for status in re.findall(r"ottla\.service: Main process exited, code=\w+, status=(\d+)", journal.read_text()):
            if status != expected_exit:
                cluster.teardown.note_unexpected_exit("the service", status)

    def boot(self) -> None:
        """Returns when multi-user.target is reached."""
        self.nspawn = Daemon("systemd-nspawn", "--boot", f"--directory={self.root}", "--machine=debian", "--register=no", "--keep-unit",
                             "--link-journal=no", "--console=pipe")
        children = ["pgrep", "--parent", self.nspawn.process.pid, "--exact", "systemd"]
        self.nspawn.wait_for(*children)
        self.inside = ["nsenter", "--all", f"--target={call(*children).strip()}", "env", "-i", "PATH=/usr/sbin:/usr/bin:/sbin:/bin", "sh", "-c"]
        wait_until(lambda: attempt(*self.inside, "systemctl is-active multi-user.target").returncode == 0, "the system has booted")

    def shut_down(self) -> None:
        self.nspawn.process.terminate()
        self.nspawn.process.wait(TIMEOUT_SECONDS)

    def shell(self, line: str) -> str:
        return call(*self.inside, line)

    def service(self, name: str) -> str:
        return self.shell(f"systemctl show --value --property={name} ottla").strip()

    def configure(self, *lines: str) -> None:
        self.configuration.write_text("\n".join([self.configuration.read_text(), *lines, ""]))

    def wait_for_log(self, options: str, text: str) -> None:
        wait_until(lambda: text in self.shell(f"journalctl --unit=ottla {options}"), f"`journalctl {options}` shows {text!r}")


def the_service_survives_a_crash_and_a_reboot(cluster: Cluster) -> None:
    system = System(cluster, expected_exit="9")
    expect_equal([system.service("ActiveState"), system.service("UnitFileState")], ["inactive", "disabled"], "the service after the installation")
    system.shell("systemctl enable --now ottla && echo hello | ottla produce first")
    expect_equal(system.shell(f"stat --format=%U /proc/{system.service('MainPID')}"), "ottla\n", "the user of the node")
    expect_equal(system.service("StatusText"), "", "the status of a node that is ready")
    expect_served(CLIENT)
    system.shell("systemctl kill --signal=KILL ottla")
    wait_until(lambda: system.service("NRestarts") == "1" and system.service("ActiveState") == "active", "systemd has restarted the node")
    expect_kept(CLIENT)
    system.shut_down()
    system.boot()
    system.wait_for_log("--boot", "nothing had to be recovered")
    expect_kept(CLIENT)
    expect(" INFO " not in system.shell("journalctl --unit=ottla --priority=notice"), "lines of the level INFO have a higher priority")


def an_upgrade_leaves_the_node_running_and_a_purge_leaves_its_data(cluster: Cluster) -> None:
    system = System(cluster)
    system.configure("num.partitions=3")
    system.shell("systemctl enable --now ottla")
    expect_served(CLIENT)
    process, tree = system.service("MainPID"), cluster.home / "newer"
    call("dpkg-deb", "--raw-extract", built("*.deb"), tree)
    control = tree / "DEBIAN/control"
    control.write_text(re.sub(r"(?m)^Version: .*", r"\g<0>+1", control.read_text()))
    call("dpkg-deb", "-Znone", "--build", tree, system.root / "newer.deb")
    system.shell("dpkg --install /newer.deb")
    expect_equal(system.service("MainPID"), process, "the process after the upgrade")
    expect("num.partitions=3" in system.configuration.read_text(), "the upgrade has replaced the configuration")
    system.shell("dpkg --remove ottla")
    expect_equal(system.service("ActiveState"), "inactive", "the service after the removal")
    system.shell("dpkg --purge ottla && dpkg --install /ottla.deb")
    expect_equal(system.service("UnitFileState"), "disabled", "the service after a purge and an installation")
    system.shell("systemctl start ottla")
    expect_kept(CLIENT)


def a_wrong_configuration_is_an_error_in_the_journal_and_is_not_retried(cluster: Cluster) -> None:
    system = System(cluster, expected_exit="2")
    system.configure("num.partitions=six")
    expect(attempt(*system.inside, "systemctl start ottla").returncode != 0, "the service has started")
    expect_equal([system.service("SubState"), system.service("ExecMainStatus")], ["failed", "2"], "the state and the exit code")
    system.wait_for_log("--priority=err", "num.partitions=six")


def a_node_whose_peers_are_away_says_so_and_does_not_hold_up_the_boot(cluster: Cluster) -> None:
    system = System(cluster)
    system.configure("listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093", "controller.listener.names=CONTROLLER",
                     "controller.quorum.voters=1@localhost:9093,2@localhost:9094,3@localhost:9095")
    system.shell("systemctl enable ottla")
    system.shut_down()
    system.boot()
    wait_until(lambda: "waits for its cluster" in system.service("StatusText"), "the status says why the node is not ready")
    expect_equal(system.service("ActiveState"), "activating", "the state of the service")
    system.wait_for_log("--priority=warning", "waits for its cluster")
    system.shell("systemctl stop ottla")


if __name__ == "__main__":
    sandbox.enter("deb")
    run(the_service_survives_a_crash_and_a_reboot, an_upgrade_leaves_the_node_running_and_a_purge_leaves_its_data,
        a_wrong_configuration_is_an_error_in_the_journal_and_is_not_retried, a_node_whose_peers_are_away_says_so_and_does_not_hold_up_the_boot,
        side_by_side=1)
