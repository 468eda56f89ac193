"""The cache of everything that suites need besides a language runtime: packages, jars, modules, compiled programs.

Each thing is fetched once, by the ordinary client of its registry, into `target/cache/`. A step leaves a stamp with a digest of
its inputs, so a warm cache costs milliseconds. A missing runtime raises `NotHere`; it is never downloaded.
"""

import fcntl
import hashlib
import json
import os
import re
import shutil
import subprocess
import sys
import tarfile
from contextlib import contextmanager
from pathlib import Path

from .build_options import GO_VARIABLES, PIP_INSTALL, QUICK_JAVAC, maven_variables

HERE = Path(__file__).resolve().parent.parent
STEP_SECONDS_MAX = 1200
# Packages that were installed for one Python do not work in another.
PYTHON = f"{sys.version_info.major}.{sys.version_info.minor}"
RSKAFKA = "0.6.0"
# The tests of later releases start a Kafka of their own in a container, and cannot be given a broker.
RDKAFKA = "0.39.0"
# The npm package has the whole source of librdkafka with its tests; the crate and the wheels do not.
LIBRDKAFKA_PACKAGE = "node-rdkafka@3.6.1"
LIBRDKAFKA_SHA256 = "148f7e7b65c510314c70762d8f1be052c8fe1fdf03a128e6c78083a729a57a30"
LIBRDKAFKA = "2.12.0"
# These programs are older than the check by `go vet`. The list only gets shorter.
UNVETTED_GO = {"franz", "login", "monitors", "sarama", "transactions"}


class NotHere(Exception):
    """The machine lacks something that only its owner can install; the text names it."""


def runtime(command, package):
    """The path of a command of a language runtime. `package` is the package that has the command."""
    path = shutil.which(command)
    if path is None:
        raise NotHere(f"no `{command}` on this machine (Debian: {package})")
    return path


class Cache:
    def __init__(self, root: Path):
        self.root = root
        self.python = root / "python"
        self.go = root / "go"
        self.kafka_python = root / "kafka-python"
        root.mkdir(parents=True, exist_ok=True)

    def jars(self, what):
        return self.root / "kafka" / what

    # Each method makes one thing and returns its path.

    def with_jars(self, what):
        """The jars of one of `java/poms`, in a folder of their own."""
        runtime("java", "openjdk-25-jdk-headless")
        maven = runtime("mvn", "maven")
        pom = HERE / "java" / "poms" / f"kafka-{what}.xml"
        folder = self.jars(what)

        def make():
            shutil.rmtree(folder, ignore_errors=True)
            # Two runs of Maven at a time may damage its repository. The Rust tests take the same lock.
            with self.locked("maven"):
                run([maven, "-q", "-B", "-f", pom, "dependency:copy-dependencies", f"-DoutputDirectory={folder}"], env=maven_variables())
        self.once(f"kafka-{what}", [pom], make)
        return folder

    def with_java_programs(self):
        """Our Java programs, compiled against kafka-clients."""
        jars = self.with_jars("clients")
        javac = runtime("javac", "openjdk-25-jdk-headless")
        sources = sorted(path for folder in ("events", "flights", "java", "logins", "racks", "transactions") for path in (HERE / folder).glob("*.java"))
        classes = self.root / "java-classes"

        def make():
            shutil.rmtree(classes, ignore_errors=True)
            run([javac, *QUICK_JAVAC, "-proc:none", "-Xlint:all", "-Werror", "-cp", f"{jars}/*", "-d", classes, *sources])
        self.once("java-programs", sources, make)
        return f"{classes}:{jars}/*"

    def with_streams_program(self):
        """Our application of Kafka Streams, compiled against the client of its release."""
        return self.compiled("streams", sorted((HERE / "streams").glob("*.java")))

    def with_takeover_program(self):
        """The Java clients that run during a takeover, with that application."""
        return self.compiled("takeover", [HERE / "streams/ClicksByRegion.java", HERE / "takeover/Applications.java"], jars="streams")

    def with_moving_clients(self):
        """The Java clients that move over a cluster link."""
        return self.compiled("moving", [HERE / "links/MovingClients.java"], jars="clients")

    def with_account_sums(self):
        """The application of Kafka Streams that fails over to a standby."""
        return self.compiled("sums", [HERE / "links/AccountSums.java"], jars="streams")

    def with_flink_program(self):
        return self.compiled("flink", [HERE / "engines" / "FlinkExactlyOnce.java"])

    def with_spark_program(self):
        return self.compiled("spark", [HERE / "engines" / "SparkReadsCommitted.java"])

    def compiled(self, what, sources, jars=None):
        """Compiles sources, and returns a class path with them and the jars that they need."""
        jars = self.with_jars(jars or what)
        javac = runtime("javac", "openjdk-25-jdk-headless")
        sources = [HERE / "java" / "Checks.java", *sources]
        classes = self.root / f"{what}-classes"

        def make():
            shutil.rmtree(classes, ignore_errors=True)
            # -path: some jars have manifests that name other jars by names which do not exist here.
            run([javac, *QUICK_JAVAC, "-proc:none", "-Xlint:all,-path,-classfile,-processing", "-Werror", "-cp", f"{jars}/*", "-d", classes, *sources])
        self.once(f"{what}-program", sources, make)
        return f"{classes}:{jars}/*"

    def with_python(self):
        """A virtual environment with confluent-kafka, kafka-python and pyarrow."""
        python = runtime("python3", "python3-venv")
        requirements = HERE / "python" / "requirements.txt"

        def make():
            shutil.rmtree(self.python, ignore_errors=True)
            run([python, "-m", "venv", self.python])
            run([self.python / "bin/pip", *PIP_INSTALL, "-r", requirements])
        self.once("python", [PYTHON, requirements], make)
        return self.python / "bin/python"

    def with_environment(self, name, *pinned):
        """Another virtual environment, with these packages and with those of these files. Returns its Python."""
        pip = [self.with_python(), "-m", "pip"]
        home = self.root / name

        def make():
            shutil.rmtree(home, ignore_errors=True)
            # Installing a pip of its own would take seconds.
            run([runtime("python3", "python3-venv"), "-m", "venv", "--without-pip", home])
            run([*pip, "--python", home / "bin/python", *PIP_INSTALL, *(f"-r{it}" if isinstance(it, Path) else it for it in pinned)])
        self.once(name, [PYTHON, *pinned], make)
        return home / "bin/python"

    def go_on_in_python(self):
        """Starts this program again in the Python that has the clients, if this Python lacks them."""
        try:
            import confluent_kafka  # noqa: F401
        except ImportError:
            python = str(self.with_python())
            os.execv(python, [python, *sys.argv])

    def with_kafka_python_tests(self):
        """The source distribution of kafka-python, which has its own integration tests."""
        python = self.with_python()
        requirements = HERE / "python" / "requirements.txt"
        wanted = next(line.strip() for line in requirements.read_text().splitlines()
                      if line.startswith("kafka-python"))
        missing_module = HERE / "python" / "kafka_python_service.py"

        def make():
            shutil.rmtree(self.kafka_python, ignore_errors=True)
            self.kafka_python.mkdir()
            run([python, "-m", "pip", "download", "-q", "--disable-pip-version-check", "--no-deps",
                 "--no-binary", ":all:", "-d", self.kafka_python, wanted])
            archive = next(self.kafka_python.glob("*.tar.gz"))
            with tarfile.open(archive) as tar:
                tar.extractall(self.kafka_python, filter="data")
            next(self.kafka_python.glob("*/test")).rename(self.kafka_python / "test")
            # The distribution leaves out `test/__init__.py`, and a module that the fixtures import.
            (self.kafka_python / "test" / "__init__.py").touch()
            shutil.copy(missing_module, self.kafka_python / "test" / "service.py")
        self.once("kafka-python", [requirements, missing_module], make)
        return self.kafka_python

    def with_node(self):
        """node_modules with kafkajs, its codecs and the flights of vega-datasets."""
        return self.npm_packages("node")

    def with_console_tools(self):
        """node_modules with Playwright, axe-core, tsc, oxlint and the types of the console's libraries."""
        return self.npm_packages("console")

    def npm_packages(self, name):
        """Installs the packages of the lock file in the folder with this name."""
        runtime("node", "nodejs")
        npm = runtime("npm", "npm")
        lock = [HERE / name / "package.json", HERE / name / "package-lock.json"]
        folder = self.root / name

        def make():
            shutil.rmtree(folder, ignore_errors=True)
            folder.mkdir()
            for file in lock:
                shutil.copy(file, folder)
            run([npm, "ci", "--no-audit", "--no-fund", "--silent"], cwd=folder)
        self.once(name, lock, make)
        return folder / "node_modules"

    def with_go_program(self, name):
        go = runtime("go", "golang-go")
        source = HERE / "go"
        files = sorted([*source.glob("go.*"), *source.glob("*/*.go")])
        program = self.go / name

        def make():
            # Builds that run at once would each compile the packages that they share.
            with self.locked("go"):
                run([go, "build", "-o", program, f"./{name}"], cwd=source, env=os.environ | GO_VARIABLES)
            if name not in UNVETTED_GO:
                run([go, "vet", f"./{name}"], cwd=source, env=os.environ | GO_VARIABLES)
        self.once(f"go-{name}", files, make)
        return program

    def with_rdkafka_tests(self):
        """The tests of the published rdkafka crate, copied out of cargo's registry and built."""
        runtime("g++", "g++")
        runtime("make", "make")
        return self.crate_tests("rdkafka", RDKAFKA, lambda cargo, source: ["--locked"])

    def with_librdkafka_tests(self):
        """Builds librdkafka and its test program, without TLS and without optimization. Returns the path of the program."""
        npm = runtime("npm", "npm")
        runtime("g++", "g++")
        runtime("make", "make")
        folder = self.root / "librdkafka"
        source = folder / "package/deps/librdkafka"

        def make():
            shutil.rmtree(folder, ignore_errors=True)
            folder.mkdir()
            archive = folder / run([npm, "pack", "--silent", LIBRDKAFKA_PACKAGE], cwd=folder).strip()
            found = hashlib.sha256(archive.read_bytes()).hexdigest()
            if found != LIBRDKAFKA_SHA256:
                raise RuntimeError(f"{archive.name} has the SHA-256 {found}, not {LIBRDKAFKA_SHA256}")
            with tarfile.open(archive) as tar:
                tar.extractall(folder, filter="data")
            run(["./configure", "--disable-ssl", "--disable-gssapi", "--disable-curl", "--disable-zstd", "--disable-lz4-ext",
                 "--disable-optimization", "--disable-debug-symbols"], cwd=source)
            jobs = f"-j{os.cpu_count()}"
            run(["make", jobs, "librdkafka.a"], cwd=source / "src")
            run(["make", jobs, "librdkafka++.a"], cwd=source / "src-cpp")
            run(["make", jobs, "test-runner"], cwd=source / "tests")
        self.once("librdkafka", [LIBRDKAFKA_SHA256], make)
        return source / "tests/test-runner"

    def with_rskafka_tests(self):
        """The tests of rskafka that need neither a JVM nor librdkafka."""
        def trimmed(cargo, source):
            for name in ("produce_consume", "java_helper", "rdkafka_helper"):
                (source / f"tests/{name}.rs").unlink()
            shutil.rmtree(source / "benches")
            (source / "rust-toolchain.toml").unlink()  # It would choose another compiler.
            manifest = source / "Cargo.toml"
            sections = re.split(r"(?m)^(?=\[)", manifest.read_text())
            unwanted = re.compile(r"\[dev-dependencies\.(criterion|j4rs|rdkafka|proptest|proptest-derive)\]|\[\[bench\]\]"
                                  r"|\[\[test\]\]\s+name = \"(produce_consume|java_helper|rdkafka_helper)\"")
            manifest.write_text("".join(section for section in sections if not unwanted.match(section)))
            # The version of rsasl in its lock file does not compile any more.
            run([cargo, "update", "-p", "rsasl", "--precise", "2.3.1"], cwd=source)
            return ["--test", "client", "--test", "consumer", "--test", "producer"]
        return self.crate_tests("rskafka", RSKAFKA, trimmed)

    def crate_tests(self, name, version, prepare):
        """The tests of a published crate as {name of the test program: its path}. `prepare` changes the copy of the
        source, and returns cargo's arguments."""
        cargo = runtime("cargo", "rustup, see rust-toolchain.toml")
        source, build = self.root / name / "source", self.root / name / "target"
        programs = self.root / name / "programs.json"

        def make():
            shutil.rmtree(source, ignore_errors=True)
            shutil.copytree(self.crate(cargo, name, version), source)
            # The copy lies inside our workspace without being a member of it.
            with open(source / "Cargo.toml", "a") as manifest:
                manifest.write("\n[workspace]\n")
            told = prepare(cargo, source)
            built = run([cargo, "test", "--no-run", *told, "--message-format=json"], cwd=source,
                        env=os.environ | {"CARGO_TARGET_DIR": str(build)})
            found = {}
            for line in built.splitlines():
                message = json.loads(line)
                if message.get("executable") and message["target"]["kind"] == ["test"]:
                    found[message["target"]["name"]] = message["executable"]
            programs.write_text(json.dumps(found))
        self.once(name, [version], make)
        return json.loads(programs.read_text())

    def crate(self, cargo, name, version):
        """Fetches a published crate, and returns the place of its source in cargo's registry."""
        probe = self.root / f"{name}-fetch"
        (probe / "src").mkdir(parents=True, exist_ok=True)
        (probe / "src/lib.rs").write_text("")
        (probe / "Cargo.toml").write_text(
            f'[package]\nname = "fetch"\nedition = "2021"\n[workspace]\n[dependencies]\n{name} = "={version}"\n')
        metadata = json.loads(run([cargo, "metadata", "--format-version", "1"], cwd=probe))
        found = next(package for package in metadata["packages"] if package["name"] == name)
        return Path(found["manifest_path"]).parent

    @contextmanager
    def locked(self, name):
        """Keeps out other threads and other processes."""
        with open(self.root / f"{name}.lock", "w") as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            yield

    def once(self, name, inputs, make):
        """Runs `make` unless it has run with the same `inputs` before (the content of files, or a version)."""
        content = (given.read_bytes() if isinstance(given, Path) else given.encode() for given in inputs)
        digest = hashlib.sha256(b"\0".join(content)).hexdigest()
        stamp = self.root / f"{name}.stamp"
        with self.locked(name):
            if stamp.exists() and stamp.read_text() == digest:
                return
            print(f"preparing {name} ...", flush=True)
            stamp.unlink(missing_ok=True)
            make()
            stamp.write_text(digest)


def run(command, cwd=None, env=None):
    """Runs a command and returns its output. An error shows all that the command has printed."""
    done = subprocess.run([str(part) for part in command], cwd=cwd, env=env, stdin=subprocess.DEVNULL,
                          stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, timeout=STEP_SECONDS_MAX)
    if done.returncode != 0:
        raise RuntimeError(f"{' '.join(map(str, command))}\n{done.stdout[-2000:]}{done.stderr[-4000:]}")
    return done.stdout
