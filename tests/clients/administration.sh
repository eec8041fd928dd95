#!/bin/bash
# Runs etcdctl's cluster administration commands. Prints each command's output and whether the
# command succeeded. Expects a single-member cluster at $ETCDCTL_ENDPOINTS.
#
#   administration.sh PROGRAM DIRECTORY
program=$1
cd "$2" || exit

try() {
  echo "> $*"
  "$program" "$@" 2>&1
  case $? in 0) echo succeeds ;; *) echo fails ;; esac
}
id_of() { "$program" member list 2> /dev/null | awk -F , "/, $1,/ { print \$1 }"; }  # $1: status.

try put from/key value
try lease grant 100
try endpoint health --cluster
try endpoint status
try endpoint hashkv
try defrag --cluster
try snapshot save backup
try auth status
try downgrade validate 3.6
try downgrade validate 3.1
try downgrade enable 3.1
try downgrade cancel
try move-leader "$(id_of started)"
try move-leader 4711

"$program" make-mirror --prefix=from/ --dest-prefix=to/ "$ETCDCTL_ENDPOINTS" > /dev/null 2>&1 &
try watch to/key --rev=1 -- false
kill $!

try member list
try member add other --learner --peer-urls=http://127.0.0.1:1 | grep -v ETCD_INITIAL_CLUSTER=
other=$(id_of unstarted)
try member promote "$other"
try member update "$other" --peer-urls=http://127.0.0.1:2
try member remove "$other"
try member remove 4711
