"""Makes the suite's calls with the program that the first argument names. ../README.md has the protocol."""

import json
import subprocess
import sys
import tempfile
import threading
import traceback
from collections.abc import Callable
from itertools import islice
from typing import Any

from quorate_client import public_key_from_text

HOLD = 'touch "$0"; while [ -e "$0" ]; do sleep 0.1; done; echo $QUORATE_FENCE'
# A command reports these proven outcomes as errors.
DECIDED = ("Q0405", "Q0412", "Q0416", "Q0417")
LEASE_LOST = 124
printing = threading.Lock()


def authored(items: str, field: str) -> Callable[[Any], Any]:
    return lambda said: [[one[field], public_key_from_text(one["sender"]).hex()] for one in said[items]]


def outcome(said: Any) -> Any:
    return said["outcome"]


def raw(said: Any) -> bytes:
    return said.encode() if isinstance(said, str) else bytes.fromhex(said["hex"])


def pairs(said: Any) -> Any:
    return [[raw(one[name]).decode(errors="replace") for name in ("key", "value")] for one in said["entries"]]


def topics(said: Any) -> Any:
    return [one["topic"] for one in said["topics"]]


CALLS: dict[str, tuple[str, Callable[[Any], Any] | None]] = {
    "put": ("kv put {0} {1}", outcome),
    "cas": ("kv cas {0} {2} --expect {1}", outcome),
    "submit": ("tx submit --hex {0}", outcome),
    "outcome": ("tx status {0} --expect any", outcome),
    "transaction": ("tx show {0}", None),
    "get": ("kv get {0} --consistency {1}", lambda said: said["value"]),
    "list": ("kv list {0}", pairs),
    "first_keys": ("kv list {0} --limit {1}", pairs),
    "topics": ("topic list {0}", topics),
    "entries": ("topic read {0} --from-index {1}", authored("entries", "entry")),
    "count": (
        "topic read {0}",
        lambda said: sum(int(one["entry"]) == index for index, one in enumerate(said.pop("entries"))),
    ),
    "history": ("history {0} --down-to {1}", authored("writes", "value")),
    "topic_history": ("topic history {0}", authored("writes", "value")),
    "block": ("block show {0}", lambda said: [one["txid"] for one in said["transactions"]]),
    "blocks": ("block watch --from-block {0}", lambda said: [one["height"] for one in said]),
    "headers": ("block list --from-block {0} --limit 1", None),
    "watch": ("kv watch --prefix {0} --from-block {1}", lambda said: [[one["key"], one.get("value")] for one in said]),
    "write": ("topic append {0} --lines", None),
    "lock": ("lock {0} --ttl {1}ms -- sh -c {hold} {2}", str),
    "lease": ("lease show {0}", None),
    "rights": ("client show {0}", None),
    "query": ("contract query {0} {1}", lambda said: [True, raw(said["output"]).hex()]),
    "contract_keys": ("app keys --app {0}", pairs),
    "why": ("why", None),
    **{
        f"{name}s": (f"{name} list", None)
        for name in ("role", "client", "operator", "proposal", "member", "contract", "lease")
    },
}


def program(request: dict[str, Any]) -> list[str]:
    """The program with the options for the request's client."""
    words = [sys.argv[1], "-o", "json", "--genesis", request["genesis"], "--key", request["key"]]
    return [*words, "-e", request["endpoints"], "--follow-members", "never", "--timeout", f"{request['timeout_ms']}ms"]


def call(request: dict[str, Any]) -> dict[str, Any]:
    name, args = request["call"], request["args"]
    words, gist = CALLS[name]
    args = ["latest"] if (name, args) == ("block", [0]) else args
    command = program(request) + [word.format(*args, hold=HOLD) for word in words.split()]
    if (name, len(args)) in (("list", 2), ("query", 3), ("watch", 4)):
        command += ["--consistency", args.pop()]
    with tempfile.TemporaryFile("w+") as lines:
        lines.writelines(f"{entry}\n" for entry in range(args[1] if name == "write" else 0))
        lines.seek(0)
        with subprocess.Popen(command, stdin=lines, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as run:
            if run.stdout and name in ("watch", "blocks"):
                # A watch outlasts any outage, so the driver keeps the timeout.
                timer = threading.Timer(3 * request["timeout_ms"] / 1000, run.kill)
                timer.start()
                events = [json.loads(line) for line in islice(run.stdout, args[-1])]
                timer.cancel()
                if gist and len(events) == args[-1]:
                    run.kill()
                    return {"gist": gist(events), "whole": events}
            out, err = run.communicate()
    if run.returncode == -9:
        return {"error": "waiting", "text": err}
    if run.returncode == LEASE_LOST:
        return {"error": "Q0419", "text": err}
    if run.returncode == 0 or (name == "why" and out):
        said = json.loads(out)
        return {"gist": gist and gist(said), "whole": said}
    said = json.loads(err.splitlines()[-1])
    if gist is outcome and said["code"] in DECIDED:
        return {"gist": said["code"], "whole": said}
    if name in ("get", "lease") and said["code"] == "Q0506":
        return {"gist": None, "whole": said}
    if said["code"] in ("Q0101", "Q0205"):
        return {"crash": err}
    return {"error": said["code"], "text": err, "first_kept": said.get("first_kept")}


def serve(call: Callable[[Any], dict[str, Any]], request: dict[str, Any]) -> None:
    try:
        answer = call(request)
    except Exception as error:
        answer = {"crash": traceback.format_exc() + getattr(error, "doc", "")}
    with printing:
        print(json.dumps({"id": request["id"], **answer}), flush=True)


def serve_all(call: Callable[[Any], dict[str, Any]]) -> None:
    for line in sys.stdin:
        threading.Thread(target=serve, args=[call, json.loads(line)], daemon=True).start()


if __name__ == "__main__":
    serve_all(call)
