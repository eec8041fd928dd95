#!/usr/bin/env -S python3 -B
"""Runs a linter on the files that were added after release 2.0.0, including uncommitted ones.

    new_files.py                    runs all linters
    new_files.py shellcheck ruff    runs only these

mypy omits tests/. ruff, mypy and eslint are installed into build/lint. clang-tidy needs a finished
build and is slow, so it checks only those of the files that differ from the commit SYNOD_LINT_BASE.
The default is the previous release.
"""
import argparse
import concurrent.futures
import json
import os
import pathlib
import re
import shlex
import shutil
import subprocess
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]
_CONFIG = ROOT / "tests/lint"
_TOOLS = ROOT / "build/lint"
_BASE_COMMIT = "2be31b42"
_PREVIOUS_RELEASE = "40f2766b"
_PACKAGES = {"ruff": ["ruff==0.17.8"],
             "mypy": ["mypy==2.5.0", "types-grpcio==1.86.1.20261226"],
             "eslint": ["eslint@10.17.0", "@eslint/js@10.0.1", "globals@17.16.0"]}


def _git(*arguments):
    return subprocess.check_output(["git", *arguments], text=True)


def _list_files(base, changes):
    """`changes` is a --diff-filter of git. A file that was only renamed is not added."""
    if _git("rev-parse", "--is-shallow-repository").strip() == "true":
        _git("fetch", "--quiet", "--unshallow")
    names = (_git("diff", "-z", "--name-only", "-M", "-l0", f"--diff-filter={changes}", base) +
             _git("ls-files", "-z", "--others", "--exclude-standard"))
    return [path for path in map(pathlib.Path, names.split("\0")) if path.is_file()]


def _passes(*command, **options):
    return subprocess.run(command, check=False, **options).returncode == 0


def _install(tool):
    """Returns the directory of the tool."""
    directory = _TOOLS / tool
    stamp = directory / "stamp"
    inputs = f"{_PACKAGES[tool]} {sys.version}"
    if not stamp.exists() or stamp.read_text() != inputs:
        shutil.rmtree(directory, ignore_errors=True)
        directory.mkdir(parents=True)
        installer = (["npm", "install", "--no-audit", "--no-fund", "--ignore-scripts", "--prefix"]
                     if tool == "eslint" else
                     [sys.executable, "-m", "pip", "install", "--quiet", "--target"])
        subprocess.run([*installer, directory, *_PACKAGES[tool]], check=True)
        stamp.write_text(inputs)
    return directory


def _list_units(files, build):
    """Yields a compiler command and the new files to compile with it, once for each target."""
    entries = json.loads((build / "compile_commands.json").read_text())
    for entry in entries:
        unit = pathlib.Path(entry["file"])
        # The unit of a unity build includes all sources of its target.
        sources = (re.findall(r'#include "(.*)"', unit.read_text())
                   if unit.parent.name == "Unity" else [entry["file"]])
        # This target has the flags for any header.
        has_headers = "/e2e_tests.dir/" in entry["command"]
        selected = [ROOT / path for path in files
                    if str(ROOT / path) in sources or (has_headers and path.suffix == ".h")]
        if selected:
            command = shlex.split(entry["command"])
            yield command[1:command.index("-o")], selected


def clang_tidy(files, build):
    """The headers of the libraries take most of the time, so a target's files form one unit."""
    changed = _list_files(os.environ.get("SYNOD_LINT_BASE") or _PREVIOUS_RELEASE, "AMR")
    files = sorted(set(files) & set(changed))
    pattern = "|".join(re.escape(f"/{path}") + "$" for path in files)
    _TOOLS.mkdir(parents=True, exist_ok=True)

    def check(number, flags, sources):
        unit = _TOOLS / f"unit_{number}.cc"
        unit.write_text("".join(f'#include "{source}"\n' for source in sources))
        return _passes("clang-tidy-22", "--quiet", f"--config-file={ROOT / '.clang-tidy'}",
                       "--checks=-bugprone-suspicious-include", f"--header-filter={pattern}", unit,
                       "--", *flags, "-Wno-error", "-Qunused-arguments")

    with concurrent.futures.ThreadPoolExecutor(os.cpu_count()) as pool:
        checks = [pool.submit(check, number, *unit)
                  for number, unit in enumerate(_list_units(files, build))]
    return all(check.result() for check in checks)


def shellcheck(files, _):
    return _passes("shellcheck", "--external-sources", "--source-path=SCRIPTDIR", *files)


def ruff(files, _):
    return _passes(_install("ruff") / "bin/ruff", "check", "--no-cache",
                   f"--config={_CONFIG / 'ruff.toml'}", *files)


def mypy(files, _):
    return _passes(sys.executable, "-m", "mypy", "--strict", "--follow-imports=silent",
                   f"--cache-dir={_TOOLS / 'mypy-cache'}", *files,
                   env=os.environ | {"PYTHONPATH": str(_install("mypy"))})


def go_vet(files, _):
    """go vet checks whole packages, so its findings in older files are dropped."""
    findings = []
    for package in sorted({path.parent for path in files}):
        old_files = tuple(f"./{path.name}:" for path in package.glob("*.go") if path not in files)
        result = subprocess.run(["go", "vet", "."], cwd=package, capture_output=True, text=True,
                                check=False)
        if result.returncode != 0:
            findings += [f"{package}: {line}" for line in result.stderr.splitlines()
                         if not line.startswith(("#", "go: downloading", *old_files))]
    print(*findings, sep="\n")
    return not findings


def eslint(files, _):
    directory = _install("eslint")
    # The configuration finds its imports only beside the packages.
    config = shutil.copy(_CONFIG / "eslint.config.mjs", directory)
    return _passes(directory / "node_modules/.bin/eslint", "--max-warnings=0", f"--config={config}",
                   *files)


_LINTERS = {"clang-tidy": (clang_tidy, r".*\.(cc|h)"),
            "shellcheck": (shellcheck, r".*\.sh"),
            "ruff": (ruff, r".*\.py"),
            "mypy": (mypy, r"(?!tests/).*\.py"),
            "go-vet": (go_vet, r".*\.go"),
            "eslint": (eslint, r".*\.[cm]?js")}


def main():
    parser = argparse.ArgumentParser(description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("linters", nargs="*", metavar="LINTER", help=", ".join(_LINTERS))
    parser.add_argument("--build", type=pathlib.Path, default=ROOT / "build/release")
    arguments = parser.parse_args()
    if unknown := set(arguments.linters) - set(_LINTERS):
        parser.error(f"unknown linter: {', '.join(unknown)}")
    build = arguments.build.resolve()
    os.chdir(ROOT)

    new_files = _list_files(_BASE_COMMIT, "A")
    failed = []
    for name in arguments.linters or _LINTERS:
        lint, pattern = _LINTERS[name]
        files = [path for path in new_files if re.fullmatch(pattern, str(path))]
        print(f"{name}: {len(files)} files", flush=True)
        if files and not lint(files, build):
            failed.append(name)
    if failed:
        sys.exit(f"new_files.py: failed: {', '.join(failed)}")


if __name__ == "__main__":
    main()
