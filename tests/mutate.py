#!/usr/bin/env -S python3 -B
"""Applies random one-line mutations to the production code and reports which ones the tests detect.

All mutants are compiled into one build of a copy of the sources. Each mutant is a second version of
the block around its line, which runs if the environment variable SYNOD_MUTANT holds its ID. A test
first runs without a mutant, and then with each surviving mutant whose block that run has reached.

The results are kept in build/mutation/seed-SEED. A later run with the same seed continues from
them. Arguments that are not listed below are passed to ctest, and select the tests.
"""
import argparse
import dataclasses
import json
import os
import pathlib
import random
import re
import signal
import subprocess
import time

ROOT = pathlib.Path(__file__).resolve().parents[1]
COPY = ROOT / "build/mutation"
BUILD = COPY / "build/release"

AREAS = {
    "consensus": ["services/paxos/**/*.cc", "services/replication/group/**/*.cc"],
    "store": ["services/store/kv/**/*.cc", "services/store/watch/*.cc"],
    "authorization": ["services/api/auth/*.cc", "services/store/kv/auth/*.cc"],
    "sharding": ["services/sharding/**/*.cc", "services/store/kv/shard/*.cc",
                 "balancer/cluster/stages/shard_*.cc",
                 "balancer/cluster/streams/watch_multiplexer.cc"],
    "failover": ["balancer/failover/*.cc", "balancer/cluster/stages/*.cc",
                 "balancer/cluster/streams/*.cc", "balancer/policies/retry.cc",
                 "balancer/control/backend_monitor.cc", "balancer/control/core/ejection.cc",
                 "balancer/control/core/silence_detector.cc",
                 "balancer/control/core/view_builder.cc"],
    "backup": ["services/tools/archive/**/*.cc", "services/store/etcd_snapshot/*.cc",
               "services/tools/undo/*.cc"],
}

# The patterns rely on clang-format, which puts spaces around binary operators.
REPLACEMENTS = {
    r"(?<= )(==|!=|<=|>=|<|>|&&|\|\|)(?=\s)": {
        "==": "!=", "!=": "==", "<": "<=", "<=": "<", ">": ">=", ">=": ">", "&&": "||", "||": "&&"},
    r"\b(true|false)\b": {"true": "false", "false": "true"},
    r" [+-] 1\b(?![.'])": {" + 1": "", " - 1": ""},
}
# An assignment, a call or a jump on one line, or an if statement on one line.
DELETABLE = re.compile(
    r"(?<=[;{}])\s*\n *((?:if \(|continue|break|return;|\+\+|--|"
    r"[\w:.*>\[\]-]+(?:\(| [-+|&]?= ))(?:.*;|;|(?<=;)))(?= *\n(?! *else))")
COMMENT_OR_LITERAL = re.compile(
    r'''//.*|/\*[\s\S]*?\*/|R"(\w*)\([\s\S]*?\)\1"|"(\\.|[^"\\])*"|(?<!\w)'(\\.|[^'\\])+'|^#.*''',
    re.MULTILINE)
IGNORED_STATEMENT = re.compile(
    r"(SYNOD_CHECK|static_assert|\b(logger|metrics|counters)_?(\(\))?(\.|->))[^;{]*")
MESSAGE_CALL = re.compile(r"\babsl::\w+Error\(")
BLOCK_START = re.compile(r"(\)|\]|\b(else|do|const|mutable|override|noexcept)|-> [\w:<>]+)\s+\{")

# Reports whether a mutant is enabled, and records that its block has been reached.
PRELUDE = """\
#ifndef SYNOD_MUTANT_SWITCH
#define SYNOD_MUTANT_SWITCH
#pragma clang diagnostic ignored "-Weverything"
#include <cstdio>
#include <cstdlib>
template <int kId>
bool IsMutantEnabled() {
  static const bool enabled = [] {
    const char* path = std::getenv("SYNOD_MUTANTS_REACHED");
    if (std::FILE* file = path ? std::fopen(path, "a") : nullptr) {
      std::fprintf(file, "%d\\n", kId);
      std::fclose(file);
    }
    const char* id = std::getenv("SYNOD_MUTANT");
    return id && std::atoi(id) == kId;
  }();
  return enabled;
}
#endif
#line 1
"""


@dataclasses.dataclass
class Mutant:
    """Replaces the characters [start, end) of a file, which lie in the block [open, close]."""
    path: str
    start: int
    end: int
    replacement: str
    open: int
    close: int
    area: str = ""
    id: int = 0

    def describe(self):
        text = (ROOT / self.path).read_text()
        first, last = text.rfind("\n", 0, self.start) + 1, text.find("\n", self.end)
        mutated = text[first:self.start] + self.replacement + text[self.end:last]
        line = text.count("\n", 0, first) + 1
        return f"{self.path}:{line}\n    - {text[first:last].strip()}\n    + {mutated.strip()}"


def match_brackets(code):
    """Maps the position of each opening parenthesis or brace to that of its closing one."""
    closing, stack = {}, []
    for bracket in re.finditer(r"[(){}]", code):
        if bracket[0] in "({":
            stack.append(bracket.start())
        else:
            closing[stack.pop()] = bracket.start()
    return closing


def find_edits(text, code, closing):
    """Yields the start, the end and the replacement of each possible edit."""
    for pattern, replacements in REPLACEMENTS.items():
        for match in re.finditer(pattern, code):
            yield *match.span(), replacements[match[0]]
    for match in re.finditer(r"\b(if|while) \(", code):
        start, end = match.end(), closing[match.end() - 1]
        start = max(start, code.rfind("; ", start, end) + 2)  # Skips an init statement.
        yield start, end, f"!({text[start:end]})"
    for match in DELETABLE.finditer(code):
        if not match[1].startswith("ASSIGN_OR_RETURN") and not IGNORED_STATEMENT.search(match[1]):
            yield *match.span(1), ";"


def find_mutants(path):
    """Yields every mutant of the function bodies in a file."""
    text = (ROOT / path).read_text()
    code = COMMENT_OR_LITERAL.sub(lambda match: re.sub(r".", " ", match[0]), text)
    closing = match_brackets(code)
    ignored = [match.span() for match in IGNORED_STATEMENT.finditer(code)]
    ignored += [(match.end(), closing[match.end() - 1]) for match in MESSAGE_CALL.finditer(code)]
    # The body of a switch cannot be duplicated, because its labels must be unique.
    switches = {closing[match.end() - 1] + 2 for match in re.finditer(r"\bswitch \(", code)}
    blocks = {match.end() - 1 for match in BLOCK_START.finditer(code)} - switches
    for start, end, replacement in find_edits(text, code, closing):
        enclosing = [block for block in blocks if block < start and end <= closing[block]]
        if enclosing and not any(first <= start < last for first, last in ignored):
            yield Mutant(path, start, end, replacement, max(enclosing), closing[max(enclosing)])


def shuffle_mutants(seed):
    """Returns all mutants of each area in random order. A file belongs to its last area."""
    area_of = {str(path.relative_to(ROOT)): area for area, patterns in AREAS.items()
               for pattern in patterns for path in ROOT.glob(pattern)}
    shuffled = {area: [] for area in AREAS}
    for path, area in sorted(area_of.items()):
        shuffled[area] += find_mutants(path)
    for index, (area, mutants) in enumerate(shuffled.items()):
        random.Random(f"{seed} {area}").shuffle(mutants)
        for position, mutant in enumerate(mutants):
            mutant.area, mutant.id = area, position * len(AREAS) + index + 1
    return shuffled


def instrument(path, text, mutants):
    """Returns `text` with a switch for each mutant. Compiler errors in a mutant name its ID."""
    insertions = []
    for mutant in mutants:
        block = (text[mutant.open:mutant.start] + mutant.replacement +
                 text[mutant.end:mutant.close + 1])
        line = text.count("\n", 0, mutant.open) + 1
        insertions.append((mutant.open + 1,
                           f'if (IsMutantEnabled<{mutant.id}>())\n'
                           f'#line {line} "mutant-{mutant.id}"\n{block} else {{\n'
                           f'#line {line} "{path}"\n'))
        insertions.append((mutant.close, "}"))
    for position, insertion in sorted(insertions, reverse=True):
        text = text[:position] + insertion + text[position:]
    return PRELUDE + text


def copy_sources(mutants):
    """Updates the copy of the sources. Unchanged files keep their modification times."""
    paths = subprocess.check_output(["git", "ls-files"], cwd=ROOT, text=True).splitlines()
    for path in paths:
        source, target = ROOT / path, COPY / path
        target.parent.mkdir(parents=True, exist_ok=True)
        if source.is_symlink():
            target.unlink(missing_ok=True)
            target.symlink_to(source.readlink())
            continue
        content = source.read_bytes()
        if own := [mutant for mutant in mutants if mutant.path == path]:
            content = instrument(path, content.decode(), own).encode()
        if not target.exists() or target.read_bytes() != content:
            target.write_bytes(content)
            target.chmod(source.stat().st_mode)


def build(targets):
    """Builds the targets, and returns the IDs of the mutants that do not compile."""
    if not (BUILD / "build.ninja").exists():
        flags = "-DCMAKE_CXX_FLAGS_RELEASE=-O1 -DNDEBUG -mllvm=-inline-threshold=25"
        subprocess.run(["cmake", "--preset", "release", flags], cwd=COPY, check=True)
    jobs = subprocess.check_output([ROOT / "deploy/max-jobs.sh", "1500"], text=True).strip()
    result = subprocess.run(["ninja", "-C", BUILD, "-k0", "-j", jobs, *targets], text=True,
                            stdout=subprocess.PIPE, check=False)
    invalid = {int(id) for id in re.findall(r"mutant-(\d+):\d+:\d+: error", result.stdout)}
    if result.returncode != 0 and not invalid:
        raise SystemExit(result.stdout)
    return invalid


class Results:
    """The outcomes so far, which are appended to a file so that a later run can continue."""

    def __init__(self, directory):
        directory.mkdir(parents=True, exist_ok=True)
        self.directory = directory
        self._file = directory / "results.jsonl"
        self._file.touch()
        self._records = [json.loads(line) for line in self._file.read_text().splitlines()]

    def add(self, **record):
        self._records.append(record)
        with self._file.open("a") as file:
            print(json.dumps(record), file=file)

    def find(self, **fields):
        """Returns the first record that has these fields, or None."""
        return next((record for record in self._records if fields.items() <= record.items()), None)


def draw_mutants(seed, count, results):
    """Builds and returns the first `count` mutants of each area that compile."""
    shuffled = shuffle_mutants(seed)
    while True:
        mutants = []
        for candidates in shuffled.values():
            valid = [m for m in candidates if not results.find(mutant=m.id, outcome="invalid")]
            mutants += valid[:count]
        copy_sources(mutants)
        invalid = build(["programs"])
        if not invalid:
            return mutants
        for id in invalid:
            results.add(mutant=id, outcome="invalid")


def list_tests(ctest_arguments):
    listing = subprocess.check_output(["ctest", "--show-only=json-v1", *ctest_arguments], cwd=BUILD)
    return json.loads(listing)["tests"]


def run_test(test, variables, timeout, log):
    """Runs a test until its first failure, and returns "passed", "failed" or "timed out"."""
    properties = {entry["name"]: entry["value"] for entry in test["properties"]}
    environment = os.environ | variables | {"GTEST_FAIL_FAST": "1"}
    environment |= dict(entry.split("=", 1) for entry in properties.get("ENVIRONMENT", []))
    with log.open("w") as output, subprocess.Popen(
            test["command"], cwd=properties["WORKING_DIRECTORY"], env=environment, stdout=output,
            stderr=output, process_group=0) as process:
        try:
            code = process.wait(min(timeout, properties["TIMEOUT"]))
            return "passed" if code in (0, properties["SKIP_RETURN_CODE"]) else "failed"
        except subprocess.TimeoutExpired:
            return "timed out"
        finally:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)


def run_baseline(test, results):
    """Runs a test without a mutant. Returns its record, or None if it does not pass."""
    name = test["name"]
    if not results.find(baseline=name):
        reached, log = results.directory / "reached", results.directory / f"{name}.log"
        reached.write_text("")
        start = time.monotonic()
        outcome = run_test(test, {"SYNOD_MUTANTS_REACHED": str(reached)}, float("inf"), log)
        if outcome != "passed":
            print(f"ignoring {name}, which {outcome} without a mutant; see {log}", flush=True)
            return None
        results.add(baseline=name, seconds=time.monotonic() - start,
                    reached=sorted({int(id) for id in reached.read_text().split()}))
    return results.find(baseline=name)


def find_kill(mutant, results):
    return (results.find(mutant=mutant.id, outcome="failed") or
            results.find(mutant=mutant.id, outcome="timed out"))


def run_mutants(mutants, tests, results):
    """Runs each mutant against the tests that reach it, fastest first, until one fails."""
    runs = [(test, baseline) for test in tests if (baseline := run_baseline(test, results))]
    for test, baseline in sorted(runs, key=lambda run: run[1]["seconds"]):
        name = test["name"]
        for mutant in mutants:
            if (mutant.id in baseline["reached"] and not find_kill(mutant, results) and
                    not results.find(mutant=mutant.id, test=name)):
                outcome = run_test(test, {"SYNOD_MUTANT": str(mutant.id)},
                                   60 + 10 * baseline["seconds"],
                                   results.directory / f"{name}.{mutant.id}.log")
                results.add(mutant=mutant.id, test=name, outcome=outcome)


def report(mutants, results):
    for mutant in mutants:
        if kill := find_kill(mutant, results):
            outcome = f"killed ({kill['test']} {kill['outcome']})"
        else:
            outcome = "survived" if results.find(mutant=mutant.id) else "survived (not reached)"
        print(f"{mutant.id} {outcome}: {mutant.describe()}")
    for area in AREAS:
        kills = [bool(find_kill(mutant, results)) for mutant in mutants if mutant.area == area]
        print(f"{area}: {sum(kills)} of {len(kills)} killed")


def main():
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seed", type=int, default=random.randrange(10**9), help="default: random")
    parser.add_argument("--count", type=int, default=10, help="mutants per area (default: 10)")
    parser.add_argument("--only", type=int, nargs="+", metavar="ID", help="run only these mutants")
    options, ctest_arguments = parser.parse_known_args()
    ctest_arguments = ctest_arguments or ["-L", "^unit$", "-LE", "^full$"]
    print(f"seed {options.seed}", flush=True)
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # Lets run_test() kill its test.

    results = Results(COPY / f"seed-{options.seed}")
    mutants = draw_mutants(options.seed, options.count, results)
    build({test["name"].split(".")[0] for test in list_tests(ctest_arguments)})
    selected = [mutant for mutant in mutants if not options.only or mutant.id in options.only]
    # CTest lists the command of a test only after its program has been built.
    run_mutants(selected, list_tests(ctest_arguments), results)
    report(mutants, results)


if __name__ == "__main__":
    main()
