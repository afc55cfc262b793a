"""The wheel: the pure wheel of `packages/python`, with the binary as its script and with the tag of the binary's platform."""

import base64
import hashlib
import stat
import sys
import time
import zipfile

from commands import ROOT, run

SYSTEMS = {"linux": "manylinux", "darwin": "macosx"}


def record_line(name, content):
    digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).decode().rstrip("=")
    return f"{name},sha256={digest},{len(content)}\n"


def build(release):
    stem = f"alluvium-{release.version}"
    python = run(ROOT / "deploy/packages/tool", "hatchling").strip()
    run(python, "-m", "hatchling", "build", "--target", "wheel", "--directory", release.scratch, cwd=ROOT / "packages/python")
    pure_path = release.scratch / f"{stem}-py3-none-any.whl"
    if not pure_path.exists():
        sys.exit(f"packages/python/pyproject.toml must have the version {release.version}")

    tag = f"py3-none-{SYSTEMS[release.target.system]}_{release.oldest_system.replace('.', '_')}_{release.target.machine}"
    script = f"{stem}.data/scripts/alluvium"
    record = f"{stem}.dist-info/RECORD"
    files = {script: release.binary.read_bytes()}
    with zipfile.ZipFile(pure_path) as pure:
        files |= {name: pure.read(name) for name in pure.namelist() if name != record}
    files |= {f"{stem}.dist-info/licenses/{name}": path.read_bytes() for name, path in release.licences.items()}
    files[f"{stem}.dist-info/WHEEL"] = f"Wheel-Version: 1.0\nGenerator: alluvium\nRoot-Is-Purelib: false\nTag: {tag}\n".encode()
    files[record] = ("".join(record_line(name, content) for name, content in files.items()) + f"{record},,\n").encode()

    with zipfile.ZipFile(release.output / f"{stem}-{tag}.whl", "w") as wheel:
        for name, content in files.items():
            entry = zipfile.ZipInfo(name, time.gmtime(release.time)[:6])
            entry.external_attr = (stat.S_IFREG | (0o755 if name == script else 0o644)) << 16
            wheel.writestr(entry, content, zipfile.ZIP_DEFLATED if release.is_compressed else zipfile.ZIP_STORED)
