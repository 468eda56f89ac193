"""The suites of `console/`, in which a browser uses the web console."""

from typing import Any

from .cache import HERE, Cache, runtime
from .operations import Operations


class Console(Operations):
    client = "Chromium, driven by Playwright"
    version = "1.66.1"
    language = "JavaScript"
    waits_mostly = False
    seconds_max = 3000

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


class ConsoleBehindNginx(Console):
    def __init__(self) -> None:
        super().__init__()
        self.name, self.exercises = "console-nginx", "the same through nginx with its defaults, under a path, and to three brokers in turn"

    def prepare(self, cache: Cache) -> None:
        super().prepare(cache)
        runtime("nginx", "nginx")

    def command(self, run: Any) -> list[object]:
        return [*super().command(run), "--nginx"]


class SignOn(Operations):
    client, version, language = "oidc-provider and Chromium", "9.17.0", "JavaScript, Python"

    def __init__(self) -> None:
        super().__init__("http_sign_on", "single sign-on through a real OpenID provider: behind nginx, with short tokens, during faults")

    def prepare(self, cache: Cache) -> None:
        super().prepare(cache)
        runtime("chromium", "chromium")
        runtime("nginx", "nginx")
        cache.with_console_tools()
        cache.npm_packages("openid")
