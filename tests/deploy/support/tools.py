"""Runs programs, asks servers, and waits for conditions."""

import re
import ssl
import subprocess
import time
import urllib.request
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
DEPLOY = ROOT / "deploy"
CHART = DEPLOY / "helm/quorate"
MEMBERS = ["alice", "bob", "carol", "dave"]
# In seconds. Only a failing test waits this long.
TIME_LIMIT = 300


class Failed(Exception):
    """A program has exited with an error."""


def run(*command, stdin="", limit=TIME_LIMIT):
    done = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=limit)
    if done.returncode:
        raise Failed(f"exit code {done.returncode}\n{done.stdout}{done.stderr}")
    return done.stdout


def until(what, condition):
    """Returns the first true result of `condition`. Programs and requests may fail meanwhile."""
    deadline = time.monotonic() + TIME_LIMIT
    while True:
        try:
            if last := condition():
                return last
        except (Failed, OSError) as error:
            last = error
        assert time.monotonic() < deadline, f"waited in vain until {what}: {last}"
        time.sleep(0.5)


def http(url, body=None, **options):
    """Returns the body of a successful answer. Like a kubelet, verifies no certificate."""
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=tls))
    with opener.open(urllib.request.Request(url, body and body.encode(), **options), timeout=30) as answer:
        return answer.read().decode()


def blocks(page):
    """The language and the code of each block on the page."""
    return re.findall(r"```(\w+)\n(.*?)```", (ROOT / f"docs/operate/{page}.md").read_text(), re.DOTALL)


def block(text, page="kubernetes"):
    """The only block of code on the page that contains `text`."""
    [found] = [code for _, code in blocks(page) if text in code]
    return found
