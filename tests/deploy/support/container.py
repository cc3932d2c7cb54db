"""Runs a command as process 1, under a read-only root that has only its image and its mounts."""

import os
import shlex
import shutil
import signal
import subprocess
import tempfile
from pathlib import Path

from .tools import TIME_LIMIT, Failed


class Container:
    """Each of `mounts` is the path inside, the path outside, and whether it is read-only."""

    def __init__(self, network, host, name, image, command, environment, mounts):
        self.arguments = (network, host, f"exec-{name}", image), (environment, mounts)
        root = tempfile.mkdtemp(prefix=f"{name}-", dir=network.directory)
        files = image.files | {"/etc/hosts": network.hosts_file, "/dev/null": "/dev/null"}
        steps = [["mount", "-t", "tmpfs", "-o", "mode=755", "root", root], ["mkdir", f"{root}/proc"]]
        for inside, outside, read_only in sorted([(*file, True) for file in files.items()] + mounts):
            make = ["mkdir", "-p"] if Path(outside).is_dir() else ["install", "-D", "/dev/null"]
            steps.append([*make, root + inside])
            steps.append(["mount", "-o", "bind,ro" if read_only else "bind", str(outside), root + inside])
        steps.append(["mount", "-o", "remount,ro", root])
        user, group = image.user.split(":")
        environment = {"PATH": "/usr/local/bin:/bin"} | environment
        variables = [f"{key}={value}" for key, value in environment.items()]
        enter = [shutil.which("unshare"), "--ipc", "--pid", "--fork", "--mount-proc", f"--root={root}"]
        enter += [f"--wd={image.directory}", f"--setuid={user}", f"--setgid={group}"]
        steps.append(["exec", "env", "-i", *variables, *enter])
        script = "\n".join(map(shlex.join, steps)) + ' "$@"'
        # Runs the command that follows it.
        self.prefix = ["nsenter", f"--target={host.pid}", "--net", "unshare", "--mount", "sh", "-ec", script, "sh"]
        self.log = Path(f"{root}.log")
        with self.log.open("w") as log:
            self.process = subprocess.Popen(
                self.prefix + command,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
        network.cleanup.callback(self.stop, signal.SIGKILL)

    def output(self):
        """Waits for the command, which must succeed."""
        if code := self.process.wait(TIME_LIMIT):
            raise Failed(f"exit code {code}\n{self.log.read_text()}")
        return self.log.read_text()

    def exec(self, command):
        """Runs another command with the same network, files and variables."""
        before, after = self.arguments
        return Container(*before, command, *after).output()

    def stop(self, how=signal.SIGTERM):
        if self.process.poll() is None:
            os.killpg(self.process.pid, how)
        return self.process.wait(TIME_LIMIT)
