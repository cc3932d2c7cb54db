"""Parses a gateway's address, and creates channels to it."""

from __future__ import annotations

import ipaddress
from collections.abc import Callable, Sequence
from typing import Any
from urllib.parse import urlsplit

import grpc

from .certificates import Tls, TlsFiles
from .errors import BAD_INPUT, ClientError, InputError

# This limit must be large enough for the largest answer, which is a block with the outputs of its
# transactions.
_MAX_MESSAGE_BYTES = 32 << 20
# The port to use if an address has no port.
_DEFAULT_PORT = 7238
_OPTIONS = [
    ("grpc.max_receive_message_length", _MAX_MESSAGE_BYTES),
    # Connect without a proxy: a company's proxy might be unable to reach the gateways, and should
    # not read the requests.
    ("grpc.enable_http_proxy", 0),
    # Give each channel its own connection. By default, all channels to a gateway share one.
    ("grpc.use_local_subchannel_pool", 1),
    # In spite of its name, this limits the time to connect. The default of 20 s may be less than the caller's timeout.
    ("grpc.min_reconnect_backoff_ms", 120_000),
]


def _has_good_port(host: str) -> bool:
    """Whether the address's port is valid. An address without a port also passes. Without this
    check, gRPC would silently truncate a port to 16 bits, and treat 99999 as 34463.
    """
    after = host.rpartition("]")[2]
    port = after.partition(":")[2]
    return after.count(":") != 1 or (port.isdecimal() and 0 < int(port) < 1 << 16)


def _with_port(host: str) -> str:
    """Adds the default port to an address that names none."""
    try:
        return f"[{ipaddress.IPv6Address(host)}]:{_DEFAULT_PORT}"
    except ValueError:
        # Colons inside brackets belong to an IPv6 address, so look for a port only after the
        # brackets.
        has_port = ":" in host.rpartition("]")[2]
        return host if has_port else f"{host}:{_DEFAULT_PORT}"


def as_url(address: str) -> str:
    """Adds the default scheme and port to an address without a scheme. An empty address stays empty."""
    address = address.strip().rstrip("/")
    return address if not address or "://" in address else f"http://{_with_port(address)}"


def _target(host: str, ips: Sequence[str]) -> dict[str, Any]:
    """The arguments for a channel to `host`, at `ips` if there are any. TLS checks the certificate against `host`."""
    if not ips:
        return {"target": host, "options": _OPTIONS}
    port = urlsplit(f"//{host}").port or 443
    places = ",".join(f"[{ip if ':' in ip else f'::ffff:{ip}'}]:{port}" for ip in ips)
    return {"target": f"ipv6:{places}", "options": [*_OPTIONS, ("grpc.default_authority", host)]}


def connect(address: str, tls: Tls | TlsFiles) -> tuple[str, Callable[..., grpc.aio.Channel]]:
    """Returns `address` in normalized form, and a function that creates a gRPC channel to it.

    The address is HOST:PORT, http://HOST:PORT or https://HOST:PORT. An address without a scheme may
    also omit the port. A channel does not connect until its first request. Each channel gets
    the present contents of `TlsFiles`. The function takes the host's IP addresses, if they are known.
    """
    if not isinstance(address, str):
        raise InputError(f"an endpoint must be str, not {type(address).__name__}")
    scheme, _, host = address.strip().rpartition("://")
    host = host.rstrip("/")
    if not host or " " in host or not _has_good_port(host) or scheme not in ("", "http", "https"):
        raise ClientError(f"{address!r} is not of the form HOST:PORT, http://HOST:PORT or https://HOST:PORT")._coded(BAD_INPUT)
    if scheme != "https":
        host = host if scheme else _with_port(host)
        return host, lambda ips=(): grpc.aio.insecure_channel(**_target(host, ips))
    if (tls.loaded if isinstance(tls, TlsFiles) else tls).trusted is None:
        raise ClientError(
            f"no certificates are trusted for {address}: set tls_trust to a PEM file with the authority "
            "that issued the gateway's certificate, or for a public authority to the system's PEM file"
        )._coded(BAD_INPUT)

    def secure(ips: Sequence[str] = ()) -> grpc.aio.Channel:
        # Create the credentials for each connection, so that they are freed with it. gRPC stays
        # initialized as long as any credentials exist. If the process forks while gRPC is
        # initialized, gRPC does not work in the child: see forks.py.
        now = tls.current() if isinstance(tls, TlsFiles) else tls
        credentials = grpc.ssl_channel_credentials(now.trusted, now.identity, now.identity)
        return grpc.aio.secure_channel(credentials=credentials, **_target(host, ips))

    return f"https://{host}", secure


__all__ = ["Tls", "connect"]
