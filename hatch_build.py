"""Writes the commit into each wheel and source archive, so that a run can name the code that made it."""

import runpy
import tempfile
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface


class KeepCommit(BuildHookInterface):
    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        package = Path(self.root, "pytest_pveha")
        build = runpy.run_path(str(package / "base" / "build.py"))
        self._place = tempfile.TemporaryDirectory()
        if version != "editable":  # that one asks git when it runs
            file = Path(self._place.name, build["COMMIT"])
            file.write_text(f"{build['commit'](package)}\n", encoding="utf-8")
            build_data["force_include"][str(file)] = f"{package.name}/{file.name}"

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:
        self._place.cleanup()
