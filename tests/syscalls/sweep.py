#!/usr/bin/env python3
"""Fails each distinct file operation of real processes in turn. Needs root.

    tests/syscalls/sweep.py build/release/bin                     all cases
    tests/syscalls/sweep.py build/release/bin --sample 100        a sample that the seed selects
    tests/syscalls/sweep.py build/release/bin --match '^flush:'   the matching cases
    tests/syscalls/sweep.py build/release/bin --replay CASE       one case, with its logs

docs/internals/testing.md describes the cases and the checks.
"""
import argparse
import collections
import dataclasses
import itertools
import multiprocessing
import operator
import os
import pathlib
import random
import re
import subprocess
import sys
import time

import injector
from scenarios import SCENARIOS, prepare_images
from trial import Case, Trial, Violation, isolate

SKIPPED = 77
OPERATION_OF = operator.attrgetter("scenario", "operation", "kind")


@dataclasses.dataclass
class Result:
    case: Case | None
    calls: dict
    failed_calls: int  # In the process with the most.
    violation: str | None
    logs: str


class Runner:
    """Runs trials. The worker processes inherit the images."""
    images = None

    @classmethod
    def run(cls, scenario_name, case=None):
        scenario = SCENARIOS[scenario_name]
        violation = None
        with Trial(case) as trial:
            if scenario.image:
                trial.acknowledged = cls.images[scenario.image].load()
            try:
                scenario.run(trial)
                trial.restart_and_check()
            except (Violation, subprocess.TimeoutExpired) as error:
                violation = str(error)
        logs = "".join(f"--- {name}\n{text}" for name, text in trial.outputs().items())
        return Result(case, dict(trial.calls) if case is None else {},
                      max(trial.victims.values(), default=0), violation, logs)

    @classmethod
    def run_case(cls, case):
        result = cls.run(case.scenario, case)
        # The number of calls can depend on timing.
        if not result.failed_calls and not result.violation and case.call > 1:
            return cls.run_case(dataclasses.replace(case, call=1))
        return result

    @classmethod
    def run_durations(cls, cases):
        """Runs a case, or the lasting and then the single fault at the same call."""
        first = cls.run_case(cases[0])
        if len(cases) == 1:
            return [first]
        if first.failed_calls == 1:  # No process has repeated the call, so both runs are the same.
            return [first, dataclasses.replace(
                first, case=dataclasses.replace(first.case, duration=cases[1].duration))]
        return [first, cls.run_case(cases[1])]


def group_by(cases, key):
    groups = collections.defaultdict(list)
    for case in cases:
        groups[key(case)].append(case)
    return list(groups.values())


def interleave(groups):
    return list(filter(None, itertools.chain.from_iterable(itertools.zip_longest(*groups))))


def list_cases(scenario, operation, kind, counts, seed):
    """Returns the cases of an operation, given the number of its calls in each process."""
    scopes = ["one", "all"] if len(counts) > 1 else ["one"]
    variants = list(itertools.product(injector.ERRORS[operation], ["lasting", "once"], scopes))
    # The calls of an operation can come from different code, so the cases are spread over them.
    # The widest fault of each class starts at the first call.
    later_calls = list(range(1, min(counts.values()) + 1))
    random.Random(f"{seed} {scenario} {operation} {kind}").shuffle(later_calls)
    calls = itertools.cycle(sorted(later_calls, key=lambda call: call == 1))
    return [Case(scenario, operation, kind, error_class, duration, scope,
                 1 if (duration, scope) == ("lasting", scopes[-1]) else next(calls))
            for error_class, duration, scope in variants]


def discover_cases(pool, seed):
    """Traces a run of each scenario without a fault."""
    cases = []
    covered = {}
    for name, trace in zip(SCENARIOS, pool.imap(Runner.run, SCENARIOS), strict=True):
        if trace.violation or not trace.calls:
            sys.exit(f"{trace.logs}\n{name} fails without a fault: {trace.violation}")
        inherited = set().union(*(covered[other] for other in SCENARIOS[name].extends))
        covered[name] = inherited | set(trace.calls)
        for operation, kind in sorted(set(trace.calls) - inherited):
            cases += list_cases(name, operation, kind, trace.calls[operation, kind], seed)
    return cases


def sample_cases(cases, count, seed):
    """Takes cases from all scenarios in turn, and repeats no operation before each has a case."""
    # Unlike after a shuffle, one more case does not change the order of the others.
    cases = sorted(cases, key=lambda case: random.Random(f"{seed} {case}").random())
    sample = []
    for one_per_operation in itertools.zip_longest(*group_by(cases, OPERATION_OF)):
        sample += interleave(group_by(filter(None, one_per_operation), lambda case: case.scenario))
    return sample[:count]


def parse_arguments():
    parser = argparse.ArgumentParser(description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("programs", type=pathlib.Path, help="directory of the programs")
    parser.add_argument("--match", default="", help="regular expression for the names of cases")
    parser.add_argument("--sample", type=int, help="maximum number of cases")
    parser.add_argument("--seed", type=int, default=1, help="selects the sample and the calls")
    parser.add_argument("--replay", nargs="+", type=Case.parse, metavar="CASE")
    parser.add_argument("--list", action="store_true", help="print the cases without running them")
    parser.add_argument("--verbose", action="store_true", help="also print the cases that pass")
    parser.add_argument("--logs", type=pathlib.Path, help="directory for the logs of failed cases")
    parser.add_argument("--timeout", type=int, default=60, help="seconds to wait for each step")
    parser.add_argument("--jobs", type=int, default=6 * len(os.sched_getaffinity(0)))
    return parser.parse_args()


def main():
    options = parse_arguments()
    start_time = time.monotonic()
    Trial.programs = options.programs.resolve()
    try:
        isolate()
    except PermissionError as error:
        print(f"skipped: {error}; run as root")
        return SKIPPED
    Runner.images = prepare_images()

    Trial.timeout_seconds = options.timeout
    with multiprocessing.get_context("fork").Pool(options.jobs, isolate) as pool:
        cases = options.replay or discover_cases(pool, options.seed)
        cases = [case for case in cases if re.search(options.match, str(case))]
        if options.sample:
            cases = sample_cases(cases, options.sample, options.seed)
        if options.list:
            print(*cases, sep="\n")
            return 0
        failed = unreached = 0
        groups = group_by(sorted(cases, key=lambda case: case.duration == "once"),
                          lambda case: dataclasses.replace(case, duration=""))
        results = pool.imap_unordered(Runner.run_durations, groups)
        for result in itertools.chain.from_iterable(results):
            if len(cases) == 1:
                print(result.logs)
            if result.violation and options.logs:
                options.logs.mkdir(parents=True, exist_ok=True)
                (options.logs / str(result.case).replace("/", "_")).write_text(result.logs)
            if result.violation:
                failed += 1
                print(f"FAILED {result.case} {result.violation}", flush=True)
            elif not result.failed_calls:
                unreached += 1
                print(f"not reached {result.case}", flush=True)
            elif options.verbose:
                print(f"passed {result.case}", flush=True)
    operations = set(map(OPERATION_OF, cases))
    print(f"{len(cases)} cases of {len(operations)} operations with seed {options.seed}: {failed} "
          f"failed, {unreached} not reached, {time.monotonic() - start_time:.0f} s")
    return 1 if failed or unreached == len(cases) else 0


if __name__ == "__main__":
    sys.exit(main())
