#!/usr/bin/env python3
"""An SSH agent for one Ed25519 key that is in a device or a key service.

    agent.py SOCKET LIBRARY TOKEN LABEL < FILE_WITH_THE_PIN

As it stands, it uses a PKCS#11 token, and needs the package python-pkcs11. For Vault, OpenBao or a KMS, replace
`open_token`. It exits with 1 if the device fails, so that its supervisor starts it with a new session. It exits with 8
if the device refuses the PIN. Do not restart it then: a device that counts the tries would lock.
"""

import contextlib
import os
import socket
import stat
import sys
import threading
import traceback
from collections.abc import Callable

FAILURE, LIST, KEYS, SIGN, SIGNATURE = (bytes([number]) for number in (5, 11, 12, 13, 14))
MAX_REQUEST_BYTES = 256 << 10
# A client that sends or reads nothing for this long loses its connection.
PATIENCE_S = 10
EXIT_WRONG_PIN = 8

Sign = Callable[[bytes], bytes]


def open_token(library: str, token: str, label: str, pin: str) -> tuple[bytes, Sign]:
    """The 32 bytes of the public key, and a function that signs a whole message by plain Ed25519."""
    import pkcs11
    from pkcs11 import Attribute, Mechanism, ObjectClass

    device = pkcs11.lib(library).get_token(token_label=token)
    try:
        session = device.open(user_pin=pin)
    except (pkcs11.PinIncorrect, pkcs11.PinInvalid, pkcs11.PinLenRange, pkcs11.PinExpired, pkcs11.PinLocked) as error:
        print(f"{token} refuses the PIN ({type(error).__name__}): correct it before the next start", file=sys.stderr)
        sys.exit(EXIT_WRONG_PIN)
    public = session.get_key(ObjectClass.PUBLIC_KEY, label=label)[Attribute.EC_POINT][-32:]
    secret = session.get_key(ObjectClass.PRIVATE_KEY, label=label)
    return public, lambda message: secret.sign(message, mechanism=Mechanism.EDDSA)


def string(data: bytes) -> bytes:
    return len(data).to_bytes(4, "big") + data


def ed25519(data: bytes) -> bytes:
    return string(string(b"ssh-ed25519") + string(data))


class Agent:
    def __init__(self, label: str, public: bytes, sign: Sign) -> None:
        self.label, self.public, self.sign = label, public, sign
        self._device = threading.Lock()

    def answer(self, request: bytes) -> bytes:
        if request == LIST:
            return KEYS + (1).to_bytes(4, "big") + ed25519(self.public) + string(self.label.encode())
        start = SIGN + ed25519(self.public)
        message = request[len(start) + 4 : -4]
        if request != start + string(message) + bytes(4):
            return FAILURE
        with self._device:
            try:
                return SIGNATURE + ed25519(self.sign(message))
            except Exception:
                traceback.print_exc()
                os._exit(1)

    def talk(self, link: socket.socket) -> None:
        link.settimeout(PATIENCE_S)
        with contextlib.suppress(OSError), link, link.makefile("rb") as requests:
            while 0 < (length := int.from_bytes(requests.read(4), "big")) <= MAX_REQUEST_BYTES:
                link.sendall(string(self.answer(requests.read(length))))

    def serve(self, listener: socket.socket) -> None:
        while True:
            threading.Thread(target=self.talk, args=[listener.accept()[0]], daemon=True).start()


def listen(path: str) -> socket.socket:
    """Whoever reaches the socket can sign anything, so only this user may."""
    with socket.socket(socket.AF_UNIX) as probe, contextlib.suppress(FileNotFoundError):
        if not stat.S_ISSOCK(os.stat(path).st_mode) or probe.connect_ex(path) == 0:
            sys.exit(f"{path} is in use: stop the agent there, or choose another path")
        os.unlink(path)
    listener, mask = socket.socket(socket.AF_UNIX), os.umask(0o177)
    listener.bind(path)
    os.umask(mask)
    listener.listen()
    return listener


if __name__ == "__main__":
    if len(sys.argv) != 5:
        sys.exit(__doc__)
    path, library, token, label = sys.argv[1:]
    Agent(label, *open_token(library, token, label, sys.stdin.readline().rstrip("\r\n"))).serve(listen(path))
