#!/usr/bin/env -S python3 -B
"""Checks that the guide and the examples of an earlier release work with the working tree.

The pages, their fixtures, the examples and the protos come from that release. The programs, deploy/
and the runner come from the working tree. A page that fails must pass after the edits in
upgrade_steps.toml, each of which must quote an upgrade step of the changelog.

The runner skips blocks that another test covers. Their commands must still be in the documents,
whose current tests run them, or have such an entry too.
"""
import argparse
import concurrent.futures
import dataclasses
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile
import tomllib

from page import GUIDE_TESTS, REPOSITORY, commands_tested_elsewhere


@dataclasses.dataclass(frozen=True)
class UpgradeStep:
    """An entry of upgrade_steps.toml, which describes the fields."""

    file: str
    old: str
    changelog: str
    new: str | None = None


def _read(path: pathlib.Path) -> str:
    return path.read_text(encoding="utf-8")


def _unwrap(text: str) -> str:
    return " ".join(text.replace("\\\n", " ").split())


def _extract(commit: str, tree: pathlib.Path) -> None:
    tree.mkdir(parents=True, exist_ok=True)
    archive = subprocess.check_output(["git", "archive", commit], cwd=REPOSITORY)
    subprocess.run(["tar", "-xC", tree], input=archive, check=True)


def create_tree(commit: str, tree: pathlib.Path) -> None:
    """Combines what a user of the release has written or copied with what an upgrade replaces."""
    _extract(commit, tree)
    shutil.rmtree(tree / "deploy")
    shutil.copytree(REPOSITORY / "deploy", tree / "deploy", symlinks=True)
    shutil.copytree(GUIDE_TESTS, tree / "tests/guide", dirs_exist_ok=True,
                    ignore=shutil.ignore_patterns("fixtures", "CMakeLists.txt"))


def list_pages(tree: pathlib.Path) -> list[str]:
    """Returns the pages that the release itself ran with run.py."""
    tests = _read(tree / "tests/guide/CMakeLists.txt")
    excluded = re.findall(r'EXCLUDE REGEX "(.*)"', tests.replace("\\\\", "\\"))
    pages = [path.relative_to(tree).as_posix()
             for pattern in ("docs/operating/*.md", "examples/*/README.md")
             for path in sorted(tree.glob(pattern))]
    pages += re.findall(r"^synod_example_test\(\w+ (\S+)", tests, re.MULTILINE)
    return [page for page in dict.fromkeys(pages)
            if not any(re.search(pattern, page) for pattern in excluded)]


def check_steps(steps: list[UpgradeStep], tree: pathlib.Path, changelog: str) -> list[str]:
    """Returns a problem for each entry that fits neither the release nor the changelog."""
    version = re.findall(r"project\(synod VERSION (\S+)", _read(tree / "CMakeLists.txt"))[0]
    heading = f"### Upgrading from {version}\n"
    section = _unwrap(re.split(r"^##+ ", changelog.partition(heading)[2], flags=re.MULTILINE)[0])
    problems = []
    for step in steps:
        if not (tree / step.file).is_file() or step.old not in _read(tree / step.file):
            problems.append(f"{step.file} of {version} lacks '{step.old}'; delete the entry")
        if not step.changelog.strip() or _unwrap(step.changelog) not in section:
            problems.append(f"CHANGELOG.md lacks '{step.changelog}' under '{heading.strip()}'")
    return problems


def check_skipped_commands(steps: list[UpgradeStep], tree: pathlib.Path, page: str) -> list[str]:
    """Returns a problem for each command that no test runs anymore and no entry excuses."""
    paths = [REPOSITORY / "README.md", *REPOSITORY.glob("docs/**/*.md"),
             *REPOSITORY.glob("examples/*/README.md")]
    documents = _unwrap("".join(map(_read, paths)).replace("\n> ", "\n"))
    return [f"{page}: the documents no longer have this command: {_unwrap(command)}"
            for command in commands_tested_elsewhere(tree / page)
            if _unwrap(command) not in documents
            and not any(step.file == page and step.old in command for step in steps)]


def select_programs(commit: str, programs: pathlib.Path, scratch: pathlib.Path) -> pathlib.Path:
    """Returns a directory with the new programs and the release's shop, which no page compiles."""
    if subprocess.call(["git", "diff", "--quiet", commit, "--", "examples/shop/*.cc",
                        "examples/shop/*.h", "examples/shop/*.proto"], cwd=REPOSITORY) == 0:
        return programs
    _extract(commit, scratch / "source")
    subprocess.run([scratch / "source/deploy/build.sh", "release", "shop"], check=True)
    built = scratch / "source/build/release/bin"
    for program in programs.glob("synod*"):
        shutil.copy(program, built)
    return built


def run_page(tree: pathlib.Path, page: str, programs: pathlib.Path) -> str | None:
    """Returns the output if the page fails or is skipped."""
    mode = [] if page.startswith("docs/operating/") else ["--checkout"]
    # The guide pairs Debian's etcd with Debian's etcdctl. The examples also need grpcurl.
    path = (f"{os.environ['PATH']}:{REPOSITORY}/build/third_party/usr/bin"
            f":{REPOSITORY}/build/clients/go")
    result = subprocess.run(
        [tree / "tests/guide/run.py", f"--programs={programs}", *mode, tree / page],
        env=os.environ | {"PATH": path}, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
        text=True, check=False)
    return result.stdout if result.returncode != 0 else None


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("commit", help="the earlier release")
    parser.add_argument("pages", nargs="*", help="paths within that release (default: all pages)")
    parser.add_argument("--programs", type=pathlib.Path, default=REPOSITORY / "build/release/bin")
    parser.add_argument("--jobs", type=int, default=2, help="pages to run at once")
    arguments = parser.parse_args()
    entries = tomllib.loads(_read(GUIDE_TESTS / "upgrade_steps.toml")).get("step", [])
    steps = [UpgradeStep(**entry) for entry in entries]

    with tempfile.TemporaryDirectory(prefix="synod-previous-") as directory:
        scratch = pathlib.Path(directory)
        original, upgraded = scratch / "original", scratch / "upgraded"
        create_tree(arguments.commit, original)
        create_tree(arguments.commit, upgraded)
        problems = check_steps(steps, original, _read(REPOSITORY / "CHANGELOG.md"))
        edited = set()
        for step in steps:
            if step.new is not None and (path := upgraded / step.file).is_file():
                path.write_text(_read(path).replace(step.old, step.new), encoding="utf-8")
                edited.add(step.file)
        programs = select_programs(arguments.commit, arguments.programs.resolve(), scratch)

        def check(page: str) -> list[str]:
            fixtures = re.findall(r"guide: fixture (\S+)", _read(original / page))
            files = {page, *(f"tests/guide/fixtures/{name}.md" for name in fixtures)}
            failure, outcome = run_page(original, page, programs), "passed"
            if failure is not None and edited & files:
                failure, outcome = run_page(upgraded, page, programs), "passed after upgrade steps"
            print(f"{page}: {outcome if failure is None else 'FAILED\n' + failure}", flush=True)
            failures = [] if failure is None else [f"{page} fails; fix it, or add an upgrade step"]
            return failures + check_skipped_commands(steps, original, page)

        with concurrent.futures.ThreadPoolExecutor(arguments.jobs) as pool:
            for found in pool.map(check, arguments.pages or list_pages(original)):
                problems += found

    print(*problems, f"{len(problems)} problems", sep="\n")
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
