#!/bin/bash
# Tests the tab completion scripts that synodctl generates for bash, zsh and fish. In each test
# case, "|" separates the text that is typed from the text that the shell should add.
#
#   completion.sh PATH_TO_SYNODCTL
set -euo pipefail
PATH=${1%/*}:$PATH

# in_terminal SHELL SETUP LINE: starts SHELL in a pseudo-terminal, runs the SETUP command, types
# LINE followed by Tab, and prints the completed line.
in_terminal() {
  # shellcheck disable=SC2016 # The variables are expanded by zsh.
  TERM=xterm timeout 20 zsh -f -c '
    zmodload zsh/zpty
    zpty shell $1
    zpty -w shell "$2; PS1=read'\'\''y"
    zpty -r shell output "*ready*"
    zpty -w shell "$3"
    zpty -r shell output "*became*;*"
    print -r -- ${${output##*became }%% ;*}' zsh "$1" "$2" "$3"$'\t \\;\001echo be\'\'came '
}
in_bash() { in_terminal 'bash --norc' 'source <(synodctl completion bash)' "$1"; }
in_zsh() {
  in_terminal 'zsh -f' 'bindkey -e; autoload compinit; compinit -Du; source <(synodctl completion zsh)' "$1"
}
in_fish() {
  echo "${1% *} $(fish --no-config -c "synodctl completion fish | source; complete -C '$1'" | cut -f 1)"
}

for shell in bash zsh fish; do
  for line in 'mem|ber' 'lease ti|metolive' 'get a --keys|-only' 'lb status --adm|in' \
    '--user role lease gr|ant' '--user=role user gr|ant-role' 'help member pro|mote' \
    'shard move /a --obs|erve'; do
    completed=$("in_$shell" "synodctl ${line%|*}")
    [ "$completed" = "synodctl ${line/|/}" ] || { echo "$shell: '$line' completed to '$completed'" && exit 1; }
  done
done
