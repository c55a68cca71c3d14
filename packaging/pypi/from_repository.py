"""The build backend for the repository root. Runs setuptools in the Python SDK's directory."""

import os
from pathlib import Path

from setuptools.build_meta import *  # noqa: F403

# Changing directory is safe: each hook runs in its own process and receives absolute paths.
os.chdir(Path(__file__).resolve().parents[2] / "sdks" / "python")
