"""The suites of `operations/`, in which an operator does something to a cluster of Ottla's nodes."""

from .cache import HERE
from .results import NOT_APPLICABLE, Check
from .suite import OurProgram


class Operations(OurProgram):
    """Runs `operations/KIND.py`, which starts clusters of its own. Any attribute of a suite may be given by its name."""

    client = "confluent-kafka and Ottla's commands"
    version = "2.16.1"
    language = "Python, Rust"
    waits_mostly = True
    seconds_max = 900

    def __init__(self, kind, exercises, **attributes):
        self.kind, self.name, self.exercises = kind, f"operations-{kind}", exercises
        vars(self).update(attributes)

    def prepare(self, cache):
        cache.with_python()

    def command(self, run):
        program = HERE / "operations" / f"{self.kind}.py"
        full = ["--full"] if run.full else []
        return [run.cache.with_python(), program, "--ottla-binary", run.ottla, "--home", run.home, *full]

    def checks(self, run):
        if run.broker.name != "ottla":
            return [Check(self.name, NOT_APPLICABLE, "it uses the commands and HTTP routes of Ottla")]
        return super().checks(run)
