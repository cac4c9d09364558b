"""Drive headless Chromium through its DevTools protocol, over two pipes and without any port."""

import base64
import json
import os
import shutil
import subprocess
from pathlib import Path
from typing import Any

CHROMIUM = next(filter(None, map(shutil.which, ("chromium", "chromium-browser", "google-chrome"))), None)

_QUIET = (
    "--headless",
    "--disable-gpu",
    "--disable-quic",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--no-first-run",
    "--hide-scrollbars",
    "--remote-debugging-pipe",
)


class Browser:
    """A browser with one page."""

    def __init__(self, profile: Path) -> None:
        """Start it. Its profile is written into that empty folder."""
        assert CHROMIUM is not None
        root = ["--no-sandbox"] if os.geteuid() == 0 else []  # as root, Chromium doesn't start with its sandbox
        # Chromium reads commands from descriptor 3, and writes answers and events to descriptor 4
        pipes = 'exec "$0" "$@" 3<&0 4>&1 </dev/null >/dev/null 2>&1'
        self._process = subprocess.Popen(
            ["sh", "-c", pipes, CHROMIUM, *_QUIET, *root, f"--user-data-dir={profile}", "about:blank"],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
        )
        self._sent = 0
        self._session: str | None = None
        targets = self.ask("Target.getTargets")["targetInfos"]
        page = next(target["targetId"] for target in targets if target["type"] == "page")
        self._session = self.ask("Target.attachToTarget", targetId=page, flatten=True)["sessionId"]
        self.ask("Page.enable")

    def ask(self, method: str, **params: Any) -> dict[str, Any]:
        """Send a command and return its answer. Events that come before it are dropped."""
        self._sent += 1
        command = {"id": self._sent, "method": method, "params": params}
        if self._session:
            command["sessionId"] = self._session
        assert self._process.stdin is not None
        self._process.stdin.write(json.dumps(command).encode() + b"\0")
        self._process.stdin.flush()
        while (answer := self._read()).get("id") != self._sent:
            pass
        assert "error" not in answer, (method, answer["error"])
        result: dict[str, Any] = answer["result"]
        return result

    def _read(self) -> dict[str, Any]:
        assert self._process.stdout is not None
        parts = bytearray()
        while not parts.endswith(b"\0"):
            # peek returns what is there, at least one byte: a message ends with a zero byte
            there = self._process.stdout.peek()  # type: ignore[attr-defined]
            assert there, "the browser has ended"
            end = there.find(b"\0") + 1
            parts += self._process.stdout.read(end or len(there))
        message: dict[str, Any] = json.loads(parts[:-1])
        return message

    def open(self, address: str, *, width: int = 1400, height: int = 900, scheme: str = "light") -> None:
        """Load the page in a window of that size, and wait until it is complete."""
        self.resize(width, height)
        self.media(scheme=scheme)
        self.ask("Page.navigate", url=address)
        while (event := self._read()).get("method") != "Page.loadEventFired":
            assert "error" not in event, event

    def resize(self, width: int, height: int = 900) -> None:
        """Set the size of the window."""
        self.ask("Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1, mobile=False)

    def media(self, *, kind: str = "", scheme: str = "light") -> None:
        """Show the page as on a screen (empty) or on paper (``print``), in that colour scheme."""
        features = [{"name": "prefers-color-scheme", "value": scheme}]
        self.ask("Emulation.setEmulatedMedia", media=kind, features=features)

    def run(self, script: str) -> Any:
        """Return the value of a JavaScript expression, which may be a promise. A page's policy doesn't stop it."""
        answer = self.ask("Runtime.evaluate", expression=script, returnByValue=True, awaitPromise=True)
        assert "exceptionDetails" not in answer, answer["exceptionDetails"]
        return answer["result"].get("value")

    def screenshot(self, *, whole: bool = False) -> bytes:
        """Return a PNG of the window, or of the whole page."""
        return base64.b64decode(self.ask("Page.captureScreenshot", captureBeyondViewport=whole)["data"])

    def pdf(self) -> bytes:
        """Return the page as printed on A4."""
        answer = self.ask("Page.printToPDF", preferCSSPageSize=True, printBackground=True)
        return base64.b64decode(answer["data"])

    def close(self) -> None:
        """End the browser."""
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        self._process.stdin.close()  # it ends with its pipe
        self._process.stdout.close()
        try:
            self._process.wait(10)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait()
