"""The archive with the binary, and the archive with its symbols. Both unpack into the same folder."""

import gzip
import tarfile

from commands import ROOT


def write_tar(release, name, folder, files):
    """Writes a tar file that reveals nothing of this machine. `files` maps the names below `folder` to their sources."""
    level = 6 if release.is_compressed else 0
    with gzip.GzipFile(release.output / name, "wb", level, mtime=0) as stream, tarfile.open(fileobj=stream, mode="w") as archive:
        for inner, source in files.items():
            entry = tarfile.TarInfo(f"{folder}/{inner}")
            entry.size = source.stat().st_size
            entry.mode = 0o755 if source == release.binary else 0o644
            entry.mtime = release.time
            with source.open("rb") as file:
                archive.addfile(entry, file)


def folder_of(release):
    return f"alluvium-{release.version}-{release.target.system}-{release.target.machine}"


def build(release):
    files = {"alluvium": release.binary, "README.md": ROOT / "README.md", "CHANGELOG.md": ROOT / "CHANGELOG.md"}
    write_tar(release, f"{folder_of(release)}.tar.gz", folder_of(release), files | release.licences)


def build_symbols(release):
    write_tar(release, f"{folder_of(release)}-symbols.tar.gz", folder_of(release), {release.symbols.name: release.symbols})
