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


@dataclasses.dataclass
class Result:
    case: Case | None
    calls: dict
    was_reached: bool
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
        return Result(case, dict(trial.calls), bool(trial.victims), violation, logs)

    @classmethod
    def run_case(cls, case):
        result = cls.run(case.scenario, case)
        # The number of calls can depend on timing.
        if not result.was_reached and not result.violation and case.call > 1:
            return cls.run_case(dataclasses.replace(case, call=1))
        return result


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
    """Takes cases from all scenarios in turn. One more case does not change the other choices."""
    by_scenario = collections.defaultdict(list)
    for case in sorted(cases, key=lambda case: random.Random(f"{seed} {case}").random()):
        by_scenario[case.scenario].append(case)
    rounds = itertools.zip_longest(*by_scenario.values())
    return list(filter(None, itertools.chain.from_iterable(rounds)))[:count]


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
    parser.add_argument("--jobs", type=int, default=4 * len(os.sched_getaffinity(0)))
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
        for result in pool.imap_unordered(Runner.run_case, cases):
            if len(cases) == 1:
                print(result.logs)
            if result.violation and options.logs:
                options.logs.mkdir(parents=True, exist_ok=True)
                (options.logs / str(result.case).replace("/", "_")).write_text(result.logs)
            if result.violation:
                failed += 1
                print(f"FAILED {result.case} {result.violation}", flush=True)
            elif not result.was_reached:
                unreached += 1
                print(f"not reached {result.case}", flush=True)
            elif options.verbose:
                print(f"passed {result.case}", flush=True)
    operations = {(case.scenario, case.operation, case.kind) for case in cases}
    print(f"{len(cases)} cases of {len(operations)} operations with seed {options.seed}: {failed} "
          f"failed, {unreached} not reached, {time.monotonic() - start_time:.0f} s")
    return 1 if failed or unreached == len(cases) else 0


if __name__ == "__main__":
    sys.exit(main())
