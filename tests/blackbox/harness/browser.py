"""A headless Chromium, driven over a pipe in its own protocol: no driver program, no port that others could use."""
import base64
import fcntl
import itertools
import json
import os
import select
import shutil
import subprocess
import time

from .waiting import wait_until

PROGRAMS = ("chromium-headless-shell", "chromium")


def program():
    found = next((path for path in map(shutil.which, PROGRAMS) if path), None)
    assert found, "Chromium is not installed: run tools/setup all"
    return found


class Browser:
    """One page. What it complains about (exceptions, refused or failed loads) is kept in `complaints`."""

    def __init__(self, directory, width=1100, height=1000, on=None):
        """`on`: a server of lan.py, in whose network it runs; the warning about its cluster's own authority is accepted."""
        # Chromium reads commands from descriptor 3 and answers on 4.
        reads, self._to = os.pipe()
        self._from, writes = os.pipe()
        ends = [fcntl.fcntl(end, fcntl.F_DUPFD, 20) for end in (reads, writes)]
        command = [program(), "--headless", "--disable-gpu", "--no-first-run", "--disable-background-networking", "--no-proxy-server",
                   "--remote-debugging-pipe", f"--user-data-dir={directory}/profile", "about:blank"]
        if os.geteuid() == 0:  # as root it does not start otherwise
            command.insert(1, "--no-sandbox")
        if on:
            command = ["nsenter", f"--target={on.first}", "--net", *command, "--ignore-certificate-errors"]
        self._process = subprocess.Popen(["bash", "-c", f'exec "$0" "$@" 3<&{ends[0]} 4>&{ends[1]}', *command], pass_fds=ends, stdout=subprocess.DEVNULL,
                                         stderr=subprocess.DEVNULL, env={**os.environ, "HOME": str(directory)})
        for end in (reads, writes, *ends):
            os.close(end)
        self._numbers = itertools.count(1)
        self._buffer = b""
        self._session = None
        self.complaints = []
        target = self._call("Target.createTarget", url="about:blank")["targetId"]
        self._session = self._call("Target.attachToTarget", targetId=target, flatten=True)["sessionId"]
        for domain in ("Page", "Runtime", "Log"):
            self._call(f"{domain}.enable")
        self.resize(width, height)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self._process.kill()
        self._process.wait(30)
        os.close(self._to)
        os.close(self._from)

    def _read(self, deadline):
        while b"\0" not in self._buffer:
            ready, _, _ = select.select([self._from], [], [], max(0.0, deadline - time.monotonic()))
            assert ready, "Chromium does not answer"
            part = os.read(self._from, 1 << 20)
            assert part, "Chromium has ended"
            self._buffer += part
        message, self._buffer = self._buffer.split(b"\0", 1)
        return json.loads(message)

    def _call(self, method, **parameters):
        number = next(self._numbers)
        message = {"id": number, "method": method, "params": parameters, **({"sessionId": self._session} if self._session else {})}
        os.write(self._to, json.dumps(message).encode() + b"\0")
        deadline = time.monotonic() + 60
        while True:
            answer = self._read(deadline)
            if answer.get("id") == number:
                assert "error" not in answer, f"{method}: {answer['error']}"
                return answer["result"]
            if answer.get("method") == "Runtime.exceptionThrown":
                self.complaints.append(answer["params"]["exceptionDetails"].get("exception", {}).get("description", "exception"))
            if answer.get("method") == "Log.entryAdded" and answer["params"]["entry"]["level"] == "error":
                entry = answer["params"]["entry"]
                self.complaints.append(f"{entry['text']} {entry.get('url', '')}")

    def open(self, url):
        self._call("Page.navigate", url=url)

    def block(self, pattern):
        """Requests to matching URLs fail."""
        self._call("Network.enable")
        self._call("Network.setBlockedURLs", urls=[pattern])

    def resize(self, width, height, phone=False):
        self._call("Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1, mobile=phone)

    def prefer(self, colours):
        self._call("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": colours}])

    def run(self, script):
        """The value of an expression in the page."""
        result = self._call("Runtime.evaluate", expression=script, returnByValue=True, awaitPromise=True)
        assert "exceptionDetails" not in result, f"{script}: {result['exceptionDetails']}"
        return result["result"].get("value")

    def text(self, selector):
        return self.run(f"document.querySelector({json.dumps(selector)})?.innerText ?? null")

    def wait(self, script, seconds=60):
        return wait_until(f"in the page: {script}", seconds, lambda: self.run(script), every=0.2)

    def click(self, selector):
        """As a person does: on what is visible and enabled."""
        self.wait(f"(() => {{ const it = document.querySelector({json.dumps(selector)}); return !!it && it.offsetParent !== null && !it.disabled; }})()")
        self.run(f"document.querySelector({json.dumps(selector)}).click()")

    def middle(self, selector):
        """The position of an element, after scrolling to it."""
        return self.run(f"""(it => {{ it.scrollIntoView({{block: 'center'}}); const box = it.getBoundingClientRect();
          return [box.x + box.width / 2, box.y + box.height / 2]; }})(document.querySelector({json.dumps(selector)}))""")

    def click_at(self, x, y, count=1):
        """With the mouse, on whatever is there. `count` is 2 for the second half of a double click."""
        for kind in ("mousePressed", "mouseReleased"):
            self._call("Input.dispatchMouseEvent", type=kind, x=x, y=y, button="left", clickCount=count)

    def type(self, selector, text):
        self.run(f"document.querySelector({json.dumps(selector)}).focus()")
        self._call("Input.insertText", text=text)

    def press(self, key):
        code = {"Tab": 9, "Enter": 13}[key]
        for kind in ("keyDown", "keyUp"):
            text = {"text": "\r"} if (key, kind) == ("Enter", "keyDown") else {}
            self._call("Input.dispatchKeyEvent", type=kind, key=key, code=key, windowsVirtualKeyCode=code, **text)

    def photograph(self, path):
        """All of the page, in a window that is made as high; the boxes are briefly animated after that."""
        self.resize(*self.run("[innerWidth, document.documentElement.scrollHeight]"))
        time.sleep(2)
        with open(path, "wb") as file:
            file.write(base64.b64decode(self._call("Page.captureScreenshot")["data"]))
