"""Loads the files for TLS, and follows them when they are renewed."""

from __future__ import annotations

import re
import ssl
import time
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path

from .discretion import NOT_A_PATH, is_contents
from .errors import BAD_INPUT, IO_FAILED, ClientError
from .textfile import text_from

_CERTIFICATE = re.compile(r"-----BEGIN CERTIFICATE-----.*?-----END CERTIFICATE-----", re.DOTALL)
_WHOLE_BLOCK = re.compile(r"-----BEGIN ([A-Z0-9 ]+)-----(?:(?!-----).)*-----END \1-----", re.DOTALL)
_DER_BEGINNINGS = (b"\x30\x81", b"\x30\x82")
# The DER tags of a certificate's optional version, and of a time whose year has two digits.
_VERSION, _SHORT_TIME = 0xA0, 0x17


@dataclass(frozen=True)
class Tls:
    """The trusted certificates, and the client's own certificate with its key, all in PEM.

    The certificates are used only for https gateways.
    """

    trusted: bytes | None
    identity: bytes | None = field(repr=False)

    @classmethod
    def read(cls, trust: str | Path | None, identity: str | Path | None) -> Tls:
        """Reads the trusted certificates, and the client's own certificate with its key."""
        return TlsFiles(trust, identity).loaded


class TlsFiles:
    """The files `tls_trust` and `tls_identity`, with their last usable contents."""

    def __init__(self, trust: str | Path | None, identity: str | Path | None) -> None:
        for name, given in (("tls_trust", trust), ("tls_identity", identity)):
            if given is not None and is_contents(given):
                raise ClientError(f"{name} cannot be used for TLS: {NOT_A_PATH}")._coded(IO_FAILED)
        # The program may change its directory later. Links stay unresolved, since a renewal may
        # point them at new files.
        self.trust, self.identity = (None if path is None else Path(path).absolute() for path in (trust, identity))
        # Why the present contents of a file are not in use.
        self.ignored: dict[Path, str] = {}
        self._seen: dict[Path, bytes] = {}
        path = trust
        try:
            trusted = None if trust is None else _trusted(Path(trust).read_bytes())
            path = identity
            self.loaded = Tls(trusted, None if identity is None else Path(identity).read_bytes())
            # Python loads a key only from a file. So this context keeps the identity, for the day
            # when the file is unusable.
            self.context = _context(trusted, self.identity)
        except (OSError, ValueError) as error:
            # Given a bad file, gRPC would only report that it cannot connect.
            code = BAD_INPUT if isinstance(error, (ValueError, ssl.SSLError)) else IO_FAILED
            raise ClientError(f"{path} cannot be used for TLS: {error}")._coded(code) from error

    def current(self) -> Tls:
        """Reads the files again. A file that is missing, incomplete or invalid keeps its earlier contents."""
        for path, renew in ((self.identity, self._renew_identity), (self.trust, self._renew_trust)):
            # A pipe can be read only once.
            if path is None or not path.is_file():
                continue
            try:
                data = path.read_bytes()
                if data != self._seen.get(path):
                    _check_whole(data)
                    renew(data)
                    self._seen[path] = data
                self.ignored.pop(path, None)
            except (OSError, ValueError) as error:
                self.ignored[path] = str(error)
        return self.loaded

    def _renew_identity(self, data: bytes) -> None:
        assert self.identity is not None and self.loaded.identity is not None
        context = _context(self.loaded.trusted, self.identity)
        if self.identity.read_bytes() != data:
            raise ValueError("it is being written")
        if (why := out_of_date(data)) and not out_of_date(self.loaded.identity):
            raise ValueError(f"its certificate {why}")
        self.loaded, self.context = Tls(self.loaded.trusted, data), context

    def _renew_trust(self, data: bytes) -> None:
        trusted = _trusted(data)
        self.loaded = Tls(trusted, self.loaded.identity)
        if self.identity in self.ignored or (self.identity is not None and not self.identity.is_file()):
            self.context.load_verify_locations(cadata=trusted.decode())
        else:
            self.context = _context(trusted, self.identity)


def _trusted(data: bytes) -> bytes:
    """Checks a file that holds either PEM certificates or one DER certificate. Returns PEM."""
    text = ssl.DER_cert_to_PEM_cert(data) if data[:2] in _DER_BEGINNINGS else text_from(data)
    pem = "\n".join(_CERTIFICATE.findall(text.replace("\r", "\n")))
    if not pem:
        raise ValueError("it has no certificate in PEM")
    trusted = f"{pem}\n".encode()
    _context(trusted, None)
    return trusted


def _context(trusted: bytes | None, identity: Path | None) -> ssl.SSLContext:
    """A context that trusts at least the gateways that gRPC trusts."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    context.set_alpn_protocols(["h2"])
    if trusted is not None:
        context.load_verify_locations(cadata=trusted.decode("ascii"))
    if identity is not None:
        try:
            context.load_cert_chain(identity, password="")
        except ssl.SSLError as error:
            raise ValueError(f"it must hold a certificate and its unencrypted key, both in PEM ({error})") from error
    return context


def _check_whole(data: bytes) -> None:
    """Raises `ValueError` if a PEM file ends within a block. The blocks before that one would load."""
    if data[:2] not in _DER_BEGINNINGS and re.search(r"-----BEGIN|^-+[BEGI]*\Z", _WHOLE_BLOCK.sub("", text_from(data)), re.M):
        raise ValueError("it is incomplete")


def out_of_date(pem: bytes) -> str | None:
    """Says if the first certificate in `pem` has expired, or is not valid yet."""
    try:
        [(_, certificate)] = _elements(ssl.PEM_cert_to_DER_cert(_CERTIFICATE.findall(pem.decode("latin-1"))[0]))
        fields = [body for tag, body in _elements(_elements(certificate)[0][1]) if tag != _VERSION]
        first, last = (
            datetime.strptime(body.decode(), "%y%m%d%H%M%SZ" if tag == _SHORT_TIME else "%Y%m%d%H%M%SZ").replace(tzinfo=UTC)
            for tag, body in _elements(fields[3])
        )
    except (IndexError, ValueError):
        return None
    if time.time() > last.timestamp():
        return f"expired at {last:%Y-%m-%d %H:%M} UTC"
    return f"is not valid before {first:%Y-%m-%d %H:%M} UTC" if time.time() < first.timestamp() else None


def _elements(der: bytes) -> list[tuple[int, bytes]]:
    """Splits DER into its outermost elements, each with its tag."""
    found = []
    while der:
        start, length = 2, der[1]
        if length & 0x80:
            start += length & 0x7F
            length = int.from_bytes(der[2:start], "big")
        found.append((der[0], der[start : start + length]))
        der = der[start + length :]
    return found
