"""A browser, and a server that serves run folders as Jenkins does."""

import threading
from collections.abc import Iterator
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

from tests.browser.browser import CHROMIUM, Browser

JENKINS = "sandbox allow-same-origin; default-src 'none'; img-src 'self'; style-src 'self'"
"""The policy under which Jenkins serves archived files by default."""


class _Files(SimpleHTTPRequestHandler):
    """Serves the folder, and what is below ``/jenkins/`` once more under Jenkins' policy."""

    def translate_path(self, path: str) -> str:
        return super().translate_path(path.removeprefix("/jenkins"))

    def end_headers(self) -> None:
        if self.path.startswith("/jenkins/"):
            self.send_header("Content-Security-Policy", JENKINS)
        super().end_headers()

    def log_message(self, format: str, *args: object) -> None:
        pass


@pytest.fixture(scope="session")
def browser(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Browser]:
    """A running Chromium. It starts once."""
    if CHROMIUM is None:
        pytest.skip("there is no Chromium on PATH (Debian: apt-get install chromium)")
    started = Browser(tmp_path_factory.mktemp("profile"))
    yield started
    started.close()


@pytest.fixture(scope="session")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Path, str]]:
    """A folder, and its address on this machine."""
    folder = tmp_path_factory.mktemp("site")
    with ThreadingHTTPServer(("127.0.0.1", 0), partial(_Files, directory=str(folder))) as server:
        thread = threading.Thread(target=server.serve_forever)
        thread.start()
        yield folder, f"http://127.0.0.1:{server.server_port}"
        server.shutdown()
        thread.join()
