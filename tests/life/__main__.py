"""Runs the lives of some seeds on the program that QUORATE names, by default target/debug/quorate."""

import argparse
import os
import shlex
import shutil
import signal
import sys
import tempfile
import time
import traceback
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from .life import Life, Story
from .machines import Site, own_addresses
from .plan import WEIGHTS, Step, draw
from .program import INTERRUPTED, Program
from .promises import Broken


def seeds(text: str) -> range:
    first, _, last = text.partition("-")
    if not (chosen := range(int(first), int(last or first) + 1)):
        raise ValueError(text)
    return chosen


def steps(text: str) -> list[Step]:
    return [Step.parse(word) for word in text.split()]


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser("python -m tests.life", description=__doc__)
    add = parser.add_argument
    add("seeds", nargs="+", type=seeds, help="such as 7, or 1-50")
    add("--steps", type=int, default=12, help="how many steps to draw (default: 12)")
    add("--only", type=steps, metavar="STEPS", help="take these steps instead, such as 'crash:1+ flip-state:0'")
    add("--jobs", type=int, default=2, help="how many lives run side by side (default: 2)")
    add("--patience", type=int, default=180, help="seconds until a condition must hold (default: 180)")
    add("--expect", metavar="TEXT", help="succeed only if each life breaks a check, with this text in the message")
    add("--list", action="store_true", help="print the lives, and run nothing")
    add("--keep", action="store_true", help="also keep the folder of a life that passes, and print its steps")
    return parser.parse_args()


def live(path: Path, seed: int, options: argparse.Namespace) -> tuple[bool, list[Step], Story]:
    """Runs and reports one life. Returns whether it went as expected."""
    shape, drawn = draw(seed, options.steps)
    plan: list[Step] = options.only or drawn
    program = Program(path, Path(tempfile.mkdtemp(prefix=f"quorate-life-{seed}-")), options.patience)
    story, begun = Story(), time.monotonic()
    with own_addresses() as addresses:
        try:
            Life(Site(program, shape, addresses), plan, story).run()
            is_right, verdict = not options.expect, "no check is broken"
        except Broken as broken:
            is_right, verdict = bool(options.expect) and options.expect in str(broken), f"broken: {broken}"
        except Exception:
            is_right, verdict = False, f"the test cannot go on: {traceback.format_exc()}"
        finally:
            program.kill_all()
            if INTERRUPTED.is_set():
                shutil.rmtree(program.folder)
                raise KeyboardInterrupt
    lines = [
        f"seed {seed} {'ok' if is_right else 'FAILED'} in {time.monotonic() - begun:.0f} s ({shape}): "
        f"{len(story.effective)} of {len(plan)} steps took effect, {len(story.during_repairs)} came during a repair, "
        f"{story.writes} writes, {story.full_checks} full checks"
    ]
    if is_right and not options.keep:
        shutil.rmtree(program.folder)
        lines += [f"as expected, {verdict}"] if options.expect else []
    else:
        taken = " ".join(map(str, plan[: len(story.lines)]))
        command = shlex.join([sys.executable, "-m", "tests.life", str(seed), "--only", taken])
        lines += [*story.lines, verdict, *([f"expected: {options.expect}"] if options.expect else [])]
        lines += [f"repeat: QUORATE={shlex.quote(str(path))} {command}", f"see: {program.folder}/journal.log"]
    print("\n  ".join(lines) + "\n", end="", flush=True)
    return is_right, plan, story


def main() -> None:
    options = parse()
    chosen = [seed for some in options.seeds for seed in some]
    if options.list:
        for seed in chosen:
            shape, plan = draw(seed, options.steps)
            print(f"{seed} ({shape}):", *plan)
        return
    name = os.environ.get("QUORATE", "target/debug/quorate")
    if not (path := shutil.which(name)):
        sys.exit(f"there is no program {name}: run cargo build --bin quorate, or set QUORATE")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with ThreadPoolExecutor(options.jobs) as pool:
        try:
            results = list(pool.map(lambda seed: live(Path(path).resolve(), seed, options), chosen))
        except KeyboardInterrupt:
            INTERRUPTED.set()
            sys.exit(130)
    drawn = Counter(step.kind for _, plan, _ in results for step in plan)
    effective = Counter(kind for _, _, story in results for kind in story.effective)
    print("took effect:", ", ".join(f"{kind} {effective[kind]}/{drawn[kind]}" for kind in WEIGHTS if drawn[kind]))
    during = Counter(kind for _, _, story in results for kind in story.during_repairs)
    print("during a repair:", ", ".join(f"{kind} {during[kind]}" for kind in WEIGHTS if during[kind]) or "none")
    if failed := [str(seed) for seed, (is_right, _, _) in zip(chosen, results, strict=True) if not is_right]:
        sys.exit(f"{len(failed)} of {len(chosen)} lives failed: {' '.join(failed)}")


if __name__ == "__main__":
    main()
