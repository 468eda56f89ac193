#!/usr/bin/env python3
"""Joins the image archives of several architectures into one archive with an image index, and prints its path.

A registry that gets this archive serves each machine the image for its processor.
"""

import argparse
import hashlib
import json
import sys
import tarfile
from pathlib import Path

from forms.image import MEDIA_TYPE, encoded, tar
from forms.image_files import Entry
from forms.tools import Failure

INDEX_TYPE = f"{MEDIA_TYPE}.index.v1+json"


def blob_path(digest: str) -> str:
    return f"blobs/{digest.replace(':', '/')}"


def files_of(path: Path) -> dict[str, bytes]:
    with tarfile.open(path) as archive:
        return {member.name: file.read() for member in archive if (file := archive.extractfile(member))}


def join(archives: list[Path], output: Path) -> Path:
    blobs: dict[str, Entry] = {}
    manifests: dict[str, object] = {}
    names: dict[str, str] = {}
    for path in archives:
        try:
            files = files_of(path)
            [manifest] = json.loads(files["index.json"])["manifests"]
            config = json.loads(files[blob_path(json.loads(files[blob_path(manifest["digest"])])["config"]["digest"])])
            platform, own_names = {key: config[key] for key in ("architecture", "os")}, manifest.pop("annotations")
        except (KeyError, ValueError, tarfile.TarError) as error:
            raise Failure(f"{path} is not the image of one architecture; give the files that `cargo xtask package` writes") from error
        if names and names != own_names:
            raise Failure(f"{path} is of another version than {archives[0]}; give the images of one release")
        if platform["architecture"] in manifests:
            raise Failure(f"{path} is the second image for {platform['architecture']}; give one for each architecture")
        names = own_names
        manifests[platform["architecture"]] = manifest | {"platform": platform}
        blobs |= {name: content for name, content in files.items() if name.startswith("blobs/")}

    # An index directly in index.json would be several images. One name needs an index of its own.
    index = encoded({"schemaVersion": 2, "mediaType": INDEX_TYPE, "manifests": [manifests[name] for name in sorted(manifests)]})
    digest = f"sha256:{hashlib.sha256(index).hexdigest()}"
    named = {"mediaType": INDEX_TYPE, "digest": digest, "size": len(index), "annotations": names}
    joined = output / f"ottla-{names['org.opencontainers.image.ref.name']}.oci.tar"
    joined.write_bytes(tar({
        "oci-layout": files["oci-layout"],
        "index.json": encoded({"schemaVersion": 2, "mediaType": INDEX_TYPE, "manifests": [named]}),
        "blobs": None,
        "blobs/sha256": None,
        **dict(sorted((blobs | {blob_path(digest): index}).items())),
    }, epoch_seconds=0))
    return joined


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("archives", type=Path, nargs="+", metavar="ottla-VERSION-ARCHITECTURE.oci.tar")
    parser.add_argument("--output", type=Path, metavar="DIR", default=Path(), help="write into this directory instead of the current one")
    given = parser.parse_args()
    try:
        print(join(given.archives, given.output))
    except (Failure, OSError) as failure:
        print(f"join_images.py: {failure}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
