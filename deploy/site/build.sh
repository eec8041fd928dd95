#!/bin/bash
# Builds the documentation site with MkDocs. Fails on a broken link or a page that the navigation in
# mkdocs.yml omits.
#
#   deploy/site/build.sh         write the site to build/site/html
#   deploy/site/build.sh serve   serve it at http://127.0.0.1:8000/, and rebuild when docs/ changes
#
# Further arguments are passed to mkdocs. The first run installs the packages in requirements.txt
# from PyPI into build/site/packages. The exit status is 77 if pip is missing.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"
target=$(cd ../.. && pwd)/build/site

command=build
case ${1:-} in
  build | serve) command=$1 && shift ;;
  -h | --help) exec sed -n '2,/^set/{/^#/s/^# \{0,1\}//p}' build.sh ;;
esac

# The stamp marks a complete installation for these requirements and this version of Python.
stamp=$target/packages/stamp
inputs=$(python3 --version && cat requirements.txt)
if [ "$(cat "$stamp" 2> /dev/null)" != "$inputs" ]; then
  if ! python3 -m pip --version &> /dev/null; then
    echo "build.sh: pip not found; install Python 3.15 with pip" >&2
    exit 77
  fi
  echo "installing MkDocs into build/site/packages"
  rm -rf "$target/packages"
  mkdir -p "$target"
  if ! python3 -m pip install --target "$target/packages" -r requirements.txt \
    &> "$target/install.log"; then
    tail -n 20 "$target/install.log" >&2
    echo "build.sh: failed to install MkDocs; see $target/install.log" >&2
    exit 1
  fi
  echo "$inputs" > "$stamp"
fi

export PYTHONPATH=$target/packages NO_MKDOCS_2_WARNING=1
exec python3 -B -m mkdocs "$command" "$@"
