"""A network of containers, which reaches nothing else."""

import ctypes
import os
import socket
import subprocess
import threading
from contextlib import suppress
from dataclasses import dataclass

from .tools import run

CLONE_NEWNET = 0x40000000
GATEWAY = "10.47.0.1"


@dataclass
class Host:
    address: str
    pid: int

    def unplug(self):
        run("nsenter", f"--target={self.pid}", "--net", "ip", "link", "delete", "eth0")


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
        self.hosts_file = directory / "hosts"
        self.hosts_file.touch()
        self.set_names({})
        # Without an address of its own, a bridge changes it whenever a cable comes or goes.
        bridge = "link add name switch address 02:00:00:00:00:01 type bridge\nlink set switch up"
        run("ip", "-batch", "-", stdin=f"link set lo up\n{bridge}\naddress add {GATEWAY}/24 dev switch\n")

    def address(self):
        """One that none has had before."""
        return f"10.47.0.{next(self.numbers)}"

    def host(self):
        """A network namespace with a new address."""
        address = self.address()
        cable = f"to{address}"
        command = ["unshare", "--net", "sh", "-c", "echo; exec cat"]
        holder = self.cleanup.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        holder.stdout.readline()
        outside = f"link add {cable} type veth peer name eth0 netns {holder.pid}\nlink set {cable} master switch up\n"
        run("ip", "-batch", "-", stdin=outside)
        inside = f"link set lo up\naddress add {address}/24 dev eth0\nlink set eth0 up\n"
        run("nsenter", f"--target={holder.pid}", "--net", "ip", "-batch", "-", stdin=inside)
        return Host(address, holder.pid)

    def set_names(self, names):
        """Stands in for DNS. Containers have mounted the file, so it changes in place and is never empty."""
        self.names = names
        lines = "".join(f"{address} {name}\n" for name, address in names.items())
        with self.hosts_file.open("r+b") as file:
            os.write(file.fileno(), lines.ljust(2048, "\n").encode())

    def forward(self, port, name, target):
        """Forwards `port` on loopback to the port `target` of whichever host has `name`."""
        listener = self.cleanup.enter_context(socket.create_server(("127.0.0.1", port)))
        self.cleanup.callback(listener.shutdown, socket.SHUT_RDWR)

        def serve(near):
            with suppress(OSError, KeyError), near, socket.create_connection((self.names[name], target)) as far:
                in_background(copy, near, far)
                copy(far, near)

        def accept():
            with suppress(OSError):
                while True:
                    in_background(serve, listener.accept()[0])

        in_background(accept)


def copy(source, sink):
    with suppress(OSError):
        while data := source.recv(65536):
            sink.sendall(data)
    with suppress(OSError):
        sink.shutdown(socket.SHUT_RDWR)


def in_background(function, *arguments):
    threading.Thread(target=function, args=arguments, daemon=True).start()
