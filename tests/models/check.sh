#!/bin/bash
# Checks the Promela models with Spin (see README.md).
#
#   tests/models/check.sh                       check all models
#   tests/models/check.sh MODEL...              check these models, such as "move"
#   tests/models/check.sh --trace MODEL NAME    print the steps that violate a property without the
#                                               rule NAME, or that reach the goal NAME
#
# Spin must search all states of each model and find no violation. It must then find a violation
# without each rule, and a path to each goal, that the model lists in its first comment.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"
directory=$PWD

max_seconds=600 # Of CPU time for one search.
max_megabytes=4000

fail() {
  echo "check.sh: $*" >&2
  exit 1
}

# listed KIND FILE...
# Prints the names in the comment lines "// KIND: NAME...".
listed() { sed -n "s|^// $1: ||p" "${@:2}" | tr ' ' '\n'; }

# marked MACROS
# Prints the first arguments of these macros in all models.
marked() {
  grep -ohE "\b($1)\([a-z_]+" -- *.pml common/{replica,read}.pml | cut -d '(' -f 2 | sort -u
}

# Fails if a rule or a goal is never checked, or if README.md has fallen behind.
check_names() {
  local name
  for name in $(marked 'Rule|Require'); do
    grep -qx "$name" <(listed Rules ./*.pml) || fail "no model lists the rule $name"
    grep -qF "\`$name\`" README.md || fail "README.md does not describe the rule $name"
  done
  for name in $(marked Goal); do
    grep -qx "$name" <(listed Goals ./*.pml) || fail "no model lists the goal $name"
  done
  # shellcheck disable=SC2016 # The backticks are Markdown.
  for name in $(grep -oE '`[A-Z][A-Za-z_:]+\(\)`' README.md | tr -d '`()' | sort -u); do
    # A method may be defined inside its class, so the two names only need to share a file.
    grep -rlw --include='*.cc' --include='*.h' "${name%::*}" ../../services |
      xargs -r grep -lE "\b${name#*::}\(" > /dev/null || fail "README.md: no function $name"
  done
}

# search MODEL OPTIMIZATION [DEFINITION]
# Builds and runs the verifier. Sets $states, $seconds and $violated, which is the name of the
# violated property, or empty after a complete search. Fails after any other outcome.
search() {
  local TIMEFORMAT=%1U
  (
    cd "$scratch"
    spin -a "${@:3}" "$directory/$1.pml" &&
      cc "$2" -w -DSAFETY -DNOREDUCE -DMEMLIM=$max_megabytes -o pan pan.c || exit
    ulimit -t $max_seconds
    { time ./pan -n -w22; } 2> seconds
  ) &> "$scratch/log" || { cat "$scratch/log" >&2 && fail "$1 ${*:3}: Spin failed"; }
  states=$(awk '/states, stored/ { print $1 }' "$scratch/log")
  seconds=$(tail -n 1 "$scratch/seconds")
  violated=$(sed -n 's/^pan:1: assertion violated \([a-z_]*\) (at depth.*/\1/p' "$scratch/log")
  [ -z "$violated" ] || return 0
  if ! grep -q 'errors: 0$' "$scratch/log" ||
    grep -qE 'not completed|too small|out of memory|MEMLIM' "$scratch/log"; then
    cat "$scratch/log" >&2
    fail "$1 ${*:3}: the search is incomplete"
  fi
}

# print_trace MODEL [DEFINITION]
# Prints the process and the first line of each step of the last counterexample, and the nonzero
# variables of its final state. Spin reports the arguments of the processes only at the end.
print_trace() {
  (cd "$scratch" && spin -k "$1.pml.trail" -t -p -l "${@:2}" "$directory/$1.pml") |
    sed "s|$directory/||" |
    awk -F '[ \t:()]+' '
      { sub(/^[ \t]+/, "") }
      /trail ends/ { has_ended = 1 }
      !has_ended && $2 == "proc" && $4 != "init" && $1 != step {
        step = $1; pid[++count] = $3; name[$3] = $4; line[count] = $6 ":" $7
      }
      has_ended && /\):.* = / { arguments[$2] = " " $3 "=" $5 arguments[$2]; next }
      has_ended && / = [^0]/ { state = state "\n  " $0 }
      END {
        for (i = 1; i <= count; i++) printf "%-24s %s\n", name[pid[i]] arguments[pid[i]], line[i]
        print "final state:" state
      }'
}

report() { printf '%-32s %9s states %6s s  %s\n' "$1" "$states" "$seconds" "$2"; }

unexpected() {
  report "$1" "FAILED: $2"
  failures=$((failures + 1))
}

# The short searches are dominated by the compiler, so they are not optimized.
check_model() {
  local name
  search "$1" -O1
  if [ -n "$violated" ]; then
    unexpected "$1" "violates $violated"
    print_trace "$1"
    return
  fi
  report "$1" "no violation"
  for name in $(listed Rules "$1.pml"); do
    search "$1" -O0 "-DWITHOUT=$name"
    if [ -n "$violated" ]; then
      report "  without $name" "violates $violated"
    else
      unexpected "  without $name" "no violation"
    fi
  done
  for name in $(listed Goals "$1.pml"); do
    search "$1" -O0 "-DGOAL=$name"
    if [ "$violated" = goal_is_unreached ]; then
      report "  goal $name" reached
    else
      unexpected "  goal $name" "not reached"
    fi
  done
}

[[ ${1:-} != -h && ${1:-} != --help ]] || exec sed -n '2,/^set/{/^#/s/^# \{0,1\}//p}' check.sh
command -v spin > /dev/null || fail "Spin is not installed; run: deploy/packages.sh models"
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT

if [ "${1:-}" = --trace ]; then
  [ $# = 3 ] || fail "usage: tests/models/check.sh --trace MODEL NAME"
  definition=-DWITHOUT=$3
  ! grep -qx "$3" <(listed Goals "$2.pml") || definition=-DGOAL=$3
  search "$2" -O0 "$definition"
  [ -n "$violated" ] || fail "$2 $definition: no violation"
  echo "violates $violated"
  print_trace "$2" "$definition"
  exit
fi

[ $# != 0 ] || set -- *.pml
check_names
failures=0
for model; do
  [ -e "${model%.pml}.pml" ] || fail "unknown model '$model'; allowed: $(echo *.pml)"
  check_model "${model%.pml}"
done
[ "$failures" = 0 ] || fail "$failures checks failed"
