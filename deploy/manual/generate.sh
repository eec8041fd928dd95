#!/bin/bash
# Generates the man pages and the shell completions from the programs' own help, so that they always
# match the programs. PROGRAM.roff in this directory holds the sections that --help does not cover.
#
#   deploy/manual/generate.sh PROGRAM_DIRECTORY SHARE_DIRECTORY
set -euo pipefail
shopt -s inherit_errexit

here=$(dirname "${BASH_SOURCE[0]}")
programs=${1:?usage: generate.sh PROGRAM_DIRECTORY SHARE_DIRECTORY}
share=${2:?usage: generate.sh PROGRAM_DIRECTORY SHARE_DIRECTORY}

# help_items PROGRAM [SUBCOMMAND ...]: prints the help in the format of parse-help.awk. The
# environment is empty so that the caller's settings cannot affect the result.
help_items() { env -i "$programs/$1" "${@:2}" --help | awk -f "$here/parse-help.awk"; }

# Formats the help items in the given sections (a regular expression) as roff. With a second
# argument, each section gets a heading.
format_items() {
  sed 's/\\/\\e/g; s/-/\\-/g' | awk -F '\t' -v headings="${2:-}" -v sections="^($1)\$" '
    $1 !~ sections || $2 ~ /^\\-h,/ { next }
    $1 == "Usage" { print ".PP\n\\fB" $3 "\\fR"; next }
    $1 == "Examples" {
      gsub(/\047/, "\\(aq", $3)  # Keeps quotes straight, so that the command can be copied.
      if ($3 ~ /^#/ && !after_comment) print ".PP"
      after_comment = $3 ~ /^#/
      print ".EX\n\\&" $3 "\n.EE"
      next
    }
    headings && $1 != group { group = $1; print ".SS " group }
    $2 == "" { print ".PP\n\\&" $3; next }
    {
      name = details = $2
      sub(/ .*/, "", name)
      sub(/^[^ ]*/, "", details)
      gsub(/[|,]/, "&\\:", details)  # Allows line breaks in long lists.
      print ".TP\n\\fB" name "\\fR" details "\n\\&" $3
    }'
}

# format_subcommands ITEMS PROGRAM [SUBCOMMAND ...]: documents all commands below the given one.
format_subcommands() {
  local items name
  for name in $(awk -F '\t' '$1 == "Commands" { print $2 }' <<< "$1"); do
    items=$(help_items "${@:2}" "$name")
    echo ".SS ${*:3} $name" | tr -s ' '
    format_items 'Description|Usage|Arguments|Flags' <<< "$items"
    # The examples of a group are repeated under its subcommands.
    grep -q '^Usage.* COMMAND ' <<< "$items" || format_items Examples <<< "$items"
    format_subcommands "$items" "${@:2}" "$name"
  done
}

# write_man_page PROGRAM SECTION SUMMARY
write_man_page() {
  local items release
  items=$(help_items "$1")
  release=$(env -i "$programs/$1" --version | awk 'NR == 1 { print $2 }')
  mkdir -p "$share/man/man$2"
  {
    printf '%s\n' ".TH ${1^^} $2 \"\" \"Synod $release\" \"Synod Manual\"" .nh '.ad l' \
      '.SH NAME' "$1 \\- $3" '.SH SYNOPSIS'
    format_items Usage <<< "$items" | sed 1d
    echo '.SH DESCRIPTION'
    format_items Description <<< "$items" | sed 1d
    echo '.SH OPTIONS'
    grep -vE '^(Description|Usage|Commands|Examples)' <<< "$items" | format_items '.*' headings
    if grep -q '^Commands' <<< "$items"; then
      echo '.SH COMMANDS'
      format_subcommands "$items" "$1"
    fi
    echo '.SH EXAMPLES'
    format_items Examples <<< "$items"
    cat "$here/$1.roff"
  } > "$share/man/man$2/$1.$2"
}

# Without subcommands, a list of flags is enough. Values are completed as file names.
write_flag_completions() {
  local flags
  flags=$(help_items "$1" | cut -f 2 | grep -oP '^(-\w,)?--\K[\w-]+')
  echo "complete -o default -W '$(sed 's/^/--/' <<< "$flags" | xargs)' $1" > "$bash_dir/$1"
  printf '%s\n' "#compdef $1" '_gnu_generic "$@"' > "$zsh_dir/_$1"
  sed "s/^/complete -c $1 -l /" <<< "$flags" > "$fish_dir/$1.fish"
}

write_man_page synod-node 8 'member of an etcd-compatible key-value store'
write_man_page synod-balancer 8 'gRPC load balancer for Synod'
write_man_page synodctl 1 'command-line client for Synod'
write_man_page synod-bench 1 'load generator for the etcd v3 API'

bash_dir=$share/bash-completion/completions
zsh_dir=$share/zsh/site-functions
fish_dir=$share/fish/vendor_completions.d
mkdir -p "$bash_dir" "$zsh_dir" "$fish_dir"
write_flag_completions synod-node
write_flag_completions synod-balancer
write_flag_completions synod-bench
env -i "$programs/synodctl" completion bash > "$bash_dir/synodctl"
env -i "$programs/synodctl" completion zsh > "$zsh_dir/_synodctl"
env -i "$programs/synodctl" completion fish > "$fish_dir/synodctl.fish"
