"""Validates what cannot run here: the release workflow, and every branch of the .deb's scripts."""

import hashlib
import textwrap

import checks
from installed import ROOT, VARIABLES, WORK, output

from forms.tools import from_conda_forge  # isort: skip


def linter(name):
    return from_conda_forge("workflow-linters", "actionlint=1.7.12", "shellcheck=0.11.0") / "bin" / name


def actionlint_accepts_the_release_workflow():
    output(linter("actionlint"), "-shellcheck", linter("shellcheck"), ".github/workflows/release.yml", cwd=ROOT)


def run_draft_step(chart_of_arm64: bytes, code: int) -> str:
    """Runs the step that makes the release on the artifacts of two builds. A function that prints its arguments stands in for `gh`."""
    home = WORK / f"draft-{code}"
    for architecture, chart in (("amd64", b"chart"), ("arm64", chart_of_arm64)):
        build, files = home / f"packages-{architecture}", {f"{architecture}.deb": architecture.encode(), "chart.tgz": chart}
        build.mkdir(parents=True)
        for name, content in files.items():
            (build / name).write_bytes(content)
        (build / "SHA256SUMS").write_text("".join(f"{hashlib.sha256(content).hexdigest()}  {name}\n" for name, content in files.items()))
    step = (ROOT / ".github/workflows/release.yml").read_text().split("name: Create a draft release\n")[1]
    script = textwrap.dedent(step.split("run: |\n")[1].split("        env:\n")[0])
    return output("bash", "-e", "-c", f'gh() {{ cat SHA256SUMS; echo "gh $*"; }}\n{script}', code=code, cwd=home,
                  env=VARIABLES | {"GITHUB_REF_NAME": "v1.2.3"})


def the_release_has_both_builds_unless_their_common_files_differ() -> None:
    *sums, command = run_draft_step(b"chart", code=0).splitlines()[-4:]
    assert sorted(line.split()[1] for line in sums) == ["amd64.deb", "arm64.deb", "chart.tgz"], sums
    assert command.startswith("gh release create v1.2.3 --draft"), command
    assert command.endswith(" ./SHA256SUMS ./amd64.deb ./arm64.deb ./chart.tgz"), command
    refusal = run_draft_step(b"another chart", code=1)
    assert "chart.tgz: FAILED" in refusal and "gh release" not in refusal, refusal


def shellcheck_accepts_the_scripts_of_the_deb():
    output(linter("shellcheck"), "postinst", "postrm", "prerm", cwd=ROOT / "packaging/deb")


checks.run([(check.__name__, check) for check in (
    actionlint_accepts_the_release_workflow,
    the_release_has_both_builds_unless_their_common_files_differ,
    shellcheck_accepts_the_scripts_of_the_deb,
)])
