"""Makes image archives without files, which stand in for those that another machine builds."""

import hashlib
import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2] / "packaging"))
from forms.image import MEDIA_TYPE, encoded, tar


def empty_image(version: str, architecture: str) -> bytes:
    blobs = {}

    def add(kind: str, content: bytes) -> dict[str, object]:
        digest = hashlib.sha256(content).hexdigest()
        blobs[f"blobs/sha256/{digest}"] = content
        return {"mediaType": f"{MEDIA_TYPE}.{kind}", "digest": f"sha256:{digest}", "size": len(content)}

    layer = add("layer.v1.tar", tar({}, 0))
    config = add("config.v1+json", encoded({"architecture": architecture, "os": "linux", "rootfs": {"type": "layers", "diff_ids": [layer["digest"]]}}))
    manifest = add("manifest.v1+json", encoded({"schemaVersion": 2, "mediaType": f"{MEDIA_TYPE}.manifest.v1+json", "config": config, "layers": [layer]}))
    names = {"io.containerd.image.name": f"docker.io/library/ottla:{version}", "org.opencontainers.image.ref.name": version}
    index = {"schemaVersion": 2, "manifests": [manifest | {"annotations": names}]}
    return tar({"oci-layout": encoded({"imageLayoutVersion": "1.0.0"}), "index.json": encoded(index), **blobs}, 0)
