"""Options with which the tools of other languages use less processor time. The programs of tests are too short to repay optimization."""

import os

# A JVM runs without its second compiler, without threads for garbage collection, and without verifying the published jars. It would warn
# of the last option.
QUICK_JAVA = ("-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData", "-XX:-PrintWarnings", "-XX:+UnlockDiagnosticVMOptions",
              "-XX:-BytecodeVerificationRemote")
QUICK_JAVAC = tuple(f"-J{option}" for option in QUICK_JAVA)
# Python compiles the few modules that a test imports at their first use.
PIP_INSTALL = ("install", "-q", "--disable-pip-version-check", "--no-compile")
# All builds have the same flags, so that they share Go's cache. A module that wants another Go is an error, not a download.
GO_VARIABLES = {
    "CGO_ENABLED": "0",
    "GOFLAGS": "-mod=readonly -buildvcs=false -ldflags=-s '-gcflags=all=-N -l -dwarf=false'",
    "GOGC": "400",
    "GOTOOLCHAIN": "local",
}


def maven_variables() -> dict[str, str]:
    return os.environ | {"MAVEN_OPTS": " ".join([*QUICK_JAVA, os.environ.get("MAVEN_OPTS", "")])}
