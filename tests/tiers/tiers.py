"""Lists every test with the parts of .ci/run and .ci/full that run it. Fails if none does.

cargo-nextest lists the Rust tests of each suite that a part names. This program compares those lists with all tests
in the programs and in the sources. With `--list`, it prints each test.
"""

import json
import re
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
    (r"crates/client/python/tests/test_\w+\.py", "cd crates/client/python && ../../../.ci/contain"),
    (r"crates/client/python/tests/test_\w+\.py \[long\]", "pytest -m long"),
    (r"tests/tiers/test_\w+\.py", "cd tests/tiers && python_checks"),
    (r"tests/mutants/test_\w+\.py", "cd tests/mutants && python_checks"),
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


def sources(program: str) -> set[Path]:
    """The files that the compiler has read for `program`."""
    rules = Path(program).with_suffix(".d").read_text(encoding="utf-8")
    return {Path(name).resolve() for name in re.findall(r"(?m)^(\S+\.rs):$", rules)}


def programs_without_harness() -> Iterator[str]:
    for package in json.loads(output("cargo", "metadata", "--no-deps", "--format-version", "1"))["packages"]:
        manifest = tomllib.loads(Path(package["manifest_path"]).read_text(encoding="utf-8"))
        yield from (target["name"] for target in manifest.get("test", []) if not target.get("harness", True))


def suites(commands: str) -> list[str]:
    """The suites that `commands` run. `cargo test` runs the tests of the suite `default`."""
    is_first_tier = re.search(r"(?m)^ *cargo test --workspace --locked$", commands)
    return re.findall(r"\.ci/nextest run ([\w-]+)", commands) + (["default"] if is_first_tier else [])


def all_tests() -> Runs:
    scripts = dict(parts())
    runs: Runs = {name: set() for name in programs_without_harness()}
    compiled: dict[Path, set[str]] = defaultdict(set)
    for part, suite in ((part, suite) for part, commands in scripts.items() for suite in suites(commands)):
        listed = json.loads(output(".ci/nextest", "list", suite, "--cargo-quiet", "--message-format", "json"))
        for program in listed["rust-suites"].values():
            name, tests = program["binary-name"], program["testcases"]
            for test, case in tests.items():
                runs.pop(name, None)
                is_run = case["filter-match"]["status"] == "matches"
                runs.setdefault(f"{name} {test}", set()).update([part] if is_run else [])
            for path in sources(program["binary-path"]):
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
        fix = "Add a missing `mod`, or name the test in a suite of .config/nextest.toml that a part runs."
        sys.exit("\n  ".join(["No tier runs these tests:", *lost]) + f"\n{fix}")
    print(f"each of {len(runs)} tests has a tier")


if __name__ == "__main__":
    main()
