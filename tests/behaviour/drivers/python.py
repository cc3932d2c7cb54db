"""Makes the suite's calls with the Python client. ../README.md has the protocol."""

import dataclasses
import json
import sys
import threading
import time
import traceback
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from itertools import islice
from pathlib import Path
from typing import Any

from quorate_client import (
    Client,
    Disclosure,
    QuorateError,
    Reader,
    ReaderKey,
    Receipt,
    Refused,
    SignedTransaction,
    Transaction,
    Unknown,
)
from quorate_client.keys import public_key_from_text, public_key_to_text

Answer = dict[str, Any]
printing = threading.Lock()


def plain(value: Any) -> Any:
    """All that a program can see of a result, also the attributes of a list."""
    fields = {name: plain(one) for name, one in getattr(value, "__dict__", {}).items() if not name.startswith("_")}
    if hasattr(value, "unproven"):
        fields["unproven"] = value.unproven
    if dataclasses.is_dataclass(value):
        return {field.name: plain(getattr(value, field.name)) for field in dataclasses.fields(value)}
    if isinstance(value, list | tuple | dict):
        items = [plain(one) for one in (value.items() if isinstance(value, dict) else value)]
        return {**fields, "items": items} if fields else items
    return fields or (value.hex() if isinstance(value, bytes) else value)


def text(value: bytes | None) -> str | None:
    return None if value is None else value.decode(errors="replace")


def pairs(items: dict[bytes, bytes]) -> list[list[str | None]]:
    return [list(map(text, item)) for item in items.items()]


def both(whole: Any, gist: Callable[[Any], Any] = lambda _: None) -> Answer:
    return {"whole": plain(whole), "gist": gist(whole)}


def each(items: Iterable[Any], gist: Callable[[Any], Any]) -> Answer:
    return both(items if isinstance(items, list) else list(items), lambda whole: list(map(gist, whole)))


def decided(outcome: Any) -> Answer:
    if not outcome and isinstance(outcome, Refused | Unknown):
        return {"error": outcome.code, "text": outcome.why}
    return both(outcome, lambda _: getattr(outcome, "code", None) or "committed")


def unhex(digits: str | None) -> bytes | None:
    return None if digits is None else bytes.fromhex(digits)


def call(client: Client, words: list[Any]) -> Answer:
    match words:
        case ["put" | "cas" | "outcome" as name, *args]:
            return decided(getattr(client, name)(*args))
        case ["submit", digits]:
            signed = bytes.fromhex(digits)
            return decided(client.submit(SignedTransaction(Transaction.from_signed_bytes(signed[:-64]), signed[-64:])))
        case ["get", key, guarantee]:
            return both(getattr(client, f"get_{guarantee}")(key), lambda read: text(read.value))
        case ["list", prefix]:
            return both(client.items(prefix), pairs)
        case ["agreed_list", prefix]:
            return both(client.items(prefix, guarantee="agreed"), pairs)
        case ["agreed_keys", name]:
            return both(client.contract(name).keys(guarantee="agreed"), pairs)
        case ["agreed_topics", prefix]:
            return each(client.topics(prefix, guarantee="agreed"), text)
        case ["agreed_query", name, payload]:
            answer = client.contract(name).query(payload, guarantee="agreed")
            return both(answer, lambda _: [bool(answer), answer.output.hex()])
        case ["topics"]:
            return each(client.topics(), text)
        case ["entries", topic, start]:
            return each(client.entries(topic, start), lambda one: [text(one.entry), one.sender.hex()])
        case ["count", topic]:
            return {"gist": sum(int(one.entry) == index for index, one in enumerate(client.iter_entries(topic)))}
        case ["history", key, lowest]:
            return each(client.history(key, down_to=lowest), lambda one: [text(one.value), one.sender.hex()])
        case ["topic_history", topic]:
            return each(client.topic_history(topic), lambda one: [text(one.value), one.sender.hex()])
        case ["block", height]:
            return both(client.block(height), lambda block: [txid.hex() for txid, *_ in block.transactions])
        case ["blocks", start, count]:
            return each(islice(client.blocks(start), count), lambda block: block.header.height)
        case ["watch", prefix, start, count]:
            return each(islice(client.watch(prefix, start), count), lambda one: [text(one[1].key), text(one[1].value)])
        case ["watches", keys, start, file]:
            watches = [client.watch(key, start) for key in keys]
            for watch in watches:
                next(watch)
            Path(file).touch()
            return {"gist": [text(next(watch)[1].value) for watch in watches]}
        case ["write", topic, count]:
            with client.writer() as writer:
                for entry in range(count):
                    writer.append(topic, str(entry))
            return {}
        case ["puts", prefix, count]:

            def put(number: int) -> str:
                try:
                    return str(client.put(f"{prefix}{number}", "").committed() and "committed")
                except QuorateError as error:
                    return error.code

            with ThreadPoolExecutor(64) as pool:
                return {"gist": list(pool.map(put, range(count)))}
        case ["lock", name, lasts_ms, file]:
            with client.lock(name, lasts=lasts_ms / 1000) as held:
                Path(file).touch()
                while Path(file).exists() and held.holds():
                    time.sleep(0.02)
            return {"gist": str(held.fence)}
        case ["rights", key]:
            return both(client.rights_of(public_key_from_text(key)))
        case ["contract_keys", name]:
            return both(client.contract(name).keys())
        case ["query", name]:
            return both(client.contract(name).query("x"))
        case ["publish_reader", file]:
            client.publish_reader(ReaderKey.read(file).public)
            return {}
        case ["seal", kind, name, value, named, detached]:
            readers = [Reader.read(one[1:]) if one.startswith("@") else one for one in named]
            if detached:
                stored, box = client.seal_detached(bytes.fromhex(value), readers=readers, **{kind: name})
                return {"gist": {"stored": stored.hex(), "box": box.hex()}}
            stored = client.seal(bytes.fromhex(value), readers=readers, **{kind: name})
            return {"gist": {"stored": stored.hex(), "box": None}}
        case ["unseal", kind, name, digits, files, box, ids]:
            opened = client.unseal(
                unhex(digits), map(ReaderKey.read, files), box=unhex(box), sealed_on=ids, **{kind: name}
            )
            return {"gist": plain(opened) | {"author": public_key_to_text(opened.author)}}
        case ["disclose", receipt, files, operation, box, ids]:
            keys = map(ReaderKey.read, files)
            disclosure = client.disclose(Receipt.from_json(receipt), keys, operation, box=unhex(box), sealed_on=ids)
            return {"gist": disclosure.to_json()}
        case ["verify_disclosure", file, ids]:
            shown = Disclosure.from_json(file).verify(client.trust, ids)
            gist = {"kind": shown.kind, "name": text(shown.name), "value": shown.value.hex()}
            gist |= {"author": public_key_to_text(shown.author), "sender": public_key_to_text(shown.sender)}
            return {"gist": {**gist, "height": shown.height, "read": shown.was_read}}
    return both(getattr(client, words[0])())


def serve(request: dict[str, Any]) -> None:
    options = {"key": request["key"], "endpoints": request["endpoints"], "timeout": request["timeout_ms"] / 1000}
    try:
        with Client(request["genesis"], follow_members=False, **options) as client:
            # A withheld block looks like a large one on a slow link, so a stream waits for minutes.
            timer = threading.Timer(3 * options["timeout"], client.close)
            if request["call"] in ("watch", "blocks"):
                timer.start()
            answer = call(client, [request["call"], *request["args"]])
            timer.cancel()
    except Exception as error:
        answer = {"crash": traceback.format_exc()}
        if isinstance(error, QuorateError) and error.code:
            answer = {"error": error.code, "text": str(error), "first_kept": getattr(error, "first_kept", None)}
    with printing:
        print(json.dumps({"id": request["id"], **answer}, default=repr), flush=True)


if __name__ == "__main__":
    for line in sys.stdin:
        threading.Thread(target=serve, args=[json.loads(line)], daemon=True).start()
