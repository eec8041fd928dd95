#!/bin/bash
# Checks that a build finds its commit in a checkout, in an archive and in a plain copy.
source "$(dirname "${BASH_SOURCE[0]}")/common.sh"
command -v git > /dev/null || skip "git is not installed"
unset SYNOD_COMMIT
export GIT_CONFIG_GLOBAL=/dev/null
cd "$scratch"

git() { command git -c user.name=test -c user.email=test@example.com "$@"; }
write_source() { cmake -DOUTPUT=commit.cc -P cmake/WriteCommit.cmake; }

git init --quiet
cp -r "$source_dir/cmake" .
# Restores the placeholder if these sources come from an archive.
# shellcheck disable=SC2016 # Not a variable.
sed -i 's/^archive_commit=.*/archive_commit='\''$Format:%H$'\''/' cmake/commit.sh
git add cmake
git commit --quiet --message=first
commit=$(git rev-parse HEAD | cut -c 1-12)
expect "$commit" cmake/commit.sh

# An unchanged commit must not cause a recompilation.
write_source
touch -d @1000 commit.cc
write_source
expect 1000 stat -c %Y commit.cc

# Copies must not report the commit of a checkout that happens to contain them.
mkdir archive copy
git archive HEAD | tar -x -C archive
cp -r cmake copy/
echo >> cmake/SynodBuild.cmake
expect "$commit-dirty" cmake/commit.sh
git commit --quiet --all --message=second
expect "$commit" archive/cmake/commit.sh
expect unknown copy/cmake/commit.sh
expect 0123456789ab env SYNOD_COMMIT=0123456789abcdef copy/cmake/commit.sh
! SYNOD_COMMIT='"' cmake/commit.sh 2> /dev/null || fail "an invalid SYNOD_COMMIT was accepted"

write_source
expect "*\"$(git rev-parse HEAD | cut -c 1-12)\"*" cat commit.cc
