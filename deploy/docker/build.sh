#!/bin/bash
# Builds the container image synod:RELEASE with docker, podman or buildah.
#
#   deploy/docker/build.sh [OPTION ...] [-- ARGUMENT_FOR_THE_BUILD_COMMAND ...]
#
#   --programs DIRECTORY   use programs that were built on this machine, such as build/release/bin,
#                          instead of compiling them; needs no base image and no network
#   --tag NAME             name of the image (default: synod:RELEASE)
#   --archive FILE         also save the image for `docker load` or `ctr images import`
#   --tool NAME            docker, podman or buildah (default: the first that is available)
set -euo pipefail

source_dir=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)

fail() {
  echo "build.sh: $*" >&2
  exit 1
}

programs='' tag='' archive='' tool=''
while [ $# -gt 0 ]; do
  case $1 in
    --programs | --tag | --archive | --tool)
      [ -n "${2:-}" ] || fail "$1 requires a value"
      declare "${1#--}=$2"
      shift 2
      ;;
    --) shift && break ;;
    -h | --help) exec sed -n '2,/^set/{/^#/s/^# \{0,1\}//p}' "${BASH_SOURCE[0]}" ;;
    *) fail "unknown option $1; see --help" ;;
  esac
done

if [ -z "$tool" ]; then
  if docker info &> /dev/null; then
    tool=docker
  else
    tool=$(type -P podman || type -P buildah || true)
  fi
fi
[ -n "$tool" ] || fail "found no Docker daemon, podman or buildah; run: apt-get install buildah"
command -v "$tool" > /dev/null || fail "$tool is not installed"

scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT

if [ -n "$programs" ]; then
  [ -x "$programs/synod-node" ] || fail "$programs/synod-node not found; build the programs first"
  root=prebuilt context=$scratch/context
  read -r _ release _ commit < <("$programs/synod-node" --version | tr -d '()')
  "$source_dir/deploy/docker/make-root.sh" "$programs" "$context"
else
  root=source context=$source_dir
  release=$(sed -n 's/^project(synod VERSION \([0-9.]*\).*/\1/p' "$source_dir/CMakeLists.txt")
  commit=$("$source_dir/cmake/commit.sh")
fi
tag=${tag:-synod:$release}

# Docker's legacy builder would also run the stage that is not selected.
DOCKER_BUILDKIT=1 "$tool" build --file "$source_dir/deploy/docker/Dockerfile" --tag "$tag" \
  --build-arg "ROOT=$root" --build-arg "SYNOD_RELEASE=$release" --build-arg "SYNOD_COMMIT=$commit" \
  "$@" "$context"

if [ -n "$archive" ]; then
  rm -f "$archive"
  if [ "${tool##*/}" = buildah ]; then
    "$tool" push --quiet "$tag" "docker-archive:$archive:$tag"
  else
    "$tool" save --output "$archive" "$tag"
  fi
fi
echo "built $tag (commit $commit)${archive:+ and saved it as $archive}"
