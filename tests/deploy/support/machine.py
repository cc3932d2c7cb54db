"""Boots the Debian of machine/build.sh with systemd-nspawn, in the test's network."""

import os
import shutil
import subprocess
import tempfile
from pathlib import Path

from .network import Network
from .terminal import Terminal
from .tools import ROOT, TIME_LIMIT, run, until

BUILT = ROOT / "target/deploy/machine"
DEBIAN = BUILT / "root"
# These mounts exist only for one machine. Its changes go to `upper`, so the next machine starts clean.
MOUNTS = f"""
mount -t tmpfs none /run
mount -t cgroup2 none /sys/fs/cgroup
mount -t overlay -o lowerdir={DEBIAN},upperdir=upper,workdir=work none root
exec "$@"
"""


def own_cgroup() -> Path:
    mounted = run("findmnt", "--noheadings", "--first-only", "--types=cgroup2", "--output=TARGET").strip()
    return Path(mounted + Path("/proc/self/cgroup").read_text().split("0::")[1].strip())


class Machine:
    """Sees the checkout at /src, and has the program at /usr/local/bin/quorate.

    It can change the kernel's settings only for its own network. It may also read each of `shared`: OUTSIDE:INSIDE.
    """

    def __init__(self, network: Network, name: str, *shared: str, name_server: str = "127.0.0.1") -> None:
        self.name, self.address = name, network.address()
        self.log = network.directory / f"{name}.log"
        self.disk = Path(tempfile.mkdtemp(prefix=f"{name}-", dir=network.directory))
        network.cleanup.callback(shutil.rmtree, self.disk)
        for folder in ["root", "upper/etc/systemd/network", "work", "docker"]:
            (self.disk / folder).mkdir(parents=True)
        settings = {
            "hostname": name,
            "hosts": f"127.0.0.1 localhost {name}",
            "resolv.conf": f"nameserver {name_server}",
            "systemd/network/10-cable.network": f"[Match]\nName=host0\n[Network]\nAddress={self.address}/24",
        }
        for file, text in settings.items():
            (self.disk / "upper/etc" / file).write_text(f"{text}\n")
        self.shared = [f"{ROOT}:/src", f"{os.environ['QUORATE']}:/usr/local/bin/quorate", *shared]
        self.process: subprocess.Popen | None = None
        network.cleanup.callback(self.power_off)
        self.boot()

    def boot(self) -> None:
        self.cgroup = Path(tempfile.mkdtemp(prefix="quorate-", dir=own_cgroup()))
        join = ["sh", "-ec", f'echo 0 > {self.cgroup}/cgroup.procs; exec "$@"', "sh"]
        isolate = ["unshare", "--cgroup", "--pid", "--kill-child", "--mount-proc", "sh", "-ec", MOUNTS, "sh"]
        # The machine's own copy runs with its own libraries, so the host needs no systemd.
        [loader] = DEBIAN.glob("usr/lib/*-linux-gnu/ld-linux*")
        nspawn = [loader, "--library-path", f"{loader.parent}:{loader.parent}/systemd"]
        nspawn += [DEBIAN / "usr/bin/systemd-nspawn", "--boot", "--directory=root", f"--machine={self.name}"]
        nspawn += ["--register=no", "--keep-unit", "--link-journal=no", "--resolv-conf=off", "--console=read-only"]
        nspawn += ["--network-bridge=switch"]
        # Docker needs these calls, and cannot put its overlays on an overlay.
        nspawn += ["--system-call-filter=add_key keyctl bpf", f"--bind={self.disk}/docker:/var/lib/docker"]
        nspawn += [f"--bind-ro={path}" for path in self.shared]
        with self.log.open("a") as log:
            options = {"stdin": subprocess.DEVNULL, "stdout": log, "stderr": log, "start_new_session": True}
            self.process = subprocess.Popen(join + isolate + nspawn, cwd=self.disk, **options)
        until(f"{self.name} has booted", self._answers)

    def power_off(self) -> None:
        """Cuts the power, and adds the journal to the log."""
        if not self.process:
            return
        try:
            if self.process.poll() is None:
                with self.log.open("a") as log:
                    log.write(self.run("journalctl --boot"))
        finally:
            (self.cgroup / "cgroup.kill").write_text("1")
            self.process.wait(TIME_LIMIT)
            self.process = None
            until(f"{self.name} is off", lambda: "populated 0" in (self.cgroup / "cgroup.events").read_text())
            for folder, _, _ in os.walk(self.cgroup, topdown=False):
                os.rmdir(folder)

    def prefix(self, user: str = "root") -> list[str]:
        """Runs the command that follows it as a service of the machine, in the user's home."""
        init = (self.cgroup / "payload/init.scope/cgroup.procs").read_text().split()[0]
        enter = ["env", "-i", "PATH=/usr/sbin:/usr/bin", "nsenter", f"--target={init}", "--all", "systemd-run"]
        options = "--quiet --pipe --wait --collect --expand-environment=no --property=WorkingDirectory=~"
        return [*enter, *options.split(), f"--uid={user}"]

    def terminal(self, user: str = "root") -> Terminal:
        return Terminal(f"{user}@{self.name}", lambda: self.prefix(user))

    def run(self, script: str, stdin: str = "") -> str:
        """Runs a script of the test as root."""
        return run(*self.prefix(), "bash", "-ec", script, stdin=stdin)

    def _answers(self) -> bool:
        assert self.process.poll() is None, f"{self.name} did not boot:\n{self.log.read_text()}"
        return bool(self.run("ip -4 address show host0 up"))
