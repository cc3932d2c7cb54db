"""Finds mistakes with TLS by a handshake of its own.

gRPC reports most of them as a closed socket or as corrupted data, and prints each attempt on stderr.
"""

from __future__ import annotations

import asyncio
import ssl
from urllib.parse import urlsplit

from .certificates import TlsFiles, out_of_date
from .opening import open_tcp

# What an HTTP/2 client sends first. The server answers it with its settings.
_PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + b"\0\0\0\4\0\0\0\0\0"
# OpenSSL's codes for certificates that gRPC refuses too. With any other code, gRPC may be more lenient.
_UNTRUSTED, _NOT_YET_VALID, _EXPIRED = (2, 7, 18, 19, 20, 21), 9, 10
_OTHER_HOST = (62, 64)
_NO_TLS = ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE", "PACKET_LENGTH_TOO_LONG", "UNKNOWN_PROTOCOL")
_REFUSALS = ("CERTIFICATE", "UNKNOWN_CA", "DECRYPT_ERROR", "ACCESS_DENIED")


async def mistake(address: str, files: TlsFiles, grpc_error: str) -> str | None:
    """Says why TLS keeps the client from `address`, and what to do. `None` if nothing shows that it does.

    `grpc_error` is why gRPC's last attempt failed, or empty before its first. The caller must limit the time.
    """
    host = address.removeprefix("https://")
    if host == address:
        return await _plain_mistake(host) if grpc_error else None
    files.current()
    try:
        await _shake_hands(host, files.context)
    except ssl.SSLError as error:
        found = _explain(error, host, files, grpc_error)
        ignored = (f"; the client ignores the new {path}, because {why}" for path, why in files.ignored.items())
        return found and found + "".join(ignored)
    except (OSError, ValueError):
        pass
    return None


async def _plain_mistake(host: str) -> str | None:
    anyone = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    anyone.check_hostname, anyone.verify_mode = False, ssl.CERT_NONE
    anyone.set_alpn_protocols(["h2"])
    try:
        await _shake_hands(host, anyone)
    except (OSError, ValueError) as error:
        if "ALERT" not in str(error):
            return None
    return f"the gateway uses TLS: write https://{host}, and set tls_trust"


async def _shake_hands(host: str, context: ssl.SSLContext) -> None:
    name = urlsplit(f"//{host}").hostname
    reader, writer = await asyncio.open_connection(sock=await open_tcp(host), ssl=context, server_hostname=name)
    try:
        # In TLS 1.3, the client's handshake ends before the server has judged its certificate.
        writer.write(_PREFACE)
        await reader.read(1)
    finally:
        writer.transport.abort()


def _explain(error: ssl.SSLError, host: str, files: TlsFiles, grpc_error: str) -> str | None:
    if isinstance(error, ssl.SSLCertVerificationError):
        if error.verify_code in _UNTRUSTED:
            return (
                f"no authority in {files.trust} has issued the gateway's certificate (CERTIFICATE_VERIFY_FAILED): "
                "set tls_trust to a file with the authorities of all members"
            )
        if error.verify_code in (_NOT_YET_VALID, _EXPIRED):
            state = "has expired" if error.verify_code == _EXPIRED else "is not valid yet"
            return (
                f"the certificate of the gateway or of its authority {state}: "
                "check this machine's clock, and ask the gateway's operator for a renewal"
            )
        if error.verify_code in _OTHER_HOST and any(words in grpc_error.lower() for words in ("peer name", "hostname")):
            return f"the gateway's certificate is for another host than {host}: use a name or address that it lists"
        return None
    reason = error.reason or ""
    if reason in _NO_TLS:
        return f"the gateway does not use TLS: write http://{host}"
    if "ALERT" not in reason or not any(word in reason for word in _REFUSALS):
        return None
    if files.loaded.identity is None:
        return "the gateway demands a client certificate: set tls_identity to a PEM file with the certificate and its key"
    if why := out_of_date(files.loaded.identity):
        return f"the client certificate in {files.identity} {why}: renew the file that tls_identity names"
    return (
        f"the gateway refuses the client certificate in {files.identity} ({reason}): "
        "set tls_identity to a valid certificate from an authority that the gateway accepts"
    )
