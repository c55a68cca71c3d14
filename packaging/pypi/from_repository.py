"""The build backend of the repository's root: setuptools, at work in the SDK's folder."""

import os
from pathlib import Path

from setuptools.build_meta import *  # noqa: F403

# Each hook is called in a process of its own, and is given absolute paths.
os.chdir(Path(__file__).resolve().parents[2] / "sdks" / "python")
