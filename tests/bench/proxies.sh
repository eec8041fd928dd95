#!/bin/bash
# Sends many kinds of load through synod-balancer, HAProxy 3, nginx and Traefik, and prints the CPU
# time per call and the rate as a Markdown table. Runs in a network namespace of its own, and
# requires Go and micromamba. See "Load balancers" in docs/introduction/benchmarks.md.
#
#   tests/bench/proxies.sh [FLAG...] [LOAD...]
#
#   --programs DIR    the directory of Synod's programs (default: build/release/bin)
#   --baseline DIR    also measure the balancer in this directory, such as an earlier release
#   --peers A,B       haproxy, nginx and traefik (default), or nothing
#   --rounds N        the number of alternating rounds (default: 5)
#   --duration D      the length of a round (default: 1s)
#   --list            print the loads
#
# A LOAD is a name or a pattern such as '*-tls'.
set -euo pipefail

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
program=$root/build/bench/forwarding
peers=$root/build/third_party/proxies
case ${1:-} in
  -h | --help) exec sed -n '2,/^set/{/^#/s/^# \{0,1\}//p}' "${BASH_SOURCE[0]}" ;;
esac

# Debian 12 has no HAProxy 3, so this unpacks the package of Debian 13 with its libraries. The
# program runs with that release's loader.
unpack_haproxy() {
  local dir=$peers/haproxy mirror package
  # shellcheck disable=SC2016 # apt expands this variable.
  mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Origin: Debian' 'Label: Debian' | sed -n 1p)
  mkdir -p "$dir"/{lists,archives}/partial
  echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror trixie main" \
    > "$dir/sources.list"
  : > "$dir/status"
  local options=(-qq -o "Dir::Etc::SourceList=$dir/sources.list" -o Dir::Etc::SourceParts=-
    -o "Dir::State::Lists=$dir/lists" -o "Dir::State::Status=$dir/status" -o "Dir::Cache=$dir"
    -o Debug::NoLocking=true -o "APT::Sandbox::User=$(id -un)")
  apt-get "${options[@]}" update
  apt-get "${options[@]}" install -y --download-only --no-install-recommends haproxy
  for package in "$dir"/archives/*.deb; do dpkg-deb --extract "$package" "$dir/root"; done

  local libraries
  libraries=$dir/root/usr/lib/$(uname -m)-linux-gnu
  printf '#!/bin/bash\nexec %q --library-path %q %q "$@"\n' "$libraries"/ld-linux-*.so.* \
    "$libraries" "$dir/root/usr/sbin/haproxy" > "$peers/bin/haproxy"
  chmod +x "$peers/bin/haproxy"
}

mkdir -p "$peers/bin"
[ -x "$peers/conda/bin/traefik" ] ||
  micromamba create -q -y -p "$peers/conda" -c conda-forge nginx traefik >&2
[ -x "$peers/bin/haproxy" ] || unpack_haproxy >&2
PATH=$peers/bin:$PATH:$peers/conda/bin
go build -C "$root/tests/bench/faults" -o "$program" ./forwarding
exec unshare --map-root-user --net sh -c 'ip link set lo up && exec "$@"' sh \
  "$program" --root "$root" --programs "$root/build/release/bin" "$@"
