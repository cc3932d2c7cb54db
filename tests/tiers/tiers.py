"""Lists every test with the parts of .ci/run and .ci/full that run it. Fails if none does.

The scripts are the only record of what runs. This program repeats their `cargo test` commands with `--list`,
and compares the answers with all tests in the programs and in the sources. With `--list`, it prints each test.
"""

import json
import re
import shlex
import subprocess
import sys
import tomllib
from collections import Counter, defaultdict
from collections.abc import Iterator
from pathlib import Path

CONSOLE_PACKAGE = Path(__file__).parents[1] / "console/package.json"
# The tests of the console that `npm test` names.
CONSOLE = re.findall(r"\S+\.test\.js", json.loads(CONSOLE_PACKAGE.read_text(encoding="utf-8"))["scripts"]["test"])
# The runners of other languages find tests by file name. Each row has those names, and the command of a part.
RUNNERS = [
    # Only a build with the feature `portable` has these.
    (r"tests/cluster/waiting/portable\.rs|crates/system/src/portable\.rs", "--features quorate/portable"),
    (r"crates/client/python/tests/test_\w+\.py", "cd crates/client/python && apart"),
    (r"crates/client/python/tests/test_\w+\.py \[long\]", "pytest -m long"),
    (r"tests/tiers/test_\w+\.py", "cd tests/tiers && python_checks"),
    (r"tests/behaviour/test_(?!hsm)\w+\.py", "cd tests/behaviour && python_checks"),
    (r"tests/behaviour/test_\w+\.py \[long\]", 'cd tests/behaviour && "$python" -m pytest -s -m long'),
    (r"tests/behaviour/test_hsm\.py", "-m pytest -m hsm"),
    (r"tests/life/test_\w+\.py", "cd tests/life && python_checks"),
    (r"tests/deploy/test_\w+\.py", ".ci/deploy quick"),
    (r"tests/deploy/test_\w+\.py \[containers\]", ".ci/deploy full"),
    (r"crates/client/js/test/[^/]+\.test\.js", "cd crates/client/js && npm_checks"),
    *((re.escape(f"tests/console/{name}"), "cd tests/console && npm_checks") for name in CONSOLE),
    (r"tests/console/[^/]+\.test\.js", "npm run test:all"),
    (r"tests/console/long/[^/]+\.test\.js", "npm run test:long"),
    (r"tests/compat/commands/\w+_test\.go", ".ci/compat quick"),
    (r"tests/compat/languages/quick_test\.go", ".ci/compat quick"),
    (r"tests/compat/languages/\w+_test\.go", ".ci/compat languages"),
    (r"tests/compat/(?!scale/).+_test\.go", ".ci/compat full"),
    (r"tests/compat/scale/\w+_test\.go", "COMPAT_SCALE=1"),
]
# How a test begins in each language. `marks` is where it can opt out of the usual run.
TESTS = {
    ".rs": r"^ *#\[(?:\w+::)?test\b.*\n(?: *(?:#\[|//).*\n)* *(?:pub\S* )?(?:async )?fn (?P<name>\w+)",
    ".py": r"(?P<marks>(?:^ *@.*\n)*)^ *(?:async )?def (?P<name>test_\w+)",
    ".js": r"^ *test(?P<marks>\.skip|\.todo)?\(\s*[\"'`](?P<name>.*?)[\"'`],",
    ".go": r"^func (?P<name>Test\w+)\(\w+ \*testing\.T\)",
}

# For each test, the parts that run it.
Runs = dict[str, set[str]]


def output(*command: str) -> str:
    return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True).stdout


def parts() -> Iterator[tuple[str, str]]:
    """The name and the commands of each part that a script runs by default."""
    for script in filter(Path.exists, map(Path, (".ci/run", ".ci/full", ".ci/platforms"))):
        text = re.sub(r"(?m)^ *#.*\n|\\\n", "", script.read_text(encoding="utf-8"))
        bodies = dict(re.findall(r"(?ms)^(\w+)\(\) \{\n(.*?)^\}", text))
        for name in re.findall(r"(?m)^PARTS=\((.*)\)", text)[0].split():
            yield f"{script} {name}", bodies[name]


def written() -> Iterator[tuple[Path, str, list[str]]]:
    """The file, the name and the marks of each test in the sources."""
    for path in map(Path, output("git", "ls-files", "-z", "--cached", "--others", "--exclude-standard").split("\0")):
        if path.suffix in TESTS and path.is_file():
            text = path.read_text(encoding="utf-8")
            of_file = "".join(re.findall(r"(?m)^pytestmark = .*\n", text))
            for test in re.finditer(TESTS[path.suffix], text, re.MULTILINE):
                marks = of_file + (test.groupdict().get("marks") or "")
                yield path, test["name"], re.findall(r"\.(long|containers|skip|todo)\b", marks)


def listed(program: str, *arguments: str) -> set[str]:
    return set(re.findall(r"(?m)^(.*): test$", output(program, "--list", *arguments)))


def selected(program: str, arguments: list[str]) -> set[str]:
    """The tests that `program` runs with `arguments`. Its own list also has those that it would ignore."""
    runs_ignored = "--ignored" in arguments or "--include-ignored" in arguments
    return listed(program, *arguments) - (set() if runs_ignored else listed(program, "--ignored"))


def sources(program: str) -> set[Path]:
    """The files that the compiler has read for `program`."""
    rules = Path(program).with_suffix(".d").read_text(encoding="utf-8")
    return {Path(name).resolve() for name in re.findall(r"(?m)^(\S+\.rs):$", rules)}


def programs_without_harness() -> Iterator[str]:
    for package in json.loads(output("cargo", "metadata", "--no-deps", "--format-version", "1"))["packages"]:
        manifest = tomllib.loads(Path(package["manifest_path"]).read_text(encoding="utf-8"))
        yield from (target["name"] for target in manifest.get("test", []) if not target.get("harness", True))


def cargo_programs(commands: str) -> Iterator[tuple[str, str, list[str]]]:
    """The name, the path and the arguments of each test program that `commands` start."""
    # With other features, cargo would build everything again.
    for line in re.findall(r"cargo test --workspace(?!.*--features)[^|;&\n]*", commands):
        options, _, arguments = line.partition(" -- ")
        words = [word for word in shlex.split(options)[2:] if word != "--no-fail-fast"]
        for before, word in zip(["", *words], words, strict=False):
            if word == "--no-run" or not (word.startswith("-") or before in ("--test", "--bin")):
                sys.exit(f"cannot tell what `{line}` runs, because of `{word}`: put filters after `--`")
        built = output("cargo", "test", *words, "--no-run", "--quiet", "--message-format", "json-render-diagnostics")
        for unit in map(json.loads, built.splitlines()):
            if unit.get("executable") and unit["profile"]["test"]:
                yield unit["target"]["name"], unit["executable"], shlex.split(arguments)


def all_tests() -> Runs:
    scripts, whole = dict(parts()), set(programs_without_harness())
    runs: Runs = {name: set() for name in whole}
    compiled: dict[Path, set[str]] = defaultdict(set)
    for part, commands in scripts.items():
        for name, program, arguments in cargo_programs(commands):
            if name in whole:
                runs[name].add(part)
                continue
            tests, chosen = listed(program), selected(program, arguments)
            for test in tests:
                runs.setdefault(f"{name} {test}", set()).update([part] if test in chosen else [])
            for path in sources(program):
                compiled[path].update(test.rpartition("::")[2] for test in tests)
    for path, name, marks in written():
        # A Rust test that no program has ends up without a part, unless a runner matches its file.
        if name not in compiled[path.resolve()]:
            place = " ".join([str(path), *(f"[{mark}]" for mark in marks)])
            runners = [command for files, command in RUNNERS if re.fullmatch(files, place)]
            runs[f"{place} {name}"] = {part for part in scripts if any(one in scripts[part] for one in runners)}
    return runs


def main() -> None:
    runs = all_tests()
    if "--list" in sys.argv:
        for test in sorted(runs):
            print(test, ", ".join(sorted(runs[test])), sep="\t")
    for part, count in sorted(Counter(part for some in runs.values() for part in some).items()):
        print(f"{count:5} tests in {part}")
    if lost := sorted(test for test in runs if not runs[test]):
        fix = "Add a missing `mod`, or name the test or its program in a part of .ci/run or .ci/full."
        sys.exit("\n  ".join(["No tier runs these tests:", *lost]) + f"\n{fix}")
    print(f"each of {len(runs)} tests has a tier")


if __name__ == "__main__":
    main()
