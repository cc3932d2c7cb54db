"""Keys behind an SSH agent, and the key files that refer to them.

Each signature has a connection of its own. So no late answer meets the next request, and an agent can restart.
"""

from __future__ import annotations

import base64
import re
import socket
import time
from dataclasses import dataclass
from pathlib import Path

from . import system
from .errors import SignerError
from .keys import Key, KeyFileError, check_public_key, key_file_text, public_key_to_text
from .layout import LayoutError, Reader, long, u8, u32

_FAILURE, _SIGN, _SIGNATURE = 5, 13, 14
_ED25519 = b"ssh-ed25519"
# OpenSSH sends no longer message.
_MAX_ANSWER_BYTES = 256 << 10
_DEFAULT_MAX_BYTES, _MAX_BYTES = 10_000, range(512, 262_081)
# How long a signature may take without a client, and the longest limit that a socket is given.
_DEFAULT_TIMEOUT_S, _LONGEST_TIMEOUT_S = 10.0, 86_400.0
_PUBLIC_KEY = re.compile(r"-----BEGIN PUBLIC KEY-----([^-]*)-----END ")
_BEFORE_PUBLIC_KEY = bytes.fromhex("302a300506032b6570032100")


@dataclass(frozen=True, repr=False)
class AgentKey:
    """The key `public` of the SSH agent at the Unix socket `agent`.

    A signature may take `timeout` seconds; by default as long as the client's call.
    """

    agent: Path
    public: bytes
    max_bytes: int = _DEFAULT_MAX_BYTES
    timeout: float | None = None

    @property
    def name(self) -> str:
        return f"the agent at {self.agent}"

    def sign(self, message: bytes) -> bytes:
        """Asks the agent. It is the client that keeps to `max_bytes`, and verifies the signature."""
        timeout = min(_DEFAULT_TIMEOUT_S if self.timeout is None else self.timeout, _LONGEST_TIMEOUT_S)
        request = u8(_SIGN) + long(long(_ED25519) + long(self.public)) + long(message) + u32(0)
        try:
            answer = Reader(self._exchange(request, timeout))
            if (kind := answer.number(1)) == _FAILURE:
                raise SignerError(f"{self.name} refuses: it lacks the key, is locked, or its device has failed")
            blob = Reader(answer.long())
            algorithm, signature = blob.long(), blob.long()
            if (kind, algorithm, len(signature)) == (_SIGNATURE, _ED25519, 64) and answer.is_at_end() and blob.is_at_end():
                return signature
        except LayoutError:
            pass
        except (TimeoutError, BlockingIOError):
            raise SignerError(f"{self.name} has not answered within {max(timeout, 0):.3g} s") from None
        except OSError as error:
            raise SignerError(f"{self.name} has failed: {error.strerror or error}") from error
        raise SignerError(f"{self.name} sends an answer that is not one of an SSH agent")

    def _exchange(self, request: bytes, timeout: float) -> bytes:
        end = time.monotonic() + timeout
        with system.connect_unix(self.agent, timeout) as link:

            def timed() -> socket.socket:
                if (left := end - time.monotonic()) <= 0:
                    raise TimeoutError
                link.settimeout(left)
                return link

            def receive(length: int) -> bytes:
                found = bytearray()
                while len(found) < length:
                    if not (piece := timed().recv(length - len(found))):
                        raise OSError("it has closed the connection")
                    found += piece
                return bytes(found)

            timed().sendall(long(request))
            if (length := int.from_bytes(receive(4), "big")) > _MAX_ANSWER_BYTES:
                raise LayoutError("the answer is too long")
            return receive(length)

    def __repr__(self) -> str:
        return f"AgentKey({public_key_to_text(self.public)}, {str(self.agent)!r})"


def read_key(path: str | Path) -> Key | AgentKey:
    """Reads any key file that `quorate key new` writes without a passphrase. This does not ask an agent."""
    text = key_file_text(path)
    lines = [line.strip() for line in re.split("\r\n?|\n", text.partition("-----BEGIN ")[0])]
    if not any(line.startswith("agent:") for line in lines):
        return Key._from_pem(text, path)

    def malformed(why: str) -> KeyFileError:
        # No line is quoted, since the file could hold a secret.
        return KeyFileError(f"{path} is a malformed reference to the key of an agent: {why}")

    fields: dict[str, str] = {}
    for number, line in enumerate(lines, 1):
        name, colon, value = line.partition(":")
        if colon and name in ("agent", "max-bytes") and name not in fields:
            fields[name] = value.strip()
        elif line and not line.startswith("#"):
            raise malformed(f"line {number} is wrong: the key may follow only one `agent:` and one `max-bytes:`")
    if (public := _public_key(text)) is None:
        raise malformed("a usable Ed25519 public key in PEM must follow the line `agent:`")
    if not fields["agent"]:
        raise malformed("`agent` must be the path of a socket")
    most = fields.get("max-bytes", str(_DEFAULT_MAX_BYTES))
    if not re.fullmatch("[0-9]{1,9}", most) or int(most) not in _MAX_BYTES:
        raise malformed(f"`max-bytes` must be a whole number from {_MAX_BYTES[0]} to {_MAX_BYTES[-1]}")
    return AgentKey(Path(path).absolute().parent / fields["agent"], public, int(most))


def _public_key(text: str) -> bytes | None:
    try:
        document = base64.b64decode("".join(found[1].split()), validate=True) if (found := _PUBLIC_KEY.search(text)) else b""
    except ValueError:
        return None
    before, key = document[:-32], document[-32:]
    return key if before == _BEFORE_PUBLIC_KEY and check_public_key(key) else None
