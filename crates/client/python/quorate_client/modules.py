"""The modules of contracts, and the records of their deployment."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from . import _native


@dataclass(frozen=True)
class Module:
    """Names a WebAssembly module by its SHA-256, its size in bytes, and the SHA-256 of each uploaded part."""

    hash: bytes
    size: int
    parts: tuple[bytes, ...]

    @classmethod
    def of(cls, parts: Sequence[bytes]) -> Module:
        return _native.module_of(list(parts))

    def encode(self) -> bytes:
        return _native.encode_module(self)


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
        return None if leaf is None else _native.contract_record(name, leaf)
