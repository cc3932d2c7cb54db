"""Sealed values through `quorate proxy --http`, and its health behind a gateway that holds outcomes back."""

import json
import select
import socket
import socketserver
import subprocess
import tempfile
import threading
from base64 import b64encode
from contextlib import closing, contextmanager, suppress
from http.client import HTTPConnection

import pytest
from quorate_client import Key, Receipt
from quorate_client import public_key_to_text as qpk

from gateway import Gateways
from ledger import PATIENCE_S, PROGRAM, ROOT, running, until
from test_sealed import ReaderFiles, go

MARKER = "price 40, a marker of the proxy"
SAMPLE = ROOT / "tests/ledgers/reader-key/encrypted.pem"
JSON = {"Content-Type": "application/json"}


class Tap(socketserver.ThreadingTCPServer):
    """Stands in front of a node, and keeps all that each connection sends to it."""

    daemon_threads = True

    def __init__(self, node):
        super().__init__(("127.0.0.1", 0), None)
        self.node, self.streams = node.rsplit(":", 1), []
        self.address = f"127.0.0.1:{self.server_address[1]}"
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def finish_request(self, client, _):
        self.streams.append(sent := bytearray())
        with suppress(OSError), socket.create_connection(tuple(self.node)) as node:
            while True:
                source = select.select([client, node], [], [])[0][0]
                if not (data := source.recv(1 << 16)):
                    return
                if source is client:
                    sent += data
                (node if source is client else client).sendall(data)

    def has_seen(self, text):
        forms = (text.encode(), text.encode().hex().encode())
        return any(form in sent for sent in self.streams for form in forms)


class Proxy:
    def __init__(self, address, login=None):
        self.address, self.login = address, login

    def connect(self):
        if not self.address.startswith("unix:"):
            return HTTPConnection(self.address, timeout=2 * PATIENCE_S)
        connection = HTTPConnection("localhost")
        connection.sock = socket.socket(socket.AF_UNIX)
        connection.sock.settimeout(2 * PATIENCE_S)
        connection.sock.connect(self.address.removeprefix("unix:"))
        return connection

    def ask(self, method, path, body=None, headers=JSON):
        if self.login:
            headers = headers | {"Authorization": f"Basic {b64encode(self.login.encode()).decode()}"}
        with closing(self.connect()) as connection:
            connection.request(method, path, body and json.dumps(body), headers)
            response = connection.getresponse()
            assert not [name for name in response.headers if name.lower().startswith("access-control")]
            return response.status, response.read().decode()

    def post(self, route, body, status=200):
        answer = self.ask("POST", f"/verified/v1/{route}", body)
        assert answer[0] == status, (route, body, answer)
        return json.loads(answer[1])

    def write(self, *operations):
        return self.post("submit", self.post("sign", {"operations": operations}))


@contextmanager
def serving(ledger, gateway, *options, login=None):
    """Listens on a Unix socket, or with a `login` on TCP."""
    words = [PROGRAM, "-o", "json", "--genesis", ledger.folder / "genesis.toml", "--key", ledger.key("client")]
    words += ["-e", gateway, "--follow-members", "never", "--timeout", f"{PATIENCE_S:.0f}s"]
    with tempfile.TemporaryDirectory() as folder:
        words += ["proxy", "--http", "127.0.0.1:0" if login else f"unix:{folder}/proxy", *options]
        process = subprocess.Popen(words, stdout=subprocess.PIPE)
        try:
            yield Proxy(json.loads(process.stdout.readline())["http"], login)
        finally:
            process.kill()
            process.communicate()


@pytest.fixture(scope="module")
def ledger(tmp_path_factory):
    with running(tmp_path_factory.mktemp("ledger"), "-n", "1", "--allow-crash-only") as net:
        yield net


@pytest.fixture(scope="module")
def me(ledger):
    return qpk(Key.read(ledger.key("client")).public)


@pytest.fixture(scope="module")
def ann(ledger, other):
    """The reader key that the proxy's client has published."""
    reader = ReaderFiles(ledger.folder / "ann.pem")
    other.publish_reader(reader.public)
    return reader


@pytest.fixture(scope="module")
def eve(ledger):
    """A reader key that the proxy lacks."""
    return ReaderFiles(ledger.folder / "eve.pem")


@pytest.fixture(scope="module")
def tap(ledger):
    with Tap(ledger.nodes[0]) as tap:
        yield tap
        tap.shutdown()


@pytest.fixture(scope="module")
def proxy(ledger, tap, ann):
    earlier = ReaderFiles(ledger.folder / "earlier.pem")
    with serving(ledger, tap.address, "--open", earlier.file, "--open", ann.file) as proxy:
        yield proxy


@pytest.fixture(scope="module")
def on_tcp(ledger, ann):
    """Its reader key is the stored sample of an encrypted one."""
    login = "ann:" + ledger.run("password", "set", "ann", "--users", "logins.toml").split()[-1]
    for name, text in [("words", "a long passphrase"), ("encrypted.pem", SAMPLE.read_text())]:
        (ledger.folder / name).touch(0o600)
        (ledger.folder / name).write_text(text)
    files = {"--users": "logins.toml", "--open": "encrypted.pem", "--passphrase-file": "words"}
    options = [f"{option}={ledger.folder / file}" for option, file in files.items()]
    with serving(ledger, ledger.nodes[0], *options, login=login) as proxy:
        yield proxy


@pytest.mark.parametrize("kind", ["key", "topic"])
def test_go_seals_python_opens_and_the_proxy_verifies_the_disclosure(proxy, on_tcp, other, me, ann, eve, name, kind):
    readers, door = [me, eve.public.to_pem()], f"{on_tcp.login}@{on_tcp.address}"
    outcome = go("write", proxy=door, kind=kind, name=name.encode(), value=MARKER.encode(), named=readers)
    entry = proxy.post("list", {"prefix" if kind == "key" else "topic": name})["entries"][0]
    stored = entry["value_hex" if kind == "key" else "entry_hex"]
    for reader in (ann, eve):
        opened = other.unseal(bytes.fromhex(stored), [reader.key], **{kind: name})
        assert (opened.value.decode(), qpk(opened.author)) == (MARKER, me)
    answer = proxy.post("open", {kind: name, "stored_hex": stored})
    assert answer.pop("author_may_send")
    assert answer == {"value": MARKER, "author": me, "commitment": opened.commitment.hex()}

    disclosure = other.disclose(Receipt.from_json(outcome["receipt"]), [eve.key])
    shown = proxy.post("verify", {"proof": disclosure.to_json()})
    assert [shown[field] for field in ("kind", kind, "value", "author")] == ["disclosure", name, MARKER, me]


def test_the_proxy_opens_only_with_its_reader_keys_and_in_the_right_place(proxy, ledger, other, ann, eve):
    stored = other.seal(b"\xff", key="deal", readers=[ann.public]).hex()
    assert proxy.post("open", {"key": "deal", "stored_hex": stored})["value_hex"] == "ff"
    detached = proxy.post("seal", {"key": "deal", "value": MARKER, "readers": [ann.public.to_pem()], "detached": True})
    assert len(detached["stored_hex"]) == 2 * 178
    assert proxy.post("open", {"key": "deal", **detached})["value"] == MARKER
    for request, status, text in [
        ({"key": "deals", "stored_hex": stored}, 422, "another name"),
        ({"topic": "deal", "stored_hex": stored}, 422, "another name"),
        ({"key": "deal", "stored": "plain"}, 422, "not sealed"),
        ({"key": "deal", "stored_hex": stored[:-2]}, 422, "does not belong"),
        ({"key": "deal", "stored_hex": detached["stored_hex"]}, 422, "box is missing"),
        ({"key": "deal", "stored_hex": other.seal(b"", key="deal", readers=[eve.public]).hex()}, 422, "for any of"),
        ({"stored_hex": stored}, 400, "`key` or `topic`"),
        ({"key": "deal", "stored_hex": stored, "sealed_on": ["00" * 32] * 65}, 400, "up to 64"),
    ]:
        assert text in proxy.post("open", request, status)["detail"]

    # Go seals with a key that no ledger knows.
    old = bytes(32)
    made = go("seal", ledger=old, kind="key", name=b"deal", value=b"old", readers=[ann.public.key])
    request = {"key": "deal", "stored_hex": made["stored"]}
    proxy.post("open", request, 422)
    assert "unable to send" in proxy.post("open", request | {"sealed_on": [old.hex()]}, 422)["detail"]
    ledger.run("client", "add", "go", made["author"])
    assert proxy.post("open", request | {"sealed_on": [old.hex()]})["author"] == made["author"]
    receipt = Receipt.from_json(proxy.write({"op": "put", "key": "deal", "value_hex": made["stored"]})["receipt"])
    request = {"proof": other.disclose(receipt, [ann.key], sealed_on=[old]).to_json()}
    assert "`sealed_on`" in proxy.post("verify", request, 422)["fix"]
    assert proxy.post("verify", request | {"sealed_on": [old.hex()]})["value"] == "old"

    with serving(ledger, ledger.nodes[0]) as without:
        assert "--open FILE" in without.post("open", {"key": "deal", "stored_hex": stored}, 403)["fix"]


def test_a_cas_publishes_a_sealed_value_only_if_asked(proxy, me, name):
    stored = proxy.post("seal", {"key": name, "value": "40", "readers": [me]})["stored_hex"]
    proxy.write({"op": "put", "key": name, "value_hex": stored})
    cas = {"op": "cas", "key": name, "expect_hex": stored, "value": "38"}
    assert "plain" in proxy.post("sign", {"operations": [cas]}, 400)["fix"]
    proxy.post("sign", {"operations": [{"op": "put", "key": name, "value": "38", "plain": True}]}, 400)
    proxy.write(cas | {"plain": True})


def test_seal_refuses_what_no_transaction_can_hold(proxy, me):
    request = {"key": "a", "value": "x" * 300_000, "readers": [me]}
    assert "detached" in proxy.post("seal", request, 413)["fix"]
    proxy.post("seal", request | {"value": "x" * 250_000})


def test_the_largest_detached_value_opens_again(proxy, me):
    value = "x" * ((2 << 20) - 200)
    sealed = proxy.post("seal", {"key": "a", "value": value, "readers": [me], "detached": True})
    assert proxy.post("open", {"key": "a", **sealed})["value"] == value


def test_seal_refuses_bad_readers_and_quotes_no_secret(proxy, ledger, me, ann):
    for readers, status, text in [
        ([], 400, "1 to 32"),
        ([me] * 33, 400, "1 to 32"),
        ([me, ""], 400, "readers[1]"),
        ([ann.named], 400, "readers[0]"),
        ([ann.key.to_pem()], 400, "readers[0]"),
        (ann.key.to_pem(), 400, "expected a sequence"),
        ([me, ledger.new_key("stranger")], 422, "is not registered"),
    ]:
        problem = proxy.post("seal", {"key": "a", "value": MARKER, "readers": readers}, status)
        assert text in problem["detail"]
        assert MARKER not in str(problem) and ann.key.to_pem().splitlines()[1] not in str(problem)
    assert "`readers`" in proxy.post("seal", {"key": "a", "value": MARKER}, 400)["detail"]


def test_no_way_of_writing_sends_a_text_that_was_meant_to_be_secret(proxy, tap, me, name):
    ways = [("put", "key", "value"), ("put-if-absent", "key", "value"), ("cas", "key", "value")]
    ways += [("append", "topic", "entry")]
    for op, kind, field in ways:
        for is_detached in (False, True):
            place = {kind: f"{name}{op}/{is_detached}"}
            sealed = proxy.post("seal", place | {"value": MARKER, "readers": [me], "detached": is_detached})
            proxy.write({"op": op, **place, f"{field}_hex": sealed["stored_hex"]})

    operations = [{"op": op, kind: name, field: MARKER} for op, kind, field in ways]
    operations += [{"op": "acquire", "name": name, "holder": "07" * 16, "lasts_ms": 1000, "about": MARKER}]
    call = {"app": "tokens", "request": MARKER}
    requests = [("sign", {"operations": [operation]}) for operation in operations] + [("sign", call), ("query", call)]
    requests += [("submit", proxy.post("sign", {"operations": operations[:1]}))]
    for option, value in {"readers": [me], "for": me, "seal": True, "detached": True, "dry_run": True}.items():
        for route, request in requests:
            assert f"`{option}`" in proxy.post(route, request | {option: value}, 400)["detail"]
            assert "none in the URL" in proxy.post(f"{route}?{option}=1", request, 400)["detail"]
        for operation in operations:
            assert f"`{option}`" in proxy.post("sign", {"operations": [operation | {option: value}]}, 400)["detail"]

    proxy.write({"op": "put", "key": name, "value": "a plain control"})
    assert tap.has_seen("a plain control") and not tap.has_seen(MARKER)


@pytest.mark.parametrize("route", ["seal", "open"])
def test_a_web_page_can_neither_seal_nor_open(on_tcp, route):
    proxy, body = on_tcp, {"key": "a", "value": MARKER, "readers": [SAMPLE.with_suffix(".pem.pub").read_text()]}
    if route == "open":
        body = {"key": "a", **proxy.post("seal", body)}
    proxy.post(route, body)
    page, rebound = {"Origin": "https://shop.example"}, {"Host": "shop.example:7300"}
    for method, headers, status in [
        ("POST", JSON | page, 403),
        ("POST", JSON | {"Origin": "null"}, 403),
        ("POST", JSON | {"Origin": f"http://{proxy.address}"}, 403),
        ("OPTIONS", page | {"Access-Control-Request-Method": "POST"}, 403),
        # A page whose name resolves to this machine, in a browser that sends no Origin.
        ("POST", JSON | rebound, 403),
        ("POST", rebound | {"Content-Type": "application/grpc"}, 415),
        # What a page can send without a preflight.
        ("POST", {"Content-Type": "text/plain"}, 415),
        ("POST", {"Content-Type": "application/x-www-form-urlencoded"}, 415),
        ("POST", {"Content-Type": "multipart/form-data; boundary=application/json"}, 415),
        ("POST", {}, 415),
        ("GET", {}, 405),
    ]:
        assert proxy.ask(method, f"/verified/v1/{route}", body, headers)[0] == status, (method, headers)


def test_open_needs_http_a_reader_key_and_a_guarded_port(ledger, ann):
    tls = "--tls-cert tls.pem --tls-key tls-key.pem"
    for options, file, text in [
        ("--etcd 127.0.0.1:0", ann.file, "--http"),
        ("--http unix:proxy.sock", ledger.key("client"), "no secret reader key"),
        ("--http 127.0.0.1:0", ann.file, "--open needs"),
        ("--http 127.0.0.1:0 --shared", ann.file, "--open needs"),
        ("--http 0.0.0.0:0 --shared --users users.toml", ann.file, "--open needs"),
        (f"--http 0.0.0.0:0 --shared {tls}", ann.file, "--open needs"),
    ]:
        done = ledger.attempt("proxy", *options.split(), "--open", str(file))
        assert done.returncode != 0 and text in done.stderr, done.stderr


def test_the_proxy_is_not_ready_while_its_probes_do_not_commit(ledger):
    flowing = threading.Event()
    flowing.set()

    def stall(passing):
        if passing.method == "GetStatus" and not flowing.is_set():
            passing.answer.not_ready = "waits for a view"
        elif passing.method in ("SubmitStream", "SubmitAndWait", "GetOutcome"):
            flowing.wait()

    with Gateways(ledger, stall) as gateways, serving(ledger, gateways.addresses[0]) as proxy:
        until(lambda: proxy.ask("GET", "/readyz")[0] == 200)
        flowing.clear()
        try:
            until(lambda: "no write has committed" in proxy.ask("GET", "/readyz")[1])
            assert proxy.ask("GET", "/readyz")[0] == 503
        finally:
            flowing.set()
        until(lambda: proxy.ask("GET", "/readyz")[0] == 200)
