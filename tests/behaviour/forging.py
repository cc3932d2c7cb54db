"""Makes the hashes of an altered answer fit, so that only the members' signatures can expose it."""

from typing import Any

from quorate_client import MemberSet

import wire
from layouts import digest, merkle_root, path_root, state_bit, state_leaf, state_node


def fit(answer: Any, votes: bool, certificate: bool) -> None:
    """Recomputes all hashes from the leaves up. Keeps the `votes` and the `certificate` only if told to."""
    for field, value in answer.ListFields():
        if field.message_type:
            for child in value if field.is_repeated else [value]:
                fit(child, votes, certificate)
    kind = answer.DESCRIPTOR.name
    if kind == "Block":
        answer.header.tx_root = merkle_root([_leaf(one) for one in answer.txs])
        answer.header.result_root = merkle_root([one.result for one in answer.txs])
        answer.header.tx_count = len(answer.txs)
        answer.header_hash = wire.header_from(answer.header).hash
    elif kind == "Receipt":
        answer.header.tx_root = path_root(_leaf(answer), answer.tx_path)
        answer.header.result_root = path_root(answer.result, answer.result_path)
    elif kind == "ProvenState":
        for leaf in answer.leaves:
            if leaf.HasField("value") and len(leaf.terminal) == 64:
                answer.header.state_root = _state_root(leaf)
    elif kind == "Handover":
        members = MemberSet.from_leaf(answer.next_members)
        answer.header.members_hash = members.hash(answer.header.ledger_id, answer.header.epoch + 1)
    elif kind == "Headers":
        for before, one in zip(answer.headers, answer.headers[1:], strict=False):
            one.header.parent = wire.header_from(before.header).hash
            fit(one, votes, certificate)
    if hasattr(answer, "header") and answer.HasField("certificate"):
        last = wire.header_from(answer.header)
        for link in getattr(answer, "links", ()):
            link.parent = last.hash
            last = wire.header_from(link)
        signed = answer.certificate
        signed.height, signed.epoch, signed.header_hash = last.height, last.epoch, last.hash
        if not votes:
            signed.ClearField("votes")
        if not certificate:
            answer.ClearField("certificate")


def _leaf(included: Any) -> bytes:
    """The leaf of a transaction. Also gives its result the transaction's new id."""
    txid = wire.transaction_from(included.tx).id
    included.result = txid + included.result[32:]
    return txid + bytes(included.tx.signature)


def _state_root(leaf: Any) -> bytes:
    place = leaf.terminal[:32]
    leaf.terminal = place + digest(leaf.value)
    found = state_leaf(place, digest(leaf.value))
    for depth, sibling in reversed(list(enumerate(leaf.siblings))):
        found = state_node(sibling, found) if state_bit(place, depth) else state_node(found, sibling)
    return found
