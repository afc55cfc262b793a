"""The targets that have packages, and the names that the package managers give them."""

from typing import NamedTuple

LINUX_FORMATS = ("archive", "deb", "npm", "symbols", "wheel")


class Target(NamedTuple):
    """A system and a processor. `system` and `machine` are the words of `uname`, in lower case."""

    triple: str
    system: str
    machine: str
    npm_processor: str
    formats: tuple[str, ...]

    @property
    def npm_package(self):
        """The name of the npm package with the binary. `packages/node/lib/binary.js` lists these names too."""
        return f"alluvium-{self.system}-{self.npm_processor}"


TARGETS = {
    target.triple: target
    for target in [
        Target("x86_64-unknown-linux-gnu", "linux", "x86_64", "x64", LINUX_FORMATS),
        Target("aarch64-unknown-linux-gnu", "linux", "aarch64", "arm64", LINUX_FORMATS),
        Target("aarch64-apple-darwin", "darwin", "arm64", "arm64", ("archive", "npm", "wheel")),
    ]
}
