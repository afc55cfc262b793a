"""Runs the programs that the packaging needs."""

import os
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


def run(*command, cwd=ROOT):
    """Returns the standard output of a command. A failure ends the script."""
    try:
        return subprocess.check_output(command, cwd=cwd, text=True, env=os.environ | {"LC_ALL": "C.UTF-8"})
    except OSError as error:
        sys.exit(f"cannot run {command[0]}: {error.strerror}")
    except subprocess.CalledProcessError as error:
        sys.exit(f"{command[0]} has failed with status {error.returncode}")
