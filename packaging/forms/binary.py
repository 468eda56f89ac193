"""Builds the portable binary, and checks and strips the binary that is packaged.

A binary needs the glibc that it was linked against. So the portable one is compiled and linked against the headers and
libraries of glibc 2.17, which conda-forge publishes. Linking glibc statically would break its name service.
"""

import platform
import re
from pathlib import Path

from .tools import TARGET, Failure, cargo, from_conda_forge, run, tool

PORTABLE_GLIBC = (2, 17)
CONDA_PLATFORMS = {"x86_64": "linux-64", "aarch64": "linux-aarch64"}
# Every Linux with glibc has these libraries, and the manylinux tags of wheels allow them.
SYSTEM_LIBRARY = re.compile(r"(lib(c|dl|gcc_s|m|pthread|rt|util)|ld-linux[\w-]*)\.so\.\d")


def machine() -> str:
    if platform.system() != "Linux" or platform.machine() not in CONDA_PLATFORMS:
        raise Failure(f"packages can be built only on Linux for {' or '.join(CONDA_PLATFORMS)}")
    return platform.machine()


def old_system(processor: str) -> tuple[Path, Path]:
    """Returns the root of a system with glibc 2.17, and the directory of a libgcc that runs there."""
    subdir = CONDA_PLATFORMS[processor]
    name = "glibc-2.17" if processor == machine() else f"glibc-2.17-{processor}"
    prefix = from_conda_forge(name, f"sysroot_{subdir}=2.17", "libgcc=16.2.0", subdir=subdir)
    return prefix / f"{processor}-conda-linux-gnu/sysroot", prefix / "lib"


def portable_command(processor: str) -> tuple[list[str], dict[str, str]]:
    """The command that builds the portable binary, and its variables. Another processor than this machine's needs a cross compiler."""
    sysroot, libgcc = old_system(processor)
    target = f"{processor}-unknown-linux-gnu"
    # Debian's gcc finds the machine's own start files and libraries in spite of --sysroot, unless -B and -L come first.
    link = [f"--sysroot={sysroot}", f"-B{sysroot}/usr/lib64", f"-L{sysroot}/usr/lib64", f"-L{libgcc}"]
    # With --target, the flags do not reach build scripts.
    command = [cargo(), "rustc", "--profile", "optimized", "--locked", "--package", "ottla", "--bin", "ottla", "--target", target]
    variables = {f"CFLAGS_{target.replace('-', '_')}": f"'--sysroot={sysroot}'", "CC_SHELL_ESCAPED_FLAGS": "1",
                 "CARGO_TARGET_DIR": str(TARGET)}
    if processor != machine():
        compiler = tool(f"{processor}-linux-gnu-gcc", f"gcc-{processor.replace('_', '-')}-linux-gnu")
        variables[f"CARGO_TARGET_{target.replace('-', '_').upper()}_LINKER"] = compiler
    return [*command, "--", *(f"-Clink-arg={flag}" for flag in link)], variables


def build_portable(processor: str, further_variables: dict[str, str] | None = None) -> Path:
    tool("cc", "build-essential")
    command, variables = portable_command(processor)
    run(*command, env=variables | (further_variables or {}), shown=True)

    built = TARGET / f"{processor}-unknown-linux-gnu/optimized/ottla"
    if (needed := oldest_glibc(built)) > PORTABLE_GLIBC:
        raise Failure(f"{built} needs glibc {needed[0]}.{needed[1]}, so the linker has used this machine's libraries; "
                      "unset RUSTFLAGS, CC and LIBRARY_PATH")
    return built


def stripped(binary: Path, copy: Path, version: str) -> Path:
    """Checks that `binary` is this version of Ottla, and writes a copy without symbols."""
    if not binary.is_file():
        raise Failure(f"{binary} is not a file; build Ottla first, or leave out --binary")
    with open(binary, "rb") as file:
        if file.read(4) != b"\x7fELF":
            raise Failure(f"{binary} is not a Linux program; give the path of a build of Ottla")
    run(tool("strip", "binutils"), "--remove-section=.comment", "-o", copy, binary)
    copy.chmod(0o755)
    found = run(copy, "--version").partition("\n")[0]
    if found != f"ottla {version}":
        raise Failure(f"{binary} calls itself {found!r}; give a build of this checkout, which is ottla {version}")
    return copy


def oldest_glibc(binary: Path) -> tuple[int, int]:
    """The oldest glibc that has every symbol version of the binary, but none before 2.17, which Rust needs."""
    text = run(tool("readelf", "binutils"), "--dynamic", "--version-info", "--wide", binary, env={"LC_ALL": "C"})
    for library in re.findall(r"\(NEEDED\).*\[(.*)\]", text):
        if not SYSTEM_LIBRARY.fullmatch(library):
            raise Failure(f"{binary} needs {library}, which the packages do not bring along; link it statically")
    versions = [(int(major), int(minor)) for major, minor in re.findall(r"Name: GLIBC_(\d+)\.(\d+)", text)]
    return max([PORTABLE_GLIBC, *versions])
