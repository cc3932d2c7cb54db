"""A network of machines, which reaches nothing else."""

import ctypes
import os
import subprocess

from .tools import run

CLONE_NEWNET = 0x40000000
GATEWAY = "10.47.0.1"


class Network:
    """Moves the test into a new network namespace, until the ExitStack `cleanup` closes."""

    def __init__(self, directory, cleanup):
        libc, before = ctypes.CDLL(None, use_errno=True), os.open("/proc/thread-self/ns/net", os.O_RDONLY)
        cleanup.callback(os.close, before)
        if libc.unshare(CLONE_NEWNET):
            raise OSError(ctypes.get_errno(), "cannot create a network namespace")
        cleanup.callback(libc.setns, before, CLONE_NEWNET)
        self.directory, self.cleanup = directory, cleanup
        self.numbers = iter(range(2, 255))
        # Without an address of its own, a bridge changes it whenever a cable comes or goes.
        bridge = "link add name switch address 02:00:00:00:00:01 type bridge\nlink set switch up"
        run("ip", "-batch", "-", stdin=f"link set lo up\n{bridge}\naddress add {GATEWAY}/24 dev switch\n")

    def address(self):
        """One that none has had before."""
        return f"10.47.0.{next(self.numbers)}"

    def start(self, name: str, *command: object) -> subprocess.Popen:
        """Runs a program until the network ends, with its output in NAME.log."""
        with (self.directory / f"{name}.log").open("w") as log:
            process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self.cleanup.enter_context(process)
        self.cleanup.callback(process.kill)
        return process
