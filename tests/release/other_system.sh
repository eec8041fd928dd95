#!/bin/bash
# Runs the README's two commands on the committed sources, in a Debian root that has only
# micromamba, and prints how long each takes. Requires root.
#
#   other_system.sh debian12    as root, with Debian's packages
#   other_system.sh debian13    likewise; then also runs the fault tests and the guides
#   other_system.sh conda       as an ordinary user, with conda-forge's libraries; runs the quick tests
#
# After a failure, the root remains in build/systems for inspection.
source "$(dirname "${BASH_SOURCE[0]}")/../package/common.sh"

suite=trixie user=root tier='' more_tests=''
case ${1:-} in
  debian12) suite=bookworm ;;
  debian13) more_tests="tests/run.sh -L '^(unit|integration|sim|e2e)$' -L '^full$' -LE clients" ;;
  conda) user=tester tier=--quick ;;
  *) fail "usage: other_system.sh debian12|debian13|conda" ;;
esac
require_root
"$source_dir/deploy/packages.sh" package

root=$source_dir/build/systems/$1
create_root "$suite" "$root"
git -C "$source_dir" archive --prefix=synod/ HEAD | tar -x -C "$root/srv"
micromamba=$(type -P micromamba) || fail "micromamba is not installed"
install "$micromamba" "$root/usr/local/bin/"
# Downloads may pass through a proxy whose CA only the host trusts. Installing ca-certificates
# regenerates the bundle from the local CAs.
certificates=/etc/ssl/certs/ca-certificates.crt
cp -r --parents "$certificates" /usr/local/share/ca-certificates "$root"
if [ "$1" = conda ]; then
  cp -r --parents /usr/share/zoneinfo "$root"
  echo "$user:x:1000:100::/srv:/bin/bash" >> "$root/etc/passwd"
  chown -R 1000:100 "$root/srv"
fi

run_in_root "$root" "$user" "
  cd /srv/synod
  export CI=true SYNOD_WERROR=ON PIP_CERT=$certificates
  TIMEFORMAT='deploy/local/up.sh took %0R s'
  time SYNOD_PORT=2179 deploy/local/up.sh
  deploy/local/down.sh --wipe
  TIMEFORMAT='tests/run.sh took %0R s'
  time tests/run.sh $tier
  $more_tests"
rm -rf --one-file-system "$root"
