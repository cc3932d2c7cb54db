"""A reader's shell, which runs one block of a page after the other."""

import subprocess
from collections.abc import Callable

from .tools import Failed

# In seconds. A real build of the image takes this long on a small machine.
TIME_LIMIT = 3600
MARK = "\n--- state of the shell ---\n"
SAVE = f"""trap 'printf -- "{MARK}"; export -p; printf "cd %q\\n" "$PWD"' EXIT"""


class Terminal:
    """Keeps its exported variables and its directory. `prefix` gives the command that leads to its machine."""

    def __init__(self, name: str, prefix: Callable[[], list[str]]) -> None:
        self.name, self.prefix, self.state = name, prefix, ""

    def __call__(self, script: str, typed: str = "") -> str:
        """Returns all that the reader would see. Every command must succeed."""
        command = [*self.prefix(), "bash", "-eo", "pipefail", "-c", f"exec 2>&1\n{self.state}\n{SAVE}\n{script}"]
        done = subprocess.run(command, input=typed, capture_output=True, text=True, timeout=TIME_LIMIT)
        output, _, state = done.stdout.partition(MARK)
        self.state = state or self.state
        print(f"{self.name}$ {script.strip()}\n{output}")
        if done.returncode:
            raise Failed(f"exit code {done.returncode}\n{output}{done.stderr}")
        return output
