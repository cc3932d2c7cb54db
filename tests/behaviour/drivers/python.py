"""Makes the suite's calls with the Python client. ../README.md has the protocol."""

import asyncio
import dataclasses
import json
import sys
import threading
import time
import traceback
import warnings
from collections.abc import Awaitable, Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, nullcontext, suppress
from functools import cache, partial
from itertools import islice
from pathlib import Path
from typing import Any

from quorate_client import (
    AsyncClient,
    Cas,
    Client,
    Disclosure,
    Guard,
    IncompleteWarning,
    NotCommittedError,
    Put,
    QuorateError,
    Reader,
    ReaderKey,
    Receipt,
    Refused,
    Role,
    SignedTransaction,
    Transaction,
    Unknown,
    public_key_from_text,
    public_key_to_text,
)

Answer = dict[str, Any]
Connect = Callable[[], Awaitable[AsyncClient]]
printing = threading.Lock()
kept: dict[int, Client] = {}
warned: list[str] = []
writer_of, watch_of = cache(Client.writer), cache(Client.watch)
TRAITS = {"is_removed": "removed", "may_still_commit": "may commit", "over_budget": "over budget"}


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


def failed(error: BaseException) -> Answer:
    if not (isinstance(error, QuorateError) and error.code):
        return {"crash": "".join(traceback.format_exception(error))}
    outcome = getattr(error, "outcome", None)
    traits = [kind.__name__ for kind in type(error).__mro__]
    traits += [f"from {kind.__name__}" for kind in type(error.__cause__).__mro__]
    traits += [word for name, word in TRAITS.items() if getattr(error, name, False) or getattr(outcome, name, False)]
    traits += filter(None, [getattr(outcome, "missing_right", None)])
    traits += [f"{len(outcome.gateways)} gateways"] if isinstance(outcome, Refused) else []
    return {"error": error.code, "text": str(error), "first_kept": getattr(error, "first_kept", None), "traits": traits}


def role(one: Role) -> list[Any]:
    return [one.name, one.budget, [[it.app, *plain(it.range).values(), it.read, it.write] for it in one.grants]]


def guarantee_of(level: list[str]) -> dict[str, Any]:
    return {"guarantee": level[0]} if level else {}


def unhex(digits: str | None) -> bytes | None:
    return None if digits is None else bytes.fromhex(digits)


def write_by(client: Client, connect: Connect, way: str, name: str, value: bytes, options: dict[str, Any]) -> None:
    """A way that begins with `async ` uses a new `AsyncClient`."""

    def begin(ledger: Any) -> Any:
        match way.removeprefix("async "):
            case "put" | "put_if_absent" | "append" as method:
                return getattr(ledger, method)(name, value, **options)
            case "put_for":
                return ledger.put_for(name, value, 600, **options)
            case "cas":
                return ledger.cas(name, None, value, **options)
            case "execute" | "attempt" as method:
                return getattr(ledger, method)([Put(name, value)], **options)
            case "operation":
                return ledger.execute([Put(name, value, **options)])
            case "sign":
                return ledger.submit(ledger.sign([Put(name, value)], **options))
            case "execute_payload" | "attempt_payload" as method:
                return getattr(ledger, method)("absent", value, **options)
            case "contract.call":
                return ledger.contract("absent").call(value, **options)
            case "contract.attempt":
                return ledger.contract("absent").attempt(value, **options)
            case "contract":
                return ledger.contract("absent", **options).call(value)
            case "writer":
                return ledger.writer(**options).put(name, value)
            case "writer.put" | "writer.append" as method:
                return getattr(ledger.writer(), method.removeprefix("writer."))(name, value, **options)
            case "writer.put_for":
                return ledger.writer().put_for(name, value, 600, **options)
        raise ValueError(f"there is no way {way}")

    async def in_loop() -> None:
        ledger = await connect()
        try:
            await begin(ledger)
        finally:
            await ledger.close()

    # These ways write to an application that does not exist, and raise the outcome.
    must_fail = way.removeprefix("async ") in ("execute_payload", "contract.call", "contract")
    with suppress(NotCommittedError) if must_fail else nullcontext():
        if way.startswith("async "):
            asyncio.run(in_loop())
        elif "writer" in way:
            begin(client).result()
        else:
            begin(client)


def call(client: Client, connect: Connect, words: list[Any]) -> Answer:
    match words:
        case ["put", key, value]:
            return decided(client.attempt([Put(key, value)]))
        case ["cas", key, expected, value]:
            return decided(client.attempt([Cas(key, expected, value)]))
        case ["outcome", txid]:
            return decided(client.outcome(txid))
        case ["connect" | "close"]:
            return {}
        case ["commit", key, value]:
            return {"gist": client.put(key, value).committed().height}
        case ["guarded", key, value]:
            with closing(client.watch(key)) as changes:
                with client.lock(key, lasts=60) as held:
                    receipt = client.execute([held.guard, Put(key, value)]).committed().receipt
                    stale = decided(client.attempt([Guard(key, held.fence + 1)]))["gist"]
                proven, (height, change) = Receipt.from_json(receipt.to_json()).verify(client.trust), next(changes)
            found = {"fence": str(held.fence), "stale": stale, "height": proven.height, "signers": proven.signers}
            return {"gist": found | {"seen": [height, text(change.value)]}}
        case ["next", prefix, start]:
            height, change = next(watch_of(client, prefix, start))
            return {"gist": [height, text(change.value)]}
        case ["writes", keys]:
            writes = [writer_of(client, stop_on_failure=False).put_for(key, "v", 600) for key in keys]
            return {"gist": [failed(error) if (error := one.exception()) else {} for one in writes]}
        case ["past", kind, name]:
            history, values, ending = (client.history if kind == "key" else client.topic_history)(name), [], {}
            try:
                for write in history:
                    values.append([write.height if kind == "key" else write.place, text(write.value)])
            except QuorateError as error:
                ending = failed(error)
            old = history.predecessor
            found = {"writes": values, "from": history.complete_from, "cut": history.is_cut_short}
            return ending | {"gist": found | {"predecessor": old and [old.ledger.hex(), old.end_height]}}
        case ["primary"]:
            members = client.trust.members
            return {"gist": [members.is_pair, client.trust.epoch, members.members[0].name, None]}
        case ["get", key, "proven", height]:
            return {"gist": text(client.get_proven(key, at_least=height).value)}
        case ["submit", digits]:
            signed = bytes.fromhex(digits)
            return decided(client.submit(SignedTransaction(Transaction.from_signed_bytes(signed[:-64]), signed[-64:])))
        case ["get", key, guarantee]:
            return both(getattr(client, f"get_{guarantee}")(key), lambda read: text(read.value))
        case ["list", prefix, *level]:
            return both(client.items(prefix, **guarantee_of(level)), pairs)
        case ["topics", prefix]:
            return each(client.topics(prefix), text)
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
        case ["watch", prefix, start, count, *level]:
            changes = client.watch(prefix, start, **guarantee_of(level))
            return each(islice(changes, count), lambda one: [text(one[1].key), text(one[1].value)])
        case ["watches", keys, start, file, *level]:
            watches = [client.watch(key, start, **guarantee_of(level)) for key in keys]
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
            rights = client.rights_of(public_key_from_text(key))
            found = {"client": rights.client.hex(), "roles": list(map(role, rights.roles)), "budget": rights.budget}
            return both(rights, lambda _: found | {"used": rights.used, "exhausted": rights.is_over_budget})
        case ["role", name]:
            named_role = client.role(name)
            return {"gist": role(named_role), "whole": {"permissions": plain(named_role.permissions)}}
        case ["roles"]:
            return each(client.roles(), role)
        case ["applications"]:
            return both(client.applications(), list)
        case ["contract_get", name, key]:
            return both(client.contract(name).get(key))
        case ["contract_watch", name]:
            return both(next(client.contract(name).watch()))
        case ["contract_keys", name]:
            return both(client.contract(name).keys(), pairs)
        case ["query", name, payload, *level]:
            answer = client.contract(name).query(payload, **guarantee_of(level))
            return both(answer, lambda _: [bool(answer), answer.output.hex()])
        case ["write_by", way, name, digits, options]:
            try:
                write_by(client, connect, way, name, bytes.fromhex(digits), options)
            except TypeError as error:
                return {"error": "Q0106", "text": str(error)}
            return {}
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
        case ["open", key, files]:
            current = client.open(key, list(map(ReaderKey.read, files)))
            return {"gist": None if current is None else current.value.hex()}
        case ["open_stored", kind, name, digits, files, index]:
            opened = client.unseal(unhex(digits), list(map(ReaderKey.read, files)), index=index, **{kind: name})
            return {"gist": opened.value.hex()}
        case ["disclose", receipt, files, operation, box, ids]:
            keys = map(ReaderKey.read, files)
            disclosure = client.disclose(
                Receipt.from_json(receipt), keys, operation, box=unhex(box), sealed_on=ids, whole_transaction=True
            )
            return {"gist": disclosure.to_json()}
        case ["verify_disclosure", file, ids]:
            shown = Disclosure.from_json(file).verify(client.trust, ids)
            gist = {"kind": shown.kind, "name": text(shown.name), "value": shown.value.hex()}
            gist |= {"author": public_key_to_text(shown.author), "sender": public_key_to_text(shown.sender)}
            return {"gist": {**gist, "height": shown.height, "read": shown.was_read}}
    return both(getattr(client, words[0])())


def serve(request: dict[str, Any]) -> None:
    options = {"key": request["key"], "endpoints": request["endpoints"], "timeout": request["timeout_ms"] / 1000}
    number, earlier = request["kept"], len(warned)
    options["follow_members"] = None if request["follows"] else False
    try:
        with ExitStack() as stack:
            client = kept.get(number) or Client(request["genesis"], **options)
            if number is None or request["call"] == "close":
                stack.enter_context(kept.pop(number, client))
            else:
                kept[number] = client
            # A withheld block looks like a large one on a slow link, so a stream waits for minutes.
            timer = threading.Timer(3 * options["timeout"], client.close)
            if request["call"] in ("watch", "blocks"):
                timer.start()
                stack.callback(timer.cancel)
            connect = partial(AsyncClient.connect, request["genesis"], **options)
            answer = call(client, connect, [request["call"], *request["args"]])
    except Exception as error:
        answer = failed(error)
    with printing:
        print(json.dumps({"id": request["id"], "warnings": warned[earlier:], **answer}, default=repr), flush=True)


if __name__ == "__main__":
    warnings.simplefilter("always", IncompleteWarning)
    warnings.showwarning = lambda message, *_, **__: warned.append(repr(message))
    for line in sys.stdin:
        threading.Thread(target=serve, args=[json.loads(line)], daemon=True).start()
