#!/bin/bash
# Builds the Debian package from a build directory and checks its contents. Needs no privileges.
#
#   debian.sh BUILD_DIRECTORY OUTPUT_DIRECTORY
source "$(dirname "${BASH_SOURCE[0]}")/common.sh"

rm -f "$2"/*.deb
DEB_BUILD_OPTIONS=noautodbgsym DPKG_DEB_COMPRESSOR_LEVEL=0 \
  "$source_dir/deploy/debian/build.sh" --build-dir "$1" --output "$2"
package=$(realpath "$2"/synod_*.deb)
dpkg-deb --raw-extract "$package" "$scratch"
cd "$scratch"
PATH=$scratch/usr/bin:$PATH

expect '*libc6 (>= *libssl3 (>= *' dpkg-deb --field "$package" Depends
expect "$(printf '/etc/synod/%s\n' backup{-agent,}.env balancer.json node.json)" \
  cat DEBIAN/conffiles

release=$(dpkg-deb --field "$package" Version)
for program in synod-node synod-balancer synod-bench synodctl; do
  expect "$program $release (commit *)*" "$program" --version
  expect '' groff -man -ww -z <(zcat usr/share/man/man?/"$program".?.gz)
  manual=$(zcat usr/share/man/man?/"$program".?.gz | tr -d '\\')
  for flag in $("$program" --help | grep -oP '^  \K--[\w-]+'); do
    [[ $manual = *"fB${flag}fR"* || $manual = *"fB$flag,"* ]] || fail "man $program lacks $flag"
  done
done
[[ $manual = *'.SS member add'*--peer-urls* ]] || fail "man synodctl lacks the subcommands"

# The samples must be valid, also with all of their commented settings.
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=test -days 365 \
  -keyout test.key -out test.crt 2> /dev/null
for server in node balancer; do
  sed -E 's,^  // +",",; s,/etc/synod/tls/[a-z-]+,test,' "etc/synod/$server.json" > all.json
  for file in "etc/synod/$server.json" all.json; do
    expect '*the configuration is valid' "synod-$server" --config-file="$file" --check-config
  done
done
for variable in $(grep -o '^#SYNODCTL_\w*' etc/synod/backup.env); do
  expect "*env:*${variable#\#})*" synodctl --help
done

# A misspelled directive causes only a warning, so there must be no output at all.
sed -i "s,=/usr/bin/,=$scratch/usr/bin/," lib/systemd/system/*
expect '' systemd-analyze verify --man=no lib/systemd/system/*
for unit in lib/systemd/system/*.service; do
  expect '*' systemd-analyze security --offline=true --threshold=20 "$unit"
done

source usr/share/bash-completion/completions/synod-node
expect '* --data-dir *' complete -p synod-node
source usr/share/bash-completion/completions/synodctl
expect '*_synodctl synodctl' complete -p synodctl
expect '--backends' fish --no-config -c \
  'source usr/share/fish/vendor_completions.d/synod-balancer.fish; complete -C "synod-balancer --backends"'
# shellcheck disable=SC2016 # zsh expands the variables.
expect '_synod-node _synodctl' zsh -f -c 'fpath=(usr/share/zsh/vendor-completions $fpath)
  autoload compinit; compinit -Du; print $_comps[synod-node] $_comps[synodctl]'
echo passed
