#!/bin/bash
# Creates the shop's users in a new cluster, and enables authentication.
#
#   examples/shop/create-users.sh DIRECTORY SYNODCTL...
#
# DIRECTORY holds the passwords in the files root, balancer, orders and inventory. SYNODCTL is the
# command that runs synodctl, such as: kubectl exec -i synod-node-0 -- synodctl
set -euo pipefail
[ $# -ge 2 ] || { echo "usage: create-users.sh DIRECTORY SYNODCTL..." >&2 && exit 1; }
passwords=$1
synodctl=("${@:2}")

admin() { command "${synodctl[@]}" "$@" > /dev/null; }

# add_user USER ROLE PERMISSION PREFIX...
add_user() {
  local prefix
  admin user add "$1" --interactive=false < "$passwords/$1"
  admin role add "$2"
  admin user grant-role "$1" "$2"
  for prefix in "${@:4}"; do admin role grant-permission "$2" "$3" "$prefix" --prefix; done
}

exec < /dev/null
admin user add root --interactive=false < "$passwords/root"
add_user balancer synod-balancer read services/
# A service can change only its own data, and can register only in its own pools.
add_user orders orders readwrite shop/orders/ services/orders/
add_user inventory inventory readwrite shop/inventory/ services/inventory{,-canary}/
admin auth enable
