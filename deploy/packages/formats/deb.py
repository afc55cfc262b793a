"""The Debian package: the binary, its completions, and a systemd unit that the installation does not start."""

import email.utils
import gzip
import hashlib
import os

from commands import ROOT, run

SOURCES = ROOT / "deploy/packages/debian"
ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}
COMPLETIONS = {
    "bash": "usr/share/bash-completion/completions/alluvium",
    "fish": "usr/share/fish/vendor_completions.d/alluvium.fish",
    "zsh": "usr/share/zsh/vendor-completions/_alluvium",
}
PROGRAMS = {"usr/bin/alluvium", "usr/libexec/alluvium/serve", "DEBIAN/prerm"}


def contents(release, maintainer):
    """Returns the installed files by their paths."""
    changelog = f"alluvium ({release.version}) stable; urgency=medium\n\n  * NEWS.gz describes this release.\n\n"
    changelog += f" -- {maintainer}  {email.utils.formatdate(release.time)}\n"
    return {
        "lib/systemd/system/alluvium.service": (SOURCES / "alluvium.service").read_bytes(),
        "usr/bin/alluvium": release.binary.read_bytes(),
        "usr/libexec/alluvium/serve": (SOURCES / "serve").read_bytes(),
        "usr/share/doc/alluvium/NEWS.gz": gzip.compress((ROOT / "CHANGELOG.md").read_bytes(), mtime=0),
        "usr/share/doc/alluvium/THIRD-PARTY-LICENSES": release.licences["THIRD-PARTY-LICENSES"].read_bytes(),
        "usr/share/doc/alluvium/changelog.gz": gzip.compress(changelog.encode(), mtime=0),
        "usr/share/doc/alluvium/copyright": (SOURCES / "copyright").read_bytes(),
    } | {path: run(*release.command, "completions", shell).encode() for shell, path in COMPLETIONS.items()}


def build(release):
    # The format demands an address. The default is one that can never exist.
    maintainer = f"Alluvium maintainers <{os.environ.get('DEBEMAIL', 'maintainers@alluvium.invalid')}>"
    files = contents(release, maintainer)
    control = (SOURCES / "control").read_text().format(
        version=release.version,
        architecture=ARCHITECTURES[release.target.machine],
        maintainer=maintainer,
        size_kib=sum(len(content) // 1024 + 1 for content in files.values()),
        glibc=release.oldest_system,
    )
    checksums = "".join(f"{hashlib.md5(content).hexdigest()}  {name}\n" for name, content in files.items())
    files |= {"DEBIAN/control": control.encode(), "DEBIAN/md5sums": checksums.encode(), "DEBIAN/prerm": (SOURCES / "prerm").read_bytes()}
    folder = release.scratch / "deb"
    for name, content in files.items():
        path = folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content)
        path.chmod(0o755 if name in PROGRAMS else 0o644)
    # Debian reads zstd only since version 12.
    compression = ["-Zxz", "-z1"] if release.is_compressed else ["-Znone"]
    run("dpkg-deb", "--root-owner-group", *compression, "--build", folder, release.output)
