#!/bin/bash
# Prints the commit of these sources in the format of BuildCommit() (see common/base/version.h).
#
# The commit comes from the first of these sources that is available:
#   1. The environment variable SYNOD_COMMIT, for a copy of the sources without .git.
#   2. The placeholder below, which `git archive` replaces (see .gitattributes).
#   3. The Git checkout that contains this script.
set -euo pipefail
cd -P "$(dirname "${BASH_SOURCE[0]}")/.."

# shellcheck disable=SC2016 # Not a variable.
archive_commit='$Format:%H$'
pattern='^([0-9a-f]+)(-dirty)?$'

# In a container, the checkout often belongs to another user, which Git rejects by default.
run_git() { git -c "safe.directory=$PWD" --no-optional-locks "$@"; }

commit=${SYNOD_COMMIT:-}
if [ -n "$commit" ]; then
  if ! [[ $commit =~ $pattern || $commit = unknown ]]; then
    echo "SYNOD_COMMIT is '$commit'; expected the output of: git rev-parse HEAD" >&2
    exit 1
  fi
elif [[ $archive_commit =~ $pattern ]]; then
  commit=$archive_commit
elif [ -e .git ] && commit=$(run_git rev-parse --verify --quiet HEAD); then
  [ -z "$(run_git status --porcelain --untracked-files=no)" ] || commit+=-dirty
fi

if [[ $commit =~ $pattern ]]; then
  echo "${BASH_REMATCH[1]:0:12}${BASH_REMATCH[2]}"
else
  echo unknown
fi
