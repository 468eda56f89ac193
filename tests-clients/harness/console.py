"""The suite of `console/`, in which a browser uses the web console."""

from .cache import HERE, runtime
from .operations import Operations


class Console(Operations):
    client = "Chromium, driven by Playwright"
    version = "1.66.1"
    language = "JavaScript"
    waits_mostly = False

    def __init__(self):
        exercises = "every screen and action of the console on three brokers: with and without ACLs, while one is killed; axe-core"
        super().__init__("console", exercises, name="console")

    def prepare(self, cache):
        super().prepare(cache)
        runtime("chromium", "chromium")
        cache.with_node()
        cache.with_console_tools()

    def command(self, run):
        return [run.cache.with_python(), HERE / "console" / "browser.py", "--ottla-binary", run.ottla, "--home", run.home]
