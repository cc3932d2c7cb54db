"""Submits a transaction whose payload no client would send, such as an unknown operation.

Run `submit.py PROGRAM KEY APPLICATION PAYLOAD-IN-HEX` in a testnet's directory. The script encodes the transaction as
docs/reference/formats.md describes. It fails unless the ledger executes the transaction and reports a malformed payload (Q0414).
"""

import json
import secrets
import struct
import subprocess
import sys
import tempfile
import time


def run(*command: str) -> bytes:
    return subprocess.run(command, check=True, capture_output=True).stdout


def submit(program: str, key: str, application: str, body: bytes, *options: str) -> subprocess.CompletedProcess:
    ledger = bytes.fromhex(json.loads(run(program, "-q", "-o", "json", "genesis", "hash"))["ledger"])
    sender = bytes.fromhex(json.loads(run(program, "-q", "-o", "json", "key", "show", key))["hex"])
    valid_until = int(time.time() * 1000) + 60_000
    signed = b"quorate/tx/v1\0" + ledger + sender + struct.pack(">QQQ", secrets.randbits(63), 0, valid_until)
    signed += struct.pack(">H", len(application)) + application.encode() + struct.pack(">I", len(body)) + body
    with tempfile.NamedTemporaryFile() as message:
        message.write(signed)
        message.flush()
        signature = run("openssl", "pkeyutl", "-sign", "-rawin", "-inkey", key, "-in", message.name)
    command = [program, "-q", "tx", "submit", "--hex", "-", *options]
    return subprocess.run(command, input=(signed + signature).hex().encode(), capture_output=True)


def main() -> None:
    program, key, application, payload = sys.argv[1:]
    done = submit(program, key, application, bytes.fromhex(payload))
    if b"Q0414" not in done.stderr:
        sys.exit(f"it should be malformed: {done.returncode} {done.stderr.decode()}")


if __name__ == "__main__":
    main()
