"""Follows the blocks of the manual, and compares what they print with what the manual shows."""

import re

from .terminal import Terminal

# What differs between two runs, and what the manual leaves out.
VARYING = re.compile(
    r"""
      \w*…
    | \b[0-9a-f]{32,}\b
    | \d{4}-\d\d-\d\dT[\d:.]+Z
    | (?<=block\ )\d+
    | \d+(?=\ (?:blocks|ms|s)\b)
    """,
    re.VERBOSE,
)


def assert_shows(shown: str, output: str) -> None:
    """The output has each line that the manual shows, in that order."""
    lines = (" ".join(line.split()) for line in output.splitlines())
    for line in shown.splitlines():
        pattern = ".*".join(map(re.escape, VARYING.split(" ".join(line.split()))))
        if pattern.strip(".*"):
            assert any(re.fullmatch(pattern, one) for one in lines), f"the manual shows\n{line}\nbut got\n{output}"


def steps(code: str) -> list[tuple[str, str]]:
    """The commands of a block, each with the output below it. A block without prompts is one command."""
    if not code.startswith("$ "):
        return [(code, "")]
    return re.findall(r"^\$ ((?:.*\\\n)*.*\n)((?:(?!\$ ).*\n)*)", code, re.MULTILINE)


def follow(terminal: Terminal, code: str) -> str:
    """Runs a block, and answers a question with yes."""
    everything = ""
    for command, shown in steps(code):
        output = terminal(command, typed="yes\n")
        assert_shows(shown, output)
        everything += output
    return everything
