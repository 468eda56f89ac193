"""Validates what cannot run here: the release workflow, and every branch of the .deb's scripts."""

import hashlib
import json
import sys
import textwrap

import checks
from image_archives import empty_image
from installed import ROOT, VARIABLES, WORK, output

from forms.tools import from_conda_forge  # isort: skip
from join_images import blob_path, files_of  # isort: skip


def linter(name):
    return from_conda_forge("workflow-linters", "actionlint=1.7.12", "shellcheck=0.11.0") / "bin" / name


def actionlint_accepts_the_release_workflow():
    output(linter("actionlint"), "-shellcheck", linter("shellcheck"), ".github/workflows/release.yml", cwd=ROOT)


def run_draft_step(chart_of_arm64: bytes, code: int) -> str:
    """Runs the step that makes the release on the artifacts of two builds. A function that prints its arguments stands in for `gh`."""
    home = WORK / f"draft-{code}"
    for architecture, chart in (("amd64", b"chart"), ("arm64", chart_of_arm64)):
        build = home / f"packages-{architecture}"
        files = {f"ottla-1.2.3-{architecture}.oci.tar": empty_image("1.2.3", architecture), "chart.tgz": chart}
        build.mkdir(parents=True)
        for name, content in files.items():
            (build / name).write_bytes(content)
        (build / "SHA256SUMS").write_text("".join(f"{hashlib.sha256(content).hexdigest()}  {name}\n" for name, content in files.items()))
    step = (ROOT / ".github/workflows/release.yml").read_text().split("name: Create a draft release\n")[1]
    script = textwrap.dedent(step.split("run: |\n")[1].split("        env:\n")[0])
    return output("bash", "-e", "-c", f'python3() {{ "{sys.executable}" "$@"; }}; gh() {{ cat SHA256SUMS; echo "gh $*"; }}\n{script}',
                  code=code, cwd=home, env=VARIABLES | {"GITHUB_REF_NAME": "v1.2.3", "GITHUB_WORKSPACE": str(ROOT)})


def the_release_has_both_builds_unless_their_common_files_differ() -> None:
    *sums, command = run_draft_step(b"chart", code=0).splitlines()[-5:]
    files = ["chart.tgz", "ottla-1.2.3-amd64.oci.tar", "ottla-1.2.3-arm64.oci.tar", "ottla-1.2.3.oci.tar"]
    assert sorted(line.split()[1] for line in sums) == files, sums
    assert command.startswith("gh release create v1.2.3 --draft"), command
    assert command.endswith(" ./".join(["", "SHA256SUMS", *files])), command
    joined = files_of(WORK / "draft-0/release" / files[-1])
    [named] = json.loads(joined["index.json"])["manifests"]
    manifests = json.loads(joined[blob_path(named["digest"])])["manifests"]
    assert [manifest["platform"]["architecture"] for manifest in manifests] == ["amd64", "arm64"], manifests
    refusal = run_draft_step(b"another chart", code=1)
    assert "chart.tgz: FAILED" in refusal and "gh release" not in refusal, refusal


def only_images_of_one_release_and_different_architectures_are_joined() -> None:
    (WORK / "first").write_bytes(empty_image("1.2.3", "amd64"))
    for second, cause in ((empty_image("1.2.4", "arm64"), "another version"), (empty_image("1.2.3", "amd64"), "second image for amd64"),
                          (b"text", "not the image of one architecture")):
        (WORK / "second").write_bytes(second)
        assert cause in output(sys.executable, ROOT / "packaging/join_images.py", "first", "second", code=1)


def shellcheck_accepts_the_scripts_of_the_deb():
    output(linter("shellcheck"), "postinst", "postrm", "prerm", cwd=ROOT / "packaging/deb")


checks.run([(check.__name__, check) for check in (
    actionlint_accepts_the_release_workflow,
    the_release_has_both_builds_unless_their_common_files_differ,
    only_images_of_one_release_and_different_architectures_are_joined,
    shellcheck_accepts_the_scripts_of_the_deb,
)])
