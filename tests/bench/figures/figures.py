#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Run benchmarks, and write their tables into the manual.  See README.md."""
import argparse
import os
import re
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from figures_page import STAMP, STAMP_PATTERN, section_write, summaries_write
from figures_rows import Output
from figures_sections import ONLY_IF_NAMED, SECTIONS

ROOT = Path(__file__).resolve().parents[3]
# The files that can change a figure, as git pathspecs.
SOURCES = [":/", ":/!*.md", ":/!docs", ":/!tests/bench/figures", ":/!tests/*/test_*",
           ":/!mk/test_s*.txt",
           *(f":/!tests/{folder}" for folder in ("fuzz", "mutants", "schedules", "sim", "tidy"))]
# Programs that write a JSON report, and the options that precede its path.
JSON_OPTIONS = {"peerbench": ["--json"], "gigatest": ["--quiet", "--remove", "--json"]}
Options = argparse.Namespace


def capture(*command: object) -> str:
    """The command's output, which is empty if it fails."""
    try:
        return subprocess.run(list(map(str, command)), capture_output=True, text=True,
                              check=True).stdout.strip()
    except (OSError, subprocess.CalledProcessError):
        return ""


def build_name(build: Path, described: str) -> str:
    """The last commit that changed a source, so that publishing figures creates no new build."""
    commit = described.removesuffix("-dirty")
    git = ["git", "-C", capture("git", "-C", build, "rev-parse", "--show-toplevel") or ROOT]
    last = capture(*git, "log", "-1", "--format=%H", commit, "--", *SOURCES)[:8]
    if not last:
        return described or "not recorded"
    dirty = commit != described and capture(*git, "diff", "--name-only", commit, "--", *SOURCES)
    return last + "-dirty" * bool(dirty)


def processor() -> str:
    """A virtual machine may hide the model, so a name without a number gets the clock rate."""
    text = Path("/proc/cpuinfo").read_text()
    facts: dict[str, str] = dict(re.findall(r"(model name|cpu MHz)\s*: (.*)", text))
    name = re.sub(r"\((R|TM)\)| Processor", "", facts.get("model name", os.uname().machine))
    if re.search(r"\d", name) or "cpu MHz" not in facts:
        return name
    return f"{name} @ {float(facts['cpu MHz']) / 1000:.2f}GHz"


def stamp(options: Options, commit: str = "") -> str:
    commit = options.commit or commit or (options.build / "commit").read_text().strip()
    memory = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / 2**30
    machine = [f"{os.cpu_count()} cores ({processor()})", f"{memory:.0f} GiB",
               capture("df", "--output=fstype", options.build).rpartition("\n")[2],
               "Linux " + os.uname().release.split("-")[0]]
    return STAMP.format(build_name(options.build, commit), ", ".join(filter(None, machine)))


def resolve(word: str, build: Path) -> str:
    if word == "DJANGO_SOURCE":
        return os.path.abspath(os.environ.get(word, word))
    first, _, rest = word.partition("/")
    if first == "ARROW_PREFIX":
        return os.path.abspath(os.path.join(os.environ.get(first) or first, rest))
    return str(build / rest) if first == "build" else str(ROOT / word) if first == "tests" else word


def run(command: str, build: Path, saved: Path) -> None:
    """Append the command, its output and its JSON report to `saved`, even if it fails."""
    print("running:", command, flush=True)
    with tempfile.TemporaryDirectory(dir=build) as scratch, saved.open("a") as file:
        words = [scratch if word == "DIR" else resolve(word, build) for word in command.split()]
        program, report = Path(words[0]), Path(scratch, "report.json")
        is_suite = program.name == "peerbench" and "".join(words[1:2]).isalpha()  # prints only text
        if program.name in JSON_OPTIONS and not is_suite:
            words += [*JSON_OPTIONS[program.name], str(report)]
        if program.suffix == ".py":
            words[:0] = [sys.executable, "-B"]
        print("$", command, file=file, flush=True)
        done = subprocess.run(words, cwd=scratch, stdout=file,
                              env=dict(os.environ, KILN_SRC=str(ROOT), KILN_BUILD=str(build),
                                       TMPDIR=scratch))
        if report.exists():
            print("\n" + report.read_text(), file=file)
    if done.returncode != 0:
        raise ValueError(f"{program.name} ended with status {done.returncode}")


def measure(name: str, options: Options) -> str:
    saved = Path(options.build, "figures", f"{name}-{time.strftime('%Y%m%d-%H%M%S')}.txt")
    saved.parent.mkdir(exist_ok=True)
    saved.write_text(stamp(options) + "\n")
    print(f"{name}: saving the output in {saved}", flush=True)
    for command in options.command or SECTIONS[name].commands:
        run(command, options.build, saved)
    return saved.read_text()


def load(name: str, paths: list[str], options: Options) -> str:
    """Read saved output.  The output of a direct run gets its stamps and commands here."""
    texts = [Path(path).read_text() for path in paths]
    text = "\n".join(texts)
    if all(re.match(STAMP_PATTERN, part) for part in texts):
        return text
    reports = Output(text).reports
    recorded = [re.sub(r" --(json|html|dir)[ =]\S+", "", report["options"]["command"])
                for report in reports if "command" in report["options"]]
    commits = [report["machine"].get("commit", "") for report in reports] or [""]
    commands = options.command or recorded or SECTIONS[name].commands
    return "\n".join([*(stamp(options, commit) for commit in commits),
                      *("$ " + command for command in commands),
                      re.sub(r"^\$ .*", "", text, flags=re.M)])


def targets(names: list[str], build: Path) -> list[str]:
    """What make must build to run these sections."""
    found = set()
    for section in (SECTIONS[name] for name in names if name in SECTIONS):
        found |= {"all", *(f"{build}/tests/bench/cluster/{c}" for c in section.clients.split())}
        found |= {f"{build}/tests/bench/{program}" for program in section.programs.split()}
        for program in (Path(command.split()[0]) for command in section.commands):
            if program.name in ("peerbench", "storagebench"):
                found.add(program.name)
            elif program.parts[0] == "build":
                found.add(resolve(str(program), build))
    return sorted(found)


def options_parse() -> Options:
    parser = argparse.ArgumentParser(description=__doc__, epilog="sections: " + " ".join(SECTIONS))
    add = parser.add_argument
    add("build", type=Path, help="where kiln was built")
    add("sections", nargs="*", metavar="SECTION[=FILE,...]",
        help="run a section, or read its output from files; 'summary' only rewrites the list of "
             "builds, the README's table and the charts")
    add("--command", action="append", help="replaces the commands of one section; may be repeated")
    add("--commit", help="the build of a direct run, if BUILD has changed since")
    add("--partial", action="store_true", help="write 'not measured' for missing rows")
    add("--tree", type=Path, default=ROOT, help="the tree whose documents are rewritten")
    add("--targets", action="store_true", help="only print what make must build")
    options = parser.parse_intermixed_args()
    options.sections = options.sections or [name for name in SECTIONS if name not in ONLY_IF_NAMED]
    for word in options.sections:
        if word != "summary" and (word.partition("=")[0] not in SECTIONS or word.endswith("=")):
            parser.error(f"'{word}' is not SECTION or SECTION=FILE; {parser.epilog}")
    if options.command and len(options.sections) != 1:
        parser.error("--command needs exactly one section")
    return options


def main() -> int:
    options = options_parse()
    if options.targets:
        print(*targets(options.sections, options.build))
        return 0
    options.build = options.build.resolve()
    status = 0
    for word in options.sections:
        name, _, paths = word.partition("=")
        try:
            if name != "summary":
                text = load(name, paths.split(","), options) if paths else measure(name, options)
                section_write(options.tree, name, text, options.partial)
            summaries_write(options.tree)
        except (OSError, LookupError, ValueError) as error:  # the other sections still run
            print(f"cannot update {name}: {error}", file=sys.stderr, flush=True)
            status = 1
    return status


if __name__ == "__main__":
    sys.exit(main())
