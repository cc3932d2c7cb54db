"""Gateways in front of a ledger's nodes, which record, delay, alter or refuse what the nodes answer."""

from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from typing import Any, Self

import grpc

from ledger import Ledger
from wire import SERVICE, message

OPTIONS = [("grpc.max_receive_message_length", -1), ("grpc.enable_http_proxy", 0), ("grpc.so_reuseport", 0)]
OWN_ANSWERS = ("GetMark", "RelayMark", "GetStatus", "GetWaits")
DETAILS = "grpc-status-details-bin"


@dataclass
class Passing:
    """An answer on its way to the client."""

    gateway: int
    method: str
    answer: Any
    # Empty if the method takes a stream of requests.
    request: bytes = b""


def request_of(passing: Passing) -> Any:
    return message(SERVICE.methods_by_name[passing.method].input_type.name).FromString(passing.request)


class OutageError(Exception):
    """Raise it in `Gateways.alter` to lose an answer."""


class OldNodeError(Exception):
    """Raise it in `Gateways.alter` to answer like a node that lacks the method."""


class DeniedError(Exception):
    """Raise it in `Gateways.alter` to claim that the client may not read the answer."""


class RefusedError(Exception):
    """Raise it in `Gateways.alter` to refuse a call with a `reason`, as a node does."""

    def __init__(self, code: Any, reason: str, text: str) -> None:
        def field(number: int, data: bytes) -> bytes:
            return bytes([number << 3 | 2, len(data)]) + data

        info = field(1, reason.encode()) + field(2, b"quorate")
        self.code, self.text = code, text
        self.details = field(3, field(1, b"type.googleapis.com/google.rpc.ErrorInfo") + field(2, info))


class Gateways:
    """One gateway for each node. A call obeys the `alter` that was set when it began.

    With `alike`, the first node gives all answers that are not a member's own, so that certificates do not vary.
    """

    def __init__(self, ledger: Ledger, alter: Callable[[Passing], object] | None = None, alike: bool = False) -> None:
        self.alter = alter
        # Turns the text and the details of a node's error into those that the client gets.
        self.reword: Callable[[str, bytes], tuple[str, bytes]] = lambda text, details: (text, details)
        self.down: set[int] = set()
        # The methods that the first node answers at every gateway.
        self.only_first = {method.name for method in SERVICE.methods if alike and method.name not in OWN_ANSWERS}
        self.requests: list[str] = []
        # If this is a list, it gets the bytes of each request.
        self.received: list[bytes] | None = None
        self.addresses: list[str] = []
        self._channels = [grpc.insecure_channel(node, OPTIONS) for node in ledger.nodes]
        self._servers = [grpc.server(ThreadPoolExecutor(64), options=OPTIONS) for _ in self._channels]
        for index, server in enumerate(self._servers):
            handlers = {}
            for method in SERVICE.methods:
                handlers[method.name] = grpc.stream_stream_rpc_method_handler(partial(self._relay, index, method))
            server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler(SERVICE.full_name, handlers)])
            self.addresses.append(f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}")
            server.start()

    def _relay(self, index: int, method: Any, requests: Iterator[bytes], context: Any) -> Iterator[bytes]:
        def counted() -> Iterator[bytes]:
            try:
                for request in requests:
                    if self.received is not None:
                        self.received.append(request)
                    if index in self.down:
                        context.cancel()
                        return
                    self.requests.append(method.name)
                    yield request
            except grpc.RpcError:
                return

        node, request = 0 if method.name in self.only_first else index, b""
        alter, channel, path = self.alter, self._channels[node], f"/{SERVICE.full_name}/{method.name}"
        token = [pair for pair in context.invocation_metadata() if pair[0] == "authorization"]
        try:
            if index in self.down:
                raise OutageError
            if method.client_streaming:
                call = channel.stream_stream(path)(counted(), metadata=token)
                context.send_initial_metadata(())
            elif method.server_streaming:
                call = channel.unary_stream(path)(request := next(counted(), b""), metadata=token)
            else:
                call = [channel.unary_unary(path)(request := next(counted(), b""), metadata=token)]
            if method.server_streaming and not context.add_callback(call.cancel):
                call.cancel()
            for data in call:
                if index in self.down:
                    raise OutageError
                passing = Passing(index, method.name, message(method.output_type.name).FromString(data), request)
                if alter:
                    alter(passing)
                yield passing.answer.SerializeToString()
        except OutageError:
            context.abort(grpc.StatusCode.UNAVAILABLE, "the cable is cut")
        except DeniedError:
            context.abort(grpc.StatusCode.UNAUTHENTICATED, "the client's roles lack the right to read it")
        except OldNodeError:
            context.abort(grpc.StatusCode.UNIMPLEMENTED, "")
        except RefusedError as refusal:
            context.set_trailing_metadata([(DETAILS, refusal.details)])
            context.abort(refusal.code, refusal.text)
        except grpc.RpcError as error:
            if isinstance(error, grpc.Call):
                text, details = self.reword(error.details(), dict(error.trailing_metadata() or ()).get(DETAILS, b""))
                context.set_trailing_metadata([(DETAILS, details)] if details else [])
                context.abort(error.code(), text)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        for stopped in [server.stop(0) for server in self._servers]:
            stopped.wait()
        for channel in self._channels:
            channel.close()
