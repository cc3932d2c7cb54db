"""The modules of contracts, and the state leaves that record them."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from .checks import check_length, hash_bytes
from .errors import InputError
from .layout import Reader, digest, u8, u32

# The state key of the leaf that counts the contracts.
TOTALS_KEY = b"\0\x17"
_MODULE_BYTES, _PART_BYTES, _MAX_PARTS = 1 << 20, 64 << 10, 64
# The first byte of an upload, and that of an application's leaf if the application is a contract.
_UPLOAD, _CONTRACT = 8, 2


def split(wasm: bytes, room: int) -> list[bytes]:
    """Cuts a module into parts whose uploads have payloads of at most `room` bytes."""
    if not wasm.startswith(b"\0asm"):
        raise InputError("the module is not binary WebAssembly, such as the file that `quorate contract build` writes")
    step = min(_PART_BYTES, room - len(upload_payload(b"")))
    check_length(wasm, "the module", min(_MODULE_BYTES, _MAX_PARTS * step))
    return [wasm[start : start + step] for start in range(0, len(wasm), step)]


def upload_payload(part: bytes) -> bytes:
    return u8(_UPLOAD) + part


def part_key(part: bytes) -> bytes:
    return b"\7members" + digest(part)


def contract_count(totals: bytes | None) -> int:
    """How many contracts the leaf at `TOTALS_KEY` counts."""
    return 0 if totals is None else Reader(totals).number(4)


@dataclass(frozen=True)
class Module:
    """Names a WebAssembly module by its SHA-256, its size in bytes, and the SHA-256 of each uploaded part."""

    hash: bytes
    size: int
    parts: tuple[bytes, ...]

    @classmethod
    def of(cls, parts: Sequence[bytes]) -> Module:
        wasm = b"".join(parts)
        return cls(digest(wasm), len(wasm), tuple(map(digest, parts)))

    def encode(self) -> bytes:
        if type(self.size) is not int or not 0 <= self.size <= _MODULE_BYTES or len(self.parts) > _MAX_PARTS:
            raise InputError(f"a module may have up to {_MODULE_BYTES} bytes in up to {_MAX_PARTS} parts")
        parts = b"".join(hash_bytes(part, "a part's hash") for part in self.parts)
        return hash_bytes(self.hash, "the module's hash") + u32(self.size) + u32(len(self.parts)) + parts

    @classmethod
    def decode(cls, reader: Reader) -> Module:
        return cls(reader.fixed(32), reader.number(4), tuple(reader.fixed(32) for _ in range(reader.count(_MAX_PARTS))))


@dataclass(frozen=True)
class ContractRecord:
    """A contract as the certified state records it. `deployed` is the height of the block that deployed `module`."""

    name: str
    paused: bool
    deployed: int
    module: Module

    @classmethod
    def from_leaf(cls, name: str, leaf: bytes | None) -> ContractRecord | None:
        """Decodes an application's leaf. `None` if the application is absent, or no contract."""
        if leaf is None or (reader := Reader(leaf)).number(1) != _CONTRACT:
            return None
        found = cls(name, reader.flag(), reader.number(8), Module.decode(reader))
        reader.end()
        return found
