"""Makes the suite's calls through `quorate proxy --http`, with a new proxy for each. ../README.md has the protocol."""

import json
import subprocess
import tempfile
import threading
from contextlib import ExitStack, closing
from http.client import HTTPConnection, HTTPException, HTTPResponse
from typing import Any
from urllib.parse import urlencode

from command import program, serve_all
from quorate_client import public_key_from_text

Answer = dict[str, Any]
# A start gives the gateways only 2 s, which many starts at once would miss.
STARTS = threading.Semaphore(3)


class ProblemError(Exception):
    def __init__(self, problem: dict[str, Any]) -> None:
        self.problem = problem


def send(address: str, route: str, body: Any = None) -> HTTPResponse:
    connection, headers = HTTPConnection(address), {"Content-Type": "application/json", "Connection": "close"}
    connection.request("POST" if body else "GET", f"/verified/v1/{route}", body and json.dumps(body), headers)
    response = connection.getresponse()
    if response.status != 200:
        with closing(response):
            raise ProblemError(json.load(response))
    return response


def post(address: str, route: str, **body: Any) -> Any:
    with closing(send(address, route, body)) as response:
        return json.load(response)


def raw(fields: dict[str, Any], name: str) -> bytes:
    return fields[name].encode() if name in fields else bytes.fromhex(fields[f"{name}_hex"])


def submit(address: str, signed: str) -> Answer:
    try:
        gist, outcome = "committed", post(address, "submit", signed=signed)
    except ProblemError as error:
        if "outcome" not in error.problem:
            raise
        gist, outcome = error.problem["code"], error.problem["outcome"]
    # One outcome has several receipts, so the result has what this one proves.
    try:
        proven = post(address, "verify", proof=outcome["receipt"], expect="any")
        return {"gist": gist, "whole": outcome | {"receipt": proven}}
    except ProblemError as error:
        return {"crash": f"the proxy refuses its own receipt: {error.problem}"}


def pages(address: str, **asked: Any) -> Answer:
    found = [post(address, "list", **asked)]
    while found[-1]["more"] and "limit" not in asked:
        found.append(post(address, "list", **asked, after=found[-1]["next"]))

    def gist(one: dict[str, Any]) -> list[str]:
        if "topic" in asked:
            return [one["entry"], public_key_from_text(one["sender"]).hex()]
        return [raw(one, name).decode(errors="replace") for name in ("key", "value")]

    # The first page's fields speak for the list.
    whole = found[0] | {"later": found[1:]}
    return {"gist": [gist(one) for page in found for one in page["entries"]], "whole": whole}


def watch(address: str, prefix: str, start: int, count: int, *level: str) -> Answer:
    events, is_error = [], False
    asked = {"prefix": prefix, "from_block": start, **dict(zip(["consistency"], level, strict=False))}
    with closing(send(address, f"watch?{urlencode(asked)}")) as response:
        for line in response:
            is_error |= line.startswith(b"event: error")
            if line.startswith(b"data: "):
                events.append(json.loads(line[6:]))
                if is_error:
                    raise ProblemError(events[-1])
                changes = [[one["key"], one.get("value")] for event in events for one in event["changes"]]
                if len(changes) >= count:
                    return {"gist": changes[:count], "whole": events}
    raise HTTPException("the stream has ended")


def ask(address: str, words: list[Any]) -> Answer:
    match words:
        case ["submit", signed]:
            return submit(address, signed)
        case ["put" | "cas" as op, key, *expected, value]:
            operation = {"op": op, "key": key, "value": value, **dict(zip(["expect"], expected, strict=False))}
            return submit(address, post(address, "sign", operations=[operation])["signed"])
        case ["get", key, "current"]:
            read = post(address, "get", key=key)
            return {"gist": read.get("value"), "whole": read}
        case ["list", prefix, *level]:
            return pages(address, prefix=prefix, **dict(zip(["consistency"], level, strict=False)))
        case ["first_keys", prefix, count]:
            return pages(address, prefix=prefix, limit=count)
        case ["contract_keys", app]:
            return pages(address, app=app)
        case ["entries", topic, 0]:
            return pages(address, topic=topic)
        case ["query", app, payload, *level]:
            answer = post(address, "query", app=app, request=payload, **dict(zip(["consistency"], level, strict=False)))
            return {"gist": [answer["ok"], raw(answer, "output").hex()], "whole": answer}
        case ["watch", prefix, start, count, *level]:
            return watch(address, prefix, start, count, *level)
    raise ValueError(f"there is no call {words}")


def call(request: dict[str, Any]) -> Answer:
    command = [*program(request), "proxy", "--http", "127.0.0.1:0"]
    with tempfile.TemporaryFile("w+") as log, ExitStack() as stack:
        with STARTS:
            proxy = stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE, stderr=log, text=True))
            started = proxy.stdout and proxy.stdout.readline()
        if not started:
            proxy.wait()
            log.seek(0)
            said = log.read()
            code = json.loads(said.splitlines()[-1])["code"]
            return {"crash": said} if code in ("Q0101", "Q0205") else {"error": code, "text": said}
        # A watch outlasts any outage, so the driver keeps the timeout.
        timer = threading.Timer(3 * request["timeout_ms"] / 1000, proxy.kill)
        if request["call"] == "watch":
            timer.start()
        try:
            return ask(json.loads(started)["http"], [request["call"], *request["args"]])
        except ProblemError as error:
            return {"error": error.problem["code"], "text": json.dumps(error.problem)}
        except (OSError, HTTPException):
            if request["call"] != "watch" or proxy.wait() != -9:
                raise
            return {"error": "waiting", "text": "the watch has not ended"}
        finally:
            timer.cancel()
            proxy.kill()


if __name__ == "__main__":
    serve_all(call)
