"""Validates what cannot run here: the release workflow, and every branch of the .deb's scripts."""

import checks
from installed import ROOT, output

from forms.tools import from_conda_forge  # isort: skip


def linter(name):
    return from_conda_forge("workflow-linters", "actionlint=1.7.12", "shellcheck=0.11.0") / "bin" / name


def actionlint_accepts_the_release_workflow():
    output(linter("actionlint"), "-shellcheck", linter("shellcheck"), ".github/workflows/release.yml", cwd=ROOT)


def shellcheck_accepts_the_scripts_of_the_deb():
    output(linter("shellcheck"), "postinst", "postrm", "prerm", cwd=ROOT / "packaging/deb")


checks.run([(check.__name__, check) for check in (
    actionlint_accepts_the_release_workflow,
    shellcheck_accepts_the_scripts_of_the_deb,
)])
