"""Sealed values: what one SDK seals or discloses, all others open or verify. So does the Go in tests/compat/sealed."""

import json
import os
import subprocess
from contextlib import closing, contextmanager
from dataclasses import replace
from functools import cache

import pytest
from quorate_client import (
    AddClient,
    Append,
    Cas,
    Delete,
    Disclosure,
    FreezeClient,
    Get,
    Key,
    Put,
    PutIfAbsent,
    ReaderKey,
    RemoveClient,
    public_key_from_text,
)
from quorate_client import public_key_to_text as qpk

import wire
from driver import SDKS, in_parallel
from forging import fit
from gateway import Gateways, request_of
from layouts import (
    digest,
    kv_key,
    long,
    reader_statement,
    short,
    state_bit,
    state_leaf,
    state_node,
    state_place,
    tag,
    u32,
    u64,
)
from ledger import DETACHED_BYTES, ROOT
from sealing import Context
from test_signers import Watched

pytestmark = pytest.mark.parametrize("call", SDKS, indirect=True)

PLAIN = b"the price is 40"
OTHER_LEDGER = digest(b"an earlier ledger")
VECTORS = json.loads((ROOT / "docs/reference/vectors/sealed.json").read_text())


class ReaderFiles:
    def __init__(self, path):
        self.secret = os.urandom(32)
        self.key, self.file, self.named = ReaderKey(self.secret), path, f"@{path}.pub"
        self.public = self.key.public
        path.touch(0o600)
        path.write_text(self.key.to_pem())
        path.with_name(f"{path.name}.pub").write_text(self.public.to_pem())


@pytest.fixture
def ann(tmp_path):
    return ReaderFiles(tmp_path / "ann.pem")


@pytest.fixture
def eve(tmp_path):
    return ReaderFiles(tmp_path / "eve.pem")


@pytest.fixture(scope="module")
def operator(ledger):
    with closing(ledger.client("operator")) as client:
        yield client


@pytest.fixture(scope="module")
def author(ledger):
    return Key.read(ledger.key("client"))


class Owner:
    """A new client, which has published a reader key."""

    def __init__(self, call, ledger, operator, name, reader):
        self.name, self.text = name, ledger.new_key(name)
        self.key = Key.read(ledger.key(name))
        self.places = [f"readers/{self.text}/{part}" for part in ("key", "signature")]
        operator.propose([AddClient(name, self.key.public)]).committed()
        assert call(ledger, "publish_reader", reader.file, key=name).value is None


@pytest.fixture
def owner(call, ledger, operator, name, ann):
    return Owner(call, ledger, operator, name[:-1], ann)


@cache
def go_program():
    return subprocess.run([ROOT / ".ci/compat", "sealed"], check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


def go(command, **request):
    """The result of the Go program; `None` if it refuses."""
    text = json.dumps(request, default=bytes.hex)
    done = subprocess.run([go_program(), command], input=text, capture_output=True, text=True)
    assert done.returncode in (0, 1), done.stderr
    found = json.loads(done.stdout or "null")
    return found and found | {role: qpk(bytes.fromhex(found[role])) for role in ("author", "sender") if role in found}


def go_verify(client, text):
    genesis = client.trust.genesis
    trusted = {"ledger": genesis.ledger, "faults": genesis.faults, "members": list(map(vars, genesis.members))}
    return go("verify", genesis=trusted, disclosure=json.loads(text))


def refuses(answer, *codes, naming=""):
    """Also demands that the error shows no plaintext."""
    is_discreet = not any(form in str(answer) for form in (PLAIN.decode(), PLAIN.hex(), str(list(PLAIN))[1:-1]))
    return answer.error in codes and naming in answer.text and is_discreet


def seal_for(call, ledger, *named, **options):
    return call(ledger, "seal", "key", "deal", PLAIN.hex(), named, False, **options)


def opens(client, answer, reader):
    return client.unseal(bytes.fromhex(answer.value["stored"]), [reader.key], key="deal").value == PLAIN


@pytest.mark.parametrize("kind", ["key", "topic"])
@pytest.mark.parametrize("maker", SDKS)
def test_each_sdk_opens_and_verifies_what_each_makes(call, maker, kind, drivers, ledger, other, author, name, ann, eve):
    make, me = drivers(maker), qpk(author.public)
    stored = make(ledger, "seal", kind, name, PLAIN.hex(), [ann.named], False).value["stored"]
    opened = call(ledger, "unseal", kind, name, stored, [eve.file, ann.file], None, []).value
    assert opened == {"value": PLAIN.hex(), "author": me, "commitment": stored[100:164]}

    write = (Put if kind == "key" else Append)(name, bytes.fromhex(stored))
    written = other.execute([Put(f"{name}plain", ""), write]).committed()
    text = make(ledger, "disclose", written.receipt.to_json(), [ann.file], None, None, []).value
    shown = {"kind": kind, "name": name, "value": PLAIN.hex(), "author": me, "sender": me}
    assert call(ledger, "verify_disclosure", text, []).value == shown | {"height": written.height, "read": False}


@pytest.mark.parametrize("kind", ["key", "topic"])
def test_go_agrees_with_each_sdk(call, kind, ledger, other, operator, author, name, ann, eve):
    place = {"ledger": other.trust.ledger, "kind": kind, "name": name.encode()}
    for is_detached in (False, True):
        made = call(ledger, "seal", kind, name, PLAIN.hex(), [eve.named, ann.named], is_detached).value
        opened = {"value": PLAIN.hex(), "author": qpk(author.public), "commitment": made["stored"][100:164]}
        assert go("open", **place, **made, secrets=[ann.secret]) == opened

    made = go("seal", **place, value=PLAIN, readers=[eve.public.key, ann.public.key])
    operator.propose([AddClient(name, public_key_from_text(made["author"]))]).committed()
    opened = call(ledger, "unseal", kind, name, made["stored"], [ann.file], None, []).value
    assert (opened["value"], opened["author"]) == (PLAIN.hex(), made["author"])
    outcomes = [other.execute([(Put if kind == "key" else Append)(name, bytes.fromhex(made["stored"]))]).committed()]
    outcomes += [other.get(name).committed()] if kind == "key" else []
    for outcome, was_read in zip(outcomes, (False, True), strict=False):
        text = call(ledger, "disclose", outcome.receipt.to_json(), [ann.file], None, None, []).value
        shown = {"kind": kind, "name": name, "value": PLAIN.hex(), "author": made["author"], "read": was_read}
        shown |= {"sender": qpk(author.public), "height": outcome.height}
        assert go_verify(other, text) == call(ledger, "verify_disclosure", text, []).value == shown


WAYS = ["put", "put_for", "put_if_absent", "cas", "append", "execute", "sign", "execute_payload", "contract.call"]
WAYS += ["writer.put", "writer.put_for", "writer.append"]
# These give the options to what makes the operation, the contract's handle or the writer.
MAKERS = ["operation", "contract", "writer"]
# Python's driver also has the ways that return any outcome.
ATTEMPTS = ["attempt", "attempt_payload", "contract.attempt"]


def test_no_way_of_writing_sends_plaintext_if_asked_for_secrecy(call, ledger, author, name, ann):
    me, has_options = qpk(author.public), call.name != "rust"
    wishes = [{"readers": [me]}, {"reader": me}, {"raeders": [me]}, {"detached": True}, {"dryRun": True}]
    ways = WAYS + MAKERS if has_options else WAYS
    if call.name == "python":
        ways = [prefix + way for prefix in ("", "async ") for way in ways + ATTEMPTS]
    with Gateways(ledger) as gateways, call.client(ledger, via=gateways.addresses) as client:
        gateways.received = []

        def has_arrived(data):
            return any(data in request for request in gateways.received)

        for way in ways:
            for wish in wishes if has_options else []:
                answer = client("write_by", way, name, PLAIN.hex(), wish)
                assert refuses(answer, "Q0106", naming=next(iter(wish))), (way, wish, answer)
            for is_detached in (False, True):
                kind, place = "topic" if "append" in way else "key", f"{name}{way}/{is_detached}"
                stored = client("seal", kind, place, PLAIN.hex(), [ann.named], is_detached).value["stored"]
                assert client("write_by", way, place, stored, {}).value is None
                assert has_arrived(bytes.fromhex(stored)), way
            control = f"anybody may read what {way} writes".encode()
            assert client("write_by", way, f"{name}{way}", control.hex(), {}).value is None
            assert has_arrived(control) and not has_arrived(PLAIN), way


def test_a_value_opens_only_in_its_place_and_for_its_readers(call, ledger, other, ann, eve):
    stored = other.seal(PLAIN, key="deal", readers=[ann.public]).hex()
    wrong = {
        "another name": ("Q0106", "key", "deals", stored, [ann.file]),
        "another kind": ("Q0106", "topic", "deal", stored, [ann.file]),
        "a plain value": ("Q0106", "key", "deal", PLAIN.hex(), [ann.file]),
        "a cut": ("Q0106", "key", "deal", stored[:-2], [ann.file]),
        "not a reader": ("Q0301", "key", "deal", stored, [eve.file]),
        "a signing key": ("Q0301", "key", "deal", stored, [ledger.key("client")]),
        "a public key": ("Q0301", "key", "deal", stored, [ann.named[1:]]),
    }
    for why, answer in in_parallel(lambda why: call(ledger, "unseal", *wrong[why][1:], None, []), wrong).items():
        assert refuses(answer, wrong[why][0]), (why, answer)


def test_an_error_shows_nothing_of_a_box_with_another_value(call, ledger, other, author, ann):
    """The box decrypts, and only the commitment exposes it."""

    class Lying(Context):
        def commitment(self, salt, value):
            return super().commitment(salt, b"another value")

    stored = Lying(other.trust.ledger, b"deal", author).seal(PLAIN, ann.public)
    receipt = other.put("deal", stored).committed().receipt.to_json()
    assert refuses(call(ledger, "unseal", "key", "deal", stored.hex(), [ann.file], None, []), "Q0106")
    assert refuses(call(ledger, "disclose", receipt, [ann.file], None, None, []), "Q0106")


def test_a_value_has_1_to_32_distinct_readers(call, ledger, other, tmp_path, ann):
    more = [ReaderFiles(tmp_path / f"{number}.pem").named for number in range(32)]
    assert opens(other, seal_for(call, ledger, *more[1:], ann.named, ann.named), ann)
    assert refuses(seal_for(call, ledger, *more, ann.named), "Q0106")
    assert refuses(seal_for(call, ledger), "Q0106")
    assert refuses(seal_for(call, ledger, f"@{ann.file}"), "Q0301")


def test_another_ledger_counts_only_if_it_is_named(call, ledger, other, author, name, ann):
    ids = [digest(b"").hex(), OTHER_LEDGER.hex()]
    stored = Context(OTHER_LEDGER, name.encode(), author).seal(PLAIN, ann.public)
    assert refuses(call(ledger, "unseal", "key", name, stored.hex(), [ann.file], None, []), "Q0106")
    assert call(ledger, "unseal", "key", name, stored.hex(), [ann.file], None, ids).value["value"] == PLAIN.hex()
    receipt = other.put(name, stored).committed().receipt.to_json()
    text = call(ledger, "disclose", receipt, [ann.file], None, None, ids).value
    assert refuses(call(ledger, "verify_disclosure", text, []), "Q0601")
    assert call(ledger, "verify_disclosure", text, ids).value["value"] == PLAIN.hex()


def test_false_disclosures_fail(call, ledger, other, operator, author, name, ann):
    def receipt(*operations):
        return other.attempt(operations).receipt

    stored = other.seal(PLAIN, key=name, readers=[ann.public])
    true = other.disclose(receipt(Put(f"{name}plain", ""), Put(name, stored)), [ann.key], whole_transaction=True)
    context, long_salt = Context(other.trust.ledger, name.encode(), author), bytes(33)
    long_salted = context.stored(context.commitment(long_salt, PLAIN), b"")
    # These receipts prove no sealed value in operation 1.
    unfit = {
        "the expected value of a cas": receipt(Get("x"), Cas(name, stored, "plain")),
        "a failed transaction": receipt(PutIfAbsent(f"{name}plain", ""), Put(name, stored)),
        "another application": operator.propose([AddClient(name, Key.generate().public)]).committed().receipt,
        "a put before the get": receipt(Put(name, stored), Get(name)),
        "a put after the put": receipt(Get("x"), Put(name, stored), Put(name, "plain")),
        "a delete after the put": receipt(Get("x"), Put(name, stored), Delete(name)),
        "a get of nothing": receipt(Get("x"), Get(name)),
        "an altered receipt": replace(true.receipt, header=replace(true.receipt.header, time_ms=1)),
    }
    false = {why: replace(true, receipt=one) for why, one in unfit.items()} | {
        "another value": replace(true, value=PLAIN + b"0"),
        "another salt": replace(true, salt=bytes(32)),
        "another index": replace(true, operation=0),
        "an index beyond the last": replace(true, operation=2),
        "a box cut off": replace(true, receipt=receipt(Get("x"), Put(name, stored[:178]))),
        "a damaged box": replace(true, receipt=receipt(Get("x"), Put(name, stored[:-1]))),
        "another key": replace(true, receipt=receipt(Get("x"), Put(f"{name}copy", stored))),
        "a topic": replace(true, receipt=receipt(Get("x"), Append(name, stored))),
    }
    files = {why: one.to_json() for why, one in false.items()}
    long_file = json.loads(Disclosure(receipt(Put(name, long_salted)), 0, bytes(32), PLAIN).to_json())
    files["a longer salt"] = json.dumps(long_file | {"salt": long_salt.hex()})
    assert call(ledger, "verify_disclosure", true.to_json(), []).value == go_verify(other, true.to_json())
    verdicts = in_parallel(lambda why: call(ledger, "verify_disclosure", files[why], []), files)
    for why, answer in verdicts.items():
        # A decoder may already refuse the length of a salt.
        assert refuses(answer, "Q0601", *(["Q0605"] if why == "a longer salt" else [])), (why, answer)
        assert go_verify(other, files[why]) is None, why
    made = in_parallel(lambda why: call(ledger, "disclose", unfit[why].to_json(), [ann.file], 1, None, []), unfit)
    for why, answer in made.items():
        assert refuses(answer, "Q0601"), (why, answer)


def test_a_malformed_disclosure_is_refused(call, ledger, other, name, ann):
    receipt = other.put(name, other.seal(PLAIN, key=name, readers=[ann.public])).committed().receipt
    file = json.loads(other.disclose(receipt, [ann.key]).to_json())
    changes = [{"schema": "quorate.disclosure.v2"}, {"more": 1}, {"operation": -1}, {"salt": None}]
    changes += [{"value": PLAIN.hex() + "0"}, {"value": PLAIN.hex() + "FF"}, {"value": PLAIN.decode()}]
    texts = [*(json.dumps(file | change) for change in changes), json.dumps(file)[:-1], receipt.to_json()]
    for text, answer in in_parallel(lambda text: call(ledger, "verify_disclosure", text, []), texts).items():
        assert refuses(answer, "Q0605"), (text[-100:], answer)
    assert call(ledger, "verify_disclosure", json.dumps(file, sort_keys=True), []).value["value"] == PLAIN.hex()


def test_one_of_several_sealed_values_is_disclosed_by_its_index(call, ledger, other, name, ann, eve):
    def sealed(value, **place):
        return other.seal(value, readers=[ann.public], **place)

    writes = [PutIfAbsent(name, sealed(b"0", key=name)), Cas(f"{name}1", None, sealed(b"1", key=f"{name}1"))]
    writes += [Append(name, sealed(value, topic=name)) for value in (b"2", b"3")]
    receipt = other.execute(writes).committed().receipt.to_json()
    assert refuses(call(ledger, "disclose", receipt, [ann.file], None, None, []), "Q0601")
    assert refuses(call(ledger, "disclose", receipt, [eve.file], 0, None, []), "Q0301")
    for index in range(len(writes)):
        text = call(ledger, "disclose", receipt, [ann.file], index, None, []).value
        assert call(ledger, "verify_disclosure", text, []).value["value"] == str(index).encode().hex()


def test_a_large_detached_value_stores_178_bytes_and_needs_its_own_box(call, ledger, other, name, ann):
    value = (PLAIN + os.urandom(DETACHED_BYTES - len(PLAIN))).hex()
    large = call(ledger, "seal", "key", name, value, [ann.named], True).value
    other.put(name, bytes.fromhex(large["stored"])).committed()
    stored = other.value(name)
    assert len(stored) == 178
    is_same = call(ledger, "unseal", "key", name, stored.hex(), [ann.file], large["box"], []).value["value"] == value
    assert is_same

    small = other.seal_detached(PLAIN, key=name, readers=[ann.public])
    for box in (None, "", small.box.hex()):
        assert refuses(call(ledger, "unseal", "key", name, stored.hex(), [ann.file], box, []), "Q0106")
    receipt = other.put(name, small.stored).committed().receipt.to_json()
    assert refuses(call(ledger, "disclose", receipt, [ann.file], None, None, []), "Q0106")
    text = call(ledger, "disclose", receipt, [ann.file], None, small.box.hex(), []).value
    assert call(ledger, "verify_disclosure", text, []).value["value"] == PLAIN.hex()


def test_an_agent_signs_a_publication_and_a_value_beyond_its_limit(call, ledger, other, author, name, ann):
    value = PLAIN * 1000
    with Watched(ledger, name[:-1]) as agent:
        assert call(ledger, "publish_reader", ann.file, key=agent.key).value is None
        made = call(ledger, "seal", "key", name, value.hex(), [qpk(author.public)], False, key=agent.key).value
    opened = other.unseal(bytes.fromhex(made["stored"]), [ann.key], key=name)
    assert (opened.value, opened.author) == (value, author.public)


def test_publishing_again_replaces_a_reader_at_once_for_its_owner(call, ledger, other, owner, ann, eve):
    once = seal_for(call, ledger, owner.text, ann.named)
    assert opens(other, once, ann) and len(once.value["stored"]) == 2 * 1622
    with ledger.client(owner.name) as client:
        assert client.reader(owner.key) == ann.public
        client.publish_reader(eve.public)
        assert client.reader(owner.key) == eve.public
    assert opens(other, seal_for(call, ledger, owner.text), eve)


def test_a_swapped_restored_withdrawn_or_weak_reader_key_is_refused(call, ledger, other, owner, ann, eve):
    def is_refused_after(*writes):
        other.execute(writes).committed()
        return refuses(seal_for(call, ledger, eve.named, owner.text), "Q0301", naming=owner.text)

    def publication(public, signer):
        height = other.put(key, public).committed().height
        return Put(signature, signer.sign(reader_statement(other.trust.ledger, owner.key.public, height, public)))

    key, signature = owner.places
    stolen = [Put(place, other.value(place)) for place in owner.places]
    assert is_refused_after(Put(key, eve.public.key))
    assert is_refused_after(*stolen)
    assert is_refused_after(publication(eve.public.key, Key.read(ledger.key("client"))))
    assert is_refused_after(publication(bytes.fromhex(VECTORS["weak_readers"][0]["public"]), owner.key))
    assert is_refused_after(publication(b"short", owner.key))
    valid = publication(ann.public.key, owner.key)
    assert is_refused_after(Delete(signature))
    assert is_refused_after(Put(signature, valid.value[:-1]))
    other.execute([valid]).committed()
    assert opens(other, seal_for(call, ledger, owner.text), ann)
    assert is_refused_after(Delete(key))


@pytest.mark.parametrize("change", [FreezeClient, RemoveClient])
def test_a_frozen_or_removed_reader_is_refused(call, change, ledger, operator, owner):
    operator.propose([change(owner.key.public)]).committed()
    assert refuses(seal_for(call, ledger, owner.text), "Q0301", naming=owner.text)


def test_a_client_that_has_replaced_its_key_publishes_again(call, ledger, other, owner, eve):
    names = [owner.text, ledger.new_key(following := f"{owner.name}-next")]
    with ledger.client(owner.name) as client:
        client.rotate(ledger.key(following), at_once=True).committed()
    for text in names:
        assert refuses(seal_for(call, ledger, text), "Q0301", naming="qpk1")
    assert call(ledger, "publish_reader", eve.file, key=following).value is None
    assert other.value(owner.places[0]) == eve.public.key
    assert all(opens(other, seal_for(call, ledger, text), eve) for text in names)


@contextmanager
def certifying(ledger, leaves):
    """Gateways that prove a state of only these leaves, with the signatures of all members."""
    votes = [Key.read(ledger.folder / f"node{member}/vote.pem") for member in range(4)]
    hashes = {state_place(key): digest(value) for key, value in leaves.items()}

    def halves(places, depth):
        return [[place for place in places if state_bit(place, depth) == bit] for bit in (0, 1)]

    def root(places, depth):
        if len(places) > 1:
            return state_node(*(root(half, depth + 1) for half in halves(places, depth)))
        return state_leaf(places[0], hashes[places[0]]) if places else bytes(32)

    def proven(key):
        places, siblings = list(hashes), []
        while len(places) > 1:
            both, bit = halves(places, len(siblings)), state_bit(state_place(key), len(siblings))
            places, siblings = both[bit], [*siblings, root(both[1 - bit], len(siblings) + 1)]
        terminal = b"".join(place + hashes[place] for place in places)
        return wire.message("ProvenLeaf")(value=leaves.get(key), siblings=siblings, terminal=terminal)

    def certify(passing):
        if passing.method == "ProveState":
            answer, certificate = passing.answer, passing.answer.certificate
            del answer.links[:], answer.leaves[:], certificate.votes[:]
            answer.leaves.extend(map(proven, request_of(passing).keys))
            answer.header.state_root = root(list(hashes), 0)
            header = wire.header_from(answer.header)
            certificate.height, certificate.header_hash, certificate.kind = header.height, header.hash, "KIND_ATTEST"
            statement = tag("quorate/attest/v1") + header.ledger + u64(0) + u64(header.height) + header.hash
            for member, vote in enumerate(votes):
                certificate.votes.add(member=member, signature=vote.sign(statement))

    with Gateways(ledger, certify) as gateways:
        yield gateways.addresses


def test_only_the_newest_of_three_keys_signs_a_reader_key(call, ledger, other, ann):
    """A client can replace its key only once an hour, so this test builds the state after two replacements."""
    first, middle, newest = keys = [Key.generate() for _ in range(3)]
    place, leaves = f"readers/{qpk(first.public)}/", {}
    for key, previous, named in zip(keys, (None, first, middle), (newest, middle, newest), strict=True):
        history = first.public + named.public + (b"\1" + previous.public if previous else b"\0") + u64(1) + u64(1)
        # The replaced keys may still send.
        history += (b"\0" if key is newest else b"\1" + u64(1 << 50)) + b"\0\0" + short(b"three")
        leaves |= {b"\0\x0b" + key.public: history, b"\0\1" + key.public: b"three"}
    for signer in (middle, newest):
        signature = signer.sign(reader_statement(other.trust.ledger, first.public, 1, ann.public.key))
        for part, value in {"key": ann.public.key, "signature": signature}.items():
            leaves[kv_key(f"{place}{part}".encode())] = u64(1) + u32(0) + long(value)
        with certifying(ledger, leaves) as via:
            for answer in in_parallel(lambda key: seal_for(call, ledger, qpk(key.public), via=via), keys).values():
                assert opens(other, answer, ann) if signer is newest else refuses(answer, "Q0301"), answer


def test_stale_or_lying_gateways_bring_back_no_reader_key(call, ledger, other, owner, ann, eve):
    old = {}

    def record(passing):
        if passing.method == "ProveState":
            old[tuple(request_of(passing).keys)] = passing.answer

    def be_stale(passing):
        if passing.method == "ProveState" and (answer := old.get(tuple(request_of(passing).keys))):
            passing.answer.CopyFrom(answer)
            passing.answer.asked_ms = request_of(passing).asked_ms

    def forge(passing):
        """Serves the old leaves under the newest header."""
        if passing.method == "ProveState" and (answer := old.get(tuple(request_of(passing).keys))):
            del passing.answer.leaves[:]
            passing.answer.leaves.extend(answer.leaves)
            fit(passing.answer, votes=True, certificate=True)

    def attempt(case):
        fault, bad, known = case
        with Gateways(ledger, lambda passing: passing.gateway < bad and fault(passing)) as gateways:
            # A client without an honest gateway may try until its time is up.
            options = {"timeout": 1} if bad == known else {}
            return seal_for(call, ledger, owner.text, via=gateways.addresses[:known], **options)

    with Gateways(ledger, record) as gateways:
        assert opens(other, seal_for(call, ledger, owner.text, via=gateways.addresses), ann)
    assert call(ledger, "publish_reader", eve.file, key=owner.name).value is None
    cases = [(fault, bad, known) for fault in (be_stale, forge) for bad, known in ((1, 4), (4, 4), (1, 1))]
    for (fault, bad, known), answer in in_parallel(attempt, cases).items():
        is_right = refuses(answer, "Q0505", "Q0510", "Q0602") if bad == known else opens(other, answer, eve)
        assert is_right, (fault, bad, known, answer)
