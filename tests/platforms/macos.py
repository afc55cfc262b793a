"""The program compiles for macOS without a warning. Nothing is linked or run."""

import json
import subprocess

from .builds import cargo_command
from .commands import CHECKOUT, require

TARGET = "aarch64-apple-darwin"
# A check needs no C or assembly. The build scripts of these libraries are overridden by their `links` names.
C_LIBRARIES = ("jemalloc", "zstd", "ring_core_0_17_14_")
# The build script of psm has no such name, so it gets a compiler and an archiver that do nothing.
IDLE_TOOLS = {"CC_aarch64_apple_darwin": "true", "AR_aarch64_apple_darwin": "true"}


def check(_builds, _scratch, _options):
    overrides = [f"--config=target.{TARGET}.{library}.rustc-link-lib=[]" for library in C_LIBRARIES]
    command = cargo_command("macos", "check", "--locked", "-p", "alluvium", "--target", TARGET, "--message-format=json", *overrides, **IDLE_TOOLS)
    result = subprocess.run([CHECKOUT / "tests/cached", *command], stdout=subprocess.PIPE, text=True)
    events = map(json.loads, result.stdout.splitlines())
    messages = [event["message"]["rendered"] for event in events if event["reason"] == "compiler-message"]
    require(result.returncode == 0 and not messages, "".join(messages) or "Cargo has failed")
